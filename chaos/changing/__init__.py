"""The parts of `chaos/changes`."""

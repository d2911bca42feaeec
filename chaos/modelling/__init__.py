"""The parts of `chaos/model`."""

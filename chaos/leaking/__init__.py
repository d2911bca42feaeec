"""The parts of `chaos/leaks`."""

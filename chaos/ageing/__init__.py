"""The parts of `chaos/age`."""

"""The parts of `chaos/cost`."""

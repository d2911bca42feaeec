"""The parts of `chaos/live`."""

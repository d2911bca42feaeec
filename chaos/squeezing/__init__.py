"""The parts of chaos/squeeze."""

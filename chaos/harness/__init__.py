"""The parts of chaos/run. docs/reliability.md says what they do and check."""

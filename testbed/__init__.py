"""Starts nodes and other servers, and talks to them. See README.md."""

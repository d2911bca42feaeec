"""The process in which a node runs a plug-in. The node has these files built in, so they need only the standard library."""

// Whoever waits for a node, or gives it work, uses these types.
@_exported public import Jobs

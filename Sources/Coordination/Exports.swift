// Whoever asks a node, waits for it, or gives it work, uses these types.
@_exported public import Control
@_exported public import Jobs

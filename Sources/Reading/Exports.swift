// Re-exports the module `Dataflow`. Every file of `Reading` works with values and tables, and so needs no import of its
// own for them.
@_exported public import Dataflow

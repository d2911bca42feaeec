// Re-exports the modules whose types appear in Dataflow's interface, so that `import Dataflow` is enough to run a
// dataflow.
@_exported public import Catalog
@_exported public import Functions
@_exported public import Plans
@_exported public import Values

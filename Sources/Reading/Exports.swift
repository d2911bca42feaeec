// Every file of this module works with values and tables.
@_exported public import Dataflow

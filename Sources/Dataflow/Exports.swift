// Whoever runs a dataflow also needs its values, functions and plans.
@_exported public import Catalog
@_exported public import Functions
@_exported public import Plans
@_exported public import Values

// Every file of this module, and of those above it, works with values.
@_exported public import Values

// Re-exports Values, because every file of this module, and of the modules that import it, works with values.
@_exported public import Values

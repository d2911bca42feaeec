// Re-exports the module `Values`. Every file of `Plans`, and of the modules that import it, works with SQL values, and
// so needs no import of its own for them.
@_exported public import Values

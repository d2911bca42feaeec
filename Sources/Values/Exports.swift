// Every module that imports Values also gets Binary, because binary formats of values are read with its `ByteCursor`.
@_exported public import Binary

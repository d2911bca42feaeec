// Formats of values are read with its cursor.
@_exported public import Binary

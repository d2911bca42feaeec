// A relation is made of these types.
@_exported public import Plans

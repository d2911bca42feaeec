// Re-exports `Plans`, because relations are made of that module's types, and every user of the catalog needs them.
@_exported public import Plans

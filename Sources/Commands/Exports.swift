// Makes the type `JSON` visible wherever this module is, because most commands and HTTP routes answer with it.
@_exported public import enum Connectors.JSON

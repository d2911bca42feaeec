package import Dataflow

// Tells whether a table's topic was chosen by the user. The table's schema always has a topic, so only the CREATE
// statement shows whether that topic was named or is the default.

extension Relation {
    /// Whether its statement has the option `topic`.
    package var namesTopic: Bool { DefinitionSyntax(statement)?.option("topic") != nil }
}

package import Dataflow

// Each table keeps its records in a *topic*, a named part of Dataprism's log. The user may choose it with
// `WITH (topic = '…')`, and otherwise it is derived from the table's name. The stored `TableSchema` has a topic either
// way, so code that must know whether the user chose it has to look at the CREATE statement, as this property does.

extension Relation {
    /// Whether its statement has the option `topic`.
    package var namesTopic: Bool { DefinitionSyntax(statement)?.option("topic") != nil }
}

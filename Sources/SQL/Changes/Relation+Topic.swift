package import Dataflow

extension Relation {
    /// Whether its statement has the option `topic`.
    package var namesTopic: Bool { DefinitionSyntax(statement)?.option("topic") != nil }
}

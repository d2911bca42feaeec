package import Dataflow

extension Relation {
    /// Whether its statement has the option `topic`.
    package var namesTopic: Bool { CreateText(statement)?.option("topic") != nil }
}

// Says how much state a new version of a view or sink takes over from its former version, instead of computing that
// state again from the log. The compiler records this in `Relation.inheritance`. These helpers interpret that record.

extension Relation {
    /// Whether the relation is a view or a sink that begins with all the state of its former version, and with that
    /// version's rows.
    package var inheritsAllState: Bool {
        schema == nil && node.map { inheritance?.operators[$0.rawValue] != nil } == true
    }

    /// Whether the relation is a view whose operators could take over those of its former version without a copy.
    package var canBorrow: Bool {
        guard inheritsAllState, kind != .sink, let successor: Inheritance = inheritance else { return false }
        return successor.conversions == nil && successor.limits == nil
    }

    /// Whether the relation is a view of which only some operators begin with the state of former ones. The others are
    /// built from these.
    package var inheritsSomeState: Bool { schema == nil && inheritance != nil && !inheritsAllState }
}

extension CatalogState {
    /// The operators that take the state of former ones, and all that feed them. The catalog must have them.
    package func nodes(upToSuccessorsOf successor: Inheritance) -> [GraphNode] {
        nodes(upTo: Set(successor.operators.keys.map { OperatorID($0) }))
    }

    /// Returns the deployment's operators that neither take over state nor feed one that does. The catalog must have
    /// the deployment.
    package func nodes(of deployment: Deployment, builtAfter successor: Inheritance) -> [GraphNode] {
        let first: Set<OperatorID> = Set(nodes(upToSuccessorsOf: successor).map(\.id))
        return deployment.graph.nodes.filter { !first.contains($0.id) }
    }
}

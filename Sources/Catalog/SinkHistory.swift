/// A sink writes the rows of a view or table, its *input*, to another system. When that view is redefined, the other
/// system still holds the rows of the old definition, and the sink must be able to compute what it has written. This
/// history therefore keeps the operators of the sink's former inputs, which may be gone from the catalog.
///
/// To exchange its input, a sink is dropped and created again in one change. The new relation carries the history, so
/// the sink also keeps its identity.
package struct SinkHistory: Hashable, Sendable, Codable {
    /// The place of the sink's first relation in the order of creation.
    package var id: Int64
    /// The former inputs, the newest last.
    package var inputs: [SinkInput]
    /// The sequence number of the last input whose output no longer counts, because the sink has begun anew. nil if it
    /// never has.
    package var forgetsUpTo: Int64?

    /// How many of the newest inputs are kept. The driver (the node that leads the processing) adds the older inputs
    /// that the sink's last batch names.
    package static let inputsMax = 8
}

/// Everything that computes a sink's rows from tables.
package struct SinkInput: Hashable, Sendable, Codable {
    /// The place of the sink's relation in the order of creation.
    package var sequence: Int64
    /// The nodes in topological order, so the sink's own node is the last. The nodes of tables are left out.
    package var nodes: [GraphNode]
    /// The versions of the tables that the input has read, so that the catalog can drop them. nil if the sink does
    /// without them.
    package var tables: [Table]?

    package struct Table: Hashable, Sendable, Codable {
        package var deployment: Deployment
        /// For each partition, the offset of the table's first record.
        package var start: [Int: Int64]

        package init(_ deployment: Deployment, start: [Int: Int64]) {
            self.deployment = deployment
            self.start = start
        }
    }

    /// The former inputs of a sink, and its present one last.
    package static func all(of sink: Relation, _ catalog: CatalogState) -> [SinkInput] {
        let nodes = catalog.feeders(of: Set([sink.node].compactMap { $0 }))
        return (sink.history?.inputs ?? []) + [SinkInput(sequence: sink.sequence, nodes: nodes)]
    }
}

extension CatalogState {
    /// Returns a copy of the catalog that also has a dropped sink. nil if the sink's input is gone too.
    package func with(stopped sink: Deployment) -> CatalogState? {
        let inputs: Set<OperatorID> = Set(sink.graph.nodes.flatMap(\.inputs)).subtracting(sink.graph.nodes.map(\.id))
        guard inputs.allSatisfy({ node($0) != nil }) else { return nil }
        var state: CatalogState = self
        state.apply(
            Deployment(relation: sink.relation, graph: Graph(nodes: sink.graph.nodes.filter { node($0.id) == nil })))
        return state
    }

    /// Returns the given nodes and all that feed them, in order. The nodes of tables are left out.
    package func feeders(of wanted: Set<OperatorID>) -> [GraphNode] {
        nodes(upTo: wanted).filter { self[$0.owner]?.schema == nil }
    }
}

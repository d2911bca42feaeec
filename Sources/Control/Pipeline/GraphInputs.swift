package import Dataflow

/// Finds what a set of new operators, such as those of a new view, reads from the existing graph: tables, views, and
/// operators that are shared with other views. The new operators have missed the past rows of these inputs, so the
/// planners use this result to decide which records to replay and whose rows to feed in.
package struct GraphInputs: Sendable {
    /// The node of a view, and the new operators that take its rows.
    struct Seed: Sendable {
        let output: OperatorID
        var consumers: Set<OperatorID> = []
    }

    /// Tables whose records must be replayed, unless none has been read yet.
    package private(set) var tables: Set<RelationID> = []
    /// Views whose rows must be fed in.
    private(set) var views: [RelationID: Seed] = [:]
    /// Operators of other views between the tables and the new operators.
    private(set) var shared: Set<OperatorID> = []
    /// Whether some of the shared operators read views.
    private(set) var passesViews: Bool = false

    package init(of nodes: [GraphNode], _ catalog: CatalogState) {
        let own = Set(nodes.map(\.id))
        for node in nodes {
            for input in node.inputs where !own.contains(input) {
                guard let source = catalog.node(input) else {
                    preconditionFailure("the control state accepted the missing operator \(input.rawValue)")
                }
                if case .view(let view) = source.kind {
                    views[view.id, default: Seed(output: input)].consumers.insert(node.id)
                } else {
                    share(source, catalog)
                }
            }
        }
    }

    /// Notes a table's operator. For an operator of another relation, notes everything that it reads, down to the
    /// tables.
    private mutating func share(_ node: GraphNode, _ catalog: CatalogState) {
        if catalog[node.owner]?.schema != nil {
            tables.insert(node.owner)
            return
        }
        if case .view(let view) = node.kind {
            views[view.id] = views[view.id] ?? Seed(output: node.id)
            passesViews = true
            return
        }
        guard shared.insert(node.id).inserted else { return }
        for input in node.inputs {
            guard let source = catalog.node(input) else {
                preconditionFailure("operator \(node.id.rawValue) reads \(input.rawValue), which is not there")
            }
            share(source, catalog)
        }
    }
}

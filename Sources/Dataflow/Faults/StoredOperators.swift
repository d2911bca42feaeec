/// The operators that compute one relation from the tables and materialized views that it reads, including operators
/// that it shares with other relations.
///
/// After an upgrade, ``KnownFault`` inspects these operators to find out whether a bug in an earlier version of
/// Dataprism has left the relation with a wrong plan or wrong rows.
package struct StoredOperators {
    package let relation: Relation
    /// The operators, in topological order.
    package let nodes: [GraphNode]
    package let catalog: CatalogState

    package init(of relation: Relation, _ catalog: CatalogState) {
        self.relation = relation
        self.catalog = catalog
        nodes = catalog.operators(upTo: Set(catalog.node(relation.node)?.inputs ?? []))
    }

    /// The relation itself, and the plain views and functions in SQL that were inlined into its plan.
    var definitions: [Relation] {
        var found: [RelationID: Relation] = [relation.id: relation]
        var open: [RelationID] = relation.dependencies
        while let id: RelationID = open.popLast() {
            guard let input: Relation = catalog[id], input.isInlined, found.updateValue(input, forKey: id) == nil else {
                continue
            }
            open += input.dependencies
        }
        return Array(found.values)
    }

    /// Whether any of the operators has an expression, or a part of one, for which `test` holds.
    func hasExpression(where test: (Expression) -> Bool) -> Bool {
        func search(_ expression: Expression) -> Bool {
            test(expression) || expression.children.contains(where: search)
        }
        return nodes.contains { $0.kind.expressions.contains(where: search) }
    }

    /// The operators of tables and materialized views whose rows flow into a node.
    func origins(of node: GraphNode) -> [GraphNode] {
        let between: [GraphNode] = catalog.operators(upTo: [node.id])
        return catalog.nodes(among: Set(between.flatMap(\.inputs)).subtracting(between.map(\.id)))
    }
}

extension CatalogState {
    /// Returns the wanted nodes and all nodes that feed them, up to but not including the nearest tables and
    /// materialized views.
    func operators(upTo wanted: Set<OperatorID>) -> [GraphNode] {
        var found: Set<OperatorID> = []
        var open: [OperatorID] = Array(wanted)
        while let id: OperatorID = open.popLast() {
            guard let own: GraphNode = node(id), self[own.owner]?.schema == nil else { continue }
            if case .view = own.kind { continue }
            if found.insert(id).inserted { open += own.inputs }
        }
        return nodes(among: found)
    }
}

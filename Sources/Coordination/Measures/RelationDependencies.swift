package import Dataflow

/// An index of which operators and tables each relation needs, for one version of the catalog. ``Gauges`` uses it to
/// attribute the time and memory of operators to relations.
package struct RelationDependencies: Sendable {
    package private(set) var nodes: [OperatorID: GraphNode] = [:]
    package private(set) var consumers: [OperatorID: [OperatorID]] = [:]
    /// The operators of each relation, also those that it shares.
    package private(set) var own: [RelationID: [OperatorID]] = [:]
    /// How many relations have each operator.
    private var sharers: [OperatorID: Int] = [:]
    /// For each relation, the last operators of the tables and views that it reads.
    package private(set) var inputs: [RelationID: [OperatorID]] = [:]
    /// For each relation, the tables that it reads, directly or not. A table reads itself.
    package private(set) var tables: [RelationID: Set<RelationID>] = [:]

    package init(_ catalog: CatalogState = CatalogState()) {
        for node in catalog.nodes {
            nodes[node.id] = node
            for input in node.inputs { consumers[input, default: []].append(node.id) }
        }
        let ofTables: Set<RelationID> = Set(catalog.ordered.filter { $0.schema != nil }.map(\.id))
        for relation in catalog.ordered {
            let below: [Set<RelationID>] = relation.dependencies.compactMap { tables[$0] }
            tables[relation.id] = below.reduce(relation.schema == nil ? [] : [relation.id]) { $0.union($1) }
            var (open, seen): ([OperatorID], Set<OperatorID>) = (relation.node.map { [$0] } ?? [], [])
            while let id: OperatorID = open.popLast() {
                guard seen.insert(id).inserted, let node: GraphNode = nodes[id] else { continue }
                var isInput: Bool = ofTables.contains(node.owner)
                if case .view = node.kind { isInput = true }
                if isInput, node.owner != relation.id {
                    inputs[relation.id, default: []].append(id)
                } else {
                    own[relation.id, default: []].append(id)
                    sharers[id, default: 0] += 1
                    open += node.inputs
                }
            }
        }
    }

    /// The bytes of a relation's operators. Those that several relations have are divided among them.
    func share(of relation: RelationID, _ bytes: (OperatorID) -> Int?) -> Int {
        (own[relation] ?? []).reduce(0) { $0 + (bytes($1) ?? 0) / sharers[$1, default: 1] }
    }

    /// Returns `first` and all operators downstream of it. With `withinStage`, the search stops at exchanges, so the
    /// rows stay on one worker.
    package func behind(_ first: some Sequence<OperatorID>, withinStage: Bool) -> Set<OperatorID> {
        var (open, found): ([OperatorID], Set<OperatorID>) = (Array(first), [])
        while let id: OperatorID = open.popLast() {
            guard found.insert(id).inserted else { continue }
            open += (consumers[id] ?? []).filter { !withinStage || nodes[$0]?.kind.isExchange == false }
        }
        return found
    }
}

/// Deployed nodes whose rows replaying tables gives, since no view's rows flow into them, by what they do: a new relation reads an equal one
/// instead of making it again, if that keeps state or stands on one that does.
///
/// Linear operators over tables cost less than the bookkeeping would.
package struct KnownNodes: Sendable {
    package struct Key: Hashable, Sendable {
        package var kind: OperatorKind
        package var inputs: [OperatorID]
    }

    package struct Entry: Sendable {
        package var id: OperatorID
        package var owner: RelationID
        package var isShareable: Bool
    }

    /// The first that does what the key says.
    private var entries: [Key: Entry] = [:]
    /// Of the others the first: in keys it stands for them.
    private var twins: [OperatorID: OperatorID] = [:]
    private var shareable: [OperatorID: Bool] = [:]
    /// For nodes over tables that have lost rows: state that has seen these has rows that no replay gives.
    private var cuts: [OperatorID: Set<Relation.Cut>] = [:]

    package init(_ nodes: [GraphNode] = [], _ relations: [Relation] = []) {
        for relation in relations {
            if let node = relation.node, let cut = relation.lostRows { cuts[node] = [cut] }
        }
        for node in nodes { add(node) }
    }

    /// For a view that is built from state (``Supply``). It may also read what no replay gives, and what reads views.
    package init(withState nodes: [GraphNode], without excluded: Set<OperatorID> = []) {
        for node in nodes where !excluded.contains(node.id) {
            if case .view = node.kind { shareable[node.id] = false } else { add(node) }
        }
    }

    /// Adds a node whose inputs were added before.
    package mutating func add(_ node: GraphNode) {
        let inputs = node.inputs.compactMap { shareable[$0] }
        var isShareable = inputs.contains(true)
        switch node.kind {
        case .view, .sink, .scan, .watermark, .records: return
        case .aggregate, .join, .topN, .session, .over, .temporal, .asOf, .process: isShareable = true
        default: break
        }
        guard inputs.count == node.inputs.count else { return }
        let own: Set<Relation.Cut> = Set(node.inputs.compactMap { cuts[$0] }.joined())
        if !own.isEmpty {
            if isShareable, own.contains(where: { $0.wasSeen(by: node.id) }) { return }
            cuts[node.id] = own
        }
        shareable[node.id] = isShareable
        let key = key(node.kind, node.inputs)
        if let first = entries[key] {
            twins[node.id] = first.id
        } else {
            entries[key] = Entry(id: node.id, owner: node.owner, isShareable: isShareable)
        }
    }

    package func key(_ kind: OperatorKind, _ inputs: [OperatorID]) -> Key {
        Key(kind: kind, inputs: inputs.map { twins[$0] ?? $0 })
    }

    package subscript(key: Key) -> Entry? { entries[key] }

    /// A new node does the same as one that is there, which is not read instead of it.
    package mutating func add(_ id: OperatorID, like entry: Entry) { twins[id] = entry.id }

    /// Whether new relations may read the node.
    package func isShareable(_ id: OperatorID) -> Bool { shareable[id] == true }
}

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
    /// For nodes over tables that have lost rows: state with a lower id than this has rows that no replay gives.
    private var floors: [OperatorID: Int] = [:]

    package init(_ nodes: [GraphNode] = [], _ relations: [Relation] = []) {
        for relation in relations {
            if let node = relation.node, let cut = relation.lostRows { floors[node] = cut.nextOperator }
        }
        for node in nodes { add(node) }
    }

    /// Adds a node whose inputs were added before.
    package mutating func add(_ node: GraphNode) {
        let inputs = node.inputs.compactMap { shareable[$0] }
        var isShareable = inputs.contains(true)
        switch node.kind {
        case .view, .sink, .scan, .watermark, .records: return
        case .aggregate, .join, .topN, .session, .over, .temporal, .asOf: isShareable = true
        default: break
        }
        guard inputs.count == node.inputs.count else { return }
        if let floor = node.inputs.compactMap({ floors[$0] }).max() {
            if isShareable, node.id.rawValue < floor { return }
            floors[node.id] = floor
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

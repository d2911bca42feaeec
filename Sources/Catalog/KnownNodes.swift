/// If two views contain the same join or aggregation, it should run and keep its state only once. This is an index of
/// the deployed operators (the nodes of the dataflow graph) by what they compute, so that a new relation can share an
/// equal operator instead of building a second one.
///
/// The index has the operators whose rows can be reproduced by reading the tables again (a replay), which means that no
/// view's rows flow into them. An operator is shared only if it keeps state or reads one that does. Sharing stateless
/// operators over tables would cost more in bookkeeping than running them twice.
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

    /// Nodes that do the same, in order.
    private struct Equivalents: Sendable {
        var key: Key
        /// The id that stands for the whole group in keys, even after the node with this id has gone.
        var name: OperatorID
        var entries: [Entry]
    }

    private struct Facts: Sendable {
        /// The name of the group of equivalent nodes that the node belongs to.
        var name: OperatorID
        var hash: Int = 0
        var isShareable: Bool = false
        /// The deletions of records in the tables below the node. State that has seen the deleted records has rows that
        /// no replay gives.
        var cuts: Set<Relation.TrimPoint> = []
    }

    /// The groups of equivalent nodes, by the hash of their key.
    private var equivalents: SortedMap<Int, [Equivalents]> = SortedMap()
    private var facts: SortedMap<OperatorID, Facts> = SortedMap()

    package init() {}

    /// Creates the index for a view that is built from state (``ImportPlan``). Such a view may also share operators
    /// whose rows no replay gives, and operators that read views.
    package init(withState nodes: [GraphNode], without excluded: Set<OperatorID> = []) {
        for node in nodes where !excluded.contains(node.id) {
            if case .view = node.kind { facts[node.id] = Facts(name: node.id) } else { add(node) }
        }
    }

    /// Adds a node whose inputs were added before. `cut` is set if the node gives the rows of a table whose older
    /// records were deleted.
    mutating func add(_ node: GraphNode, cut: Relation.TrimPoint? = nil) {
        let inputs: [Facts] = node.inputs.compactMap { facts[$0] }
        var isShareable: Bool = inputs.contains(where: \.isShareable)
        switch node.kind {
        case .view, .sink, .scan, .watermark, .records: return
        case .aggregate, .join, .topN, .session, .over, .temporal, .asOf, .process, .index, .recursion:
            isShareable = true
        default: break
        }
        guard inputs.count == node.inputs.count else { return }
        var cuts: Set<Relation.TrimPoint> = Set(inputs.flatMap(\.cuts))
        // This also applies to a node without state, because a later join may have borrowed the rows that have passed
        // it.
        if cuts.contains(where: { $0.wasSeen(by: node.id) }) { return }
        if let cut { cuts.insert(cut) }
        let key: Key = Key(kind: node.kind, inputs: inputs.map(\.name))
        let hash: Int = Self.hash(of: key)
        var bucket: [Equivalents] = equivalents[hash] ?? []
        let place: Int = bucket.firstIndex { $0.key == key } ?? bucket.count
        if place == bucket.count { bucket.append(Equivalents(key: key, name: node.id, entries: [])) }
        bucket[place].entries.append(Entry(id: node.id, owner: node.owner, isShareable: isShareable))
        equivalents[hash] = bucket
        facts[node.id] = Facts(name: bucket[place].name, hash: hash, isShareable: isShareable, cuts: cuts)
    }

    /// Forgets a node. The nodes that read it must be removed, too.
    mutating func remove(_ id: OperatorID) {
        update(id) { $0.remove(at: $1) }
        facts[id] = nil
    }

    mutating func give(_ id: OperatorID, to owner: RelationID) { update(id) { $0[$1].owner = owner } }

    private mutating func update(_ id: OperatorID, _ change: (inout [Entry], _ index: Int) -> Void) {
        guard let own: Facts = facts[id], var bucket: [Equivalents] = equivalents[own.hash],
            let place: Int = bucket.firstIndex(where: { $0.name == own.name }),
            let index: Int = bucket[place].entries.lastIndex(where: { $0.id == id })
        else { return }
        change(&bucket[place].entries, index)
        if bucket[place].entries.isEmpty { bucket.remove(at: place) }
        equivalents[own.hash] = bucket.isEmpty ? nil : bucket
    }

    private static func hash(of key: Key) -> Int { key.hashValue }  // tidy: allow, since nothing follows its order

    package func key(_ kind: OperatorKind, _ inputs: [OperatorID]) -> Key {
        Key(kind: kind, inputs: inputs.map { facts[$0]?.name ?? $0 })
    }

    /// The first node that does what the key says.
    package subscript(key: Key) -> Entry? {
        equivalents.isEmpty ? nil : equivalents[Self.hash(of: key)]?.first { $0.key == key }?.entries.first
    }

    /// Notes that a new node computes the same as an existing one, although the existing node is not shared in its
    /// place.
    package mutating func add(_ id: OperatorID, like entry: Entry) {
        facts[id] = Facts(name: facts[entry.id]?.name ?? entry.id)
    }

    /// Whether new relations may read the node.
    package func isShareable(_ id: OperatorID) -> Bool { facts[id]?.isShareable == true }
}

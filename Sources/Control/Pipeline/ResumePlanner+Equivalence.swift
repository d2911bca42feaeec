internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// When a user changes the SQL of a view or sink, much of its state, such as that of a join, often stays valid.
//
// Decides whether a new version of a view or sink can start from a snapshot of its former version, instead of replaying
// all records. The compiler pairs operators of the new version with their equivalents: operators of the former version
// whose state they can take over. The checks here make sure that a snapshot has all needed state, on the right workers,
// and computed from the same accepted records.

extension ResumePlanner {
    /// Whether the operators `nodes` of `relation` can start from a snapshot that has only the relation's former
    /// version.
    func inherits(_ relation: Relation, _ nodes: [GraphNode], from snapshot: SnapshotManifest) -> Bool {
        guard let successor: Inheritance = controlState.inheritance(of: relation.id, from: snapshot) else {
            return false
        }
        // At the snapshot, the relation was sharing (borrowing) the former version's state. So the main dataflow had
        // all state that the relation needs, and knew that both versions had the same rows.
        if snapshot.loans?[relation.id] != nil { return true }
        let former: [GraphNode] = formerNodes(of: relation, successor)
        let formerIDs: Set<OperatorID> = Set(former.map(\.id))
        let hasAllState: Bool = nodes.allSatisfy { node in
            guard node.kind.keepsState, !formerIDs.contains(node.id) else { return true }
            if controlState.catalog[node.owner].map(snapshot.has) == true { return true }
            return controlState.inheritance(of: node.owner, from: snapshot).map {
                $0.operators[node.id.rawValue] != nil || $0.limits != nil
            } == true
        }
        return hasAllState && liesAlike(nodes) && judgeAlike(relation, nodes, former, by: snapshot)
    }

    /// All operators that have fed the former version, as far as they are known.
    private func formerNodes(of relation: Relation, _ successor: Inheritance) -> [GraphNode] {
        guard let input: SinkInput = relation.history?.inputs.last else {
            return controlState.catalog.nodes(
                upTo: Set([controlState.catalog[successor.from]?.node].compactMap(\.self)))
        }
        let read = Set(input.nodes.flatMap(\.inputs)).subtracting(input.nodes.map(\.id))
        return controlState.catalog.nodes(upTo: read) + input.nodes
    }

    /// Whether the inherited state is on the workers where the new operators will look for it. After vnodes have moved,
    /// the rows of some operators are placed by their contents (``StateMove``). State downstream of such an operator is
    /// usable only if the new version has that operator's equivalent, or if an exchange in between redistributes the
    /// rows.
    private func liesAlike(_ nodes: [GraphNode]) -> Bool {
        guard !dataflow.spread.isEmpty else { return true }
        var alike: Set<OperatorID> = Set(nodes.map(\.id))
        for node in nodes where !dataflow.nodes.contains(node.id) || dataflow.spread.contains(node.id) {
            if let equivalent: Int = controlState.catalog[node.owner]?.inheritance?.operators[node.id.rawValue] {
                alike.insert(OperatorID(equivalent))
            }
        }
        let equivalents = Set(
            nodes.compactMap { controlState.catalog[$0.owner]?.inheritance?.operators[$0.id.rawValue] })
        let needed: [GraphNode] = controlState.catalog.nodes(upTo: Set(equivalents.map { OperatorID($0) }))
        return needed.allSatisfy { node in
            !dataflow.spread.contains(node.id) || alike.contains(node.id) || Self.isPlacedAnew(node.id, among: needed)
        }
    }

    /// Whether all rows of a node pass through an exchange before any of these operators keeps them.
    private static func isPlacedAnew(_ id: OperatorID, among nodes: [GraphNode]) -> Bool {
        let readers: [GraphNode] = nodes.filter { $0.inputs.contains(id) }
        return !readers.isEmpty
            && readers.allSatisfy { reader in
                switch reader.kind {
                case .exchange, .broadcast: true
                case .filter, .project, .unionAll: isPlacedAnew(reader.id, among: nodes)
                default: false
                }
            }
    }

    /// Whether the tables that the new version reads have accepted the same records as the tables that the former
    /// version read, at least up to the snapshot.
    private func judgeAlike(
        _ relation: Relation, _ nodes: [GraphNode], _ former: [GraphNode], by snapshot: SnapshotManifest
    ) -> Bool {
        let formerTables: Set<RelationID> = Set(former.map(\.owner))
        return GraphInputs(of: nodes, controlState.catalog).tables.subtracting(formerTables).allSatisfy { id in
            guard let table: Relation = controlState.catalog[id] else { return false }
            // A view needs agreement only up to the snapshot. A sink has also written the rows of later records.
            let isTheOnlyState: Bool = table.inheritance?.sameColumns == nil && table.inheritance?.keepsTimes != false
            if relation.kind != .sink, isTheOnlyState || !hasServed(table, by: snapshot) {
                return true
            }
            return controlState.otherTables([id], than: formerTables)?.allSatisfy {
                dataflow.haveJudgedAlike($0.key, $0.value, controlState)
            } == true
        }
    }

    /// Whether the snapshot may cover records that the table's new version has accepted or refused by its own rules.
    private func hasServed(_ table: Relation, by snapshot: SnapshotManifest) -> Bool {
        if table.inheritance?.keepsTimes == false, let schema: TableSchema = table.schema,
            let rule: TimeRule = schema.timeRules?.dropFirst().first(where: { $0.judges(like: schema.statedTimeRule) })
        {
            guard let frontier: Frontier = controlState.frontier(of: snapshot) else { return true }
            return controlState.topics[schema.topic]?.partitions.contains {
                frontier[$0] > rule.starts[$0.partition] ?? 0
            }
                != false
        }
        guard let schema: TableSchema = table.schema, let succession: Succession = schema.lineage?.succession,
            let topic: ControlState.Topic = controlState.topics[schema.topic],
            let frontier = controlState.frontier(of: snapshot)
        else { return snapshot.has(table) }
        guard let border: [Int: Int64] = succession.borders.first else { return false }
        return topic.partitions.contains { frontier[$0] > border[$0.partition] ?? 0 }
    }

    /// Returns the newest snapshot from which these operators of a view can take the state of their equivalents.
    func snapshot(forEquivalentsOf relation: Relation, _ nodes: [GraphNode]) -> SnapshotManifest? {
        snapshots(for: relation.id).first {
            inherits(relation, nodes, from: $0) && hasRecords(for: nodes, behind: $0)
                && !goesBack(nodes, from: $0.clock, to: dataflow.time)
        }
    }

    /// Whether to wait for the next snapshot. That pays if no snapshot is `usable` and the next will have the needed
    /// state, or if the next spares the operators the records that came before the new version.
    func awaitsSnapshot(_ relation: Relation, _ nodes: [GraphNode], has usable: SnapshotManifest?) -> Bool {
        guard let successor: Inheritance = relation.inheritance, successor.limits == nil,
            badSnapshots[relation.id] == nil,
            dataflow.runs(successor.from), let newest: Epoch = dataflow.activeSince[successor.from]
        else { return false }
        guard let last: SnapshotManifest = controlState.snapshots.last else { return true }
        guard usable != nil else {
            return last.epoch < nodes.compactMap { dataflow.activeSince[$0.owner] }.reduce(newest, max)
        }
        let partitions: [TopicPartition] = controlState.topics(of: GraphInputs(of: nodes, controlState.catalog).tables)
            .flatMap(
                \.partitions)
        let frontier: Frontier = controlState.frontier(of: last) ?? Frontier()
        return last.controlVersion < relation.sequence >> 16
            && partitions.contains { frontier[$0] < dataflow.committed.frontier[$0] }
    }
}

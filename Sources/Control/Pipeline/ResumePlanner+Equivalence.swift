internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Which snapshots give a new version the state of its equivalents.
extension ResumePlanner {
    /// Whether a dataflow with these operators can begin with the snapshot, although that has only the relation's
    /// former version.
    func inherits(_ relation: Relation, _ nodes: [GraphNode], from snapshot: SnapshotManifest) -> Bool {
        guard let successor: Inheritance = controlState.inheritance(of: relation.id, from: snapshot) else {
            return false
        }
        // The relation was borrowing at the snapshot, so the main dataflow had all its state and knew that the rows
        // were the same.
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

    /// After vnodes have moved, the rows of some operators lie where their contents say (``StateMove``). The state
    /// behind such an operator fits only behind its equivalent, unless an exchange lies between.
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

    /// Whether the tables have accepted the same records as the former version's, as far as the snapshot has them.
    private func judgeAlike(
        _ relation: Relation, _ nodes: [GraphNode], _ former: [GraphNode], by snapshot: SnapshotManifest
    ) -> Bool {
        let formerTables: Set<RelationID> = Set(former.map(\.owner))
        return GraphInputs(of: nodes, controlState.catalog).tables.subtracting(formerTables).allSatisfy { id in
            guard let table: Relation = controlState.catalog[id] else { return false }
            // A sink has also written what came after the snapshot.
            let isTheOnlyState: Bool = table.inheritance?.sameColumns == nil && table.inheritance?.keepsTimes != false
            if relation.kind != .sink, isTheOnlyState || !hasServed(table, by: snapshot) {
                return true
            }
            return controlState.otherTables([id], than: formerTables)?.allSatisfy {
                dataflow.haveJudgedAlike($0.key, $0.value, controlState)
            } == true
        }
    }

    /// Whether the snapshot may have records that a table's new version has judged by its own rules.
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

    /// The newest snapshot with which these operators of a view can go on from their equivalents.
    func snapshot(forEquivalentsOf relation: Relation, _ nodes: [GraphNode]) -> SnapshotManifest? {
        snapshots(for: relation.id).first {
            inherits(relation, nodes, from: $0) && hasRecords(for: nodes, behind: $0)
                && !goesBack(nodes, from: $0.clock, to: dataflow.time)
        }
    }

    /// Whether the next snapshot is better than the `usable` one: it has state that the operators need, or it spares
    /// them the records that came before the new version.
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

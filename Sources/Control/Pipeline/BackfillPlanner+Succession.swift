internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// New versions of tables that need no old record, because they go on with what their former versions have made of these.
extension BackfillPlanner {
    /// nil unless the change has only one such table, and it can begin so.
    func decide(forSuccessor nodes: [GraphNode]) -> Decision? {
        guard change.slice == nil, change.ids.count == 1, let table: Relation = fold.catalog[change.ids[0]],
            table.mayTakeState, !lane.has(table.id), let schema: TableSchema = table.schema,
            let topic: ControlState.Topic = fold.topics[schema.topic],
            let own: ControlState.Topic.Table = topic.tables.first(where: { $0.schema.id == table.id }),
            let former: TableSchema = topic.tables.first(where: { $0.schema.id == table.inheritance?.from })?.schema,
            lane.has(former.id), lane.sources.read.contains(topic.frontierName), former.amendments == schema.amendments
        else { return nil }
        guard schema.primaryKey.isEmpty else { return backfill(nodes, of: table, fromRowsOf: former, topic) }
        guard schema.agreesWithFormerVersion(below: lane.clock.frontier, in: topic) else { return nil }
        var source = LaneSetup.Source(topic, tables: [own])
        source.tables[0].predecessor = former.id
        return .install(LaneSetup(nodes: nodes, sources: [source]), reading: [:])
    }

    /// A table with a key converts the former rows of the newest snapshot, and reads only the records behind that.
    private func backfill(
        _ nodes: [GraphNode], of table: Relation, fromRowsOf former: TableSchema, _ topic: ControlState.Topic
    )
        -> Decision?
    {
        // State that lies on disk may not fit into memory, where it would be converted.
        guard let schema: TableSchema = table.schema, let snapshot: SnapshotManifest = fold.snapshots.last,
            snapshot.cold == nil, snapshot.epoch <= lane.committed.epoch, queue.badSnapshots[table.id] == nil,
            !lane.doubtedSnapshots.contains(snapshot.epoch),
            let heir: Inheritance = fold.inheritance(of: table.id, from: snapshot),
            let frontier: Frontier = fold.frontier(of: snapshot), lane.committed.frontier.covers(frontier),
            topic.trimmed.allSatisfy({ frontier[TopicPartition(topic.frontierName, $0.key)] >= $0.value }),
            schema.agreesWithFormerVersion(below: frontier, in: topic),
            // The snapshot may have dead letters that were dismissed since.
            schema.amendments?.contains(where: { $0.kind == .dismiss }) != true,
            convertsRowsAsRecordsAreRead(table, after: former, topic)
        else { return nil }
        var replay: Replay
        do throws(Replay.Lost) {
            replay = try lane.replay(nodes, from: .snapshot(snapshot), own: [table.id], fold)
        } catch { return nil }
        var baseline = LaneSetup.Baseline(epoch: snapshot.epoch, cuts: [:])
        baseline.heirs = [table.id: heir]
        replay.setup.replay?.start = .snapshot(baseline)
        let moved: [Int] = heir.operators.filter { lane.spread.contains(OperatorID($0.value)) }.map(\.key)
        replay.setup.place(asIn: Set(moved.map { OperatorID($0) }))
        return .backfill(
            Backfill(
                replay, then: .adopt(tables: [table.id]), version: change.version, ids: [table.id],
                nodes: Set(nodes.map(\.id)), shared: []))
    }

    /// A converted row gets the constant default in each added column. A replay would give it the same, unless its record has a
    /// field of that name.
    private func convertsRowsAsRecordsAreRead(_ table: Relation, after former: TableSchema, _ topic: ControlState.Topic)
        -> Bool
    {
        guard let schema: TableSchema = table.schema, let same: [Int?] = table.inheritance?.sameColumns,
            let values: [Expression] = table.inheritance?.values
        else { return false }
        let added: [Int] = schema.columns.indices.filter { same[$0] == nil }
        guard !added.isEmpty else { return true }
        guard added.allSatisfy({ values[$0].columns.isEmpty && !values[$0].readsClock }), former.countsAllUnknownFields
        else { return false }
        var seen: Set<String> = []
        for partition in topic.partitions {
            let fields: [String: Int64] = lane.sources.reports[former.id, partition]?.unknownFields ?? [:]
            guard fields.count <= Self.countedFieldsMax else { return false }
            seen.formUnion(fields.keys)
        }
        // A field that an earlier version had a column for was not unknown.
        seen.formUnion((former.lineage?.eras ?? []).flatMap { $0.columns.map(\.name) + $0.fields.aliases.keys })
        let names = Set(seen.map { $0.drop { $0 == Lineage.Era.unusedMark }.lowercased() })
        let retired: [String] = schema.lineage?.retired ?? []
        return added.map { schema.columns[$0].name }.allSatisfy {
            retired.contains($0) || !names.contains($0.lowercased())
        }
    }

    /// A decoder counts only the first 32 names. With fewer than half as many in its report, none is missing.
    private static let countedFieldsMax: Int = 16
}

extension TableSchema {
    /// Whether its former version has judged all records below the frontier. Behind the first border, the two may differ.
    fileprivate func agreesWithFormerVersion(below frontier: Frontier, in topic: ControlState.Topic) -> Bool {
        guard let border: [Int: Int64] = borders.first else { return true }
        return topic.partitions.allSatisfy { frontier[$0] <= border[$0.partition] ?? 0 }
    }

    /// The first reading rules count no fields, and neither does a replay of the archive's columns. Releases before 0.7.0 did
    /// not count those in the records of former versions.
    fileprivate var countsAllUnknownFields: Bool {
        !isArchived
            && (rules >= ReadingRules.unambiguous || rules >= ReadingRules.lenient && lineage?.eras.isEmpty != false)
    }
}

extension Relation {
    /// Whether it is a table's new version that can begin with what its former version has made of the records.
    var mayTakeState: Bool { schema != nil && inheritance?.sameColumns != nil }
}

extension ChangeQueue {
    /// Queues each table that may take its state as a change of its own. Returns the rest, which keeps the version.
    mutating func addSuccessors(of change: Activation) -> Activation {
        guard case .deploy(var ids, let nodes) = change.change, change.slice == nil else { return change }
        var rest: Activation = change
        for table in ids where ids.count > 1 && change.catalog[table]?.mayTakeState == true {
            var own: Activation = change
            own.change = .deploy([table], nodes.filter { $0.owner == table })
            own.version = newVersion()
            waiting.append(own)
            ids.removeAll { $0 == table }
        }
        let left: Set<RelationID> = Set(change.ids).subtracting(ids)
        rest.change = .deploy(ids, nodes.filter { !left.contains($0.owner) })
        return rest
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// When a user changes a table, for example by adding a column, a new version of the table is created. Reading all old
// records again for it (a backfill) could take hours. This file plans how the new version starts from the state of its
// former version instead.
//
// A table without a primary key simply continues at the former version's offsets. A table with a key also needs rows:
// it either borrows (shares) the former version's rows, or takes them from a snapshot.

extension BackfillPlanner {
    /// Decides for a change that consists of exactly one table, which may have a former version. Returns nil for any
    /// other change, or if the table cannot begin with existing state.
    func decide(forSuccessor nodes: [GraphNode]) -> Decision? {
        guard change.slice == nil, change.ids.count == 1, let table: Relation = controlState.catalog[change.ids[0]],
            !dataflow.has(table.id), let schema: TableSchema = table.schema
        else { return nil }
        let succession = TableSuccession(table, dataflow, controlState)
        guard schema.primaryKey.isEmpty else {
            return succession.flatMap { borrow(nodes, after: $0) } ?? backfill(nodes, of: table, after: succession)
        }
        guard let succession, succession.agrees(below: dataflow.clock.frontier), let source = source(after: succession)
        else { return nil }
        return .install(DataflowSetup(nodes: nodes, sources: [source]), reading: [:])
    }

    /// Makes a source that reads the topic for the new version, from the former version's position.
    private func source(after succession: TableSuccession) -> DataflowSetup.Source? {
        guard let own = succession.topic.tables.first(where: { $0.schema.id == succession.table.id }) else {
            return nil
        }
        var source = DataflowSetup.Source(succession.topic, tables: [own])
        source.tables[0].predecessor = succession.former.id
        return source
    }

    // MARK: Tables with a key

    /// The most records that a borrower reads again to fill added columns. With more, converting all rows is no slower.
    private static let rereadRecordsMax: Int64 = 1_000_000

    /// Plans that the new version borrows the former version's rows. If some of the newest records have a field for an
    /// added column, a backfill first reads these records again.
    private func borrow(_ nodes: [GraphNode], after succession: TableSuccession) -> Decision? {
        guard succession.agrees(below: dataflow.clock.frontier),
            var source: DataflowSetup.Source = source(after: succession),
            let lease: StateLease = StateLeases(dataflow: dataflow, controlState: controlState).lease(after: succession)
        else { return nil }
        source.tables[0].lease = lease
        switch succession.addedFields {
        case .any: return nil
        case .none: return .install(DataflowSetup(nodes: nodes, sources: [source]), reading: [:])
        case .behind(let reports):
            // A version that is being built again may have failed in just this way, so only a new deployment tries it.
            guard case .deploy = change.change, lease.mayHaveOwnValues(controlState),
                dataflow.sources.reports.all(of: succession.former.id).recordCount - reports.recordCount
                    <= Self.rereadRecordsMax
            else { return nil }
            for var report in reports {
                let partition: Int = report.partition.partition
                report.table = succession.table.id
                report.unknownFields = report.unknownFields.map(succession.schema.unknown(among:))
                source.tables[0].start[partition] = report.position
                source.tables[0].known = (source.tables[0].known ?? [:]).merging([partition: report]) { $1 }
            }
            guard succession.topic.trimmed.allSatisfy({ $0.value <= source.tables[0].start[$0.key] ?? 0 }) else {
                return nil
            }
            let setup = DataflowSetup(nodes: nodes, sources: [source], .replay(DataflowSetup.Replay()))
            var backfill: Backfill = backfill(dataflow.replay(setup), of: succession.table)
            backfill.hasCheckpoints = false
            return .backfill(backfill)
        }
    }

    /// The fewest records for which a table waits for a snapshot. With fewer, reading them all again is quicker.
    private static let recordsWorthSnapshot: Int64 = 100_000

    /// Plans a backfill that takes the rows of the table, or of its former version, from a snapshot, and then reads
    /// only the later records.
    private func backfill(_ nodes: [GraphNode], of table: Relation, after succession: TableSuccession?) -> Decision? {
        guard let topic: ControlState.Topic = controlState.topics(of: [table.id]).first,
            succession != nil || topic.plan.origin.isStored,
            // A snapshot may have dead letters that were dismissed since.
            table.schema?.amendments?.contains(where: { $0.kind == .dismiss }) != true
        else { return nil }
        let planner = ResumePlanner(dataflow: dataflow, badSnapshots: queue.badSnapshots, controlState: controlState)
        let snapshot: SnapshotManifest? = planner.snapshots(for: table.id).first { snapshot in
            guard !dataflow.doubtedSnapshots.contains(snapshot.epoch),
                let frontier: Frontier = controlState.frontier(of: snapshot),
                topic.trimmed.allSatisfy({ frontier[TopicPartition(topic.frontierName, $0.key)] >= $0.value })
            else { return false }
            if snapshot.keeps(table) { return true }
            guard let successor: Inheritance = controlState.inheritance(of: table.id, from: snapshot) else {
                return false
            }
            // State that lies on disk may not fit into memory, where values are computed.
            return (snapshot.cold == nil || successor.columnOrigins != nil)
                && succession?.hasOnlyConstants(below: frontier) == true
        }
        guard let snapshot else { return succession.map(awaitsSnapshot) == true ? .awaitSnapshot : nil }
        var replay: Replay
        do throws(Replay.Lost) {
            replay = try dataflow.replay(nodes, from: .snapshot(snapshot), own: [table.id], controlState)
        } catch { return nil }
        var baseline = DataflowSetup.Baseline(epoch: snapshot.epoch, cuts: [:])
        baseline.successors = controlState.successors(among: [table.id], of: snapshot)
        replay.setup.replay?.start = .snapshot(baseline)
        let moved: [Int] = (baseline.successors?[table.id]?.operators ?? [:]).filter {
            dataflow.spread.contains(OperatorID($0.value))
        }.map(\.key)
        replay.setup.place(asIn: dataflow.spread.union(moved.map { OperatorID($0) }))
        return .backfill(backfill(replay, of: table))
    }

    /// Whether the next snapshot will spare the new version many records.
    private func awaitsSnapshot(for succession: TableSuccession) -> Bool {
        getsSnapshots && dataflow.runs(succession.former.id)
            && controlState.snapshots.last?.controlVersion ?? .min < succession.table.sequence >> 16
            && dataflow.sources.reports.all(of: succession.former.id).recordCount >= Self.recordsWorthSnapshot
            && succession.hasOnlyConstants(below: dataflow.clock.frontier)
    }

    private func backfill(_ replay: Replay, of table: Relation) -> Backfill {
        Backfill(
            replay, then: .adopt(tables: [table.id]), version: change.version, ids: [table.id],
            nodes: Set(replay.setup.nodes.map(\.id)), shared: [])
    }
}

extension Relation {
    /// Whether this is a new version of a table that can begin with the state of its former version.
    var mayTakeState: Bool { schema != nil && inheritance?.sameColumns != nil }
}

extension ChangeQueue {
    /// Queues each table that may take its former version's state as a separate change. Returns the rest of `change`,
    /// which keeps the change's version number.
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

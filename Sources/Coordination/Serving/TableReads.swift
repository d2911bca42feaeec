internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// Replays tables whose rows are needed all at once and are in no shards, and keeps the records that scans read.
@NodeActor final class TableReads {
    let context: NodeContext
    private let control: ControlLog
    private let holds: SnapshotHolds
    private let snapshots: Snapshots
    /// How many queries are replaying tables now, and how many ever did.
    private var open = 0
    private var made = 0

    nonisolated init(_ context: NodeContext, control: ControlLog, holds: SnapshotHolds, snapshots: Snapshots) {
        self.context = context
        self.control = control
        self.holds = holds
        self.snapshots = snapshots
    }

    private var state: ControlState { control.state }

    /// A replay of tables for one query.
    private struct TableRead: Sendable {
        let lane: LaneID
        var setup = LaneSetup(nodes: [], sources: [])
        /// The view that collects each table's rows.
        var names: [RelationID: RelationID] = [:]
        /// The snapshot of `setup.rows`.
        var snapshot: SnapshotManifest?
        var position: [TopicPartition: Int64] = [:]
        var step: Int64 = 0
        var reports = SourceReports()
    }

    /// The rows of tables at a frontier. This node makes workers that replay the tables' records, so it works on any
    /// node. For an upsert table it returns the newest row of each key. The replay ends at the frontier, so it shows
    /// the same state as views at that epoch.
    ///
    /// - Throws: `tooLarge` if the rows take more than ``CoordinatorConfiguration/tableReadBytesMax``, `timeout` if
    ///   the task is cancelled, `logBusy`, or `sourceFailed`. In each case, all memory is released.
    func replayed(
        _ tables: [RelationID], to frontier: Frontier
    ) async throws(CoordinationError) -> [RelationID: [Delta]] {
        guard !tables.isEmpty else { return [:] }
        guard open < context.configuration.tableReadsMax else {
            throw CoordinationError(
                .logBusy,
                "\(context.configuration.tableReadsMax) other queries are replaying tables already; try again soon")
        }
        open += 1
        defer { open -= 1 }
        while !Task.isCancelled {
            let read = try tableRead(tables, to: frontier)
            guard let hold = hold(for: read) else { return try await perform(read, to: frontier).rows }
            await holds.take(hold)
            defer { holds.release(hold) }
            // Otherwise some of it was given up just now, and the query begins later.
            if isKept(read.snapshot, hold.records) { return try await perform(read, to: frontier).rows }
        }
        throw CoordinationError(.timeout, "the tables' records were not replayed in time")
    }

    /// Keeps the records of a table from being deleted, until `release` is called.
    func holdRecords(of id: RelationID) async throws(CoordinationError) -> (
        topic: ControlState.Topic, table: ControlState.Topic.Table, release: @Sendable () async -> Void
    ) {
        while !Task.isCancelled {
            guard let topic: ControlState.Topic = state.catalog[id]?.schema.flatMap({ state.topics[$0.topic] }),
                let table: ControlState.Topic.Table = topic.tables.first(where: { $0.schema.id == id })
            else { throw CoordinationError(.relationUnknown, "table \"\(id.label)\" no longer exists") }
            var read: TableRead = TableRead(lane: .main)
            read.setup.sources = [LaneSetup.Source(topic, tables: [table])]
            guard let hold: SnapshotHold = hold(for: read) else { return (topic, table, {}) }
            await holds.take(hold)
            if isKept(nil, hold.records) { return (topic, table, { [holds] in await holds.release(hold) }) }
            holds.release(hold)
        }
        throw CoordinationError(.timeout, "nobody waits for the rows any more")
    }

    /// What the read needs of topics whose records get deleted. nil if it reads none.
    private func hold(for read: TableRead) -> SnapshotHold? {
        var hold = SnapshotHold(reader: "a query", files: read.snapshot?.allFiles ?? [])
        for (partition, start) in read.setup.starts {
            guard let topic = state.topics[partition.topic], topic.retention != nil || !topic.trimmed.isEmpty else {
                continue
            }
            hold.records[partition.topic, default: [:]][partition.partition] = start
        }
        return hold.records.isEmpty ? nil : hold
    }

    private func isKept(_ snapshot: SnapshotManifest?, _ records: [String: [Int: Int64]]) -> Bool {
        if let snapshot, !state.snapshots.contains(where: { $0.epoch == snapshot.epoch }) { return false }
        return records.allSatisfy { topic, starts in
            starts.allSatisfy { $0.value >= state.topics[topic]?.trimmed[$0.key] ?? 0 }
        }
    }

    /// What came of the records below these offsets. Only tables that can have late records are read.
    func reports(below: Frontier) async throws(CoordinationError) -> [SourceReport] {
        var read = newRead()
        for topic in state.orderedTopics where topic.partitions.contains(where: { below[$0] > 0 }) {
            let tables = topic.tables.filter { $0.schema.lateTime != nil }
            if !tables.isEmpty { read.setup.sources.append(LaneSetup.Source(topic, tables: tables, keeping: [])) }
        }
        return read.setup.sources.isEmpty ? [] : try await perform(read, to: below).reports.all
    }

    private typealias Found = (rows: [RelationID: [Delta]], reports: SourceReports)

    private func perform(
        _ read: TableRead, to frontier: Frontier
    ) async throws(CoordinationError) -> Found {
        let placement = Placement(
            generation: 1, members: [Placement.Member(name: "", workers: context.configuration.workers)])
        let pool = WorkerPool(
            placement, member: 0, log: context.log, connectors: context.connectors,
            edgeBytesMax: context.configuration.edgeBytesMax)
        let result = await withTaskGroup(of: Void.self) { group -> Result<Found, CoordinationError> in
            group.addTask { await pool.service.run() }
            let result: Result<Found, CoordinationError>
            do throws(CoordinationError) {
                result = .success(try await run(read, on: pool, to: frontier))
            } catch {
                result = .failure(error)
            }
            await pool.close("the query is over")
            group.cancelAll()
            return result
        }
        await context.connectors.close(lane: read.lane)
        return try result.get()
    }

    /// File readers are told apart by lane. This number is not a lane of any generation.
    func newLane() -> LaneID {
        made += 1
        return LaneID(-made)
    }

    private func newRead() -> TableRead { TableRead(lane: newLane()) }

    private func tableRead(_ tables: [RelationID], to frontier: Frontier) throws(CoordinationError) -> TableRead {
        var read = newRead()
        var next = state.catalog.nextOperator
        for table in tables {
            let own = state.nodes(of: table)
            guard let node = state.catalog[table]?.node, let types = own.first(where: { $0.id == node })?.types else {
                throw CoordinationError(.relationUnknown, "table \"\(table.label)\" no longer exists")
            }
            let name: RelationID = RelationID("\(PlatformTopic.prefix)query.\(table.rawValue)")
            read.setup.nodes += own
            read.setup.nodes.append(
                GraphNode(
                    id: OperatorID(next), kind: .view(.init(id: name, key: [])), inputs: [node], types: types,
                    owner: table))
            next += 1
            read.names[table] = name
        }
        for topic in state.orderedTopics {
            let own = topic.tables.filter { tables.contains($0.schema.id) }
            guard !own.isEmpty else { continue }
            read.setup.sources.append(LaneSetup.Source(topic, tables: own, keeping: []))
        }
        if let table = read.setup.takeRows(
            of: Set(tables), in: read.lane, below: frontier, avoid: snapshots.damaged, state)
        {
            // All snapshots may be newer than the frontier by now. A later epoch can be read then.
            let isOutdated = state.snapshots(withRowsOf: state.cutUpsertTables(among: Set(tables))).count > 0
            throw CoordinationError(isOutdated ? .superseded : .refused, state.cutReason(table))
        }
        read.snapshot = state.snapshots.first { $0.epoch == read.setup.rows?.epoch }
        return read
    }

    private func run(
        _ read: TableRead, on pool: WorkerPool, to frontier: Frontier
    ) async throws(CoordinationError) -> Found {
        var read = read
        read.position = read.setup.starts
        await pool.openLane(read.lane)
        let shards: [ShardSet]
        do throws(GraphError) {
            shards = try await pool.install(read.setup, into: read.lane)
        } catch {
            throw CoordinationError(.refused, "the tables cannot be read: \(error)")
        }
        if let rows = read.setup.rows, let snapshot = read.snapshot {
            try await snapshots.give(rows, snapshot, to: pool)
        }
        let room = context.configuration.memory.share(.queries)
        defer { room.set(0) }
        repeat {
            try await runStep(&read, on: pool, to: frontier)
            var bytes = 0
            for name in read.names.values {
                for set in shards { bytes += await set.views[name]?.size.bytes ?? 0 }
            }
            guard bytes <= context.configuration.tableReadBytesMax else {
                throw CoordinationError(
                    .tooLarge,
                    "the rows of \(state.catalog.names(of: read.names.keys).joined(separator: ", ")) take more than \(context.configuration.tableReadBytesMax) bytes; create a view of the rows you need, and query that"
                )
            }
            guard room.set(bytes) else {
                throw CoordinationError(
                    .tooLarge,
                    "the rows of \(state.catalog.names(of: read.names.keys).joined(separator: ", ")) cannot be read: \(room.queryError.message)"
                )
            }
        } while read.position.contains { $0.value < frontier[$0.key] }
        var rows: [RelationID: [Delta]] = [:]
        for (table, name) in read.names {
            var found: [Delta] = []
            for set in shards { found += await set.views[name]?.rows(asOf: Epoch(read.step)) ?? [] }
            rows[table] = found
        }
        return (rows, read.reports)
    }

    private func runStep(
        _ read: inout TableRead, on pool: WorkerPool, to frontier: Frontier
    ) async throws(CoordinationError) {
        read.step += 1
        var bounds: [TopicPartition: SourceBound] = [:]
        for (partition, position) in read.position {
            let end = min(max(position, frontier[partition]), position + context.configuration.epochRecordsMax)
            bounds[partition] = SourceBound(end: end, readAheadEnd: max(end, frontier[partition]))
            read.position[partition] = end
        }
        let plan = StepPlan(
            lane: read.lane, step: read.step, epoch: Epoch(read.step), bounds: bounds,
            watermarks: read.reports.watermarks(state),
            forgetBefore: Epoch(read.step - 1))
        let reports: [StepReport]
        do throws(StepFailure) {
            reports = try await pool.run(plan)
        } catch {
            if Task.isCancelled {
                throw CoordinationError(.timeout, "the tables' records were not replayed in time")
            }
            throw CoordinationError(.sourceFailed, "\(error)")
        }
        for report in reports {
            if let failure = report.failures.values.first(where: \.isShort) {
                throw CoordinationError(.sourceFailed, failure.message)
            }
        }
        read.reports.take(reports)
    }
}

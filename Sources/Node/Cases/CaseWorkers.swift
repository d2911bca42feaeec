internal import Actors
internal import Connectors
internal import Dataflow
internal import Log

/// The workers of one run of a case. They are those of a node, but no connector runs and no clock ticks.
final class CaseWorkers {
    let log: CaseLog = CaseLog()
    /// Microseconds since 1970. It takes effect with the next step.
    var clock: Int64 = CasePlan.firstClock
    /// The relations whose operators run.
    let relations: [Relation]
    private var setup: LaneSetup
    private let placement: Placement
    private var running: (pool: WorkerPool, reading: Task<Void, Never>, shards: [ShardSet])?
    private var (step, epoch): (Int64, Epoch) = (0, 0)
    private var reports: [RelationID: SourceReport] = [:]

    /// Only what the case looks at is computed.
    static func nodes(for plan: CasePlan) -> [GraphNode] {
        let catalog: Catalog = plan.catalog
        var wanted: Set<RelationID> = Set(plan.expectations.flatMap(\.relations))
        wanted.formUnion(wanted.compactMap { $0.ownerOfDeadLetters.map { RelationID($0) } })
        wanted.formUnion(catalog.ordered.filter { $0.schema != nil }.map(\.id))
        var needed: Set<OperatorID> = Set(wanted.compactMap { catalog[$0]?.node })
        for node in catalog.nodes.reversed() where needed.contains(node.id) { needed.formUnion(node.inputs) }
        return catalog.nodes.filter { needed.contains($0.id) }
    }

    init(_ plan: CasePlan, workers: Int) {
        let catalog: Catalog = plan.catalog
        var nodes: [GraphNode] = Self.nodes(for: plan)
        let needed: Set<OperatorID> = Set(nodes.map(\.id))
        relations = catalog.ordered.filter { $0.node.map(needed.contains) == true }
        var sources: [String: [LaneSetup.Table]] = [:]
        for (index, node) in nodes.enumerated() {
            if case .sink(var sink) = node.kind {
                // A blackhole would keep no rows.
                sink.connector = ""
                nodes[index].kind = .sink(sink)
            }
            guard let table: TableSchema = catalog[node.owner]?.schema else { continue }
            if case .source = node.kind {
                sources[CasePlan.topic(of: table), default: []].append(
                    LaneSetup.Table(schema: table, node: node.id, start: [:], keepsDeadLetters: true))
            }
            guard node.id == catalog[node.owner]?.node,
                plan.expectations.contains(where: { $0.relations.contains(node.owner) })
            else { continue }
            nodes.append(
                GraphNode(
                    id: OperatorID(catalog.nextOperator + index),
                    kind: .view(.init(id: Self.rows(of: node.owner), key: [])),
                    inputs: [node.id], types: node.types, owner: node.owner))
        }
        setup = LaneSetup(
            nodes: nodes,
            sources: sources.map {
                LaneSetup.Source(topic: TopicPlan(name: $0.key), name: $0.key, partitionCount: 1, tables: $0.value)
            })
        placement = Placement(generation: 1, members: [Placement.Member(name: "", workers: workers)])
    }

    /// The view that collects a table's rows.
    private static func rows(of table: RelationID) -> RelationID { RelationID("_dataprism.case.\(table.rawValue)") }

    func start() async throws {
        let pool: WorkerPool = WorkerPool(placement, member: 0, log: log, connectors: .shared, edgeBytesMax: 16 << 20)
        running = (pool, Task { await pool.service.run() }, [])
        await pool.openLane(.main)
        running?.shards = try await pool.install(setup, into: .main)
        step = 0
    }

    func stop() async {
        await running?.pool.close("the case is over")
        running?.reading.cancel()
        running = nil
    }

    /// Runs an epoch over all records of the log.
    func run(snapshot: SnapshotOrder? = nil) async throws {
        (step, epoch) = (step + 1, epoch + 1)
        var bounds: [TopicPartition: SourceBound] = [:]
        for source in setup.sources {
            bounds[TopicPartition(source.name, 0)] = SourceBound(end: log.end(of: source.name), readAheadEnd: 0)
        }
        var plan: StepPlan = StepPlan(
            lane: .main, step: step, epoch: epoch, bounds: bounds,
            watermarks: reports.compactMapValues(\.highestEventTime),
            clock: clock, forgetBefore: epoch)
        plan.snapshot = snapshot
        for report in try await running?.pool.run(plan) ?? [] {
            if let failure: SourceFailure = report.failures.values.first { throw CommandFailure(failure.message) }
            for source in report.sources { reports[source.table] = source }
        }
    }

    /// Runs an epoch, writes a snapshot of it, and goes on with new workers that have read it.
    func restart(through store: SnapshotStore) async throws {
        var order: SnapshotOrder = SnapshotOrder(isWhole: true)
        (order.packs, order.derives, order.derivesTops) = (true, true, true)
        try await run(snapshot: order)
        let files: [String] =
            try await running?.pool.writeSnapshot(to: store, run: "0-case", epoch: epoch).map(\.file) ?? []
        await stop()
        for (place, source) in setup.sources.enumerated() {
            for (index, table) in source.tables.enumerated() {
                guard let report: SourceReport = reports[table.schema.id] else { continue }
                setup.sources[place].tables[index].start = [0: report.position]
                setup.sources[place].tables[index].known = [0: report]
            }
        }
        try await start()
        let source = SnapshotSource(epoch: epoch, clock: clock, owners: placement.owners, files: files.map { [$0] })
        try await running?.pool.restore(source, from: store)
        _ = try await store.delete(files)
    }

    /// What a query scans for a relation or its dead letters, after the last epoch.
    func rows(of id: RelationID) async -> [Delta] {
        var rows: [Delta] = []
        for set in running?.shards ?? [] {
            var shards: [ViewShard?] = [set.views[id] ?? set.views[Self.rows(of: id)]]
            if let owner: String = id.ownerOfDeadLetters {
                let tables: [Relation] = relations.filter {
                    $0.schema?.topic == owner || $0.schema?.id.rawValue == owner
                }
                shards = tables.isEmpty ? [set.errors[RelationID(owner)]] : tables.map { set.deadLetters[$0.id] }
            }
            for shard in shards { rows += await shard?.rows(asOf: epoch) ?? [] }
            rows += await set.sinks[id]?.untaken(upTo: epoch) ?? []
        }
        return rows.first.map { Consolidation.consolidate(rows, types: $0.columns.map(\.type)) } ?? []
    }
}

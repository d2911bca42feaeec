internal import SQL
internal import Actors
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Log

/// A small in-process engine that computes a pipeline's views while `dataprism test` runs one test case. It uses the
/// same worker threads and operators as a node, but they read an in-memory log to which ``CaseRun`` adds the case's
/// input. No source or sink reaches another system, and the clock moves only when the case sets it. The engine can also
/// simulate a restart from a snapshot.
final class CaseWorkers {
    let log: CaseLog = CaseLog()
    /// The case's clock, in microseconds since 1970. A new time takes effect with the next step.
    var clock: Int64 = CasePlan.firstClock
    /// The relations whose operators run.
    let relations: [Relation]
    private var setup: DataflowSetup
    private let configuration: RuntimeConfiguration
    private var workers: ReplayWorkers?

    /// Returns the operators that the case needs: those of all tables, and those of the relations that the case reads.
    static func nodes(for plan: CasePlan) -> [GraphNode] {
        let catalog: Catalog = plan.catalog
        var wanted: Set<RelationID> = plan.scanned
        wanted.formUnion(wanted.compactMap { $0.ownerOfDeadLetters.map { RelationID($0) } })
        wanted.formUnion(plan.expectations.flatMap { $0.holders(in: catalog) }.map(\.id))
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
        var sources: [String: [DataflowSetup.Table]] = [:]
        for (index, node) in nodes.enumerated() {
            if case .sink(var sink) = node.kind {
                // The sink loses its connector, because a sink with the connector `blackhole` would keep no rows.
                sink.connector = ""
                nodes[index].kind = .sink(sink)
            }
            guard let table: TableSchema = catalog[node.owner]?.schema else { continue }
            if case .source = node.kind {
                var read = DataflowSetup.Table(schema: table, node: node.id, start: [:], keepsDeadLetters: true)
                // The records of a case are changes of a live table.
                read.loadedAt = [0]
                sources[CasePlan.topic(of: table), default: []].append(read)
            }
            guard node.id == catalog[node.owner]?.node,
                plan.scanned.contains(node.owner)
            else { continue }
            nodes.append(node.collector(id: catalog.nextOperator + index))
        }
        setup = DataflowSetup(
            nodes: nodes,
            sources: sources.map {
                DataflowSetup.Source(topic: TopicPlan(name: $0.key), name: $0.key, partitionCount: 1, tables: $0.value)
            })
        configuration = RuntimeConfiguration(workers: workers, connectors: .shared)
    }

    func start(like snapshot: SnapshotSource? = nil) async throws {
        workers = ReplayWorkers(
            Replay(setup, in: .main), log: log, configuration, like: snapshot, subject: "the rows of the case")
        try await workers?.install()
    }

    func stop() async { await workers.take()?.close() }

    /// Reads all records of the log.
    func run(snapshot: SnapshotOrder? = nil) async throws {
        var end = Frontier()
        for source in setup.sources { end[TopicPartition(source.name, 0)] = log.end(of: source.name) }
        try await workers?.run(until: end, clock: clock, snapshot: snapshot)
    }

    /// Reads all records, writes a snapshot, and continues with new workers that have restored the snapshot.
    func restart(through store: SnapshotStore) async throws {
        try await run(snapshot: SnapshotOrder(isWhole: true))
        guard let former: ReplayWorkers = workers else { return }
        let files: [String] = try await former.pool.writeSnapshot(to: store, run: "0-case", epoch: former.epoch)
            .map(\.file)
        await stop()
        for (place, source) in setup.sources.enumerated() {
            for (index, table) in source.tables.enumerated() {
                guard let report = former.reports.first(where: { $0.table == table.schema.id }) else { continue }
                setup.sources[place].tables[index].start = [0: report.position]
                setup.sources[place].tables[index].known = [0: report]
            }
        }
        let source = SnapshotSource(
            epoch: former.epoch, clock: clock, owners: former.pool.placement.owners, files: files.map { [$0] })
        try await start(like: source)
        try await workers?.restore(source, from: store)
        _ = try await store.delete(files)
    }

    /// Returns the rows of a relation, or of its dead letters, after the last epoch.
    func rows(of id: RelationID) async -> [Delta] {
        guard let workers else { return [] }
        var rows: [Delta] = await workers.rows(.sinks, of: id)
        let width: Int = relations.first { $0.id == id }?.columns.count ?? 0
        for place in rows.indices { rows[place].columns.removeSubrange(width...) }
        if let owner: String = id.ownerOfDeadLetters {
            let tables: [Relation] = relations.filter { $0.schema?.topic == owner || $0.schema?.id.rawValue == owner }
            for table in tables { rows += await workers.rows(.deadLetters, of: table.id) }
            if tables.isEmpty { rows += await workers.rows(.errors, of: RelationID(owner)) }
        } else {
            rows += await workers.rows(of: relations.contains { $0.id == id && $0.schema != nil } ? id.collected : id)
        }
        return rows.first.map { Consolidation.consolidate(rows, types: $0.columns.map(\.type)) } ?? []
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The system tables with which users check in SQL whether their pipeline is running well, such as `dataprism.views`
/// and `dataprism.nodes`. One group shows the state, lag and errors of views, source tables and sinks, and the versions
/// of relations. The other shows the cluster: its nodes, worker threads, log partitions, snapshots, running queries and
/// subscriptions. The figures are those of the HTTP endpoints `/status` and `/admin/v1`.
extension InternalSchema {
    static let ofPipeline: [SystemTable] = [views, viewVersions, sources, sinks, versions]
    static let ofNodes: [SystemTable] = [status, nodes, workers, partitions, snapshots, queries, subscriptions]

    private typealias Running = Of<PipelineStatus>

    private static func running(_ context: SystemContext, where isWanted: (Relation) -> Bool) async -> [Running] {
        let status: PipelineStatus = await context.runtime.status()
        return each(context) { isWanted($0) ? [status] : [] }
    }

    private static let views: SystemTable = table(
        "views", of: Running.self,
        Of.names + [
            .text("state") { $0.viewState },
            .count("rows") { $0.part.isRecovering == true ? nil : $0.view?.rows },
            .count("memory") { $0.view?.memory },
            .count("memory_limit") { $0.relation.memory },
            .number("lag") { $0.lag },
            .real("progress") { $0.view?.progress.map { $0.total == 0 ? 0 : Double($0.done) / Double($0.total) } },
            .count("dead_letters") { $0.backlog },
            .text("error") { item in
                let view: PipelineStatus.View? = item.view
                return item.inner(view?.failure ?? view?.held ?? view?.correction ?? item.heldBack)
            },
            .count("disk") { $0.view?.diskBytes },
            .time("holds_since") { $0.relation.starts?.last?.time },
            .real("copied") { $0.view?.copied },
        ]
    ) { await running($0, where: \.isQueryable) }

    /// The versions of each view that still apply to some records. A view gets another version when it is changed "from
    /// now on", which leaves the results of earlier records as they are. Items count from 0, and the column from 1.
    private static let viewVersions: SystemTable = table(
        "view_versions", of: Of<Int>.self,
        Of.names + [
            .count("version") { $0.part + 1 },
            .time("holds_since") { $0.relation.start($0.part - 1)?.time },
            .time("holds_until") { $0.relation.start($0.part)?.time },
            .count("release") { $0.relation.start($0.part - 1)?.release },
            .texts("offsets") { item in
                (item.relation.start(item.part - 1)?.offsets ?? []).filter { _ in item.inner("") != nil }.flatMap {
                    start in
                    start.offsets.enumerated().map { "\(start.topic)/\($0)=\($1)" }
                }
            },
            .text("definition") { item in
                item.inner(
                    item.relation.start(item.part)?.former.statement
                        ?? SQLText.definition(of: item.relation, in: item.context.catalog))
            },
            .text("notes") { item in item.inner(item.relation.start(item.part - 1)?.notes.joined(separator: " ")) },
        ]
    ) { each($0) { $0.kind == .materializedView && $0.inactive == nil ? Array(0...($0.starts?.count ?? 0)) : [] } }

    private static let sources: SystemTable = table(
        "sources", of: Running.self,
        Of.names + [
            .text("connector") { $0.relation.schema?.connector },
            .text("topic") { $0.relation.schema?.topic },
            .count("partitions") { $0.source?.partitions },
            .text("state") { $0.source?.failure == nil ? $0.connector?.state.rawValue : "stopped" },
            .text("node") { $0.connector?.node },
            .number("records") { $0.source?.counters.read },
            .number("applied") { $0.source?.counters.applied },
            .number("late") { $0.source?.counters.late },
            .number("skewed") { $0.source?.counters.skewed },
            .number("malformed") { $0.source?.counters.malformed },
            .number("lag") { $0.source?.lag },
            .time("watermark") { $0.source?.watermark },
            .span("oldest_age") { $0.source?.oldestAge },
            .span("retention") { $0.source?.retention },
            .text("error") { item in item.error(item.source?.failure ?? item.connector?.lastError) },
            .text("phase") { $0.source?.phase },
        ]
    ) { await running($0) { $0.schema != nil } }

    private static let sinks: SystemTable = table(
        "sinks", of: Running.self,
        Of.names + [
            .text("connector") { $0.connector?.connector },
            .text("state") { $0.connector?.state.rawValue },
            .text("node") { $0.connector?.node },
            .number("records") { $0.connector?.records },
            .number("bytes") { $0.connector?.bytes },
            .number("restarts") { $0.connector?.restarts },
            .count("backlog") { $0.backlog },
            .span("delay") { $0.connector?.lag },
            .text("error") { item in item.error(item.connector?.lastError) },
        ]
    ) { await running($0) { $0.kind == .sink } }

    /// The versions of relations that queries do not use. A release (a deployed change of the pipeline's SQL) builds a
    /// new version beside the one in use, and keeps the old one for a rollback.
    private static let versions: SystemTable = table(
        "versions", of: Running.self,
        Of.names + [
            .text("kind") { $0.relation.kind.word },
            .text("owner") { $0.relation.owner ?? Access.admin },
            .count("rows") { $0.part.isRecovering == true ? nil : $0.view?.rows },
            .count("memory") { $0.view?.memory },
        ]
    ) { context in
        let status: PipelineStatus = await context.runtime.status()
        return each(context) { $0.inactive == nil ? [] : [status] }
    }

    // MARK: Nodes

    private static let status: SystemTable = table(
        "status", of: PipelineStatus.self, needs: .right(.monitor),
        [
            .text("phase") { $0.phase.rawValue },
            .number("epoch") { $0.committedEpoch.rawValue },
            .real("epochs_per_second") { $0.epochsPerSecond },
            .real("records_per_second") { $0.recordsPerSecond },
            .span("latency_p50") { $0.latency.p50 },
            .span("latency_p99") { $0.latency.p99 },
            .number("memory") { $0.memoryBytes },
            .count("views_memory") { $0.memory?.views },
            .count("views_memory_limit") { $0.memory?.viewsMax },
            .texts("warnings") { ($0.warnings ?? []) + ($0.logTrouble.map { [$0.kind.text] } ?? []) },
        ]
    ) { context in
        var status: PipelineStatus = await context.runtime.status()
        // Warnings name relations and their errors, which only operators may see, as in /status.
        if !context.allows(.right(.operate)) { status.warnings = status.warnings?.map { _ in "(hidden)" } }
        return [status]
    }

    /// `member` is nil for a node that never joins a cluster.
    private static let nodes: SystemTable = table(
        "nodes", of: (line: EpochLine, member: ClusterStatus.Member?, isThis: Bool).self, needs: .right(.operate),
        [
            .text("name") { $0.line.node },
            .flag("is_this") { $0.isThis },
            .text("state") { $0.member?.status ?? "alive" },
            .flag("ready") { $0.line.isReady },
            .flag("coordinator") { $0.member?.isCoordinator ?? true },
            .flag("draining") { $0.member?.isDraining ?? false },
            .text("address") { $0.member?.listen },
            .text("http") { $0.member?.http },
            .text("zone") { $0.member?.zone },
            .text("build") { $0.member?.build },
            .count("vnodes") { $0.member?.vnodes },
            .number("epoch") { $0.line.committedEpoch?.rawValue },
            .number("lag") { $0.line.lag },
            .text("error") { $0.line.error },
            .text("trouble") { $0.member?.trouble },
        ]
    ) { context in
        let cluster: ClusterStatus = await context.runtime.clusterStatus()
        return await context.runtime.epochLines().map { line in
            (line, cluster.members.first { $0.name == line.node }, line.node == nil || line.node == cluster.node)
        }
    }

    private static let workers: SystemTable = table(
        "workers", of: WorkerLine.self, needs: .right(.operate),
        [
            .text("node") { $0.node }, .count("worker") { $0.worker }, .count("vnodes") { $0.vnodes },
            .real("busy") { $0.busyShare }, .count("pending_bytes") { $0.pendingExchangeBytes },
            .text("error") { $0.error },
        ]
    ) { await $0.runtime.workerLines() }

    private static let partitions: SystemTable = table(
        "partitions", of: LagLine.self, needs: .right(.operate),
        [
            .text("topic") { $0.topic }, .count("partition") { $0.partition }, .number("end_offset") { $0.end },
            .number("covered") { $0.covered }, .number("lag") { $0.lag },
        ]
    ) { context async throws(CoordinationError) in try await context.runtime.lagLines() }

    private static let snapshots: SystemTable = table(
        "snapshots", of: SnapshotLine.self, needs: .right(.operate),
        [
            .number("epoch") { $0.epoch.rawValue }, .time("time") { $0.time }, .count("bytes") { $0.bytes },
            .count("files") { $0.files }, .flag("whole") { $0.isWhole }, .text("frontier") { $0.frontier },
            .text("damage") { $0.damage },
        ]
    ) { await $0.runtime.snapshotLines() }

    private static let queries: SystemTable = table(
        "queries", of: QueryLine.self, needs: .right(.operate),
        [
            .count("id") { $0.id }, .text("statement") { $0.statement },
            .span("duration") { Int64($0.seconds * 1e6) }, .count("memory") { $0.bytes },
        ]
    ) { context in context.queries.lines.map { $0.shown(toAdministrator: context.allows(.right(.admin))) } }

    private static let subscriptions: SystemTable = table(
        "subscriptions", of: Of<SubscriptionLine>.self, needs: .right(.operate),
        Of.names + [
            .count("subscribers") { $0.part.subscribers }, .number("epoch") { $0.part.epoch.rawValue },
            .count("most_waiting") { $0.part.waitingBytesMax },
        ]
    ) { context in
        let lines: [SubscriptionLine] = await context.backend.sessions.subscriptionLines()
        return each(context) { relation in lines.filter { $0.view == relation.id } }
    }
}

extension InternalSchema.Of<PipelineStatus> {
    fileprivate var view: PipelineStatus.View? { part.views[relation.name] }
    fileprivate var source: PipelineStatus.Source? { part.sources[relation.name] }
    fileprivate var connector: ConnectorStatus? { part.connectors[relation.name] }
    fileprivate var backlog: Int { part.backlogs?[relation.name]?.rows ?? 0 }

    /// Returns a message that names the failed rows (dead letters) because of which results of the view are held back,
    /// or nil if there are none.
    fileprivate var heldBack: String? {
        guard part.backlogs?.isEmpty == false else { return nil }
        var count: Int = 0
        var names: [String] = []
        for id in context.catalog.state.failureSources(of: relation).sorted() {
            guard let name: String = context.catalog[id]?.name, let rows: Int = part.backlogs?[name]?.rows, rows > 0
            else { continue }
            count += rows
            names.append(context.allows(.see(id)) ? name + RelationID.deadSuffix : "the dead letters of another view")
        }
        guard count > 0 else { return nil }
        let rows: String = count == 1 ? "1 failed row" : "\(count) failed rows"
        guard !context.catalog.state.readsCachedPlan(relation) else {
            return
                "a plan that CORRECT … KEEP ROWS has kept may take \(rows) for absent; see \(names.joined(separator: ", "))"
        }
        return "results that \(rows) could change are held back; see \(names.joined(separator: ", "))"
    }

    fileprivate var viewState: String {
        guard let view else { return "building" }
        if view.failure != nil { return "stopped" }
        return !view.isActive ? "building" : view.stoppedTables.isEmpty ? "ready" : "stale"
    }

    /// The number of records in the relation's inputs that queries do not see yet.
    fileprivate var lag: Int64 {
        var (open, seen): ([RelationID], Set<RelationID>) = (relation.dependencies, [])
        var lags: [String: Int64] = [:]
        while let id: RelationID = open.popLast() {
            guard seen.insert(id).inserted, let input: Relation = context.catalog[id] else { continue }
            if let source: PipelineStatus.Source = part.sources[input.name] { lags[source.topic] = source.lag }
            open += input.dependencies
        }
        return lags.values.reduce(view?.progress.map { $0.total - $0.done } ?? 0, +)
    }
}

extension Relation {
    /// Returns the point from which a later version of the view applies, or nil if the view has none with this index.
    fileprivate func start(_ index: Int) -> ViewStart? {
        starts.flatMap { $0.indices.contains(index) ? $0[index] : nil }
    }
}

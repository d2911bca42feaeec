internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import SQL
internal import Session

/// The HTTP routes with which operators, load balancers and monitoring find out how a node is doing. `/healthz` says
/// that the process is alive, and `/readyz` that it can answer queries. `/status` describes the tables, views and sinks
/// as JSON, and `/metrics` gives measurements in Prometheus's text format.
struct StatusRoutes {
    let runtime: NodeRuntime
    let link: ClusterLink?
    let logDirectory: String?
    let requests: RequestMetrics
    let queries: QueryMetrics
    let sessions: Sessions
    let certificates: NodeCertificates?
    let checklist: Checklist
    let postgres: String?

    func add(to router: Router<NodeRequestContext>) {
        router.get("/status") { _, context in try await status(context.rights) }
        router.get("/healthz") { _, _ in Response(["status": "ok"]) }
        router.get("/readyz") { _, context in
            try await ready(context.rights, namesConnectors: context.allows(.right(.operate)))
        }
        router.get("/metrics") { _, _ in await metrics() }
    }

    private func status(_ rights: Rights?) async throws -> Response {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        var status: PipelineStatus = await runtime.status().shown(to: rights)
        for warning in certificates?.warnings ?? [] { status.warnings = (status.warnings ?? []) + [warning] }
        status.postgres = postgres
        let data = try encoder.encode(StatusAnswer(status: status, checklist: checklist.openItems))
        var headers: HTTPFields = [.contentType: "application/json"]
        let catalog: Catalog = await runtime.catalog().0
        let schemas: [String] = catalog.namespaces.keys.filter { catalog.isForInactiveVersions(schema: $0) }
        if !schemas.isEmpty, let name: HTTPField.Name = HTTPField.Name("Dataprism-Version-Schemas") {
            headers[name] = schemas.sorted().joined(separator: ",")
        }
        return Response(
            status: .ok, headers: headers,
            body: ResponseBody(byteBuffer: ByteBuffer(bytes: data)))
    }

    private func ready(_ rights: Rights?, namesConnectors: Bool) async throws -> Response {
        // The answer must not wait for another node.
        let status = await runtime.briefNodeStatus().shown(to: rights)
        if let unreadiness: CoordinationError = await runtime.unreadiness {
            var failure = Failure(unreadiness)
            if let trouble = status.logTrouble { failure.message += "; \(trouble.kind.text)" }
            throw failure
        }
        guard await !runtime.awaitsPipeline else { throw Failure(.notReady, "the pipeline is being deployed") }
        var answer: JSON = ["status": "ready", "epoch": JSON(status.committedEpoch)]
        if let trouble = status.logTrouble { answer = answer + ["trouble": JSON(trouble.kind.text)] }
        if runtime.ageOfRows != nil { answer = answer + ["recovering": JSON(true)] }
        if let postgres { answer = answer + ["postgres": JSON(postgres)] }
        let failing = status.connectors.filter { $0.value.isFailing }.sorted { $0.key < $1.key }
        if namesConnectors, !failing.isEmpty {
            answer = answer + ["connectors": .object(failing.map { ($0.key, JSON($0.value.lastError)) })]
        }
        return Response(answer)
    }

    private func metrics() async -> Response {
        var metrics = MetricsText()
        Metrics.append(await runtime.nodeStatus(), to: &metrics)
        Metrics.append(Array(await runtime.lastVerifications().values), to: &metrics)
        if await runtime.drives {
            await Metrics.appendQuality(sessions, await runtime.catalog().0, to: &metrics)
        }
        if await runtime.drives {
            Metrics.append(await runtime.measures(), await runtime.catalog().0, to: &metrics)
        }
        HostMetrics.append(to: &metrics, log: logDirectory)
        if let newest = await runtime.snapshotLines().last {
            metrics.gauge(
                "snapshot_time_seconds", "When the newest snapshot was made, in seconds since 1970.",
                Double(newest.time) / 1e6)
        }
        if let epoch = await runtime.snapshotAhead {
            metrics.gauge(
                "snapshot_ahead_epoch",
                "The snapshot whose parts this node has fetched for the failure of another node.",
                "\(epoch)")
        }
        let troubled: [(labels: String, value: String)] = await runtime.clusterStatus().members.compactMap {
            member in
            member.trouble.map { (MetricsText.label("node", member.name) + "," + MetricsText.label("reason", $0), "1") }
        }
        metrics.family(
            "node_trouble", "gauge", "1 for each node that gets no work, or that cannot do its work.", troubled)
        metrics.gauge(
            "snapshot_failing", "1 if this node could not write a snapshot, and none was made since.",
            await runtime.snapshotsFail ? 1 : 0)
        metrics.gauge(
            "archive_failing", "1 if this node cannot keep the archive up to date; the status says why.",
            await runtime.archiveFails ? 1 : 0)
        metrics.gauge(
            "topics_unsafe", "1 if the settings of a topic in Kafka can lose records; the status says which.",
            await runtime.topicsAreUnsafe ? 1 : 0)
        metrics.gauge(
            "records_expiring", "1 if Kafka will soon delete records of an external table that no snapshot covers.",
            await runtime.recordsAreExpiring ? 1 : 0)
        certificates?.append(to: &metrics)
        checklist.append(to: &metrics)
        metrics.gauge("postgres_sessions", "Open sessions of PostgreSQL's clients.", sessions.connected.all.count)
        let live: LiveFigures = await sessions.liveFigures()
        metrics.gauge("subscribers", "Open subscriptions on this node.", live.subscribers)
        metrics.gauge("live_queries", "The distinct queries that this node's subscribers follow.", live.queries)
        metrics.family(
            "live_runs_total", "counter", "How often a live query has run, or was applied to changes.",
            [("", "\(live.runs)")])
        metrics.family(
            "live_events_total", "counter", "Events for subscribers, including heartbeats.", [("", "\(live.events)")])
        requests.append(to: &metrics)
        queries.append(to: &metrics, running: sessions.running.count, sessions.plans.counts)
        if let link, let figures = await runtime.clusterFigures() {
            ClusterMetrics.append(figures, link.counts, to: &metrics)
        }
        return Response(
            status: .ok, headers: [.contentType: "text/plain; version=0.0.4; charset=utf-8"],
            body: ResponseBody(byteBuffer: ByteBuffer(string: metrics.text)))
    }
}

/// The pipeline's status, with the open items of the ``Checklist`` as one more member.
private struct StatusAnswer: Encodable {
    let status: PipelineStatus
    let checklist: [String]

    private enum CodingKeys: CodingKey { case checklist }

    func encode(to encoder: any Encoder) throws {
        try status.encode(to: encoder)
        var members = encoder.container(keyedBy: CodingKeys.self)
        try members.encode(checklist, forKey: .checklist)
    }
}

extension PipelineStatus {
    /// Returns the status without the rows that errors of connectors may quote, unless the client may read those rows.
    fileprivate func shown(to rights: Rights?) -> PipelineStatus {
        guard let rights, !rights.mayDoAll else { return self }
        var status: PipelineStatus = self
        for (name, connector) in connectors {
            status.connectors[name] = rights.policy.catalog[named: name].map { rights.shown(connector, of: $0) }
        }
        for (name, source) in sources {
            guard let failure: String = source.failure else { continue }
            status.sources[name]?.failure = rights.policy.catalog[named: name].map {
                rights.shown(error: failure, of: $0)
            }
        }
        return status
    }
}

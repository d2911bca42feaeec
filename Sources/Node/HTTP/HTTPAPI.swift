internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Hummingbird
internal import Log
internal import Logging
internal import NIOCore
internal import Session

/// Builds the router of the node's HTTP interface. Each group of routes has a file in `Routes`, and `OpenAPIDocument`
/// describes them all.
struct HTTPAPI {
    let sessions: Sessions
    let runtime: NodeRuntime
    let settings: NodeSettings
    var link: ClusterLink?
    let queries: QueryMetrics
    var bodies = BodyReader()
    var connections = ConnectionWatch.Limits()
    let requests: RequestMetrics = RequestMetrics()
    let gate: Gate
    let checklist: Checklist
    /// Where PostgreSQL's clients connect, as host and port.
    var postgres: String?

    init(
        sessions: Sessions, runtime: NodeRuntime, settings: NodeSettings, link: ClusterLink? = nil,
        queries: QueryMetrics = QueryMetrics(), logger: Logger = Logger(label: "dataprism")
    ) {
        self.sessions = sessions
        self.runtime = runtime
        self.settings = settings
        (self.link, self.queries) = (link, queries)
        gate = Gate(runtime, sessions.use, settings, logger)
        checklist = Checklist(runtime, gate)
    }

    func router() -> Router<NodeRequestContext> {
        let router = Router(context: NodeRequestContext.self, options: .autoGenerateHeadEndpoints)
        var bodies = bodies
        bodies.roomBytes = runtime.memory.others
        if !settings.proxies.isEmpty { router.add(middleware: ProxyMiddleware()) }
        router.add(middleware: RequestMetricsMiddleware(metrics: requests))
        router.add(middleware: ConsoleMiddleware(gate: gate, settings: settings))
        router.add(middleware: FailureMiddleware(settings: settings))
        router.add(
            middleware: OpenIDMiddleware(
                verifier: gate.providers, runtime: runtime, bodies: bodies,
                secrets: Secrets(folders: settings.files)))
        router.add(middleware: GateMiddleware(gate: gate, runtime: runtime))
        router.add(middleware: StartMiddleware(runtime: runtime))
        QueryRoutes(sessions: sessions, runtime: runtime, bodies: bodies).add(to: router)
        ChangeRoutes(runtime: runtime, sessions: sessions).add(to: router)
        LiveRoutes(runtime: runtime, sessions: sessions, gate: gate).add(to: router)
        RecordRoutes(
            sessions: sessions, runtime: runtime, bodies: bodies, secrets: Secrets(folders: settings.files)
        ).add(to: router)
        AdminRoutes(runtime: runtime, sessions: sessions).add(to: router)
        StatusRoutes(
            runtime: runtime, link: link, logDirectory: settings.log.directory, requests: requests,
            queries: queries, sessions: sessions, certificates: NodeCertificates(settings), checklist: checklist,
            postgres: postgres
        ).add(to: router)
        router.get("/openapi.json") { _, _ in Response(json: OpenAPIDocument.text) }
        return router
    }
}

extension Response {
    /// A JSON document on one line.
    init(json text: String) {
        self.init(
            status: .ok, headers: [.contentType: "application/json"],
            body: ResponseBody(byteBuffer: ByteBuffer(string: text + "\n")))
    }

    init(_ json: JSON) { self.init(json: json.text) }
}

extension JSON {
    /// The text, with a line end.
    var line: ByteBuffer { ByteBuffer(string: text + "\n") }
}

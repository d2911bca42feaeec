internal import Coordination
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import ServiceLifecycle
internal import Session

/// A web page that shows live data follows several queries, whose results are sent again as they change. This route,
/// `/live`, opens one WebSocket for all of the page's queries, and hands it to a ``LiveConnection``.
///
/// A browser cannot give a WebSocket a header, and a token must not stand in an address. So the route needs no log-in,
/// and the client's first message has its token.
struct LiveRoutes: Sendable {
    static let path: String = "/live"

    let runtime: NodeRuntime
    let sessions: Sessions
    let gate: Gate

    func add(to router: Router<NodeRequestContext>) {
        router.get("/live") { request, context in try await open(request, context) }
    }

    private func open(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        try request.parameters.check(single: [])
        // During a deployment, a client would mistake a query that is not deployed yet for one that does not exist.
        if await runtime.awaitsPipeline { throw Failure(.notReady, "the pipeline is being deployed") }
        let socket: WebSocket = try await WebSocket.accept(request, on: context.channel)
        let connection = LiveConnection(socket, from: context.peer, on: .current, self)
        return Response(
            status: .switchingProtocols,
            body: ResponseBody { _ in
                let isStopping: Bool = Task.isShuttingDownGracefully
                try await Takeover.take(socket.channel) {
                    if isStopping { socket.stop() }
                    socket.readOn()
                    connection.begin()
                }
            })
    }
}

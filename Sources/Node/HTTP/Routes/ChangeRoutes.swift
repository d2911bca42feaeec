internal import SQL
internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import Session

/// `/views/{view}/changes`.
struct ChangeRoutes {
    static let path: String = "/views/{view}/changes"
    private static let lastEvent: HTTPField.Name? = HTTPField.Name("Last-Event-ID")
    /// Asks nginx to pass events on at once.
    private static let buffering: HTTPField.Name? = HTTPField.Name("X-Accel-Buffering")

    let coordinator: Coordinator
    let sessions: Sessions
    private let loops: EventStream.Loops = EventStream.Loops()

    init(coordinator: Coordinator, sessions: Sessions) {
        self.coordinator = coordinator
        self.sessions = sessions
    }

    func add(to router: Router<NodeRequestContext>) {
        router.get("/views/{view}/changes") { request, context in try await changes(request, context) }
    }

    private func changes(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let name: String = try context.name("view")
        let catalog: Catalog = await coordinator.catalogForQueries()
        guard let view: Relation = catalog[named: name], view.hasShards else {
            throw Failure(
                .notFound, "there is no materialized view or table with a key \"\(name)\"",
                hint: "GET /views lists the views.")
        }
        let (options, caller): (Subscription.Options, Caller) = (
            try Self.options(request), Caller(context.client, coordinator)
        )
        try await caller.require([.readSome(view.id, column: nil)], context.rights, in: catalog, for: "subscribe")
        let subscription: Subscription = try await context.whileConnected {
            try await Subscription(to: view, options, for: caller.client, sessions)
        }
        var headers: HTTPFields = [.contentType: "text/event-stream", .cacheControl: "no-store"]
        if let name: HTTPField.Name = Self.buffering { headers[name] = "no" }
        let stream: EventStream = EventStream(subscription, to: context.channel, loops)
        return Response(
            status: .ok, headers: headers,
            body: ResponseBody { writer in
                try await stream.run()
                try await writer.finish(nil)
            })
    }

    private static func options(_ request: Request) throws(Failure) -> Subscription.Options {
        let parameters: QueryParameters = request.parameters
        try parameters.check(single: ["after", "rows", "budget", "timeout"])
        var options: Subscription.Options = Subscription.Options()
        if parameters.get("rows") != nil, try !parameters.isOn("rows") { options.start = .nothing }
        // A browser that connects again sends the same address, and its last token in the header.
        let tokens: [String?] = [lastEvent.flatMap { request.headers[$0] }, parameters.get("after")]
        if let token: String = tokens.compactMap({ $0 }).first(where: { !$0.isEmpty }) { options.start = .after(token) }
        if let text: String = parameters.get("budget") {
            guard let bytes: Int = ByteSize.bytes(text) else {
                throw Failure(.badRequest("budget"), "budget=\(text.prefix(40)) is not a size, such as 64MB")
            }
            options.budget = bytes
        }
        options.timeout = try parameters.duration("timeout", max: QueryRoutes.waitSecondsMax) ?? options.timeout
        return options
    }
}

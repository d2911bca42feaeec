internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import Log
internal import SQL
internal import Session

/// The route `GET /views/{view}/changes`, with which a client follows a view instead of polling it: the client gets the
/// view's rows and then each change, as server-sent events. This type reads the parameters, checks the client's rights
/// and opens the subscription. ``EventStream`` sends the events.
struct ChangeRoutes {
    static let path: String = "/views/{view}/changes"
    private static let lastEvent: HTTPField.Name? = HTTPField.Name("Last-Event-ID")

    let runtime: NodeRuntime
    let sessions: Sessions

    func add(to router: Router<NodeRequestContext>) {
        router.get("/views/{view}/changes") { request, context in try await changes(request, context) }
    }

    private func changes(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let subscription: Subscription = try await context.whileConnected { try await subscribe(request, context) }
        return EventStream.response(subscription, to: context.channel)
    }

    private func subscribe(_ request: Request, _ context: NodeRequestContext) async throws -> Subscription {
        let name: String = try context.name("view")
        let catalog: Catalog = await runtime.catalogForQueries()
        guard let view: Relation = catalog[named: name], view.hasShards else {
            throw Failure(
                .notFound, "there is no materialized view or table with a key \"\(name)\"",
                hint: "GET /views lists the views.")
        }
        let wanted: LiveRequest = try liveRequest(request, context, view)
        let client: Client = context.client
        try await Caller(client, runtime).require(
            [.readSome(view.id, column: nil)], context.rights, in: catalog, for: "subscribe")
        return try await Subscription(wanted, for: client, sessions)
    }

    private func liveRequest(_ request: Request, _ context: NodeRequestContext, _ view: Relation) throws -> LiveRequest
    {
        let parameters: QueryParameters = request.parameters
        try parameters.check(
            single: ["after", "rows", "reset", "where", "budget", "timeout", "wait_for_sources"],
            repeated: ["key", "wait_for"])
        var rows = RowQuery(relation: view.name)
        rows.values = try QueryRoutes.key(parameters.getAll("key"), of: view.name, view)
        rows.condition = parameters.get("where")
        // This route takes full names and prints in UTC, so of a role's settings only the limits and the waits matter.
        let stored: [StoredSetting] =
            runtime.lastPolicy?.storedSettings(for: context.client, now: WallClock.microseconds) ?? []
        var settings = SessionSettings()
        settings.take(stored.filter { $0.name.hasSuffix("_timeout") || $0.name.hasPrefix("wait_for") })
        settings.waitLimit = try parameters.duration("timeout", max: QueryRoutes.waitSecondsMax) ?? settings.waitLimit
        try QueryRoutes.readWaits(parameters, into: &settings)
        var wanted = LiveRequest(.relation(view, rows: rows), settings)
        if parameters.get("rows") != nil, try !parameters.isOn("rows") { wanted.start = .nothing }
        // A browser that connects again sends the same address, and its last token in the header.
        let tokens: [String?] = [Self.lastEvent.flatMap { request.headers[$0] }, parameters.get("after")]
        if let token: String = tokens.compactMap({ $0 }).first(where: { !$0.isEmpty }) { wanted.start = .after(token) }
        wanted.acceptsReset = try parameters.isOn("reset")
        if let text: String = parameters.get("budget") {
            guard let bytes: Int = ByteSize.bytes(text) else {
                throw Failure(.badRequest("budget"), "budget=\(text.prefix(40)) is not a size, such as 64MB")
            }
            wanted.budget = bytes
        }
        return wanted
    }
}

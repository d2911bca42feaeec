internal import Commands
internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import Log
internal import SQL
internal import Session
internal import Synchronization

/// The HTTP routes through which applications run SQL and read results: `/sql` runs statements, `/queries/{name}` runs
/// a query that is stored under a name, `/views` lists the views, and `/views/{view}` returns the rows of one view.
///
/// A request usually gets its own SQL session, but a simple look-up by key is answered without one. This type also
/// parses the parameters that say how fresh an answer must be. For example, `after` takes the token that an earlier
/// write has returned, and makes the query wait until the views include that write.
struct QueryRoutes {
    let sessions: Sessions
    let runtime: NodeRuntime
    let bodies: BodyReader

    /// The most seconds that a client may ask for: first to wait for fresh rows, and second for a whole answer.
    static let waitSecondsMax = 300
    private static let querySecondsMax = 3600
    static let namedPath: String = "/queries/{name}"
    /// The most bytes of the arguments of a named query.
    static let argumentBytesMax: Int = 64 << 10

    func add(to router: Router<NodeRequestContext>) {
        router.post("/sql") { request, context in try await sql(request, context) }
        router.post("/queries/{name}") { request, context in try await namedQuery(request, context) }
        router.get("/views") { _, context in await views(context.rights) }
        router.get("/views/{view}") { request, context in try await view(request, context) }
    }

    private func sql(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let parameters = request.parameters
        try parameters.check(
            single: ["timeout", "query_timeout", "as_of", "wait_for_sources"], repeated: ["after", "wait_for", "arg"])
        let body = try await bodies.read(request, context, max: SQLSession.textBytesMax)
        guard let text = String(validating: body, as: UTF8.self) else {
            throw Failure(.badRequest(SQLState.characterNotInRepertoire.text), "the body is not valid UTF-8")
        }
        let first: SessionSettings = firstSettings(of: request, context)
        if first.readsAsStandard(runtime.lastPolicy?.catalog), !first.awaitsWrites,
            let lookUp = LookUpText.read(Array(text.utf8), arguments: parameters.getAll("arg")),
            let response = try await answer(lookUp, request, parameters, context)
        {
            return response
        }
        let subscription = Mutex<Subscription?>(nil)
        let response: Response = try await answer(request, parameters, context, first) { session, answer in
            // A text with arguments is likely to be sent again, so its plan is shared between sessions.
            let arguments: [String] = parameters.getAll("arg")
            var results =
                arguments.isEmpty
                ? try await session.statements(text) : try await session.results(of: text, arguments: arguments)
            guard !results.isEmpty else {
                throw Failure(.statement(SQLState.syntaxError.text, 400), "the text has no statement")
            }
            while true {
                if await !session.isInTransaction, let begun: Subscription = try await results.subscription() {
                    return subscription.withLock { $0 = begun }
                }
                guard let result = try await results.next() else { break }
                guard result.rows?.isEndless != true else {
                    throw Failure(
                        .statement(SQLState.featureNotSupported.text, 400),
                        "over HTTP, SUBSCRIBE must be the last statement, and stand outside of a transaction")
                }
                answer.add(result)
            }
            guard await !session.isInTransaction else {
                throw Failure(
                    .statement(SQLState.invalidTransactionState.text, 400),
                    "the text ended inside a transaction, so the transaction was rolled back",
                    hint: "Each request is its own session. Send BEGIN, the statements and COMMIT as one text.")
            }
        }
        return subscription.withLock { $0 }.map { EventStream.response($0, to: context.channel) } ?? response
    }

    private func namedQuery(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let parameters: QueryParameters = request.parameters
        try parameters.check(
            single: ["timeout", "query_timeout", "wait_for_sources"], repeated: ["after", "wait_for"])
        let body: [UInt8] = try await bodies.read(request, context, max: Self.argumentBytesMax)
        let query = try NamedQuery(
            try context.name("name"), body.isEmpty ? nil : try ClientJSON(body, of: "the body"),
            in: await runtime.catalogForQueries().state, for: context.rights)
        return try await answer(request, parameters, context, firstSettings(of: request, context)) { session, answer in
            var results = try await session.results(of: query.text, arguments: query.arguments)
            while let result = try await results.next() { answer.add(result) }
        }
    }

    /// Returns the settings with which the session of a request to `/sql` begins.
    private func firstSettings(of request: Request, _ context: NodeRequestContext) -> SessionSettings {
        var settings = SessionSettings()
        if HTTPField.Name(NodeClient.settingsHeader).flatMap({ request.headers[$0] }) != "standard" {
            settings.begin(for: context.client, context.rights, runtime.lastPolicy)
        }
        return settings
    }

    private func view(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let name = try context.name("view")
        let parameters = request.parameters
        let keys = parameters.getAll("key")
        // This route takes full names and prints in UTC, so of a role's settings only the time limits and waits matter.
        let stored: [StoredSetting] =
            runtime.lastPolicy?.storedSettings(for: context.client, now: WallClock.microseconds) ?? []
        var first = SessionSettings()
        first.take(stored.filter { $0.name.hasSuffix("_timeout") || $0.name == "wait_for_sources" })
        if !keys.isEmpty, !first.awaitsWrites, parameters.all.allSatisfy({ $0.name == "key" || $0.name == "after" }),
            let response = try await answer(
                LookUp(view: name, values: keys.map { LookUp.Value($0) }), request, parameters, context)
        {
            return response
        }
        let catalog: Catalog = await runtime.catalogForQueries()
        let relation: Relation? = catalog[named: name]
        guard relation?.hasShards ?? name.hasSuffix(".dead") else {
            throw Failure(.notFound, "there is no materialized view \"\(name)\"", hint: "GET /views lists them.")
        }
        if let relation {
            try await Caller(context.client, runtime).require(
                [.readSome(relation.id, column: nil)], context.rights, in: catalog, for: "query")
        }
        try parameters.check(
            single: ["where", "order", "limit", "timeout", "query_timeout", "as_of", "wait_for_sources"],
            repeated: ["after", "wait_for", "key"])
        var query = RowQuery(relation: name)
        query.values = try Self.key(keys, of: name, relation)
        query.condition = parameters.get("where")
        if let order = parameters.get("order") { query.order = try Self.order(order) }
        query.limit = try parameters.count("limit")
        let key = relation.map { relation in relation.key.map { relation.columns[$0].type } } ?? []
        let isLookUp =
            !query.values.isEmpty && query.condition == nil && !key.contains(where: \.hasSeveralEncodings)
        return try await answer(request, parameters, context, first, isLookUp: isLookUp) { [query] session, answer in
            answer.add(try await session.execute(query).result)
        }
    }

    /// The columns that identify a row, with the values given for them.
    static func key(
        _ values: [String], of name: String, _ relation: Relation?
    ) throws(Failure) -> [(column: String, value: String)] {
        guard !values.isEmpty else { return [] }
        let columns = relation.map { relation in relation.key.map { relation.columns[$0].name } } ?? []
        guard !columns.isEmpty else {
            throw Failure(.badRequest("key"), "view \"\(name)\" has no key", hint: "Use where=… instead.")
        }
        guard values.count == columns.count else {
            throw Failure(
                .badRequest("key"),
                "\(values.count) key values; the key of \"\(name)\" is (\(columns.joined(separator: ", ")))",
                hint: "Give key=… once per column, in this order.")
        }
        return zip(columns, values).map { (column: $0, value: $1) }
    }

    /// Parses the parameter `order`, which has the form `column [asc|desc], …`.
    private static func order(_ text: String) throws(Failure) -> [(column: String, isDescending: Bool)] {
        var order: [(column: String, isDescending: Bool)] = []
        for item in text.split(separator: ",", omittingEmptySubsequences: false) {
            let words = item.split(separator: " ")
            guard let column = words.first, words.count <= 2 else {
                throw Failure(
                    .badRequest("order"), "order=\(text.prefix(100)) is not a list of columns, each with asc or desc")
            }
            let direction = words.count == 2 ? words[1].lowercased() : "asc"
            guard direction == "asc" || direction == "desc" else {
                throw Failure(.badRequest("order"), "order: \"\(words[1].prefix(40))\" is neither asc nor desc")
            }
            order.append((String(column), direction == "desc"))
        }
        return order
    }

    /// Answers a look-up by key without a session. Returns nil if the row must be found by an ordinary query.
    private func answer(
        _ lookUp: LookUp, _ request: Request, _ parameters: QueryParameters, _ context: NodeRequestContext
    ) async throws
        -> Response?
    {
        let settings = try Self.settings(parameters)
        guard settings.deadline == nil, settings.asOf == nil, !settings.awaitsWrites,
            let result = await sessions.find(lookUp, after: settings.after, rights: context.rights)
        else {
            return nil
        }
        var answer = RowsAnswer()
        answer.add(result)
        await answer.makeToken(for: request, runtime, timeout: settings.waitLimit)
        return try answer.response(to: request, until: nil, context.channel)
    }

    /// Runs `body` in a new session, and cancels it if the client goes away.
    private func answer(
        _ request: Request, _ parameters: QueryParameters, _ context: NodeRequestContext, _ first: SessionSettings,
        isLookUp: Bool = false,
        _ body: @escaping @Sendable (SQLSession, inout RowsAnswer) async throws -> Void
    ) async throws -> Response {
        let settings = try Self.settings(parameters, over: first)
        let session = sessions.open(settings, for: context.client)
        let run = { @Sendable () async throws -> RowsAnswer in
            var answer = RowsAnswer()
            try await body(session, &answer)
            return answer
        }
        // A look-up is over before its client could leave.
        let isWatched = !isLookUp || !settings.after.isEmpty || settings.asOf != nil || settings.awaitsWrites
        var answer = isWatched ? try await context.whileConnected(run) : try await run()
        await answer.makeToken(for: request, runtime, timeout: settings.waitLimit)
        return try answer.response(to: request, until: settings.deadline, context.channel)
    }

    /// Reads the parameters `after`, `wait_for`, `wait_for_sources`, `as_of`, `timeout` and `query_timeout`.
    static func settings(_ parameters: QueryParameters, over first: SessionSettings = SessionSettings())
        throws(Failure) -> SessionSettings
    {
        var settings: SessionSettings = first
        for token in parameters.getAll("after") {
            guard let frontier = Frontier(clientToken: token) else {
                throw Failure(
                    .badRequest("after"), "after=\(token.prefix(60)) is not a token",
                    hint:
                        "Pass the token exactly as the node returned it. A position, such as an LSN, goes into wait_for."
                )
            }
            settings.after = settings.after.merging(frontier)
        }
        try readWaits(parameters, into: &settings)
        if let text: String = parameters.get("as_of") {
            // A plus sign in a URL stands for a blank, so the plus sign of a time zone often arrives as a blank.
            let words: [Substring] = text.split(separator: " ")
            let lacksPlus: Bool = words.dropLast().last?.contains(":") == true && words.last?.first?.isNumber == true
            settings.asOf = AsOf(lacksPlus ? words.dropLast().joined(separator: " ") + "+" + (words.last ?? "") : text)
            guard settings.asOf != nil else {
                throw Failure(.badRequest("as_of"), "as_of=\(text.prefix(60)) cannot be read", hint: AsOf.forms)
            }
        }
        if let limit = try parameters.duration("timeout", max: waitSecondsMax) { settings.waitLimit = limit }
        if let limit = try parameters.duration("query_timeout", max: querySecondsMax) {
            settings.statementLimit = limit
            settings.deadline = .now + limit
        }
        return settings
    }

    /// Reads the parameters `wait_for` and `wait_for_sources`.
    static func readWaits(_ parameters: QueryParameters, into settings: inout SessionSettings) throws(Failure) {
        for text in parameters.getAll("wait_for") {
            do throws(SessionError) { try settings.wait(for: text) } catch { throw Failure(error) }
        }
        if parameters.get("wait_for_sources") != nil {
            settings.waitsForSources = try parameters.isOn("wait_for_sources")
        }
    }

    private func views(_ rights: Rights?) async -> Response {
        let (catalog, _) = await runtime.catalog()
        let status = await runtime.status()
        return Response(
            .array(
                catalog.limited(to: rights).shown.filter(\.isQueryable).map { relation in
                    let view = status.views[relation.name]
                    return [
                        "name": JSON(relation.name),
                        "columns": .array(
                            relation.columns.map { ["name": JSON($0.name), "type": JSON($0.type.name)] }),
                        "key": .array(relation.key.map { JSON(relation.columns[$0].name) }),
                        "rows": JSON(view?.rows ?? 0), "active": JSON(view?.isActive ?? false),
                        "stale": JSON(view?.stoppedTables.isEmpty == false),
                    ]
                }))
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER SINK name PAUSE | RESUME | SKIP`. A sink writes the changes of a table or view to another
/// system, its *target*. The statement pauses a sink, resumes a paused, stopped or suspended sink, or skips the row
/// that the target refuses and that holds the sink up.
///
/// The command is stored in the catalog as an *order*, which the running sink then follows.
struct OrderSink: CustomStatement {
    static let form: String = "ALTER SINK name PAUSE | RESUME | SKIP"
    private let name: NameSyntax
    private let verb: Verb

    private enum Verb: String, CaseIterable {
        case pause = "PAUSE"
        case resume = "RESUME"
        case skip = "SKIP"
    }

    /// How long SKIP waits for the sink to pass the row.
    private static let skipTimeout: Duration = .seconds(10)

    /// How long RESUME waits to see whether a sink that has failed does so again.
    private static let retryTimeout: Duration = .milliseconds(500)

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        verb = try parser.verb(expecting: Verb.resume)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let sink: Relation = try binder.relation(name, "sink") { $0.kind == .sink }
        guard verb == .resume || SinkDefinition(sink, binder.catalog.state) != nil else {
            throw Failure(.wrongObjectType, "sink \"\(sink.name)\" has no target", at: name.location)
        }
        return .action("ALTER SINK ... \(verb.rawValue)", needs: [.steer(sink.id)]) { [verb] context in
            let notice: String? =
                switch verb {
                case .pause: try await Self.pause(sink, context)
                case .resume: try await Self.resume(sink, context)
                case .skip: try await Self.skip(sink, context)
                }
            return StatementResult(.session("ALTER SINK"), notice: notice)
        }
    }

    private static func order(_ sink: Relation, _ context: Action.Context, _ change: (inout SinkOrders) -> Void)
        async throws
    {
        var orders: SinkOrders = sink.orders ?? SinkOrders()
        change(&orders)
        try await context.services.change([.order(sink.id, orders)], after: context.version)
    }

    private static func pause(_ sink: Relation, _ context: Action.Context) async throws -> String? {
        guard sink.orders?.isPaused != true else { return "sink \"\(sink.name)\" is paused already" }
        try await order(sink, context) { $0.isPaused = true }
        return nil
    }

    private static func resume(_ sink: Relation, _ context: Action.Context) async throws -> String? {
        let isPaused: Bool = sink.orders?.isPaused == true
        if isPaused { try await order(sink, context) { $0.isPaused = false } }
        if await context.services.isSuspended(sink.id) {
            _ = try await context.services.resume(sink.id)
            return nil
        }
        if let policy: Policy = context.backend.lastPolicy, policy.authorization(ofSink: sink) != .allowed {
            let reason: String = await status(of: sink, context)?.lastError ?? "its owner lacks a right"
            return "sink \"\(sink.name)\" stays paused: \(reason)"
        }
        if await status(of: sink, context)?.state == .stopped {
            // Storing any order, even an unchanged one, makes a failed sink try again.
            if !isPaused { try await order(sink, context) { _ in } }
            try await Task.sleep(for: retryTimeout)
            guard let status: ConnectorStatus = await status(of: sink, context), status.state == .stopped else {
                return nil
            }
            throw SessionError(
                .execution, .objectNotInPrerequisiteState,
                "sink \"\(sink.name)\" has stopped: \(status.lastError ?? "")")
        }
        return isPaused ? nil : "sink \"\(sink.name)\" is neither paused nor suspended"
    }

    /// Tells the sink to skip a refused row. The order names the row that the sink waits at now, so it can never hit
    /// another row.
    private static func skip(_ sink: Relation, _ context: Action.Context) async throws -> String? {
        guard let before: ConnectorStatus = await status(of: sink, context), let place: String = before.refusedAt else {
            throw SessionError(
                .execution, .objectNotInPrerequisiteState, "sink \"\(sink.name)\" does not wait at a refused row",
                hint: "dataprism status shows what the sink is doing.")
        }
        try await order(sink, context) { $0.skipped = place }
        let hasPassed: Bool = await context.services.statusWatch().wait(
            atMost: before.state == .paused ? .zero : skipTimeout
        ) {
            await status(of: sink, context)?.refusedAt != place
        }
        guard hasPassed else { return "sink \"\(sink.name)\" skips the row when its target refuses it again" }
        return "rows that were skipped are in \(SQLText.identifier(sink.name + RelationID.deadSuffix))"
    }

    private static func status(of sink: Relation, _ context: Action.Context) async -> ConnectorStatus? {
        await context.services.status(isBrief: false).connectors[sink.name].map {
            context.rights?.shown($0, of: sink) ?? $0
        }
    }
}

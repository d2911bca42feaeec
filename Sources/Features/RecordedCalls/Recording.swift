internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL
internal import Session

/// One version of a recorded function, which is a call of a model or service whose answers are kept in the log. This
/// type holds the function's options, makes its calls, and reads and writes the table of its answers.
struct Recording: Sendable {
    typealias Outcome = Result<Datum, CallFailure>

    let table: Relation
    let schema: TableSchema
    let function: RecordedFunction
    let options: OptionValues
    private let sessions: Sessions
    private let service: (any FunctionClient)?

    init?(_ table: Relation, _ catalog: Catalog, _ sessions: Sessions) {
        guard let function: RecordedFunction = table.recorded, let schema: TableSchema = table.schema else {
            return nil
        }
        self.table = table
        self.schema = schema
        self.function = function
        self.sessions = sessions
        options = OptionValues(
            table.name, catalog.state.connected(function.options).merging(["max_bytes": "\(16 << 20)"]) { $1 },
            RecordedFunction.commonOptions + RecordedFunction.serviceOptions)
        service = (sessions.services.connectors.kind(named: RecordedFunction.connector) as? any ServiceConnector)?
            .functionClient(
                parameters: table.parameters.map(\.name), result: table.columns[table.parameters.count], options)
    }

    var batch: Int { function.batch }
    var retries: Int { options.text("retries").flatMap { Int($0) } ?? 0 }
    var concurrency: Int { options.text("concurrency").flatMap { Int($0) } ?? (function.code == nil ? 8 : 1) }
    var dailyCalls: Int? { options.text("daily_calls").flatMap { Int($0) } }
    /// The least time between two calls.
    var spacing: Duration { options.text("rate_limit").flatMap { Double($0) }.map { .seconds(1 / $0) } ?? .zero }
    /// How long an answer stays valid, in microseconds.
    var maxAge: Int64? { options.text("max_age").flatMap(OptionType.microseconds) }

    func call(_ questions: [Question]) async throws(CallFailure) -> [Outcome] {
        guard await !sessions.services.isDrill else { throw CallFailure(.outage, "a test restore makes no calls") }
        if let lack: String = sessions.services.lastPolicy?.lackOfUsage(by: table) {
            throw CallFailure(.outage, "\(Rights.pausePrefix), and \(lack)")
        }
        let code: (any FunctionClient)? = function.code.flatMap {
            PluginRegistry.entry(key: $0)?.body as? any FunctionClient
        }
        guard let functionClient: any FunctionClient = function.code == nil ? service : code else {
            throw CallFailure(
                .outage,
                "the node that makes the calls lacks \(PluginSignature.titles(table.plugins ?? [])); start all nodes with the plug-in"
            )
        }
        let modifier: TypeModifier? = table.columns[table.parameters.count].modifier
        return try await functionClient.answer(columns(of: questions.map(\.arguments))).map { outcome in
            outcome.flatMap { value in
                Result { () throws(RowFailure) in try modifier?.applied(to: value, isExplicit: false) ?? value }
                    .mapError { CallFailure(.lasting, $0.message) }
            }
        }
    }

    private func columns(of rows: [[Datum]]) -> [Column] {
        rows[0].indices.map { place in
            let builder: ColumnBuilder = ColumnBuilder(type: table.columns[place].type)
            for row in rows { builder.append(row[place]) }
            return builder.finish()
        }
    }

    /// Appends answers to the log, and returns when they are durable. With `deleting`, it removes the answers to these
    /// questions instead.
    func record(_ answers: [(Question, Outcome)], deleting: Bool = false) async throws(CoordinationError) {
        guard !answers.isEmpty else { return }
        let rest: [Datum] = [.timestamptz(WallClock.microseconds), .integer(Int32(function.version))]
        let rows: [[Datum]] = answers.map { question, outcome in
            switch outcome {
            case .success(let result): question.arguments + [result, .null] + rest
            case .failure(let failure):
                question.arguments + [.null, .text(failure.message.filter { $0 != "\0" })] + rest
            }
        }
        let records: RecordSet = RecordEncoder.records(
            Delta(columns: columns(of: rows), count: rows.count), of: schema,
            written: deleting ? schema.primaryKey : Array(table.columns.indices), deletes: deleting)
        do throws(CoordinationError) {
            // The log would accept a record of this size, but the table would refuse it.
            if let size: Int = records.lengths.map({ Int($0.value) }).max(), size > SourceDecoder.recordBytesMax {
                throw CoordinationError(
                    .tooLarge, "it has \(size) bytes with its arguments; the limit is \(SourceDecoder.recordBytesMax)")
            }
            _ = try await sessions.services.append(
                topic: schema.topic, records: records, requests: [], idempotency: nil)
        } catch {
            guard error.code == .tooLarge else { throw error }
            guard answers.count == 1 else {
                try await record(Array(answers[..<(answers.count / 2)]), deleting: deleting)
                return try await record(Array(answers[(answers.count / 2)...]), deleting: deleting)
            }
            guard case .success = answers[0].1, !deleting else { throw error }
            try await record([
                (answers[0].0, .failure(CallFailure(.lasting, "the answer is too large: \(error.message)")))
            ])
        }
    }

    private func select(_ list: String, _ rest: String, _ sessions: Sessions) async throws(SessionError) -> [Datum]? {
        let name: String = SQLText.typed(await sessions.services.catalogForQueries()[table.id] ?? table)
        return try await sessions.open().rows(of: "SELECT \(list) FROM \(name) WHERE \(rest)").first
    }

    /// Returns a question that has been answered before, to test the service with. If there is none, a model gets a
    /// text that no model refuses.
    func goodQuestion(_ sessions: Sessions) async throws(SessionError) -> Question? {
        let list: String = table.parameters.map { SQLText.typed($0.name) }.joined(separator: ", ")
        return try await select(
            list, "error IS NULL AND asked_at IS NOT NULL AND version = \(function.version) LIMIT 1", sessions
        ).map { Question($0, of: table.columns) }
            ?? function.options["model"].map { _ in
                Question(table.parameters.map { _ in .text("Hello") }, of: table.columns)
            }
    }

    static var today: Int64 { WallClock.microseconds / 86_400_000_000 * 86_400_000_000 }

    /// The least number of calls that today's answers have taken.
    func callsToday(_ sessions: Sessions) async throws(SessionError) -> Int {
        try await select(
            "greatest(count(DISTINCT asked_at), (count(*) + \(batch - 1)) / \(batch))",
            "asked_at >= '\(TextFormat.string(.timestamptz(Self.today)))'", sessions
        )
        .flatMap { Int(TextFormat.string($0[0])) } ?? 0
    }

    var spent: CallFailure {
        CallFailure(
            .outage, "today's \(dailyCalls ?? 0) calls are used up; raise daily_calls, or wait until midnight UTC")
    }

    /// Whether the table has an answer, at the epoch that queries see.
    func hasAnswer(to question: Question, _ sessions: Sessions) async throws(SessionError) -> Bool {
        try await answer(to: question, sessions) != nil
    }

    func answer(to question: Question, _ sessions: Sessions) async throws(SessionError) -> Outcome? {
        let tests: [String] = zip(table.columns, question.arguments).map {
            "\(SQLText.typed($0.name)) = \(SQLText.literal(TextFormat.string($1))) AND "
        }
        return try await select("result, error", "\(tests.joined()) version = \(function.version)", sessions).map {
            $0[1].isNull ? .success($0[0]) : .failure(CallFailure(.lasting, TextFormat.string($0[1])))
        }
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Glibc
internal import Log
internal import SQL
internal import Session
internal import Synchronization

/// The statement `TRACE`, with which a user debugs a wrong or missing row of a view, as in `TRACE revenue WHERE region
/// = 'north'`. It shows the input records that have made the matching rows, how these rows have changed, and which
/// records were dropped on the way. This file parses the statement, limits how many traces run at once, and runs each
/// on a thread of low priority. `Tracer` does the search, and ``TraceReport`` formats the answer.
struct Trace: RowStatement {
    static let form: String = "TRACE view [WHERE condition] [LIMIT n]"
    static var resultColumns: [ColumnSchema]? { TraceReport.columns }
    private let name: NameSyntax
    private var condition: ExpressionSyntax?
    private var limit: Int = 100

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        if parser.take("WHERE") { condition = try parser.expression(before: "LIMIT") }
        if parser.take("LIMIT") { limit = Int(try parser.integer(in: 1...100_000)) }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let plan: TracePlan = try binder.trace(name, where: condition)
        // The binder has checked the rights, as for a query.
        let outcome: Outcome = Outcome()
        var action: Action = Action(name: "TRACE", needs: [.logIn], isReadOnly: true) { _ in
            outcome.result.withLock { $0.take() } ?? StatementResult(.skipped)
        }
        action.onSession = { (session) async throws(SessionError) in
            let result: StatementResult = try await Self.trace(plan, limit: limit, in: session)
            outcome.result.withLock { $0 = result }
        }
        action.columns = TraceReport.columns
        return .action(action)
    }

    private final class Outcome: Sendable {
        let result: Mutex<StatementResult?> = Mutex(nil)
    }
}

extension Trace {
    /// The most traces that may run on a node at once. The limit is low because each trace uses several threads.
    private static let tracesMax: Int = 4
    private static let traces: Atomic<Int> = Atomic(0)

    private static func trace(_ plan: TracePlan, limit: Int, in session: isolated SQLSession) async throws(SessionError)
        -> StatementResult
    {
        guard await session.backend.catalog().0[plan.relation.id] != nil else {
            throw SessionError(
                .statement, .objectNotInPrerequisiteState,
                "this version of \"\(plan.relation.name)\" is not committed, or was just replaced",
                hint: "Trace it again after COMMIT.")
        }
        try await session.awaitWrites(under: plan.scanned)
        let place: RoleUse.Share? = session.use.share(.queries, session.rights)
        let isFull: Bool = Self.traces.add(1, ordering: .relaxed).newValue > Self.tracesMax
        defer {
            place?.release()
            Self.traces.subtract(1, ordering: .relaxed)
        }
        if let reason: String = isFull ? "\(Self.tracesMax) traces are running on this node" : place?.set(1) {
            throw SessionError(.overload, .tooManyConnections, reason + "; try again soon")
        }
        let deadline: ContinuousClock.Instant = session.deadline
        let query: RunningQuery = session.queries.enter(session.text, before: deadline)
        defer { session.queries.leave(query) }
        var reads: TraceReads = TraceReads(
            backend: session.backend, scheduler: session.queries, text: session.text, deadline: deadline,
            waitLimit: session.settings.waitLimit,
            after: session.settings.after.merging(session.seen),
            budget: TraceBudget(
                query, session.queries.memory.share(.queries), session.use.share(.memory, session.rights)))
        do {
            let needsClock: Bool = plan.query.readsClock
            reads.point = try await session.readPoint(for: plan.scanned, needsClock: needsClock, timeout: reads.timeout)
            if reads.point == nil, plan.readsShards {
                reads.point = .pinned(
                    try await session.backend.sessions.services.pin(
                        for: plan.scanned, after: reads.after, needsClock: needsClock, timeout: reads.timeout))
            }
            let (rows, read) = try await TraceThread().run(
                plan, reads, rights: session.rights, limit: limit, session.settings.style)
            var result: StatementResult = StatementResult(.rows(Rows(TraceReport.columns, rows), of: .show))
            result.epoch = read.epoch == .min ? nil : read.epoch
            result.stoppedTables = read.stoppedTables
            result.limit(to: session.rights, reading: plan.scanned)
            return result
        } catch {
            try query.check()
            switch error {
            case let error as SessionError: throw error
            case let error as QueryError: throw SessionError(error)
            case let error as CoordinationError: throw SessionError(error)
            default: throw SessionError(.execution, .internalError, "TRACE failed: \(error)")
            }
        }
    }
}

/// The thread on which a trace computes. It has a low priority, so that epochs go first.
private actor TraceThread {
    private nonisolated let executor = WorkerExecutor(index: 0, name: "trace")

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    deinit { executor.stop() }

    func run(_ plan: TracePlan, _ reads: TraceReads, rights: Rights?, limit: Int, _ style: TextStyle) async throws
        -> ([[Datum]], ViewRead)
    {
        // This affects only the calling thread.
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 5)
        let (served, read): ([Delta], ViewRead) = try await reads.rows(of: plan.query, plan.scanned)
        let tables: TraceTables = TraceTables(reads, plan.catalog, below: read.frontier)
        let tracer: Tracer = Tracer(plan, input: tables, clock: read.clock, changesMax: limit)
        let findings: TraceFindings = try await tracer.run(served: served)
        let report: TraceReport = TraceReport(plan, tables, rights: rights, limit: limit, style)
        return (try await report.lines(served: served, findings), read)
    }
}

internal import Actors
package import Coordination
package import Dataflow
internal import Glibc
internal import Synchronization
internal import Threads

/// Runs a node's queries, and shares threads, time and memory among them so that heavy queries cannot starve light
/// ones.
///
/// A session registers a query with `enter` and removes it with ``leave(_:)``. In between, the query is listed and can
/// be cancelled. Nearly every query runs on a thread of its own; one that only sorts a few rows runs on its caller's
/// thread.
///
/// Once its input has been read, a query starts as a short one, and waits if too many short ones are running. After
/// `shortTime` it becomes a long one. Long queries have their own limit and a lower priority, so they never keep short
/// ones waiting. A query that would exceed the limit of long queries is ended.
package final class QueryScheduler: Sendable {
    struct Limits {
        /// How many short queries may run at once. Further ones wait.
        var shortMax = 16
        /// How many long queries may run at once. A query that would exceed this is ended.
        var longMax = 16
        /// How many queries may run in all, including ended ones that have not noticed yet.
        var runningMax = 64
        var shortTime = Duration.milliseconds(250)
        /// A query that only has to sort rows, and at most this many rows and bytes, runs on its caller's thread.
        var briefRowsMax = 1_000
        var briefBytesMax = 256 << 10
    }

    private let limits: Limits
    /// The memory that queries share. A query that needs more than is left fails.
    package let memory: MemoryBudget

    private struct State {
        var running: [Int: RunningQuery] = [:]
        /// For each query that has a thread, by id, the time at which it got the thread.
        var threads: [Int: ContinuousClock.Instant] = [:]
        /// The queries that wait for a slot among the short queries. The first is woken when a slot may be free.
        var waiting: [RunningQuery] = []
        var next = 1
        var long = 0

        mutating func endWait(of query: RunningQuery) {
            waiting.removeAll { $0 === query }
            waiting.first?.signal.notify()
        }
    }

    private let state = Mutex(State())
    let measured: @Sendable (QueryMeasure) -> Void

    init(
        _ limits: Limits = Limits(), memory: MemoryBudget,
        measured: @escaping @Sendable (QueryMeasure) -> Void = { _ in }
    ) {
        self.limits = limits
        self.memory = memory
        self.measured = measured
    }

    /// Registers a query. From now until ``leave(_:)``, the node's operators can see the query and cancel it.
    package func enter(
        _ text: String, before deadline: ContinuousClock.Instant, within share: RoleUse.Share? = nil,
        payers: [RoleShare] = []
    )
        -> RunningQuery
    {
        state.withLock { state in
            let query = RunningQuery(self, id: state.next, text, deadline, share, payers)
            state.running[query.id] = query
            state.next += 1
            return query
        }
    }

    package func leave(_ query: RunningQuery) {
        let wasLong = query.isLong
        state.withLock { state in
            (state.running[query.id], state.threads[query.id]) = (nil, nil)
            if wasLong { state.long -= 1 }
            state.endWait(of: query)
        }
        query.share?.release()
        measured(query.measure)
    }

    /// Runs a query over the rows that were read for it. Returns the answer and its operators' statistics. The query
    /// ends at its deadline, or when it or its task is cancelled.
    ///
    /// - Parameter mayUseDisk: whether an answer that exceeds memory is sorted on disk. Its rows are then a stream.
    package func run(
        _ query: RunningQuery, _ plan: QueryPlan, _ scans: [RelationID: [Delta]],
        pages: [RelationID: any RowPages] = [:],
        mayUseDisk: Bool = false
    ) async throws(SessionError) -> (rows: Rows, statistics: [OperatorStatistics]) {
        if pages.isEmpty, isBrief(plan, scans) { return try query.run(plan, scans, longFrom: nil).get() }
        try query.hold(scans)
        try await takePlace(query)
        let longFrom = ContinuousClock.now + limits.shortTime
        // A role's limit of memory is also meant to limit the size of its answers, so these never spill to disk.
        let disk: ColdDisk? = mayUseDisk && query.share == nil ? ColdDisk.shared : nil
        let outcome = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                do {
                    _ = try SystemThread(stackBytes: WorkerExecutor.stackBytes) {
                        continuation.resume(returning: query.run(plan, scans, pages, disk: disk, longFrom: longFrom))
                    }
                } catch {
                    continuation.resume(
                        returning: .failure(
                            SessionError(
                                .overload, .insufficientResources, "the query could not start a thread; try again soon")
                        ))
                }
            }
        } onCancel: {
            query.end(.cancelled)
        }
        return try outcome.get()
    }

    /// Waits for a place among the short queries. No query keeps its place for longer than `shortTime`.
    private func takePlace(_ query: RunningQuery) async throws(SessionError) {
        while true {
            let now = ContinuousClock.now
            var firstEnd: ContinuousClock.Instant?
            let isTaken = state.withLock { state in
                let ends: [ContinuousClock.Instant] = state.threads.values.map { $0 + limits.shortTime }.filter {
                    $0 > now
                }
                guard ends.count < limits.shortMax, state.threads.count < limits.runningMax else {
                    if !state.waiting.contains(where: { $0 === query }) { state.waiting.append(query) }
                    firstEnd = ends.min()
                    return false
                }
                state.threads[query.id] = now
                state.endWait(of: query)
                return true
            }
            if isTaken { return }
            try await query.wait(until: firstEnd)
        }
    }

    /// Whether the rows that were read are already the result, apart from their order. That is the case for a row that
    /// was found by its key.
    private func isBrief(_ plan: QueryPlan, _ scans: [RelationID: [Delta]]) -> Bool {
        guard plan.graph.nodes.count == 1, case .scan = plan.graph.nodes[0].kind, plan.recursions?.isEmpty ?? true
        else {
            return false
        }
        var (rows, bytes) = (0, 0)
        for delta in scans.values.joined() {
            bytes += delta.byteCount
            guard bytes <= limits.briefBytesMax, delta.count <= limits.briefRowsMax else { return false }
            for row in 0..<delta.count {
                // A row is repeated as often as its weight says.
                guard let count = Int(exactly: delta.weight(at: row)), count <= limits.briefRowsMax else {
                    return false
                }
                rows += count
            }
        }
        return rows <= limits.briefRowsMax
    }

    /// The running queries, the oldest first.
    package var lines: [QueryLine] {
        state.withLock { $0.running }.sorted { $0.key < $1.key }.map { $0.value.line }
    }

    /// Cancels a query. Returns false if no query with this number runs.
    func cancel(_ id: Int) -> Bool {
        guard let query = state.withLock({ $0.running[id] }) else { return false }
        query.end(.cancelled)
        return true
    }

    /// Whether a query may go on after the time of a short one.
    fileprivate func admitLong() -> Bool {
        state.withLock { state in
            guard state.long < limits.longMax else { return false }
            state.long += 1
            return true
        }
    }
}

/// The time and memory that a finished query took.
package struct QueryMeasure: Sendable {
    package var time: Duration
    /// The bytes that its operators held at the end. 0 if the query failed.
    package var stateBytes: Int
}

/// One query in the ``QueryScheduler``, from the time when it waits for its input until it has its answer.
package final class RunningQuery: Sendable {
    enum End { case cancelled, late, noPlace }

    let id: Int
    private let scheduler: QueryScheduler
    private let text: String
    private let memory: MemoryBudget.Share
    /// Counts the query's memory against the limits of the client's roles too.
    fileprivate let share: RoleUse.Share?
    /// The roles that pay for the query's CPU time, and how much of its thread's time they were charged so far.
    private let payers: [RoleShare]
    private let charged = Atomic<Int64>(0)
    fileprivate let signal: AsyncSignal = .init()
    private let began = ContinuousClock.now
    private let deadline: ContinuousClock.Instant
    private let state = Mutex<(end: End?, isLong: Bool, stateBytes: Int)>((nil, false, 0))

    fileprivate init(
        _ scheduler: QueryScheduler, id: Int, _ text: String, _ deadline: ContinuousClock.Instant,
        _ share: RoleUse.Share?,
        _ payers: [RoleShare]
    ) {
        self.payers = payers
        self.share = share
        self.scheduler = scheduler
        self.id = id
        self.text = text
        self.deadline = deadline
        memory = scheduler.memory.share(.queries)
    }

    var isLong: Bool { state.withLock { $0.isLong } }

    /// The nice value of a long query's thread. When CPU time is short, such a thread gets a third of what other
    /// threads get.
    private static let niceness: Int32 = 5
    /// How many characters of a statement are shown.
    private static let textMax = 1000

    var line: QueryLine {
        QueryLine(
            id: id, statement: String(text.prefix(Self.textMax)), seconds: (ContinuousClock.now - began) / .seconds(1),
            bytes: memory.bytes)
    }

    var measure: QueryMeasure { QueryMeasure(time: .now - began, stateBytes: state.withLock { $0.stateBytes }) }

    /// Waits until `time`, or until it is woken. Throws as soon as the query is over.
    func wait(until time: ContinuousClock.Instant? = nil) async throws(SessionError) {
        try check()
        await signal.wait(atMost: min(time ?? deadline, deadline) - .now)
        guard !Task.isCancelled else { throw .cancelled }
        try check()
    }

    /// Throws if the query is over.
    package func check() throws(SessionError) {
        if isOver(longFrom: nil), let reason { throw reason }
    }

    /// Counts the rows that were read against the memory limits. Throws if they exceed a limit.
    fileprivate func hold(_ scans: [RelationID: [Delta]]) throws(SessionError) {
        if let error: QueryError = hold(bytes: scans.values.joined().reduce(0) { $0 + $1.byteCount }) {
            throw SessionError(error)
        }
    }

    private func hold(bytes: Int) -> QueryError? {
        exceedsLimit(bytes) ?? (memory.set(bytes) ? nil : scheduler.memory.queryError(bytes))
    }

    private func exceedsLimit(_ bytes: Int) -> QueryError? {
        share?.set(bytes).map {
            QueryError(code: .outOfMemory, message: "\($0), and this query needs \(bytes) bytes; read fewer rows")
        }
    }

    func end(_ reason: End) {
        state.withLock { $0.end = $0.end ?? reason }
        signal.notify()
    }

    /// Runs the plan on the calling thread. `longFrom` is the time at which the query becomes a long one. It is nil if
    /// the query has no thread of its own, and then the query never becomes long.
    fileprivate func run(
        _ plan: QueryPlan, _ scans: [RelationID: [Delta]], _ pages: [RelationID: any RowPages] = [:],
        disk: ColdDisk? = nil, longFrom: ContinuousClock.Instant?
    ) -> Result<(rows: Rows, statistics: [OperatorStatistics]), SessionError> {
        var statistics: [OperatorStatistics] = []
        do throws(QueryError) {
            let result = try QueryRunner.run(
                plan, scans: scans,
                more: { (table) throws(QueryError) in try pages[table]?.waitForNext { self.isOver(longFrom: longFrom) }
                },
                disk: disk,
                hold: { self.hold(bytes: $0) },
                isCancelled: {
                    if longFrom != nil { self.rest() }
                    return self.isOver(longFrom: longFrom)
                },
                clock: { Int64((ContinuousClock.now - self.began) / .nanoseconds(1)) }, observe: { statistics = $0 })
            let stateBytes: Int = statistics.reduce(0) { $0 + $1.stateBytes }
            // A quick query may end before the runner has checked its memory, so the final state is checked here.
            if let error: QueryError = exceedsLimit(stateBytes) { throw error }
            state.withLock { $0.stateBytes = stateBytes }
            memory.become(.answers)
            return .success((Rows(result, memory), statistics))
        } catch {
            memory.set(0)
            return .failure(reason ?? SessionError(error))
        }
    }

    /// Keeps the query within its roles' CPU time. The query's own thread calls it, and is charged after each
    /// millisecond of work.
    private func rest() {
        guard !payers.isEmpty, case let now = ThreadClock.nanoseconds,
            now - charged.load(ordering: .relaxed) > 1_000_000
        else { return }
        let end: Int64 = payers.charge(now - charged.exchange(now, ordering: .relaxed))
        while MonotonicClock.nanoseconds < end, !isOver(longFrom: nil) { poll(nil, 0, 5) }
    }

    /// Whether the query must stop. Its thread asks this again and again.
    private func isOver(longFrom: ContinuousClock.Instant?) -> Bool {
        let now = ContinuousClock.now
        return state.withLock { state in
            if state.end == nil, now > deadline { state.end = .late }
            if state.end == nil, !state.isLong, let longFrom, now > longFrom {
                state.isLong = scheduler.admitLong()
                // This affects only the calling thread, which ends with the query.
                if state.isLong {
                    _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
                } else {
                    state.end = .noPlace
                }
            }
            return state.end != nil
        }
    }

    private var reason: SessionError? {
        switch state.withLock({ $0.end }) {
        case nil: nil
        case .cancelled: .cancelled
        case .late: .late
        case .noPlace:
            SessionError(.overload, .tooManyConnections, "too many long queries are running; try again soon")
        }
    }
}

extension SessionError {
    package static let cancelled = SessionError(.execution, .queryCanceled, "canceling statement due to user request")
    package static let late = SessionError(.execution, .queryCanceled, "canceling statement due to statement timeout")

    package init(_ error: QueryError) {
        let origin: Origin = error.code == .tooManyConnections ? .overload : .execution
        let hint: String? = error.code == RecordedFunction.waiting ? SQLSession.callsHint : nil
        self = error == .cancelled ? .cancelled : SessionError(origin, error.code, error.message, hint: hint)
    }
}

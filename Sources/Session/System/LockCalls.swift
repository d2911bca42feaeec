package import Dataflow
internal import SQL
internal import Synchronization

/// Carries out one query's calls of advisory lock functions, such as `pg_advisory_lock`.
///
/// A wait for a lock may be long, and must not block one of the threads that compute queries. So the query does not
/// carry out a call itself: it only notes the first call that has no answer yet. The session then carries out that
/// call, stores the answer here, and runs the query again, until every call has an answer.
package final class LockCalls: Sendable {
    package typealias Call = @Sendable (isolated SQLSession) async throws(SessionError) -> Datum

    private struct State {
        var answers: [Datum] = []
        /// How many calls this run has made. nil between runs.
        var made: Int?
        var waiting: Call?
    }

    private static let countMax: Int = 100
    /// Whether the session had advisory locks when the query began.
    private let hadLocks: Bool
    private let state: Mutex<State> = Mutex(State())

    init(hadLocks: Bool) { self.hadLocks = hadLocks }

    package var mayHaveLocks: Bool { hadLocks || state.withLock { !$0.answers.isEmpty || $0.waiting != nil } }

    /// Returns the stored answer to the query's next call. If that call has no answer yet, this returns NULL, and the
    /// session repeats the query later.
    package func answer(to call: @escaping Call) throws(RowFailure) -> Datum {
        let answer: Datum? = state.withLock { state in
            guard let place: Int = state.made, place < Self.countMax else { return nil }
            state.made = place + 1
            if place < state.answers.count { return state.answers[place] }
            if place == state.answers.count { state.waiting = call }
            return Datum.null
        }
        guard let answer else {
            throw RowFailure(
                .programLimitExceeded, "a query can use \(Self.countMax) advisory locks at most")
        }
        return answer
    }

    fileprivate func beginRun() { state.withLock { $0.made = 0 } }

    fileprivate func endRun() -> Call? {
        state.withLock { state in
            state.made = nil
            return state.waiting.take()
        }
    }

    fileprivate func add(_ answer: Datum) { state.withLock { $0.answers.append(answer) } }
}

extension SQLSession {
    /// Runs a query that may call the functions of advisory locks. The query must read no relation, because a query
    /// that does may compute a call for rows that it does not return.
    func queryThatMayLock(_ plan: QueryPlan) async throws(SessionError) -> StatementResult {
        let calls: LockCalls = LockCalls(hadLocks: !advisoryLocks.isEmpty)
        lockCalls = calls
        defer { lockCalls = nil }
        while true {
            calls.beginRun()
            let result: StatementResult = try await query(plan, [], isExplained: false).result
            guard let call: LockCalls.Call = calls.endRun() else { return result }
            calls.add(try await call(self))
        }
    }
}

internal import Actors
internal import Dataflow
internal import Glibc
internal import Synchronization

/// A query such as `SELECT * FROM events` may return more rows than fit into memory. If the query shows the records of
/// one table in the order of their arrival, it needs no sorting, and this actor streams its answer: it reads the table
/// only as fast as the client takes the rows, and applies OFFSET and LIMIT on the way.
///
/// The file also has a bridge with which a query's thread, which cannot `await`, waits for the next rows of a scan.
actor TableStream {
    private var scan: TableScan?
    private let plan: QueryPlan
    /// The rows that the client's own transaction has written. They come last.
    private var own: [Delta]
    private var ready: ArraySlice<Delta> = []
    /// How many rows the OFFSET has still to pass over, and how many more the LIMIT allows.
    private var skipped: Int
    private var left: Int

    /// An answer of fewer bytes is complete before its statement returns.
    private static let firstBytes: Int = 4 << 20

    /// Returns nil if the query cannot be streamed, because the plan does more with the scanned rows than show them in
    /// the order of their arrival.
    init?(_ scan: TableScan, then plan: QueryPlan, own: [Delta]) {
        let (fragment, table): (QueryFragment, TableSchema) = (scan.fragment, scan.schema)
        guard plan.graph.nodes.count == 1, fragment.top == nil, fragment.isAnalyzed != true,
            fragment.followsArrival(plan.orderBy, in: table),
            own.isEmpty || fragment.sources(of: plan.orderBy).map(\.column) == table.arrivalColumns
        else { return nil }
        (self.scan, self.plan, self.own, skipped, left) = (scan, plan, own, plan.offset, plan.limit ?? .max)
    }

    /// Makes the first rows. Each later batch may take `timeout`.
    func rows(_ query: RunningQuery, _ memory: MemoryBudget.Share, timeout: Duration) async throws(SessionError) -> Rows
    {
        var (first, bytes): ([Delta], Int) = ([], 0)
        while bytes < Self.firstBytes {
            guard let batch: Delta = try await next({ () throws(SessionError) in try query.check() }) else {
                return Rows(QueryResult(columns: plan.columns, batches: first), memory)
            }
            first.append(batch)
            bytes += max(batch.byteCount, batch.count)
        }
        return Rows(
            QueryResult(columns: plan.columns, batches: first), memory,
            then: { () async throws(SessionError) in
                let end: ContinuousClock.Instant = .now + timeout
                return try await self.next { () throws(SessionError) in if .now > end { throw .late } }
            })
    }

    private func next(_ check: @Sendable () throws(SessionError) -> Void) async throws(SessionError) -> Delta? {
        while left > 0 {
            if let batch: Delta = ready.popFirst() {
                let start: Int = min(skipped, batch.count)
                let count: Int = min(batch.count - start, left)
                (skipped, left) = (skipped - start, left - count)
                guard count > 0 else { continue }
                let shown: Delta = Delta(columns: Array(batch.columns.prefix(plan.columns.count)), count: batch.count)
                return shown.slice(start..<start + count)
            }
            guard let scan else { return nil }
            try check()
            do throws(QueryError) {
                let found: [Delta]? = try await scan.next(inOrder: plan.orderBy)
                ready = (found ?? own)[...]
                if found == nil { (self.scan, own) = (nil, []) }
            } catch { throw SessionError(error) }
        }
        (scan, ready) = (nil, [])
        return nil
    }
}

extension RowPages {
    /// Calls ``next()`` from a query's own thread, and blocks that thread until the rows are there.
    func waitForNext(isCancelled: () -> Bool) throws(QueryError) -> [Delta]? {
        let slot: ResultSlot<Result<[Delta]?, QueryError>> = ResultSlot()
        let work: Task<Void, Never> = Task {
            do throws(QueryError) { slot.put(.success(try await self.next())) } catch { slot.put(.failure(error)) }
        }
        while !isCancelled() {
            if let result: Result<[Delta]?, QueryError> = slot.wait() { return try result.get() }
        }
        work.cancel()
        throw .cancelled
    }
}

/// Hands one result from a task to a thread.
// SAFETY: the semaphore is made for several threads, and the mutex guards the rest.
package final class ResultSlot<Value: Sendable>: @unchecked Sendable {
    private let result: Mutex<Value?> = Mutex(nil)
    private let isThere: UnsafeMutablePointer<sem_t> = .allocate(capacity: 1)

    package init() { sem_init(isThere, 0, 0) }

    deinit {
        sem_destroy(isThere)
        isThere.deallocate()
    }

    package func put(_ made: Value) {
        result.withLock { $0 = made }
        sem_post(isThere)
    }

    /// Waits for the value, and returns nil if it has not come within 20 ms.
    package func wait() -> Value? {
        var end: timespec = timespec()
        clock_gettime(CLOCK_REALTIME, &end)
        let nanoseconds: Int = end.tv_nsec + 20_000_000
        end = timespec(tv_sec: end.tv_sec + nanoseconds / 1_000_000_000, tv_nsec: nanoseconds % 1_000_000_000)
        sem_timedwait(isThere, &end)
        return result.withLock { $0 }
    }
}

package import Dataflow
internal import Glibc
internal import Log
internal import Reading
internal import Synchronization

/// Answers a query over a table without a key. Such a table stores no rows, so the scan decodes the table's records
/// from the log, on low-priority threads of its own. It runs the query's *fragment* over them: the first operators,
/// such as a filter or a partial aggregate, which can work on each part of the rows separately. The caller fetches the
/// results page by page.
///
/// It works only while somebody waits for its next results, and holds a few batches for each partition that it reads.
/// Use either ``next()`` or ``next(inOrder:)``, by one task at a time.
package final class TableScan: RowPages {
    fileprivate let table: TableLog
    package let fragment: QueryFragment
    package var schema: TableSchema { table.schema }
    /// The number of records, including those that a sample leaves out.
    package var recordCount: Int { table.parts.reduce(0) { $0 + $1.offsets.count } }
    fileprivate let memory: MemoryBudget
    /// How many rows of each partition the query needs, if its first rows are enough.
    fileprivate let enough: Int?
    /// If the query wants the newest rows: `_offset` or `_append_time`. Partitions are then read from their ends.
    private let newestBy: Int?
    fileprivate let access: RowAccess
    /// The result of ``ColumnCache/beginScan()``. nil if the scan does not use the cache.
    fileprivate let began: Int?
    private let threadsMax: Int
    private let onEnd: @Sendable () async -> Void
    private let state: Mutex<(waiting: ArraySlice<TableLog.Part>, scanners: [Scanner]?)>

    /// How many records of a partition a thread takes at once, if several threads can share it.
    private static let chunkRecords: (forwards: Int64, backwards: Int64) = (1 << 17, 1 << 14)

    /// Calls `onEnd` when it is released.
    package init(
        _ table: TableLog, _ fragment: QueryFragment, threadsMax: Int, memory: MemoryBudget,
        onEnd: @escaping @Sendable () async -> Void
    ) {
        (self.table, self.fragment, self.threadsMax, self.memory, self.onEnd) = (
            table, fragment, threadsMax, memory, onEnd
        )
        enough = fragment.top.flatMap { fragment.followsArrival($0.orderBy, in: table.schema) ? $0.limit : nil }
        access = RowAccess(fragment, key: [])
        let place: Int = table.schema.columns.count
        newestBy = access.order.first.flatMap {
            $0.descending && [place + 1, place + 2].contains($0.column) ? $0.column : nil
        }
        began =
            enough == nil && newestBy == nil && fragment.isSample != true && table.parts.allSatisfy(\.skipped.isEmpty)
            ? memory.columns.beginScan() : nil
        var parts: [TableLog.Part] = table.parts
        for index in parts.indices where fragment.isSample == true {
            parts[index].offsets = parts[index].offsets.prefix(2 * RowStatistics.sampleRows / parts.count + 1)
        }
        state = Mutex((parts[...], nil))
    }

    deinit {
        Task { [reader = table.reader, onEnd] in
            await reader?.close()
            await onEnd()
        }
    }

    private func scanners(count: Int) -> [Scanner] {
        state.withLock { state in
            let scanners: [Scanner] = state.scanners ?? (0..<count).map { Scanner(number: $0) }
            state.scanners = scanners
            return scanners
        }
    }

    /// The next records that no thread has taken.
    fileprivate func takePart() -> TableLog.Part? {
        state.withLock { state in
            guard var part: TableLog.Part = state.waiting.first else { return nil }
            let (low, high): (Int64, Int64) = (part.offsets.lowerBound, part.offsets.upperBound)
            let size: Int64 = Self.chunkRecords.forwards
            let cut: Int64 = newestBy == nil ? (low / size + 1) * size : high - Self.chunkRecords.backwards
            // Whether a record is late depends on those before it.
            guard low < cut, cut < high, enough == nil, part.origins == nil else {
                return state.waiting.popFirst()
            }
            (part.offsets, state.waiting[state.waiting.startIndex].offsets) =
                newestBy == nil ? (low..<cut, cut..<high) : (cut..<high, low..<cut)
            return part
        }
    }

    /// Called when a thread has read a chunk. If the query wants the newest rows and the thread has found enough of
    /// them, the partition's records before that chunk are dropped from the scan.
    fileprivate func passed(_ reader: ChunkReader, lastKey: Column?) {
        guard let newestBy, let lastKey,
            let first: Int64 = newestBy == schema.columns.count + 1 ? reader.part.offsets.lowerBound : reader.firstTime,
            lastKey.withValues(as: Int64.self, { $0[0] }) > first
        else { return }
        state.withLock { $0.waiting.removeAll { $0.partition == reader.part.partition } }
    }

    /// Returns more results, in no order. It returns soon even if it has found none, and returns nil after the last.
    package func next() async throws(QueryError) -> [Delta]? {
        let records: Int = table.parts.reduce(0) { $0 + $1.offsets.count }
        let scanners: [Scanner] = scanners(count: enough == nil && records > 8 * Delta.rowsMax ? threadsMax : 1)
        var results: [Result<[Delta]?, QueryError>] = []
        await withTaskGroup(of: Result<[Delta]?, QueryError>.self) { group in
            for scanner in scanners {
                group.addTask {
                    do throws(QueryError) { return .success(try await scanner.next(of: self)) } catch {
                        return .failure(error)
                    }
                }
            }
            for await result in group { results.append(result) }
        }
        var found: [Delta]?
        for result in results {
            if let rows: [Delta] = try result.get() { found = (found ?? []) + rows }
        }
        return found
    }

    /// Like ``next()``, but sorted by an order that each partition's rows already have. See
    /// ``QueryFragment/followsArrival(_:in:)``.
    package func next(inOrder order: [SortKey]) async throws(QueryError) -> [Delta]? {
        try await scanners(count: 1)[0].next(of: self, inOrder: order)
    }
}

/// One thread of a ``TableScan``. It has a low priority, so that epochs go first.
private actor Scanner {
    private nonisolated let executor: WorkerExecutor
    private var runner: FragmentRunner?
    private var reservation: MemoryBudget.Share?
    /// In an unordered scan, the chunk that is being read, and how many rows the runner had passed before it.
    private var chunk: (reader: ChunkReader, passedBefore: Int)?
    /// In an ordered scan, one input for each partition.
    private var inputs: [Input] = []
    private var isDone: Bool = false
    /// The thread's CPU time that was charged to roles.
    private var charged: Int64 = 0

    private final class Input {
        let cursor: RecordCursor
        /// Results that were not given yet.
        var rows: Delta?
        /// The results after these, the next one last. The runner cuts a batch of wide rows into several.
        var later: [Delta] = []

        init(_ cursor: RecordCursor) { self.cursor = cursor }

        var byteCount: Int { later.reduce(cursor.byteCount + (rows?.byteCount ?? 0)) { $0 + $1.byteCount } }
    }

    private static let niceness: Int32 = 5
    /// The memory that is charged for the thread itself. So the budget also limits the number of threads.
    private static let threadBytes: Int = 1 << 20
    /// A call of `next` returns after this many nanoseconds, or once it has `timeSliceBytes` of results.
    private static let timeSliceLength: Int64 = 50_000_000
    private static let timeSliceBytes: Int = 2 << 20

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(number: Int) { executor = WorkerExecutor(index: number, name: "log scan") }

    deinit { executor.stop() }

    private func runner(of scan: TableScan) throws(QueryError) -> FragmentRunner {
        if let runner { return runner }
        // This affects only the calling thread.
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, Self.niceness)
        reservation = scan.memory.share(.queries)
        let made = try FragmentRunner(scan.fragment, in: reservation) { Task.isCancelled }
        runner = made
        return made
    }

    private func hold(_ bytes: Int) throws(QueryError) {
        let held: Int = inputs.reduce(bytes + Self.threadBytes) { $0 + $1.byteCount }
        if let reservation, !reservation.set(held) { throw reservation.queryError }
    }

    /// Keeps the thread within the shares of the client's roles.
    private func rest(for scan: TableScan) async {
        guard let shares: [RoleShare] = scan.fragment.shares else { return }
        let now: Int64 = ThreadClock.nanoseconds
        await shares.rest(after: now - exchange(&charged, with: now))
    }

    private func end() { (isDone, runner, reservation, chunk, inputs) = (true, nil, nil, nil, []) }

    func next(of scan: TableScan) async throws(QueryError) -> [Delta]? {
        guard !isDone else { return nil }
        let (runner, limit): (FragmentRunner, Int64) = (
            try runner(of: scan), MonotonicClock.nanoseconds + Self.timeSliceLength
        )
        var (found, bytes): ([Delta], Int) = ([], 0)
        while bytes < Self.timeSliceBytes, MonotonicClock.nanoseconds < limit {
            guard let (reader, before) = chunk, !reader.isAtEnd, runner.passed - before < scan.enough ?? .max else {
                if let chunk { scan.passed(chunk.reader, lastKey: runner.lastKey) }
                guard let part: TableLog.Part = scan.takePart() else {
                    defer { end() }
                    return found + (try runner.finish())
                }
                let reader = ChunkReader(
                    part, of: scan.table, needed: scan.fragment.needed, memory: scan.memory, began: scan.began)
                chunk = (reader, runner.passed)
                continue
            }
            guard let rows: Delta = try await reader.next({ runner.prefilter(scan.access) }) else { continue }
            try runner.push([rows])
            for made in runner.take() {
                found.append(made)
                bytes += made.byteCount
            }
            try hold(runner.byteCount + reader.byteCount + bytes)
            await rest(for: scan)
        }
        return found
    }

    /// Merges the partitions. Each call gives the rows up to the last one of the batch that ends first.
    func next(of scan: TableScan, inOrder order: [SortKey]) async throws(QueryError) -> [Delta]? {
        await rest(for: scan)
        guard !isDone else { return nil }
        if runner == nil {
            let bytes: Int = min(1 << 20, (16 << 20) / max(scan.table.parts.count, 1))
            inputs = scan.table.parts.map {
                Input(RecordCursor($0, of: scan.table, needed: scan.fragment.needed, readBytesMax: bytes))
            }
        }
        let (runner, limit): (FragmentRunner, Int64) = (
            try runner(of: scan), MonotonicClock.nanoseconds + Self.timeSliceLength
        )
        for input in inputs {
            while input.rows == nil, !input.cursor.isAtEnd {
                guard MonotonicClock.nanoseconds < limit else { return [] }
                guard let rows: Delta = try await input.cursor.next() else { continue }
                try runner.push([rows])
                input.later = runner.take().reversed()
                input.rows = input.later.popLast()
            }
        }
        inputs.removeAll { $0.rows == nil }
        try hold(0)
        func compare(_ a: Delta, _ row: Int, toLastOf b: Delta) -> Int {
            SortedRows.compare(a.columns, row, b.columns, b.count - 1, by: order)
        }
        guard let first: Delta = inputs.compactMap(\.rows).min(by: { compare($0, $0.count - 1, toLastOf: $1) < 0 })
        else {
            end()
            return nil
        }
        var found: [Delta] = []
        for input in inputs {
            guard let rows: Delta = input.rows, compare(rows, 0, toLastOf: first) <= 0 else { continue }
            let count: Int = 1 + ((1..<rows.count).last { compare(rows, $0, toLastOf: first) <= 0 } ?? 0)
            found.append(rows.slice(0..<count))
            input.rows = count < rows.count ? rows.slice(count..<rows.count) : input.later.popLast()
        }
        guard found.count > 1 else { return found }
        let sorted: SortedRows = SortedRows(found, by: order)
        return stride(from: 0, to: sorted.rows.count, by: Delta.rowsMax).map {
            sorted[$0..<min($0 + Delta.rowsMax, sorted.rows.count)]
        }
    }
}

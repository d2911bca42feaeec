package import Dataflow
internal import Glibc
internal import Reading

// `dataprism trace` shows why a row is in a view, or why it is missing, by running the few relevant records through the
// view's operators again. This file finds these records. It reads a table's whole log on background threads, but keeps
// only the rows that a filter selects (a *slice*), so that the memory for all rows is not needed. It also keeps the
// refused records (*dead letters*) and samples of the *watermark*, the event time that the table had reached, since
// both can explain a missing row.

/// Some records of one partition, as a source would give them to its operators.
package struct PartitionSlice: Sendable {
    package let partition: Int
    /// The rows, in the order of the log. They have the weights of an upsert table's records.
    package fileprivate(set) var rows: [Delta] = []
    /// The newest open dead letters of the whole partition, and how many older ones there are.
    package fileprivate(set) var letters: ArraySlice<Delta> = []
    package fileprivate(set) var lettersLeftOut: Int = 0
    /// Samples of the watermark, each with the append time at which it was reached. The final watermark is always
    /// included.
    package fileprivate(set) var watermarks: [(time: Int64, value: Int64)] = []

    package struct Request: Sendable {
        package typealias Prefilter = (Delta) -> Delta

        /// The columns to decode. The other columns are NULL.
        let needed: Set<Int>
        /// Whether the rows are for ``OperatorKind/records(table:)``.
        let addsWatermarks: Bool
        /// Each partition gets a prefilter of its own.
        let makePrefilter: @Sendable () throws(QueryError) -> Prefilter
        /// Called after each batch with the bytes of memory that were added, even if none were. It throws to end the
        /// work.
        let take: @Sendable (Int) throws(QueryError) -> Void

        package init(
            needed: Set<Int>, addsWatermarks: Bool,
            makePrefilter: @escaping @Sendable () throws(QueryError) -> Prefilter,
            take: @escaping @Sendable (Int) throws(QueryError) -> Void
        ) {
            self.needed = needed
            self.addsWatermarks = addsWatermarks
            self.makePrefilter = makePrefilter
            self.take = take
        }
    }
}

extension TableLog {
    /// Reads all parts, on threads of their own.
    package func slices(_ request: PartitionSlice.Request, threadsMax: Int) async throws(QueryError) -> [PartitionSlice]
    {
        let threads: [SliceReader] = (0..<min(threadsMax, parts.count)).map { SliceReader(number: $0) }
        var slices: [PartitionSlice] = []
        var failure: QueryError?
        await withTaskGroup(of: Result<[PartitionSlice], QueryError>.self) { group in
            for (number, thread) in threads.enumerated() {
                let own: [Part] = stride(from: number, to: parts.count, by: threads.count).map { parts[$0] }
                group.addTask { await thread.read(own, of: self, request) }
            }
            for await result in group {
                do throws(QueryError) { slices += try result.get() } catch {
                    failure = failure ?? error
                    group.cancelAll()
                }
            }
        }
        await reader?.close()
        if let failure { throw failure }
        return slices.sorted { $0.partition < $1.partition }
    }
}

/// A thread that reads slices. It has a low priority, so that epochs go first.
private actor SliceReader {
    private nonisolated let executor: WorkerExecutor

    /// The most bytes of dead letters that are kept, for all partitions together.
    private static let letterBytesMax: Int = 16 << 20
    /// Beyond this, every second watermark of a partition is forgotten.
    private static let watermarksMax: Int = 512

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    init(number: Int) { executor = WorkerExecutor(index: number, name: "log slices") }

    deinit { executor.stop() }

    func read(_ parts: [TableLog.Part], of table: TableLog, _ request: PartitionSlice.Request) async
        -> Result<[PartitionSlice], QueryError>
    {
        // This affects only the calling thread.
        _ = setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 5)
        var slices: [PartitionSlice] = []
        do throws(QueryError) {
            for part in parts { slices.append(try await read(part, of: table, request)) }
        } catch { return .failure(error) }
        return .success(slices)
    }

    private func read(_ part: TableLog.Part, of table: TableLog, _ request: PartitionSlice.Request)
        async throws(QueryError) -> PartitionSlice
    {
        let prefilter: PartitionSlice.Request.Prefilter = try request.makePrefilter()
        let cursor: RecordCursor = RecordCursor(part, of: table, needed: request.needed)
        cursor.readAsWorkersDo(addingWatermarks: request.addsWatermarks)
        var slice: PartitionSlice = PartitionSlice(partition: part.partition)
        var batches: [SourceBatch] = []
        var letterBytes: Int = 0
        cursor.judged = { batches.append($0) }
        slice.note(cursor.watermark, at: .min)
        while !cursor.isAtEnd {
            let made: Delta? = try await cursor.next()
            var bytes: Int = -letterBytes
            // A generator's rows are not validated, so they do not arrive in `batches`.
            let generated: Delta? = table.origin.computed == nil ? nil : made
            for var rows in generated.map({ [$0] }) ?? batches.flatMap({ $0.parts ?? [$0.rows] }) where rows.count > 0 {
                for place in table.schema.columns.indices where !request.needed.contains(place) {
                    rows.columns[place] = Column(nulls: rows.count, of: rows.columns[place].type)
                }
                rows = prefilter(rows)
                guard rows.count > 0 else { continue }
                slice.rows.append(rows)
                bytes += rows.byteCount + 128 * rows.columns.count
            }
            for batch in exchange(&batches, with: []) where batch.dead.count > 0 {
                let open: Delta = cursor.open(batch.dead)
                slice.letters.append(open)
                letterBytes += open.byteCount
            }
            while letterBytes > Self.letterBytesMax / table.parts.count, slice.letters.count > 1 {
                let oldest: Delta = slice.letters.removeFirst()
                letterBytes -= oldest.byteCount
                slice.lettersLeftOut += oldest.count
            }
            if let generated { slice.note(generated, of: table.schema) }
            slice.note(cursor.watermark, at: cursor.lastTime)
            if slice.watermarks.count > Self.watermarksMax {
                slice.watermarks = stride(from: 0, through: Self.watermarksMax, by: 2).map { slice.watermarks[$0] }
            }
            try request.take(bytes + letterBytes)
        }
        return slice
    }
}

extension PartitionSlice {
    fileprivate mutating func note(_ watermark: Int64?, at time: Int64) {
        if let watermark, watermark > watermarks.last?.value ?? .min { watermarks.append((time, watermark)) }
    }

    fileprivate mutating func note(_ generated: Delta, of table: TableSchema) {
        func newest(_ column: Int) -> Int64? { generated.columns[column].withValues(as: Int64.self) { $0.max() } }
        guard let column: Int = table.eventTime?.column, let time: Int64 = newest(table.columns.count + 2) else {
            return
        }
        note(newest(column), at: time)
    }
}

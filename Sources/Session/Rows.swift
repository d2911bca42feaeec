package import Dataflow
internal import Synchronization

/// The rows of a statement's result, which a protocol takes batch by batch to send them to the client. The rows may all
/// be in memory, may be produced on demand (a *stream*, as from a file on disk), or may be the endless changes of a
/// subscription.
///
/// A caller that takes a batch also takes over its memory, so a result holds less of the node's memory the more of it
/// has been sent.
package final class Rows: Sendable {
    package let columns: [ColumnSchema]
    /// The number of rows that were available when the result was made. A stream has more.
    package let count: Int
    /// Produces the following batches on demand. Its work ends when this object is released.
    private let stream: (@Sendable () async throws(SessionError) -> Delta?)?
    /// The remaining batches, in reverse order.
    private let rest: Mutex<(batches: [Delta], bytes: Int)>
    let memory: MemoryBudget.Share?
    /// Set if the rows are the changes of a subscription.
    package let endless: (any EndlessRows)?

    package convenience init(_ columns: [ColumnSchema], endless: any EndlessRows) {
        self.init(QueryResult(columns: columns, batches: []), endless: endless) { () async throws(SessionError) in
            try await endless.next()
        }
    }

    init(
        _ result: QueryResult, _ memory: MemoryBudget.Share? = nil, endless: (any EndlessRows)? = nil,
        then stream: (@Sendable () async throws(SessionError) -> Delta?)? = nil
    ) {
        self.stream = stream ?? result.onDisk.map { Self.stream(of: $0.file, $0.places) }
        self.endless = endless
        columns = result.columns
        count = result.rowCount
        let bytes = result.batches.reduce(0) { $0 + $1.byteCount }
        rest = Mutex((result.batches.reversed(), bytes))
        self.memory = memory
        memory?.set(bytes)
    }

    private static func stream(of file: RowFile, _ places: [Range<Int>])
        -> @Sendable () async throws(SessionError) -> Delta?
    {
        let unread: Mutex<ArraySlice<Range<Int>>> = Mutex(places[...])
        return { () async throws(SessionError) in
            guard let place: Range<Int> = unread.withLock({ $0.popFirst() }) else { return nil }
            do throws(QueryError) { return try file.rows(at: place) } catch { throw SessionError(error) }
        }
    }

    /// Rows that are known at once, such as those of SHOW.
    package convenience init(_ columns: [ColumnSchema], _ rows: [[Datum]]) {
        let built = columns.indices.map { index -> Column in
            let builder = ColumnBuilder(type: columns[index].type, capacity: rows.count)
            for row in rows { builder.append(row[index]) }
            return builder.finish()
        }
        self.init(
            QueryResult(columns: columns, batches: rows.isEmpty ? [] : [Delta(columns: built, count: rows.count)]))
    }

    /// Whether more rows than ``count`` may come. Only ``pull()`` gives them.
    package var isStream: Bool { stream != nil }

    /// Whether these are the changes of a subscription. They never end, and no time limit holds for them.
    package var isEndless: Bool { endless != nil }

    /// False if ``pull()`` would wait for a later epoch. Send what you have before that.
    package var isAtHand: Bool { endless?.hasUpdates ?? true }

    /// The next rows, all of weight 1; nil after the last. A stream may wait for them, until the task is cancelled.
    package func pull() async throws(SessionError) -> Delta? {
        if let batch: Delta = next() { return batch }
        return try await stream?()
    }

    /// Takes the next batch of the rows that were available when the result was made. This never waits.
    package func next() -> Delta? {
        rest.withLock { rest in
            guard let batch = rest.batches.popLast() else { return nil }
            rest.bytes -= batch.byteCount
            memory?.set(rest.bytes)
            return batch
        }
    }

    /// All rows that were not taken yet.
    package func all() -> [Delta] {
        var batches: [Delta] = []
        while let batch = next() { batches.append(batch) }
        return batches
    }
}

/// Rows that come as epochs are committed. Only an error ends them.
package protocol EndlessRows: Sendable {
    /// Whether ``next()`` need not wait for an epoch.
    var hasUpdates: Bool { get }

    /// Whether a table under the rows that ``next()`` gave last was loading or had stopped.
    var isStale: Bool { get }

    func next() async throws(SessionError) -> Delta

    /// From now on, `listener` is called on any thread when there may be updates. It must return at once.
    func listen(_ listener: @escaping @Sendable () -> Void)
}

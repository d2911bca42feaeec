internal import Dataflow
internal import SQL
internal import Session

/// A PostgreSQL client can fetch a query's rows a few at a time, with `FETCH` or with a row limit in the protocol. A
/// `Cursor` remembers the client's position, and pulls further batches from the query as they are needed. A cursor
/// declared with `SCROLL` can also move backwards, so it keeps all batches that it has read. Any other keeps only the
/// newest.
final class Cursor {
    /// Some rows of a batch.
    typealias Slice = (batch: Delta, rows: Range<Int>)

    let columns: [ColumnSchema]
    /// Whether reading has failed or was cancelled. Rows may have been lost, so the cursor returns no more.
    var hasFailed: Bool = false
    /// The source of further rows. It is nil after the last row has come.
    private var rows: Rows?
    /// The newest batch, or all batches if the cursor scrolls. Each has the number of rows before it.
    private var kept: [(before: Int, batch: Delta)] = []
    /// The share of the memory budget for the kept batches. Only a cursor that scrolls has one.
    private let memory: MemoryBudget.Share?
    /// How many rows have come.
    private var known: Int = 0
    /// The current row, counted from 1. It is 0 before the first row, and `known + 1` after the last.
    private var position: Int = 0
    private var wasStale: Bool = false

    init(_ rows: Rows, scrollingWithin memory: MemoryBudget.Share? = nil) {
        (columns, self.rows, self.memory) = (rows.columns, rows, memory)
    }

    /// Whether its rows are the changes of a subscription.
    var isEndless: Bool { rows?.isEndless == true }

    /// See ``EndlessRows/listen(_:)``.
    func listen(_ listener: @escaping @Sendable () -> Void) { rows?.endless?.listen(listener) }

    /// Whether a subscription's newest rows are stale. nil if that has not changed since the last call.
    func takeStaleChange() -> Bool? {
        let isStale: Bool = rows?.endless?.isStale == true
        return exchange(&wasStale, with: isStale) == isStale ? nil : isStale
    }

    /// Drops the rows that the cursor has passed. Only call this for a cursor that does not scroll.
    func tidy() { if position >= known { kept = [] } }

    /// Whether the next row belongs to an epoch that has yet to come.
    var wouldWait: Bool { position >= known && rows?.isAtHand == false }

    /// Moves over the next rows, at most `limit`, and returns them. nil behind the last.
    func forward(_ limit: Int) async throws(SessionError) -> Slice? {
        try await load(position + 1)
        guard position < known else {
            position = known + 1
            return nil
        }
        let slice: Slice = slice(from: position, limit)
        position += slice.rows.count
        return slice
    }

    /// Moves to the previous row, and returns it. nil before the first.
    func backward() -> Slice? {
        position = max(position - 1, 0)
        return position == 0 ? nil : slice(from: position - 1, 1)
    }

    /// Moves to where a FETCH begins. Returns how many rows it then takes; a negative count goes back.
    func begin(_ direction: FetchDirection) async throws(SessionError) -> Int {
        let target: Int
        switch direction {
        case .rows(0): target = position
        case .rows(let count):
            if count < 0 { try checkScrolls() }
            return count
        case .relative(let count): target = position + count
        case .absolute(let row) where row >= 0: target = row
        case .absolute(let row):
            try checkScrolls()
            try await load(.max)
            target = known + 1 + row
        }
        if target <= position, position > 0 { try checkScrolls() }
        try await load(target - 1)
        position = max(0, min(target - 1, known))
        return target > 0 ? 1 : 0
    }

    private func checkScrolls() throws(SessionError) {
        guard memory == nil else { return }
        throw SessionError(
            .statement, .objectNotInPrerequisiteState, "cursor can only scan forward",
            hint: "Declare it with SCROLL option to enable backward scan.")
    }

    private func slice(from row: Int, _ limit: Int) -> Slice {
        var (low, high): (Int, Int) = (0, kept.count - 1)
        while low < high {
            let middle: Int = (low + high + 1) / 2
            if kept[middle].before <= row { low = middle } else { high = middle - 1 }
        }
        let (batch, first): (Delta, Int) = (kept[low].batch, row - kept[low].before)
        return (batch, first..<first + min(limit, batch.count - first))
    }

    /// Pulls batches until this many rows have come, or all.
    private func load(_ count: Int) async throws(SessionError) {
        do { try await pull(until: count) } catch {
            hasFailed = true
            throw error
        }
    }

    private func pull(until count: Int) async throws(SessionError) {
        while known < count, let source: Rows = rows {
            if Task.isCancelled { throw .cancelledByUser }
            guard let batch: Delta = try await source.pull() else {
                rows = nil
                if memory == nil { kept.removeAll() }
                return
            }
            guard batch.count > 0 else { continue }
            if memory == nil { kept.removeAll(keepingCapacity: true) }
            kept.append((known, batch))
            known += batch.count
            if let memory, !memory.set(memory.bytes + batch.byteCount) {
                throw SessionError(
                    .execution, .outOfMemory, memory.refusal("a cursor that scrolls"),
                    hint: "A cursor without SCROLL keeps no rows.")
            }
        }
    }
}

extension SessionError {
    static let cancelledByUser: SessionError = SessionError(
        .execution, .queryCanceled, "canceling statement due to user request")
}

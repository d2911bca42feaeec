internal import Coordination
package import Dataflow
internal import Synchronization

/// A change of the result of a live query, which is a query that clients have subscribed to: the rows that have left
/// and entered it, and for an ordered query their positions. The type computes such a change by comparing two results,
/// and merges consecutive changes for a client that has fallen behind.
///
/// All subscribers of the query share this object and its encoded bytes, so the work does not grow with the number of
/// subscribers.
package final class LiveChanges: Sendable {
    /// The positions at which rows leave and enter an ordered query's result. Apply the removals first.
    package struct Order: Sendable {
        /// Positions in the former list of rows, ascending.
        package let removed: [Int]
        /// Positions in the new list, ascending. There is one for each of ``LiveChanges/rows``.
        package let inserted: [Int]
        /// The hashes of the former list's rows, and the new list. Merges need them, unless nothing has changed.
        fileprivate var before: [UInt64] = []
        fileprivate var after: ResultRows?
    }

    /// The result of the last merge that ended with these changes.
    private struct Merge {
        weak var first: LiveChanges?
        weak var result: LiveChanges?
        var count: Int = 0
    }

    /// If more rows than this would have to be compared, an ordered list is replaced instead of searched for rows that
    /// stay.
    private static let comparedRowsMax: Int = 2_000

    package let columns: [ColumnSchema]
    /// The retractions and then the insertions, with their weights. With an ``order``, only the inserted rows.
    package let rows: [Delta]
    /// The positions of the rows, if the query has ORDER BY and the request has ``LiveRequest/keepsOrder``.
    package let order: Order?
    package let byteCount: Int
    package let budget: MemoryBudget
    /// What these changes add to the checksum of a subscriber's rows.
    let checksum: UInt64
    /// Whether the node had room for the rows.
    let fits: Bool
    private let memory: MemoryBudget.Share
    private let made: Mutex<[any Sendable]> = Mutex([])
    private let lastMerge: Mutex<Merge> = Mutex(Merge())

    private init(_ rows: [Delta], _ columns: [ColumnSchema], _ order: Order?, checksum: UInt64, _ budget: MemoryBudget)
    {
        self.rows = rows
        self.columns = columns
        self.order = order
        self.checksum = checksum
        self.budget = budget
        byteCount = rows.reduce(0) { $0 + $1.byteCount }
        memory = budget.share(.answers)
        fits = memory.set(byteCount) || byteCount == 0
    }

    convenience init(unchanged columns: [ColumnSchema], isOrdered: Bool, in budget: MemoryBudget) {
        self.init([], columns, isOrdered ? Order(removed: [], inserted: []) : nil, checksum: 0, budget)
    }

    /// Adds up `parts`, whose rows may cancel each other.
    convenience init(adding parts: [Delta], _ columns: [ColumnSchema], in budget: MemoryBudget) {
        var rows: [Delta] = parts.filter { $0.count > 0 }
        if rows.contains(where: { $0.weights?.withValues(as: Int64.self) { $0.contains { $0 < 0 } } == true }) {
            let net: [Delta] = Consolidation.consolidate(rows, types: columns.map(\.type))
            rows = [true, false].flatMap { isRetracted in
                net.map { part in part.kept { (part.weight(at: $0) < 0) == isRetracted } }
            }.filter { $0.count > 0 }
        }
        self.init(rows, columns, nil, checksum: ResultRows.checksum(ofUnordered: rows), budget)
    }

    /// The changes that lead from one result to another. Without a former result, all rows are new.
    static func between(_ before: ResultRows?, _ after: ResultRows, _ columns: [ColumnSchema], in budget: MemoryBudget)
        -> LiveChanges
    {
        guard after.isOrdered else {
            return LiveChanges(adding: (before?.rows ?? []).map { $0.negated() } + after.rows, columns, in: budget)
        }
        return between(hashes: before.map { ResultRows.hashes(of: $0.rows) } ?? [], after, columns, budget)
    }

    private static func between(
        hashes old: [UInt64], _ after: ResultRows, _ columns: [ColumnSchema], _ budget: MemoryBudget
    )
        -> LiveChanges
    {
        let new: [UInt64] = ResultRows.hashes(of: after.rows)
        let head: Int = zip(old, new).prefix { $0 == $1 }.count
        let tail: Int = zip(old[head...].reversed(), new[head...].reversed()).prefix { $0 == $1 }.count
        var removed: [Int] = Array(head..<old.count - tail)
        var inserted: [Int] = Array(head..<new.count - tail)
        // Rows that only one list has need no search.
        let common: Set<UInt64> = Set(removed.map { old[$0] }).intersection(inserted.map { new[$0] })
        let oldCommon: [Int] = removed.filter { common.contains(old[$0]) }
        let newCommon: [Int] = inserted.filter { common.contains(new[$0]) }
        if max(oldCommon.count, newCommon.count) <= comparedRowsMax {
            removed.removeAll { common.contains(old[$0]) }
            inserted.removeAll { common.contains(new[$0]) }
            for step in newCommon.map({ new[$0] }).difference(from: oldCommon.map { old[$0] }) {
                switch step {
                case .remove(let offset, _, _): removed.append(oldCommon[offset])
                case .insert(let offset, _, _): inserted.append(newCommon[offset])
                }
            }
        }
        let isInserted = Set(inserted)
        var start = 0
        let rows: [Delta] = after.rows.map { batch in
            defer { start += batch.count }
            return batch.kept { isInserted.contains(start + $0) }
        }
        return LiveChanges(
            rows.filter { $0.count > 0 }, columns,
            Order(removed: removed.sorted(), inserted: inserted.sorted(), before: old, after: after),
            checksum: after.checksum &- ResultRows.checksum(ofOrdered: old), budget)
    }

    /// Returns the net effect of consecutive changes. Subscribers that are equally far behind share the result.
    static func merged(_ all: [LiveChanges]) -> LiveChanges {
        let parts: [LiveChanges] = all.filter { !$0.isEmpty }
        guard parts.count > 1, let first: LiveChanges = parts.first, let last: LiveChanges = parts.last else {
            return parts.first ?? all[0]
        }
        let known: Merge = last.lastMerge.withLock { $0 }
        if known.first === first, known.count == parts.count, let result: LiveChanges = known.result { return result }
        let result: LiveChanges =
            if let before: [UInt64] = first.order?.before, let after: ResultRows = last.order?.after {
                between(hashes: before, after, last.columns, last.budget)
            } else {
                LiveChanges(adding: parts.flatMap(\.rows), last.columns, in: last.budget)
            }
        last.lastMerge.withLock { $0 = Merge(first: first, result: result, count: parts.count) }
        return result
    }

    package var isEmpty: Bool { rows.isEmpty && order?.removed.isEmpty != false }

    /// Why the node has no room for these rows.
    func refusal(of what: String) -> SessionError {
        SessionError(.node(.tooLarge), .programLimitExceeded, memory.refusal(what))
    }

    /// Returns a protocol's encoding of the changes, such as their JSON text. `make` runs only once for each type of
    /// value.
    package func shared<Value: Sendable>(_ make: (LiveChanges) -> Value) -> Value {
        made.withLock { made in
            for case let value as Value in made { return value }
            let value: Value = make(self)
            made.append(value)
            return value
        }
    }
}

package import Dataflow
internal import Log

/// A shard builds an index a little at a time: when it learns of it, or when a query needs it. No snapshot has it.
extension ViewShard {
    /// Drops all other indexes, and builds these. `whenReleased` is called if they lose their room in memory.
    package func keep(indexes orders: [[SortKey]], whenReleased: @escaping @Sendable () -> Void) async {
        if orders != indexing.orders {
            indexing = Indexing(orders: orders, number: indexing.number + 1, whenReleased: whenReleased)
            if lender == nil { dropOtherIndexes() }
        }
        if lender == nil { await buildIndexes() }
    }

    private func dropOtherIndexes() {
        source.indexes.clear(except: indexing.orders)
        if left == nil { source.cold?.keep(indexes: indexing.orders) }
    }

    /// It has taken the rows of another shard, with that one's indexes.
    func takeOverIndexes() {
        guard !indexing.orders.isEmpty else { return }
        dropOtherIndexes()
        Task { await buildIndexes() }
    }

    /// The rows have gone to disk.
    func rebuildIndexes() {
        guard source.isCold, left == nil, lender == nil, !indexing.orders.isEmpty else { return }
        indexing.hasRoom = true
        Task { await buildIndexes() }
    }

    private func buildIndexes() async {
        let orders: [[SortKey]] = indexing.orders
        func isComplete(_ keys: [SortKey]) -> Bool { source.cold?.build(index: keys) ?? (source.index(keys) != nil) }
        for keys in orders {
            while indexing.orders == orders, indexing.hasRoom, !Task.isCancelled, !isComplete(keys) {
                await Task.yield()
            }
        }
    }

    struct Indexing {
        var orders: [[SortKey]] = []
        /// Counts the changes of `orders`. After each, the indexes get another chance to fit into memory.
        var number: Int = 0
        var hasRoom: Bool = true
        /// Whether a query has asked for the rows in the order of their key, so that the shard keeps an index for that.
        var keepsKeyOrder: Bool = false
        var whenReleased: @Sendable () -> Void = {}
    }

    /// What the memory of the indexes is counted under, and how much it is. nil if there are none.
    var indexMemory: (account: RelationID, bytes: Int)? {
        guard lender == nil, !source.indexes.isEmpty else { return nil }
        return (RelationID("\(id.rawValue) (indexes \(indexing.number))"), source.indexes.byteCount)
    }

    /// Views need the memory. Queries read all rows from now on.
    func releaseIndexes() {
        indexing.hasRoom = false
        source.indexes.clear()
        indexing.whenReleased()
    }

    /// A query waits for an index that lacks no more. Otherwise it is quicker to read all rows.
    private static let awaitedSlots: Int = 1 << 17

    /// The rows that an index names: see ``IndexScan/slots(of:first:)`` and ``ShardRows/rows(asOf:indexed:needed:)``.
    /// nil if the query must read all rows.
    func rows(
        asOf epoch: Epoch, _ scan: IndexScan, first count: Int, needed: Set<Int>?
    ) async -> (found: [Delta], others: [Delta], isAll: Bool)? {
        if let cold: ColdRows = source.cold, left == nil, keeps(epoch) {
            return cold.rows(asOf: epoch.rawValue, scan, first: count, needed: needed).map { ($0.found, [], $0.isAll) }
        }
        while indexing.hasRoom, !source.isCold, keeps(epoch), !Task.isCancelled,
            source.slotsMissing(in: scan.keys) <= Self.awaitedSlots
        {
            guard let index: RowIndex = source.index(scan.keys) else {
                await Task.yield()
                continue
            }
            guard let (slots, isAll) = scan.slots(of: index, first: count) else { return nil }
            let (found, others): ([Delta], [Delta]) = source.rows(asOf: epoch.rawValue, indexed: slots, needed: needed)
            return (found, others, isAll)
        }
        return nil
    }
}

package import Dataflow
internal import Log

// Builds and uses the in-memory indexes of a shard (one worker's rows of a view), so that a query with a condition or
// an order need not scan all rows.

/// A shard's indexes. The shard builds an index a little at a time, when it learns of the index or when a query needs
/// it. Snapshots do not contain indexes.
extension ViewShard {
    /// Builds these indexes, and drops all others. `whenReleased` is called if the indexes are freed for lack of
    /// memory.
    package func keep(indexes orders: [[SortKey]], whenReleased: @escaping @Sendable () -> Void) async {
        if orders != indexing.orders {
            indexing = Indexing(
                orders: orders, number: indexing.number + 1, keepsKeyOrder: indexing.keepsKeyOrder && indexing.hasRoom,
                whenReleased: whenReleased)
            if lender == nil { dropOtherIndexes() }
        }
        if lender == nil { await buildIndexes() }
    }

    private func dropOtherIndexes() {
        source.indexes.clear(except: indexing.orders + (indexing.keepsKeyOrder ? [keyOrder] : []))
        if left == nil { source.cold?.keep(indexes: indexing.orders) }
    }

    /// Adjusts the indexes after the shard has taken over another shard's rows, together with that shard's indexes.
    func takeOverIndexes() {
        guard !indexing.orders.isEmpty else { return }
        dropOtherIndexes()
        Task { await buildIndexes() }
    }

    /// Builds the indexes again after the rows have moved to disk.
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

    private var keyOrder: [SortKey] { RowAccess.order(ofKey: source.key) }

    /// Whether a query has made the shard keep an index in key order.
    private var keepsKeyOrder: Bool { lender?.assumeIsolated { $0.keepsKeyOrder } ?? indexing.keepsKeyOrder }

    var keyOrderIndex: KeyOrderIndex {
        source.isCold || !indexing.hasRoom ? .impossible : keepsKeyOrder ? .kept : .possible
    }

    /// Begins to build the index in the order of the key. Rows on disk get none, because it would be a second copy of
    /// them.
    private func keepKeyOrder() {
        if let lender { return lender.assumeIsolated { $0.keepKeyOrder() } }
        // A shard loses its indexes when it gets another operator, or other columns.
        guard !indexing.keepsKeyOrder || !source.indexes.has(keyOrder), !indexing.orders.contains(keyOrder) else {
            return
        }
        indexing.keepsKeyOrder = true
        Task {
            while indexing.keepsKeyOrder, indexing.hasRoom, !source.isCold, source.index(keyOrder) == nil {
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

    /// The id under which the indexes' memory is counted, and their size. nil if there are no indexes.
    var indexMemory: (account: RelationID, bytes: Int)? {
        guard lender == nil, !source.indexes.isEmpty else { return nil }
        return (RelationID("\(id.rawValue) (indexes \(indexing.number))"), source.indexes.byteCount)
    }

    /// Frees the indexes because views need the memory. Queries scan all rows from now on.
    func releaseIndexes() {
        indexing.hasRoom = false
        source.indexes.clear()
        indexing.whenReleased()
    }

    /// A query waits for an index that lacks at most this many slots. Otherwise it is quicker to scan all rows.
    private static let awaitedSlots: Int = 1 << 17

    /// Returns the rows that an index finds, or nil if the query must read all rows. See
    /// ``IndexScan/slots(of:for:first:most:)`` and ``ShardRows/rows(asOf:indexed:needed:)``.
    func rows(
        asOf epoch: Epoch, _ scan: IndexScan, for access: RowAccess, first count: Int, needed: Set<Int>?
    ) async -> (found: [Delta], others: [Delta], isAll: Bool)? {
        if let cold: ColdRows = source.cold, left == nil, keeps(epoch) {
            return cold.rows(asOf: epoch.rawValue, scan, first: count, needed: needed).map { ($0.found, [], $0.isAll) }
        }
        guard await completeIndex(for: scan), keeps(epoch), let index: RowIndex = source.index(scan.keys),
            let (slots, isAll) = scan.slots(of: index, for: access, first: count)
        else { return nil }
        let (found, others): ([Delta], [Delta]) = source.rows(asOf: epoch.rawValue, indexed: slots, needed: needed)
        return (found, others, isAll)
    }

    /// Builds what the scan's index lacks. Returns false if that is too much to wait for, or if there is no room for
    /// it.
    func completeIndex(for scan: IndexScan) async -> Bool {
        if scan.keys == keyOrder, indexing.hasRoom, !source.isCold, !indexing.orders.contains(scan.keys) {
            // A preview of a large relation is no reason to keep an index of it.
            guard keepsKeyOrder || !scan.onlyOrders || source.slotEnd <= Self.awaitedSlots else { return false }
            keepKeyOrder()
        }
        while indexing.hasRoom, !source.isCold, !Task.isCancelled,
            source.slotsMissing(in: scan.keys) <= Self.awaitedSlots
        {
            if source.index(scan.keys) != nil { return true }
            await Task.yield()
        }
        return false
    }
}

package import Dataflow
internal import Log

/// A shard builds an index a little at a time: when it learns of it, or when a query needs it. No snapshot has it.
extension ViewShard {
    /// Drops all other indexes, and builds these. `whenReleased` is called if they lose their room in memory.
    package func keep(indexes orders: [[SortKey]], whenReleased: @escaping @Sendable () -> Void) async {
        if orders != indexing.orders {
            indexing = Indexing(orders: orders, number: indexing.number + 1, whenReleased: whenReleased)
            source.indexes.clear(except: orders)
        }
        for keys in orders {
            while indexing.orders == orders, indexing.hasRoom, !Task.isCancelled, source.index(keys) == nil {
                await Task.yield()
            }
        }
    }

    struct Indexing {
        var orders: [[SortKey]] = []
        /// Counts the changes of `orders`. After each, the indexes get another chance to fit into memory.
        var number: Int = 0
        var hasRoom: Bool = true
        var whenReleased: @Sendable () -> Void = {}
    }

    /// What the memory of the indexes is counted under, and how much it is. nil if there are none.
    var indexMemory: (account: RelationID, bytes: Int)? {
        guard !source.indexes.isEmpty else { return nil }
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
        while indexing.hasRoom, keeps(epoch), !Task.isCancelled, source.slotsMissing(in: scan.keys) <= Self.awaitedSlots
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

/// The base class of aggregates that must keep all rows of each group, in order, instead of a running result. For
/// example, when the row with a group's maximum is deleted, `max` needs the next greatest value, and a percentile needs
/// all values. This file also has the subclass for such a min or max. A group is identified by its *slot*, a small
/// integer.
class RowsState: AggregateState {
    final let ordered: OrderedRows

    init(_ ordered: OrderedRows) { self.ordered = ordered }

    override func grow(to end: Int) { ordered.lists.grow(to: end) }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        if let argument { update(slots, argument.alone, weights) }
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ columns: [Column], _ weights: UnsafeBufferPointer<Int64>?
    ) {
        ordered.lists.prefetch(slots)
        for (entry, slot) in zip(ordered.store(columns, count: slots.count, weights: weights), slots) {
            ordered.add(entry, to: slot)
        }
        ordered.tidy()
    }

    override func clear(_ slot: Int32) {
        ordered.removeAll(of: slot)
        ordered.freeRows()
    }

    override var isKeptAsRows: Bool { true }
    override var byteCount: Int { ordered.byteCount }

    /// Passes the rows of these slots to `body` in batches. For each row, `body` also gets the index of its slot in
    /// `slots`.
    final func rows(_ slots: UnsafeBufferPointer<Int32>, _ body: (UnsafeBufferPointer<Int32>, Delta) -> Void) {
        var places: [Int32] = []
        ordered.store.batches { add in
            for (place, slot) in slots.enumerated() {
                ordered.forEachRow(of: slot) { row, weight in
                    places.append(Int32(place))
                    add(row, weight)
                }
            }
        } _: { _, delta in
            places.withUnsafeBufferPointer { body($0, delta) }
            places.removeAll(keepingCapacity: true)
        }
    }

    /// The first column of some rows. nil gives NULL.
    final func gather(_ picked: [Int32?]) -> Column {
        let some: [Int32] = picked.compactMap { $0 }
        let column: Column = some.withUnsafeBufferPointer { ordered.store.gather(column: 0, $0) }
        if some.count == picked.count { return column }
        let joined = Column.concatenating([column, Column.repeating(.null, type: column.type, count: 1)])
        var next: Int32 = -1
        let places: [Int32] = picked.map { row in
            guard row != nil else { return Int32(some.count) }
            next += 1
            return next
        }
        return places.withUnsafeBufferPointer { joined.gather($0) }
    }
}

/// min and max of rows that may be removed. If SQL considers values equal, both give the smallest encoding.
final class MultisetExtremeState: RowsState {
    private let isMax: Bool

    init(isMax: Bool, type: DataType) {
        self.isMax = isMax
        super.init(OrderedRows(types: [type], order: []))
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let hasDuplicates: Bool = ordered.store.types[0].hasSeveralEncodings
        func pick(_ slot: Int32) -> Int32? {
            guard case let count = ordered.count(of: slot), count > 0 else { return nil }
            let row: Int32 = ordered.lists[slot, isMax ? count - 1 : 0].row
            guard isMax, hasDuplicates, count > 1 else { return row }
            let first: Int = ordered.lists.search(slot) { ordered.store.compare(column: 0, $0.row, row) < 0 }
            return ordered.lists[slot, first].row
        }
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: slots.count) { rows in
            for (place, slot) in slots.enumerated() {
                guard let row: Int32 = pick(slot) else { return gather(slots.map(pick)) }
                rows[place] = row
            }
            return ordered.store.gather(column: 0, UnsafeBufferPointer(rebasing: rows[..<slots.count]))
        }
    }
}

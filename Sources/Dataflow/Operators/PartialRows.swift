/// Builds batches in which the columns that no later operator reads are only NULLs, which saves copying them.
/// `Worker+Needs.swift` finds out which columns are read.
struct PartialRows {
    private var unread: [UnreadColumn] = []
    private var types: [DataType] = []

    /// `make` is called for the columns that are needed. Without `needs`, all are.
    mutating func columns(_ types: [DataType], count: Int, _ needs: [Need]?, _ make: (Int) -> Column) -> [Column] {
        guard let needs else { return Column.list(types.count, rows: count, make) }
        if unread.isEmpty { unread = types.map(UnreadColumn.init) }
        return Column.list(types.count, rows: count) { index in
            guard case .nothing = needs[index] else { return make(index) }
            return unread[index].column(count: count)
        }
    }

    mutating func gather(_ numbers: ArraySlice<Int32>, of store: RowStore, _ needs: [Need]?) -> Delta {
        let made: [Column] = columns(store.types, count: numbers.count, needs) { index in
            numbers.withUnsafeBufferPointer { store.gather(column: index, $0) }
        }
        return Delta(columns: made, count: numbers.count)
    }

    mutating func gather(_ rows: UnsafeBufferPointer<Int32>, of delta: Delta, _ needs: [Need]?) -> Delta {
        guard needs != nil else { return delta.gather(rows) }
        if types.isEmpty { types = delta.columns.map(\.type) }
        let made: [Column] = columns(types, count: rows.count, needs) {
            delta.columns[$0].gather(rows)
        }
        return Delta(columns: made, weights: delta.weights?.gather(rows), count: rows.count)
    }

    /// Returns all rows of the batch, with values only in the needed columns.
    mutating func whole(_ delta: Delta, _ needs: [Need]?) -> Delta {
        guard needs != nil else { return delta }
        if types.isEmpty { types = delta.columns.map(\.type) }
        return Delta(columns: columns(types, count: delta.count, needs) { delta.columns[$0] }, count: delta.count)
    }
}

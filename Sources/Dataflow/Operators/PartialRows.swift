/// Makes batches in which the columns that nobody reads are only NULLs. See `Worker+Needs.swift`.
struct PartialRows {
    private var unread: [Int: UnreadColumn] = [:]

    /// `make` is called for the columns that are needed. Without `needs`, all are.
    mutating func columns(_ types: [DataType], count: Int, _ needs: [Need]?, _ make: (Int) -> Column) -> [Column] {
        types.indices.map { index in
            guard case .nothing? = needs?[index] else { return make(index) }
            return unread[index, default: UnreadColumn(types[index])].column(count: count)
        }
    }

    mutating func gather(_ rows: UnsafeBufferPointer<Int32>, of delta: Delta, _ needs: [Need]?) -> Delta {
        guard needs != nil else { return delta.gather(rows) }
        let made: [Column] = columns(delta.columns.map(\.type), count: rows.count, needs) {
            delta.columns[$0].gather(rows)
        }
        return Delta(columns: made, weights: delta.weights?.gather(rows), count: rows.count)
    }
}

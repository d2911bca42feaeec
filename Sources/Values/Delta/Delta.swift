/// A batch of inserted and deleted rows, stored by column. Dataprism keeps a view up to date by passing only such
/// changes through the steps of the view's query (its operators), so every operator takes and emits deltas.
///
/// Each row has a signed weight: +n inserts the row n times, and −n removes it n times. An update is thus the old row
/// with −1 and the new row with +1. A row may occur several times, and only the sum of its weights counts (such a
/// collection is known as a Z-set). All columns have `count` rows.
package struct Delta: Sendable {
    package var columns: [Column]
    /// A `bigint` column with `count` rows and without NULLs. nil means that all weights are +1.
    package var weights: Column?
    package var count: Int

    package init(columns: [Column], weights: Column? = nil, count: Int) {
        assert(columns.allSatisfy { $0.count == count } && (weights == nil || weights?.count == count))
        self.columns = columns
        self.weights = weights
        self.count = count
    }

    /// The most rows that an operator puts into one batch. With 1 to 8 thousand rows, a batch stays in the cache.
    package static let rowsMax = 4096

    package func weight(at row: Int) -> Int64 {
        guard let weights else { return 1 }
        return weights.withValues(as: Int64.self) { $0[row] }
    }

    /// The rows at `indices`, with their weights.
    package func gather(_ indices: UnsafeBufferPointer<Int32>) -> Delta {
        let picked: [Column] = Column.list(columns.count, rows: indices.count) { columns[$0].gather(indices) }
        return Delta(columns: picked, weights: weights?.gather(indices), count: indices.count)
    }

    /// The same rows with every weight negated.
    package func negated() -> Delta {
        let negative = Column(type: .bigint, count: count) { (target: UnsafeMutableBufferPointer<Int64>) in
            if let weights {
                weights.withValues(as: Int64.self) { source in
                    for row in 0..<count { target[row] = -source[row] }
                }
            } else {
                for row in 0..<count { target[row] = -1 }
            }
        }
        return Delta(columns: columns, weights: negative, count: count)
    }

    /// How many bytes of memory the rows take.
    package var byteCount: Int {
        columns.reduce(0) { $0 + $1.byteCount } + (weights == nil ? 0 : count * 8)
    }
}

/// A query such as `WHERE owner = 7 ORDER BY created LIMIT 20` can use only a few rows of its table. This type
/// describes such rows: by ranges of column values, an order and a limit. In a ``QueryProgram``, the fast path for
/// small queries, each operator passes a description down to its inputs, so that they read no more than needed.
///
/// The extensions below filter a batch of rows by the ranges.
struct WantedRows: Sendable {
    /// The ranges, by column. The answer must have exactly the rows within these ranges.
    var ranges: [Int: ColumnRange] = [:]
    /// Rows outside these bounds may be left out, because a filter will drop them.
    var bounds: [RowBound] = []
    /// With a ``limit``, the rows after some point of this order may be left out. Rows that tie stay together.
    var order: [SortKey] = []
    /// How many rows of that order are worth reading at first.
    var limit: Int?

    /// Whether no row can meet the ranges.
    var isImpossible: Bool { ranges.values.contains { $0.values?.count == 0 } }

    /// Adds a range to what is known of a column.
    mutating func narrow(_ column: Int, to range: ColumnRange) {
        if ranges[column] == nil { ranges[column] = range } else { ranges[column]?.add(range) }
    }

    /// Takes over the order and limit of `other`. `source` translates a column of `other` into a column of these rows,
    /// and the order ends before the first column that has no translation.
    mutating func takeOrder(of other: WantedRows, source: (Int) -> Int?) {
        for var key in other.order {
            guard let column: Int = source(key.column) else { break }
            key.column = column
            order.append(key)
        }
        limit = order.isEmpty ? nil : other.limit
    }
}

extension Delta {
    /// The rows within these ranges of its columns. nil if there are none.
    func within(_ ranges: [Int: ColumnRange]) -> Delta? {
        guard !ranges.isEmpty else { return count > 0 ? self : nil }
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { rows in
            for row in 0..<count { rows[row] = Int32(row) }
            var left: Int = count
            for (column, range) in ranges {
                left = range.keep(UnsafeMutableBufferPointer(rebasing: rows[..<left]), of: columns[column])
            }
            return left == 0 ? nil : left == count ? self : gather(UnsafeBufferPointer(rebasing: rows[..<left]))
        }
    }
}

extension ColumnRange {
    /// Moves the numbers of the rows whose values are in this range to the front of `rows`, and returns their count.
    fileprivate func keep(_ rows: UnsafeMutableBufferPointer<Int32>, of column: Column) -> Int {
        func keep(where isKept: (Int) -> Bool) -> Int {
            var count: Int = 0
            for row in rows where isKept(Int(row)) {
                rows[count] = row
                count += 1
            }
            return count
        }
        guard let only: Column = values, only.count == 1 else { return keep { contains(column, row: $0) } }
        guard contains(only, row: 0) else { return 0 }
        return keep { !column.isNull($0) && RowOrder.compareValues(column, $0, only, 0) == 0 }
    }
}

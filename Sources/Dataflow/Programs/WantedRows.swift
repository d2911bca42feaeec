/// The rows of an operator, or of a relation, that the rest of a query can use.
struct WantedRows: Sendable {
    /// By column. Whoever is asked gives exactly the rows within these ranges.
    var ranges: [Int: ColumnRange] = [:]
    /// Rows outside of these may be left out, because a filter will drop them.
    var bounds: [RowBound] = []
    /// With a ``limit``, the rows after some point of this order may be left out. Rows that tie stay together.
    var order: [SortKey] = []
    /// How many rows of that order are worth reading at first.
    var limit: Int?

    /// Whether no row can be among them.
    var isImpossible: Bool { ranges.values.contains { $0.values?.count == 0 } }

    /// Adds a range to what is known of a column.
    mutating func narrow(_ column: Int, to range: ColumnRange) {
        if ranges[column] == nil { ranges[column] = range } else { ranges[column]?.add(range) }
    }

    /// Takes over the order of other wanted rows, as far as `source` finds its keys among these rows' columns.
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
        let tests: [(values: Column, range: ColumnRange)] = ranges.map { (columns[$0.key], $0.value) }
        let rows: Delta = kept { row in tests.allSatisfy { $0.range.contains($0.values, row: row) } }
        return rows.count > 0 ? rows : nil
    }
}

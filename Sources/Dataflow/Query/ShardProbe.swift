/// A query that a client subscribes to needs an update only if a row changes that the query has asked for. A *probe*
/// describes such rows of one table or view, by ranges of column values, whether or not the query has found any. For
/// example, `WHERE owner = 7` gives a probe that covers all rows with that owner.
///
/// The query's answer stays the same until a row is inserted or removed that one of its probes covers
/// (``covers(_:row:)``).
package struct ShardProbe: Sendable {
    package let relation: RelationID
    /// The ranges that the rows must be in, by column of the relation. If there are none, the run has asked for any
    /// row.
    package let ranges: [Int: ColumnRange]
    /// If the run has asked only for the first rows of an order, the sort keys of the last such row, as columns of one
    /// row.
    package let last: [(key: SortKey, value: Column)]

    package init(_ relation: RelationID, ranges: [Int: ColumnRange] = [:], last: [(key: SortKey, value: Column)] = []) {
        self.relation = relation
        self.ranges = ranges
        self.last = last
    }

    /// The columns that must have one of some values, in ascending order of the columns. Each list is sorted and has no
    /// NULL. Values are equal as in SQL, so encode them with ``KeyEncoder`` and its equality `sql` to use them as keys.
    package var lists: [(column: Int, values: Column)] {
        ranges.compactMap { column, range in range.values.map { (column, $0) } }.sorted { $0.column < $1.column }
    }

    /// Whether the run has asked for this row of the relation.
    package func covers(_ columns: [Column], row: Int) -> Bool {
        guard ranges.allSatisfy({ $0.value.contains(columns[$0.key], row: row) }) else { return false }
        for (key, value) in last {
            let own = SortKey(column: 0, descending: key.descending, nullsFirst: key.nullsFirst)
            let order: Int = SortedRows.compare([columns[key.column]], row, [value], 0, by: [own])
            if order != 0 { return order < 0 }
        }
        return true
    }

    /// Whether the run has asked for any of these rows.
    package func covers(anyOf rows: Delta) -> Bool { (0..<rows.count).contains { covers(rows.columns, row: $0) } }
}

extension ColumnRange {
    /// Whether a row's value lies within the range's bounds, and is in its list of values if it has one.
    package func contains(_ column: Column, row: Int) -> Bool {
        guard !column.isNull(row) else { return false }
        if let low, RowOrder.compareValues(column, row, low.value, 0) < (low.isStrict ? 1 : 0) { return false }
        if let high, RowOrder.compareValues(column, row, high.value, 0) > (high.isStrict ? -1 : 0) { return false }
        guard let values else { return true }
        var start: Int = 0
        var end: Int = values.count
        while start < end {
            let middle = (start + end) / 2
            let order: Int = RowOrder.compareValues(column, row, values, middle)
            if order == 0 { return true }
            if order < 0 { end = middle } else { start = middle + 1 }
        }
        return false
    }
}

/// Rows in an order. All columns break ties, so the result does not depend on how the rows came.
package struct SortedRows {
    /// All rows, as they came.
    package let rows: Delta
    /// Their numbers, in order.
    package let order: [Int32]

    /// There must be rows. If `isCancelled` says so, the order is of no use.
    package init(_ deltas: [Delta], by orderBy: [SortKey], isCancelled: () -> Bool = { false }) {
        var weights: Column?
        if deltas.contains(where: { $0.weights != nil }) {
            weights = Column.bigints(deltas.flatMap { delta in (0..<delta.count).map { delta.weight(at: $0) } })
        }
        let columns: [Column] =
            deltas.count == 1
            ? deltas[0].columns
            : deltas[0].columns.indices.map { index in Column.concatenating(deltas.map { $0.columns[index] }) }
        rows = Delta(columns: columns, weights: weights, count: deltas.reduce(0) { $0 + $1.count })
        let keys: [SortKey] =
            orderBy + columns.indices.map { SortKey(column: $0, descending: false, nullsFirst: false) }
        var order: [Int32] = RowSieve.all(0..<Int32(rows.count))
        var (comparisons, isOver): (Int, Bool) = (0, false)
        let (ranks, width): ([Int64], Int) = Self.ranks(of: columns, by: keys.prefix(min(max(orderBy.count, 1), 4)))
        let rest: [SortKey] = Array(keys.dropFirst(width))
        order.sort { first, second in
            if isOver { return false }
            comparisons += 1
            if comparisons & 0xFFFF == 0 { isOver = isCancelled() }
            for place in 0..<width {
                let own: Int64 = ranks[Int(first) * width + place]
                let other: Int64 = ranks[Int(second) * width + place]
                if own != other { return own < other }
            }
            let result: Int = Self.compare(columns, Int(first), columns, Int(second), by: rest)
            if result != 0 { return result < 0 }
            // Of values that SQL calls equal but prints differently, the least encoding comes first.
            for column in columns where !column.isNull(Int(first)) && !column.isNull(Int(second)) {
                let result: Int = RowOrder.compareEncodings(column, Int(first), column, Int(second))
                if result != 0 { return result < 0 }
            }
            return false
        }
        self.order = order
    }

    /// For each row, `width` numbers that sort as its first keys do, and are quicker to compare. They stand for the keys up to
    /// the first one that has a NULL, or other values than whole numbers and times. The order of arrival has only such keys.
    private static func ranks(of columns: [Column], by keys: ArraySlice<SortKey>) -> (ranks: [Int64], width: Int) {
        let plain: ArraySlice<SortKey> = keys.prefix {
            columns[$0.column].validity == nil && [.int32, .int64].contains(columns[$0.column].type.storage)
        }
        let width: Int = plain.count
        var ranks: [Int64] = Array(repeating: 0, count: width * (columns.first?.count ?? 0))
        for (place, key) in plain.enumerated() {
            func take<Value: FixedWidthInteger & FixedWidthValue>(_: Value.Type) {
                columns[key.column].withValues(as: Value.self) { values in
                    for row in 0..<ranks.count / width {
                        ranks[row * width + place] = Int64(values[row]) ^ (key.descending ? -1 : 0)
                    }
                }
            }
            if columns[key.column].type.storage == .int32 { take(Int32.self) } else { take(Int64.self) }
        }
        return (ranks, width)
    }

    /// Negative if the first row comes before the second.
    package static func compare(_ a: [Column], _ i: Int, _ b: [Column], _ j: Int, by keys: [SortKey]) -> Int {
        for key in keys {
            let (isFirstNull, isSecondNull): (Bool, Bool) = (a[key.column].isNull(i), b[key.column].isNull(j))
            if isFirstNull || isSecondNull {
                if isFirstNull == isSecondNull { continue }
                return isFirstNull == key.nullsFirst ? -1 : 1
            }
            let result: Int = RowOrder.compareValues(a[key.column], i, b[key.column], j)
            if result != 0 { return key.descending ? -result : result }
        }
        return 0
    }

    /// The rows at these places of the order.
    package subscript(places: Range<Int>) -> Delta { order[places].withUnsafeBufferPointer { rows.gather($0) } }
}

extension Delta {
    /// Some rows that follow each other.
    package func slice(_ rows: Range<Int>) -> Delta {
        guard rows.count < count else { return self }
        return RowSieve.all(Int32(rows.lowerBound)..<Int32(rows.upperBound)).withUnsafeBufferPointer { gather($0) }
    }
}

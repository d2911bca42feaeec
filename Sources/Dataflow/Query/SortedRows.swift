internal import Glibc

/// Sorts the rows of a query's answer in memory. Ties are broken by all columns, so the result does not depend on the
/// order in which the rows arrived.
package struct SortedRows {
    /// All rows, as they came.
    package let rows: Delta
    /// The numbers of the rows, in sorted order.
    package let order: [Int32]

    /// Sorts the rows, of which there must be some. If `isCancelled` returns true, the order is incomplete.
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
        let keys: [SortKey] = Self.breakingTies(orderBy, width: columns.count)
        var order: [Int32] = RowPrefilter.all(0..<Int32(rows.count))
        var (comparisons, isOver): (Int, Bool) = (0, false)
        let (ranks, width): ([Int64], Int) = Self.ranks(of: columns, by: keys.prefix(min(max(orderBy.count, 1), 4)))
        let rest: [KeyValues] = keys.dropFirst(width).map { KeyValues($0, of: columns[$0.column]) }
        order.sort { first, second in
            if isOver { return false }
            comparisons += 1
            if comparisons & 0xFFFF == 0 { isOver = isCancelled() }
            for place in 0..<width {
                let own: Int64 = ranks[Int(first) * width + place]
                let other: Int64 = ranks[Int(second) * width + place]
                if own != other { return own < other }
            }
            for key in rest {
                let result: Int =
                    key.compare(Int(first), Int(second))
                    ?? Self.compare(columns, Int(first), columns, Int(second), by: key.key)
                if result != 0 { return result < 0 }
            }
            return Self.compareEncodings(columns, Int(first), columns, Int(second)) < 0
        }
        self.order = order
    }

    /// Raw pointers to the values of one sort key's column. Comparing through them avoids retaining the column, which
    /// would cost more than the comparison.
    private struct KeyValues {
        private enum Layout { case int32, int64, text, other }

        let key: SortKey
        private let layout: Layout
        private let values: UnsafeRawPointer
        private let bytes: UnsafeRawPointer

        /// The column must outlive this value.
        init(_ key: SortKey, of column: Column) {
            self.key = key
            layout =
                switch column.type.storage {
                case _ where column.validity != nil: .other
                case .int32: .int32
                case .int64: .int64
                default: column.type == .text ? .text : .other
                }
            values = UnsafeRawPointer(column.values.base)
            bytes = UnsafeRawPointer((column.bytes ?? column.values).base)
        }

        /// Negative if the first row comes before the second. nil if the column has NULLs, or another type.
        @inline(__always)
        func compare(_ i: Int, _ j: Int) -> Int? {
            let result: Int
            switch layout {
            case .int32: result = Int(value(i, Int32.self)) - Int(value(j, Int32.self))
            case .int64:
                result =
                    value(i, Int64.self) < value(j, Int64.self)
                    ? -1 : value(i, Int64.self) > value(j, Int64.self) ? 1 : 0
            case .text:
                let first: Range<Int> = Int(value(i, UInt32.self))..<Int(value(i + 1, UInt32.self))
                let second: Range<Int> = Int(value(j, UInt32.self))..<Int(value(j + 1, UInt32.self))
                let order: Int32 = memcmp(
                    bytes + first.lowerBound, bytes + second.lowerBound, min(first.count, second.count))
                result = order != 0 ? Int(order) : first.count - second.count
            case .other: return nil
            }
            return key.descending ? -result : result
        }

        @inline(__always)
        private func value<Value: BitwiseCopyable>(_ row: Int, _: Value.Type) -> Value {
            values.load(fromByteOffset: row * MemoryLayout<Value>.stride, as: Value.self)
        }
    }

    /// Returns `width` numbers for each row, which sort as the row's first sort keys do, and are quicker to compare.
    /// The numbers stand for the keys before the first key that has a NULL, or is neither an integer nor a time. An
    /// order by the records' arrival has only such keys.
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
            let result: Int = compare(a, i, b, j, by: key)
            if result != 0 { return result }
        }
        return 0
    }

    private static func compare(_ a: [Column], _ i: Int, _ b: [Column], _ j: Int, by key: SortKey) -> Int {
        let isFirstNull: Bool = a[key.column].isNull(i)
        guard isFirstNull == b[key.column].isNull(j) else { return isFirstNull == key.nullsFirst ? -1 : 1 }
        let result: Int = isFirstNull ? 0 : RowOrder.compareValues(a[key.column], i, b[key.column], j)
        return key.descending ? -result : result
    }

    /// An order, followed by all columns.
    static func breakingTies(_ order: [SortKey], width: Int) -> [SortKey] {
        order + (0..<width).map { SortKey(column: $0, descending: false, nullsFirst: false) }
    }

    /// Of rows that SQL calls equal but prints differently, the one with the least encoding comes first.
    static func compareEncodings(_ a: [Column], _ i: Int, _ b: [Column], _ j: Int) -> Int {
        for column in a.indices where !a[column].isNull(i) && !b[column].isNull(j) {
            let result: Int = RowOrder.compareEncodings(a[column], i, b[column], j)
            if result != 0 { return result }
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
        return RowPrefilter.all(Int32(rows.lowerBound)..<Int32(rows.upperBound)).withUnsafeBufferPointer { gather($0) }
    }
}

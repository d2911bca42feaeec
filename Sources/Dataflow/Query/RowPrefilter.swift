/// Speeds up a query's scan by testing single columns against the query's ranges before whole rows are read. The other
/// columns are then read only for the rows that pass.
package struct RowPrefilter: Sendable {
    /// The ranges to test, with the cheapest and narrowest first.
    private var ranges: [(column: Int, range: ColumnRange)] = []
    /// For `ORDER BY … LIMIT n`, the sort keys of the n-th best row so far, as far as these keys are plain columns.
    /// Rows that sort after it are dropped.
    var last: [(key: SortKey, value: Column)] = []

    package init() {}

    init(_ ranges: [Int: ColumnRange], types: [DataType]) {
        func cost(_ column: Int, _ range: ColumnRange) -> (Int, Int, Int) {
            (range.values?.count == 1 ? 0 : 1, types[column].storage == .bytes ? 1 : 0, column)
        }
        self.ranges = ranges.map { ($0.key, $0.value) }.sorted { cost($0.0, $0.1) < cost($1.0, $1.1) }
    }

    package static func all(_ range: Range<Int32>) -> [Int32] {
        [Int32](unsafeUninitializedCapacity: range.count) { rows, count in
            for place in 0..<range.count { rows[place] = range.lowerBound &+ Int32(truncatingIfNeeded: place) }
            count = range.count
        }
    }

    /// Preselects among consecutive rows by testing one column in its store. `place` says where a column is kept.
    func candidates(_ rows: Range<Int32>, _ place: (Int) -> (store: RowStore, column: Int)?) -> [Int32] {
        var found: [Int32]?
        if let (key, value) = last.first, !value.isNull(0), let (store, column) = place(key.column) {
            found = store.rows(
                rows, column: column, from: key.descending ? value : nil, through: key.descending ? nil : value)
        } else if let (index, range) = ranges.first, let (store, column) = place(index) {
            found = store.rows(rows, column: column, from: range.low?.value, through: range.high?.value)
        }
        return found ?? Self.all(rows)
    }

    /// Returns the rows among `rows` that the query may show. `read` returns one column of some rows.
    package func narrow(_ rows: [Int32], _ read: (Int, UnsafeBufferPointer<Int32>) -> Column) -> [Int32] {
        var rows: [Int32] = rows
        for (index, range) in ranges where !rows.isEmpty {
            let column: Column = rows.withUnsafeBufferPointer { read(index, $0) }
            let low: [Int8]? = range.low.map { column.orders(to: $0.value, null: -1) }
            if let low, range.values?.count == 1 {
                rows = Self.select(rows, low, in: 0...0)
                continue
            }
            var kept: [Int32] = Self.all(0..<Int32(rows.count))
            if let low { kept = Self.select(kept, low, in: (range.low?.isStrict == true ? 1 : 0)...1) }
            if let bound: ColumnRange.Bound = range.high {
                let (high, end): ([Int8], Int8) = (column.orders(to: bound.value, null: 1), bound.isStrict ? -1 : 0)
                kept = KeyTable.select(kept) { high[Int($0)] <= end }
            }
            if kept.count < rows.count { rows = kept.map { rows[Int($0)] } }
        }
        var earlier: [Int32] = []
        for (key, value) in last where !rows.isEmpty {
            let column: Column = rows.withUnsafeBufferPointer { read(key.column, $0) }
            let before: Int8 = key.descending ? 1 : -1
            let orders: [Int8] = column.orders(to: value, null: key.nullsFirst ? before : -before)
            // Nearly always, all rows sort after the last wanted row.
            guard orders.reduce(Int8(0), { $0 | ($1 != -before ? 1 : 0) }) != 0 else { return earlier }
            earlier += Self.select(rows, orders, in: before...before)
            rows = Self.select(rows, orders, in: 0...0)
        }
        return earlier.isEmpty ? rows : earlier + rows
    }

    func narrow(_ rows: Delta) -> Delta {
        guard !ranges.isEmpty || !last.isEmpty else { return rows }
        let kept: [Int32] = narrow(Self.all(0..<Int32(rows.count))) { column, places in
            places.count == rows.count ? rows.columns[column] : rows.columns[column].gather(places)
        }
        return kept.count == rows.count ? rows : kept.withUnsafeBufferPointer { rows.gather($0) }
    }

    private static func select(_ rows: [Int32], _ orders: [Int8], in wanted: ClosedRange<Int8>) -> [Int32] {
        let (low, width): (Int8, UInt8) = (wanted.lowerBound, UInt8(wanted.upperBound - wanted.lowerBound))
        return [Int32](unsafeUninitializedCapacity: rows.count) { kept, total in
            rows.withUnsafeBufferPointer { rows in
                orders.withUnsafeBufferPointer { orders in
                    var count: Int = 0
                    for place in 0..<rows.count {
                        kept[count] = rows[place]
                        count &+= UInt8(bitPattern: orders[place] &- low) <= width ? 1 : 0
                    }
                    total = count
                }
            }
        }
    }
}

extension Column {
    /// Compares each row with the only row of `value`, and gives −1, 0 or 1. `null` is the result of comparing NULL
    /// with any other value.
    fileprivate func orders(to value: Column, null: Int8) -> [Int8] {
        guard !value.isNull(0) else { return (0..<count).map { isNull($0) ? 0 : -null } }
        return [Int8](unsafeUninitializedCapacity: count) { out, total in
            total = count
            switch type.storage {
            case .int16: order(to: value, into: out) { (a: Int16, b) in (a > b ? 1 : 0) &- (a < b ? 1 : 0) }
            case .int32: order(to: value, into: out) { (a: Int32, b) in (a > b ? 1 : 0) &- (a < b ? 1 : 0) }
            case .int64: order(to: value, into: out) { (a: Int64, b) in (a > b ? 1 : 0) &- (a < b ? 1 : 0) }
            case .float64: order(to: value, into: out) { (a: Double, b) in Int8(RowOrder.compare(a, b)) }
            case .decimal where validity == nil:
                order(to: value, into: out) { (a: Decimal, b) in
                    guard a.scale == b.scale, a.scale >= 0 else { return Int8(Decimal.compare(a, b).signum()) }
                    return (a.mantissa > b.mantissa ? 1 : 0) &- (a.mantissa < b.mantissa ? 1 : 0)
                }
            case .bytes where type == .text:
                value.withText { ends, wanted in
                    let wanted = UnsafeBufferPointer(start: wanted, count: Int(ends[1]))
                    withText { offsets, bytes in
                        for row in 0..<count {
                            let (start, end): (Int, Int) = (Int(offsets[row]), Int(offsets[row + 1]))
                            let text = UnsafeBufferPointer(start: bytes + start, count: end - start)
                            out[row] = Int8(truncatingIfNeeded: RowOrder.compareBytes(text, wanted))
                        }
                    }
                }
            default:
                for row in 0..<count {
                    out[row] = isNull(row) ? null : Int8(RowOrder.compareValues(self, row, value, 0).signum())
                }
                return
            }
            guard let validity else { return }
            for row in 0..<count where !validity.isValid(row) { out[row] = null }
        }
    }

    @inline(__always)
    private func order<Value: FixedWidthValue>(
        to value: Column, into out: UnsafeMutableBufferPointer<Int8>, _ compare: (Value, Value) -> Int8
    ) {
        value.withValues(as: Value.self) { wanted in
            let wanted: Value = wanted[0]
            withValues(as: Value.self) { values in
                for row in 0..<values.count { out[row] = compare(values[row], wanted) }
            }
        }
    }
}

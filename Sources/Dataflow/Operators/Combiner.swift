/// Pre-aggregates the rows of frequent keys, as a combiner in MapReduce does, before an *exchange* sends each row to
/// the worker thread that owns its key. Otherwise, if half of all rows had the same key, that key's worker would hold
/// up all others. ``ExpandOperator`` also uses this class, to combine equal rows before it copies each row into several
/// time windows.
///
/// The aggregates that follow give the same results. Each row has a *weight*, the number of copies that it stands for.
/// Rows that are equal in the columns that must stay become one row with the sum of their weights. Columns of which
/// only sums matter have the sum in one row of weight 1, and 0 in the other rows. Nothing is kept from batch to batch,
/// and if no key is frequent, the cost is one counter update per row.
package final class Combiner {
    private let spec: OperatorKind.Combine
    private let types: [DataType]
    /// Encodes the columns that must stay, and whether each of the others is NULL.
    private let encoder: KeyEncoder
    private let encoded = EncodedKeys()
    private let kept: [Int]
    private let flagged: [Int]
    private let sums: [Int]
    private let extremes: [Int]
    private var counters = [UInt16](repeating: 0, count: 1024)

    /// Smaller batches are sent unchanged.
    private static let rowsMin = 512
    /// A key is frequent if at least one in `share` rows has that key, or another key with the same counter.
    private static let share = 16

    package init(_ spec: OperatorKind.Combine, types: [DataType]) {
        self.spec = spec
        self.types = types
        func columns(_ roles: OperatorKind.Combine.Role...) -> [Int] {
            spec.roles.indices.filter { roles.contains(spec.role(of: $0)) }
        }
        kept = columns(.kept)
        flagged = columns(.presence, .sum, .least, .greatest)
        sums = columns(.sum)
        extremes = columns(.least, .greatest)
        encoder = KeyEncoder(
            types: kept.map { types[$0] } + flagged.map { _ in DataType.boolean }, equality: .exact)
    }

    /// Returns the batch with the rows of frequent keys combined, or nil if no key is frequent. `hashes` are the hashes
    /// of the exchange's keys.
    package func combined(_ delta: Delta, hashes: UnsafePointer<UInt64>) -> [Delta]? {
        guard delta.count >= Self.rowsMin, delta.count < 1 << 16 else { return nil }
        for index in counters.indices { counters[index] = 0 }
        for row in 0..<delta.count { counters[Int(hashes[row] >> 54)] &+= 1 }
        let least = UInt16(delta.count / Self.share)
        guard counters.contains(where: { $0 >= least }) else { return nil }
        var frequent: [Int32] = []
        var rest: [Int32] = []
        for row in 0..<delta.count {
            if counters[Int(hashes[row] >> 54)] >= least {
                frequent.append(Int32(row))
            } else {
                rest.append(Int32(row))
            }
        }
        let part = frequent.count == delta.count ? delta : frequent.withUnsafeBufferPointer { delta.gather($0) }
        let made = combine(part)
        return rest.isEmpty ? made : [rest.withUnsafeBufferPointer { delta.gather($0) }] + made
    }

    /// Returns the batch with all equal rows combined.
    func combinedAll(_ delta: Delta) -> [Delta] { combine(delta) }

    // MARK: rows that agree

    /// Rows to emit: the row that each takes its columns from, and its sums, minima and maxima.
    private struct Output {
        var rows: [Int32] = []
        var weights: [Int64] = []
        var sums: [[Int64]]
        var extremes: [[Int64]]
    }

    private func combine(_ delta: Delta) -> [Delta] {
        guard (sums + extremes).allSatisfy({ Self.fitsIntegers(delta.columns[$0]) }) else { return [delta] }
        let slots = self.slots(delta)
        let slotCount = Int(slots.max() ?? -1) + 1
        let weights = delta.weights?.withValues(as: Int64.self) { Array($0) }
        // The first row of each group, and the weights that are not in the output yet.
        let firsts = Self.firsts(slots, slotCount)
        var left = Self.sums(of: weights, slots, slotCount)
        // `values` is laid out column by column, and `totals` group by group.
        let values = sums.flatMap {
            types[$0] == .double ? [Int64](repeating: 0, count: delta.count) : Self.integers(delta.columns[$0])
        }
        var exact: [(place: Int, sums: [ExactSum])] = sums.indices.filter { types[sums[$0]] == .double }.map {
            ($0, Self.exactSums(of: delta.columns[sums[$0]], weights, slots, slotCount))
        }
        var totals = [Int64](repeating: 0, count: sums.count * slotCount)
        var output = Output(sums: sums.map { _ in [] }, extremes: extremes.map { _ in [] })
        let best = extremes.map { column in extreme(delta.columns[column], slots, slotCount, spec.role(of: column)) }
        func put(_ row: Int32, _ weight: Int64, _ slot: Int, _ sum: (Int) -> Int64) {
            output.rows.append(row)
            output.weights.append(weight)
            for index in sums.indices { output.sums[index].append(sum(index)) }
            for index in extremes.indices { output.extremes[index].append(best[index][slot]) }
        }
        /// Emits the sums so far in a row of their own.
        func flush(_ slot: Int) {
            let places = slot * sums.count..<(slot + 1) * sums.count
            guard totals[places].contains(where: { $0 != 0 }) else { return }
            put(firsts[slot], 1, slot) { totals[places.lowerBound + $0] }
            for place in places { totals[place] = 0 }
            left[slot] -= 1
        }
        var row = sums.isEmpty ? delta.count : 0
        while row < delta.count {
            row = add(values, weights, slots, row..<delta.count, &totals)
            guard row < delta.count else { break }
            let slot = Int(slots[row])
            flush(slot)
            if add(values, weights, slots, row..<row + 1, &totals) == row {
                // The product of this row's value and weight does not fit on its own, so the row is emitted unchanged.
                let weight = weights?[row] ?? 1
                put(Int32(row), weight, slot) { values[$0 * delta.count + row] }
                left[slot] -= weight
            }
            row += 1
        }
        for slot in 0..<slotCount {
            // An exact sum equals the sum of a few doubles: its rounded value, the rounded remainder, and so on.
            var hasRest: Bool = true
            while exchange(&hasRest, with: false) {
                for index in exact.indices {
                    let part: Double = exact[index].sums[slot].value
                    guard part != 0 else { continue }
                    exact[index].sums[slot].add(part, weight: -1)
                    totals[slot * sums.count + exact[index].place] = Self.flipped(Int64(bitPattern: part.bitPattern))
                    hasRest = true
                }
                flush(slot)
            }
            // An append-only input must not gain a retraction, so the batch is left uncombined.
            if left[slot] < 0, !exact.isEmpty, weights?.allSatisfy({ $0 > 0 }) != false { return [delta] }
            if left[slot] != 0 { put(firsts[slot], left[slot], slot) { _ in 0 } }
        }
        return rows(output, delta)
    }

    /// Adds the values of rows, times their weights, to the sums of their groups. Returns the first row whose sums no
    /// longer fit their types, or the end of `rows` if all fit.
    private func add(
        _ values: [Int64], _ weights: [Int64]?, _ slots: [Int32], _ rows: Range<Int>, _ totals: inout [Int64]
    ) -> Int {
        let limits = sums.map { Self.limits(types[$0]) }
        let (width, count) = (limits.count, slots.count)
        return totals.withUnsafeMutableBufferPointer { totals in
            for row in rows {
                let weight = weights?[row] ?? 1
                let first = Int(slots[row]) * width
                for index in 0..<width {
                    let (product, isLarge) = values[index * count + row].multipliedReportingOverflow(by: weight)
                    let (sum, isLarger) = totals[first + index].addingReportingOverflow(product)
                    if isLarge || isLarger || !limits[index].contains(sum) { return row }
                }
                for index in 0..<width { totals[first + index] += values[index * count + row] * weight }
            }
            return rows.upperBound
        }
    }

    private static func exactSums(of column: Column, _ weights: [Int64]?, _ slots: [Int32], _ slotCount: Int)
        -> [ExactSum]
    {
        var sums = [ExactSum](repeating: ExactSum(), count: slotCount)
        column.withValues(as: Double.self) { values in
            for row in slots.indices where !column.isNull(row) {
                sums[Int(slots[row])].add(values[row], weight: weights?[row] ?? 1)
            }
        }
        return sums
    }

    private static func firsts(_ slots: [Int32], _ slotCount: Int) -> [Int32] {
        [Int32](unsafeUninitializedCapacity: slotCount) { firsts, count in
            // The loop runs backwards, so that the first row of each group is written last.
            for row in slots.indices.reversed() { firsts[Int(slots[row])] = Int32(truncatingIfNeeded: row) }
            count = slotCount
        }
    }

    private static func sums(of weights: [Int64]?, _ slots: [Int32], _ slotCount: Int) -> [Int64] {
        var sums = [Int64](repeating: 0, count: slotCount)
        sums.withUnsafeMutableBufferPointer { sums in
            if let weights {
                for row in slots.indices { sums[Int(slots[row])] += weights[row] }
            } else {
                for slot in slots { sums[Int(slot)] += 1 }
            }
        }
        return sums
    }

    private func slots(_ delta: Delta) -> [Int32] {
        let flags = flagged.map { column -> Column in
            Column(type: .boolean, count: delta.count) { (out: UnsafeMutableBufferPointer<UInt8>) in
                for row in 0..<delta.count { out[row] = delta.columns[column].isNull(row) ? 1 : 0 }
            }
        }
        encoder.encode(kept.map { delta.columns[$0] } + flags, count: delta.count, into: encoded)
        let table = KeyTable(encoder: encoder)
        var slots = [Int32](repeating: 0, count: delta.count)
        table.findOrInsert(encoded, &slots)
        return slots
    }

    private func extreme(_ column: Column, _ slots: [Int32], _ slotCount: Int, _ role: OperatorKind.Combine.Role)
        -> [Int64]
    {
        let values = Self.integers(column)
        var best = [Int64](repeating: role == .least ? .max : .min, count: slotCount)
        for row in values.indices {
            let slot = Int(slots[row])
            best[slot] = role == .least ? min(best[slot], values[row]) : max(best[slot], values[row])
        }
        return best
    }

    private func rows(_ output: Output, _ delta: Delta) -> [Delta] {
        guard !output.rows.isEmpty else { return [] }
        let count = output.rows.count
        var columns = output.rows.withUnsafeBufferPointer { rows in delta.columns.map { $0.gather(rows) } }
        for (index, column) in sums.enumerated() {
            columns[column] = Self.column(output.sums[index], like: columns[column])
        }
        for (index, column) in extremes.enumerated() {
            columns[column] = Self.column(output.extremes[index], like: columns[column])
        }
        return [Delta(columns: columns, weights: Column.bigints(output.weights), count: count)]
    }

    // MARK: values

    private static func limits(_ type: DataType) -> ClosedRange<Int64> {
        switch type.storage {
        case .int16: Int64(Int16.min)...Int64(Int16.max)
        case .int32: Int64(Int32.min)...Int64(Int32.max)
        default: Int64.min...Int64.max
        }
    }

    /// Converts the bits of a double to an integer that sorts as the double does, or back.
    private static func flipped(_ bits: Int64) -> Int64 { bits < 0 ? bits ^ .max : bits }

    /// Whether the values can be combined as 64-bit integers. Numerics need one scale and few digits. Doubles must not
    /// be -0, and must be so small that no sum overflows.
    private static func fitsIntegers(_ column: Column) -> Bool {
        if column.type == .double {
            return column.withValues(as: Double.self) { values in
                (0..<column.count).allSatisfy {
                    abs(values[$0]) < 1e280 && values[$0].bitPattern != 1 << 63 || column.isNull($0)
                }
            }
        }
        guard column.type == .numeric else { return true }
        return column.withValues(as: Decimal.self) { values in
            var scale: Int32?
            for row in 0..<column.count where !column.isNull(row) {
                let value: Decimal = values[row]
                guard value.isNarrow, value.scale == scale ?? value.scale, Int64(exactly: value.mantissa) != nil
                else { return false }
                scale = value.scale
            }
            return true
        }
    }

    /// The values as 64-bit integers, with 0 for NULL.
    private static func integers(_ column: Column) -> [Int64] {
        func values<Value: FixedWidthValue & FixedWidthInteger>(_: Value.Type) -> [Int64] {
            column.withValues(as: Value.self) { values in
                guard column.validity != nil else { return values.map { Int64($0) } }
                return (0..<column.count).map { column.isNull($0) ? 0 : Int64(values[$0]) }
            }
        }
        if column.type == .double {
            return column.withValues(as: Double.self) { $0.map { flipped(Int64(bitPattern: $0.bitPattern)) } }
        }
        if column.type == .numeric {
            return column.withValues(as: Decimal.self) { values in
                (0..<column.count).map { column.isNull($0) ? 0 : Int64(truncatingIfNeeded: values[$0].mantissa) }
            }
        }
        switch column.type.storage {
        case .int16: return values(Int16.self)
        case .int32: return values(Int32.self)
        case .int64: return values(Int64.self)
        default: preconditionFailure("a column of type \(column.type.name) is not summed before an exchange")
        }
    }

    /// A column of these values, with the type and the NULLs of another column.
    private static func column(_ values: [Int64], like column: Column) -> Column {
        func made<Value: FixedWidthValue & FixedWidthInteger>(_: Value.Type) -> Column {
            Column(type: column.type, count: values.count, validity: column.validity) {
                (out: UnsafeMutableBufferPointer<Value>) in
                for row in values.indices { out[row] = Value(truncatingIfNeeded: values[row]) }
            }
        }
        if column.type == .double {
            return Column(type: .double, count: values.count, validity: column.validity) {
                (out: UnsafeMutableBufferPointer<Double>) in
                for row in values.indices { out[row] = Double(bitPattern: UInt64(bitPattern: flipped(values[row]))) }
            }
        }
        if column.type == .numeric {
            return column.withValues(as: Decimal.self) { scaled in
                Column(type: .numeric, count: values.count, validity: column.validity) {
                    (out: UnsafeMutableBufferPointer<Decimal>) in
                    for row in values.indices {
                        out[row] = Decimal(
                            mantissa: Int128(values[row]), scale: column.isNull(row) ? 0 : scaled[row].scale)
                    }
                }
            }
        }
        switch column.type.storage {
        case .int16: return made(Int16.self)
        case .int32: return made(Int32.self)
        default: return made(Int64.self)
        }
    }
}

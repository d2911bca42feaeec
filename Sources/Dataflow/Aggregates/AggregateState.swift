internal import CXXHash

/// A view with GROUP BY must update its results as rows come and go, without reading the groups' other rows again.
///
/// The base class for the running state of one aggregate call, such as `sum(x)`, in all groups. A group is identified
/// by its *slot*, the small integer that a ``KeyTable`` gives to the group's key. This file also has the states of
/// count, sum and avg.
///
/// Each update has a slot for each row, an argument column without NULLs, and optional *weights*: +1 inserts a row, and
/// −1 retracts it. The caller has removed the rows that do not count (NULL arguments or a false FILTER). Retracting a
/// row exactly undoes its insertion.
class AggregateState {
    /// Makes room for slots below `end`. New ones are empty.
    func grow(to end: Int) { preconditionFailure("abstract") }

    func update(_ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?) {
        preconditionFailure("abstract")
    }

    /// Takes the columns of all arguments, and then the sort keys of an ordered aggregate. If it is not overridden, it
    /// takes only the first argument.
    func update(
        _ slots: UnsafeBufferPointer<Int32>, _ columns: [Column], _ weights: UnsafeBufferPointer<Int64>?
    ) {
        update(slots, columns.first, weights)
    }

    /// The results of these slots. If a slot's result is an error, it is reported with the slot's position.
    func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        preconditionFailure("abstract")
    }

    /// Empties a slot that will be reused.
    func clear(_ slot: Int32) { preconditionFailure("abstract") }

    var byteCount: Int { 0 }

    /// Whether this is a ``RowsState``. A snapshot stores any other state as the bytes of ``pass(_:_:)``.
    var isKeptAsRows: Bool { false }

    /// Whether the subclass implements ``merge(_:into:)``.
    var merges: Bool { false }

    /// Adds the rows of one slot to another slot. Returns false, and does nothing, if the rows have unusual values,
    /// such as NaN.
    func merge(_ slot: Int32, into target: Int32) -> Bool { false }

    /// Hints to the processor's cache that the state of these slots will be needed soon.
    func prefetch(_ slots: UnsafeBufferPointer<Int32>) {}

    /// The bytes of ``pass(_:_:)`` for all slots, if they lie in one array.
    var plain: PlainState? { nil }

    /// Writes a slot's state to `bytes` for a snapshot, or reads it back, depending on the direction of `bytes`.
    func pass(_ slot: Int32, _ bytes: inout StateBytes) { preconditionFailure("\(Self.self) is kept as rows") }
}

/// count(*) and count(x).
final class CountState: AggregateState {
    private var counts = StateArray<Int64>()

    override func grow(to end: Int) {
        counts.grow(to: end, with: 0)
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        counts.withElements { counts in
            if let weights {
                for row in 0..<slots.count { counts[Int(slots[row])] &+= weights[row] }
            } else {
                for row in 0..<slots.count { counts[Int(slots[row])] &+= 1 }
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        Column(type: .bigint, count: slots.count) { (out: UnsafeMutableBufferPointer<Int64>) in
            for row in 0..<slots.count { out[row] = counts[Int(slots[row])] }
        }
    }

    override var merges: Bool { true }

    override func merge(_ slot: Int32, into target: Int32) -> Bool {
        counts[Int(target)] &+= counts[Int(slot)]
        return true
    }

    override func clear(_ slot: Int32) { counts[Int(slot)] = 0 }
    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { counts.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) { bytes.pass(&counts[Int(slot)]) }
    override var plain: PlainState? { counts.plain() }
    override var byteCount: Int { counts.byteCount }
}

/// sum and avg of integers. 128 bits can hold any sum of 2^64 weighted 64-bit values.
final class IntegerSumState: AggregateState {
    /// The sum as two words, because generic code is slow with `Int128`.
    private struct Accumulator: BitwiseCopyable {
        var low: UInt64 = 0
        var high: Int64 = 0
        var count: Int64 = 0

        @inline(__always)
        mutating func add(_ value: Int64) {
            let (sum, carry) = low.addingReportingOverflow(UInt64(bitPattern: value))
            low = sum
            high &+= (value >> 63) &+ (carry ? 1 : 0)
            count &+= 1
        }

        @inline(__always)
        mutating func add(_ value: Int64, weight: Int64) {
            let product = value.multipliedFullWidth(by: weight)
            let (sum, carry) = low.addingReportingOverflow(product.low)
            low = sum
            high &+= product.high &+ (carry ? 1 : 0)
            count &+= weight
        }

        var sum: Int128 { unsafeBitCast((low, high), to: Int128.self) }
        var isBigint: Bool { count != 0 && high == Int64(bitPattern: low) >> 63 }
    }
    private var accumulators = StateArray<Accumulator>()
    private let result: DataType
    private let isAverage: Bool

    init(result: DataType, isAverage: Bool) {
        self.result = result
        self.isAverage = isAverage
    }

    override func grow(to end: Int) {
        accumulators.grow(to: end, with: Accumulator())
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        switch argument.type.storage {
        case .int16: update(slots, argument, weights) { (value: Int16) in Int64(value) }
        case .int32: update(slots, argument, weights) { (value: Int32) in Int64(value) }
        case .int64: update(slots, argument, weights) { (value: Int64) in value }
        default: preconditionFailure("not an integer: \(argument.type.name)")
        }
    }

    @inline(__always)
    private func update<Value: FixedWidthValue>(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column, _ weights: UnsafeBufferPointer<Int64>?,
        _ widen: (Value) -> Int64
    ) {
        argument.withValues(as: Value.self) { values in
            accumulators.withElements { accumulators in
                if let weights {
                    for row in 0..<slots.count {
                        accumulators[Int(slots[row])].add(widen(values[row]), weight: weights[row])
                    }
                } else {
                    for row in 0..<slots.count { accumulators[Int(slots[row])].add(widen(values[row])) }
                }
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        if !isAverage, result == .numeric, slots.allSatisfy({ accumulators[Int($0)].count != 0 }) {
            return Column(type: result, count: slots.count) { (out: UnsafeMutableBufferPointer<Decimal>) in
                for row in 0..<slots.count { out[row] = Decimal(mantissa: accumulators[Int(slots[row])].sum, scale: 0) }
            }
        }
        if result == .bigint, slots.allSatisfy({ accumulators[Int($0)].isBigint }) {
            return Column(type: result, count: slots.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<slots.count { out[row] = Int64(bitPattern: accumulators[Int(slots[row])].low) }
            }
        }
        let builder = ColumnBuilder(type: result, capacity: slots.count)
        for (row, slot) in slots.enumerated() {
            let accumulator = accumulators[Int(slot)]
            if accumulator.count == 0 {
                builder.appendNull()
            } else if isAverage {
                let sum = Decimal(mantissa: accumulator.sum, scale: 0)
                if let value = Decimal.divide(sum, Decimal(accumulator.count)) {
                    builder.append(value)
                } else {
                    failures.append(
                        RowError(
                            row: row, code: .numericValueOutOfRange, message: Kernels.Failure.numericOverflow.message))
                    builder.appendNull()
                }
            } else if result == .numeric {
                builder.append(Decimal(mantissa: accumulator.sum, scale: 0))
            } else if let sum = Int64(exactly: accumulator.sum) {
                builder.append(sum)
            } else {
                failures.append(RowError(row: row, code: .numericValueOutOfRange, message: "bigint out of range"))
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    override var merges: Bool { true }

    override func merge(_ slot: Int32, into target: Int32) -> Bool {
        let (first, second) = (accumulators[Int(slot)], accumulators[Int(target)])
        let sum: Int128 = first.sum &+ second.sum
        accumulators[Int(target)] = Accumulator(
            low: UInt64(truncatingIfNeeded: sum), high: Int64(sum >> 64), count: first.count &+ second.count)
        return true
    }

    override func clear(_ slot: Int32) { accumulators[Int(slot)] = Accumulator() }
    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { accumulators.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) { bytes.pass(&accumulators[Int(slot)]) }
    override var byteCount: Int { accumulators.byteCount }
    override var plain: PlainState? { accumulators.plain() }
}

/// sum and avg of numerics. There is an exact sum for each scale, because the result has the largest scale of its rows.
final class NumericSumState: AggregateState {
    /// A sum of 192 bits in two's complement: `high × 2^128 + low`.
    private struct Part: BitwiseCopyable {
        var high: Int64 = 0
        var low: UInt128 = 0
        var count: Int64 = 0
        var scale: Int32 = 0

        var isEmpty: Bool { count == 0 && low == 0 && high == 0 }

        mutating func add(_ value: Int128, _ weight: Int64) {
            let product = value.multipliedFullWidth(by: Int128(weight))
            let (sum, carry) = low.addingReportingOverflow(product.low)
            low = sum
            high &+= Int64(truncatingIfNeeded: product.high) &+ (carry ? 1 : 0)
            count &+= weight
        }

        mutating func pass(_ bytes: inout StateBytes) {
            bytes.pass(&high)
            bytes.pass(&low)
            bytes.pass(&count)
            bytes.pass(&scale)
        }

        /// The sum, if it has at most 38 digits.
        var narrow: Decimal? {
            let value = Int128(bitPattern: low)
            guard high == (value < 0 ? -1 : 0), value.magnitude < UInt128(Decimal.powers[38]) else { return nil }
            return Decimal(mantissa: value, scale: scale)
        }

        /// The sum. nil if it exceeds a numeric's range.
        var decimal: Decimal? {
            if let narrow { return narrow }
            let words = [
                UInt64(truncatingIfNeeded: low), UInt64(truncatingIfNeeded: low >> 64), UInt64(bitPattern: high),
            ]
            return Decimal(WideDecimal(BigInteger(twosComplement: words), scale: Int(scale)))
        }
    }

    private var parts = StateArray<Part>()
    /// Parts with other scales than the slot's first part.
    private var others: [Int32: [Part]] = [:]
    /// The sums of wide numbers, NaN and infinities, for the slots that have such values.
    private var rests: [Int32: NumericRest] = [:]
    private let isAverage: Bool

    init(isAverage: Bool) { self.isAverage = isAverage }

    override func grow(to end: Int) {
        parts.grow(to: end, with: Part())
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        argument.withValues(as: Decimal.self) { values in
            var row: Int = -1
            while true {
                row = weights == nil ? addPlain(slots, values, from: row + 1) : row + 1
                guard row < slots.count else { return }
                let slot = slots[row]
                let weight = weights?[row] ?? 1
                let value = values[row]
                if !value.isNarrow {
                    rests[slot, default: NumericRest()].add(value, weight)
                    if rests[slot]?.isEmpty == true { rests[slot] = nil }
                    continue
                }
                change(slot, scale: value.scale) { $0.add(value.mantissa, weight) }
            }
        }
    }

    /// Changes a slot's part of one scale.
    @inline(__always)
    private func change(_ slot: Int32, scale: Int32, _ body: (inout Part) -> Void) {
        if parts[Int(slot)].isEmpty, others.isEmpty || others[slot] == nil { parts[Int(slot)].scale = scale }
        if parts[Int(slot)].scale == scale { return body(&parts[Int(slot)]) }
        var list: [Part] = others[slot] ?? []
        let index: Int = list.firstIndex { $0.scale == scale } ?? list.count
        if index == list.count { list.append(Part(scale: scale)) }
        body(&list[index])
        list.removeAll(where: \.isEmpty)
        others[slot] = list.isEmpty ? nil : list
    }

    override var merges: Bool { true }

    override func merge(_ slot: Int32, into target: Int32) -> Bool {
        guard rests[slot] == nil else { return false }
        for part in [parts[Int(slot)]] + (others[slot] ?? []) where !part.isEmpty {
            change(target, scale: part.scale) { sum in
                let (low, carry) = sum.low.addingReportingOverflow(part.low)
                sum.low = low
                sum.high &+= part.high &+ (carry ? 1 : 0)
                sum.count &+= part.count
            }
        }
        return true
    }

    /// Adds rows of weight 1 for as long as they have the scale of their slot's first part. Returns the first other
    /// row.
    private func addPlain(
        _ slots: UnsafeBufferPointer<Int32>, _ values: UnsafeBufferPointer<Decimal>, from first: Int
    ) -> Int {
        var end: Int = first
        parts.withElements { parts in
            var row: Int = first
            while row < slots.count {
                let (slot, start): (Int32, Int) = (slots[row], row)
                let scale: Int32 = parts[Int(slot)].scale
                var (low, high): (UInt128, Int64) = (parts[Int(slot)].low, parts[Int(slot)].high)
                // The sum stays in registers while rows have the same slot.
                while row < slots.count, slots[row] == slot, values[row].scale == scale {
                    let value: Int128 = values[row].mantissa
                    let (sum, carry): (UInt128, Bool) = low.addingReportingOverflow(UInt128(bitPattern: value))
                    (low, high, row) = (sum, high &+ (carry ? 1 : 0) &- (value < 0 ? 1 : 0), row &+ 1)
                }
                guard row > start else { break }
                (parts[Int(slot)].low, parts[Int(slot)].high) = (low, high)
                parts[Int(slot)].count &+= Int64(row &- start)
            }
            end = row
        }
        return end
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let scratch = DecimalScratch.count
        defer { DecimalScratch.release(to: scratch) }
        if !isAverage, others.isEmpty, rests.isEmpty,
            slots.allSatisfy({ parts[Int($0)].count != 0 && parts[Int($0)].narrow != nil })
        {
            return Column(type: .numeric, count: slots.count) { (out: UnsafeMutableBufferPointer<Decimal>) in
                for row in 0..<slots.count { out[row] = parts[Int(slots[row])].narrow ?? Decimal(0) }
            }
        }
        let builder = ColumnBuilder(type: .numeric, capacity: slots.count)
        for (row, slot) in slots.enumerated() {
            let only: Part = parts[Int(slot)]
            if !isAverage, others.isEmpty, rests.isEmpty, only.count != 0, let sum: Decimal = only.decimal {
                builder.append(sum)
                continue
            }
            let present = ([parts[Int(slot)]] + (others[slot] ?? [])).filter { !$0.isEmpty }
            let rest = rests[slot]
            let count = present.reduce(rest?.count ?? 0) { $0 + $1.count }
            guard count != 0 else {
                builder.appendNull()
                continue
            }
            var total = rest.flatMap(\.special)
            if total == nil {
                total = Decimal(mantissa: 0, scale: present.map(\.scale).max() ?? 0)
                for part in present {
                    total = total.flatMap { total in part.decimal.flatMap { Decimal.add(total, $0) } }
                }
                if let rest, let scale = rest.scale {
                    let wide = Decimal(WideDecimal(rest.sums(at: scale).sum, scale: scale))
                    total = total.flatMap { total in wide.flatMap { Decimal.add(total, $0) } }
                }
            }
            if isAverage { total = total.flatMap { Decimal.divide($0, Decimal(count)) } }
            if let total {
                builder.append(total)
            } else {
                failures.append(
                    RowError(row: row, code: .numericValueOutOfRange, message: Kernels.Failure.numericOverflow.message))
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    override func clear(_ slot: Int32) {
        parts[Int(slot)] = Part()
        if !others.isEmpty { others[slot] = nil }
        if !rests.isEmpty { rests[slot] = nil }
    }

    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { parts.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        parts[Int(slot)].pass(&bytes)
        bytes.pass(&others[slot], empty: []) { $1.pass(&$0, empty: Part()) { $0.pass(&$1) } }
        bytes.pass(&rests[slot], empty: NumericRest()) { $0.pass(&$1) }
    }

    override var byteCount: Int {
        parts.byteCount + others.count * 128 + rests.count * NumericRest.byteCount
    }
}

/// sum and avg of doubles. The sum is exact, and only the result is rounded.
final class DoubleSumState: AggregateState {
    private struct Accumulator {
        var sum = ExactSum()
        var count: Int64 = 0
    }
    private var accumulators = StateArray<Accumulator>()
    private let isAverage: Bool

    init(isAverage: Bool) { self.isAverage = isAverage }

    override func grow(to end: Int) {
        accumulators.grow(to: end, with: Accumulator())
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        argument.withValues(as: Double.self) { values in
            accumulators.withElements { accumulators in
                guard let base = accumulators.baseAddress else { return }
                for row in 0..<slots.count {
                    if row &+ 16 < slots.count { cache_prefetch(base + Int(slots[row &+ 16])) }
                    let slot = Int(slots[row])
                    let weight = weights?[row] ?? 1
                    accumulators[slot].sum.add(values[row], weight: weight)
                    accumulators[slot].count &+= weight
                }
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let builder = ColumnBuilder(type: .double, capacity: slots.count)
        accumulators.withElements { accumulators in
            guard let base = accumulators.baseAddress else { return }
            for row in 0..<slots.count {
                if row &+ 16 < slots.count { cache_prefetch(base + Int(slots[row &+ 16])) }
                let slot = Int(slots[row])
                let count = accumulators[slot].count
                if count == 0 {
                    builder.appendNull()
                    continue
                }
                let sum = accumulators[slot].sum.value
                if sum.isInfinite, accumulators[slot].sum.isOverflow {
                    failures.append(
                        RowError(
                            row: row, code: .numericValueOutOfRange,
                            message: Kernels.Failure.outOfRange(.double).message))
                    builder.appendNull()
                } else {
                    builder.append(isAverage ? sum / Double(count) : sum)
                }
            }
        }
        return builder.finish()
    }

    override var merges: Bool { true }

    /// An exact sum equals the sum of a few doubles: its rounded value, the rounded remainder, and so on. The merge
    /// adds these one by one.
    override func merge(_ slot: Int32, into target: Int32) -> Bool {
        var rest: ExactSum = accumulators[Int(slot)].sum
        guard rest.value.isFinite else { return false }
        while case let part = rest.value, part != 0 {
            accumulators[Int(target)].sum.add(part, weight: 1)
            rest.add(part, weight: -1)
        }
        accumulators[Int(target)].count &+= accumulators[Int(slot)].count
        return true
    }

    override func clear(_ slot: Int32) { accumulators[Int(slot)] = Accumulator() }
    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { accumulators.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        bytes.pass(&accumulators[Int(slot)].count)
        accumulators[Int(slot)].sum.pass(&bytes)
    }
    override var byteCount: Int { accumulators.byteCount }
}

/// sum and avg of intervals, field by field.
final class IntervalSumState: AggregateState {
    private struct Accumulator: BitwiseCopyable {
        var months: Int128 = 0
        var days: Int128 = 0
        var microseconds: Int128 = 0
        var count: Int64 = 0
    }
    private var accumulators = StateArray<Accumulator>()
    private let isAverage: Bool

    init(isAverage: Bool) { self.isAverage = isAverage }

    override func grow(to end: Int) {
        accumulators.grow(to: end, with: Accumulator())
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        argument.withValues(as: Interval.self) { values in
            for row in 0..<slots.count {
                let weight = weights?[row] ?? 1
                let slot = Int(slots[row])
                accumulators[slot].months += Int128(values[row].months) * Int128(weight)
                accumulators[slot].days += Int128(values[row].days) * Int128(weight)
                accumulators[slot].microseconds += Int128(values[row].microseconds) * Int128(weight)
                accumulators[slot].count += weight
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let builder = ColumnBuilder(type: .interval, capacity: slots.count)
        for (row, slot) in slots.enumerated() {
            let sum = accumulators[Int(slot)]
            if sum.count == 0 {
                builder.appendNull()
                continue
            }
            if let value = interval(sum) {
                builder.append(value)
            } else {
                failures.append(RowError(row: row, code: .datetimeFieldOverflow, message: "interval out of range"))
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    /// An average is the sum divided by the count, as an expression would compute it. If the sum exceeds an interval's
    /// range, it is divided in whole numbers. The rest of the months becomes days (30 a month), and the rest of the
    /// days becomes time.
    private func interval(_ sum: Accumulator) -> Interval? {
        var (months, days, microseconds) = (sum.months, sum.days, sum.microseconds)
        if isAverage {
            if let whole = Self.interval(months, days, microseconds) {
                return TimeFunctions.divided(whole, by: Double(sum.count))
            }
            let count = Int128(sum.count)
            let (monthDays, monthRest) = (months % count * 30).quotientAndRemainder(dividingBy: count)
            let (restDays, rest) = (days % count + monthRest).quotientAndRemainder(dividingBy: count)
            months /= count
            days = days / count + monthDays + restDays
            let total = microseconds + rest * Int128(Timestamp.microsecondsPerDay)
            let (quotient, left) = total.quotientAndRemainder(dividingBy: count)
            microseconds = quotient
            let twice = left.magnitude * 2
            if twice > count.magnitude || twice == count.magnitude && quotient % 2 != 0 {
                microseconds += left < 0 ? -1 : 1
            }
        }
        return Self.interval(months, days, microseconds)
    }

    private static func interval(_ months: Int128, _ days: Int128, _ microseconds: Int128) -> Interval? {
        guard let m = Int32(exactly: months), let d = Int32(exactly: days), let u = Int64(exactly: microseconds) else {
            return nil
        }
        return Interval(months: m, days: d, microseconds: u)
    }

    override var merges: Bool { true }

    override func merge(_ slot: Int32, into target: Int32) -> Bool {
        let other: Accumulator = accumulators[Int(slot)]
        accumulators[Int(target)].months += other.months
        accumulators[Int(target)].days += other.days
        accumulators[Int(target)].microseconds += other.microseconds
        accumulators[Int(target)].count += other.count
        return true
    }

    override func clear(_ slot: Int32) { accumulators[Int(slot)] = Accumulator() }
    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { accumulators.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) { bytes.pass(&accumulators[Int(slot)]) }
    override var byteCount: Int { accumulators.byteCount }
}

/// The running state of variances and standard deviations of integers and numerics. For each group and each decimal
/// scale, it keeps exact sums of the values and of their squares, so that rows can be retracted without rounding
/// errors.
final class MomentState: AggregateState {
    /// The sums of one scale, as integers in two's complement. The least significant word comes first.
    private struct Part: BitwiseCopyable {
        var count: Int64 = 0
        var scale: Int32 = 0
        /// Has room for 2^63 weighted mantissas of 127 bits.
        var sum: (UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0)
        /// Has room for 2^63 weighted squares of 254 bits.
        var squares: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0, 0, 0)

        mutating func add(_ value: Int128, _ weight: Int64) {
            count &+= weight
            let product = value.multipliedFullWidth(by: Int128(weight))
            add(product.low, product.high)
            addSquare(value.magnitude, weight)
        }

        mutating func add(_ other: Part) {
            count &+= other.count
            Self.add(other.sum, to: &sum)
            Self.add(other.squares, to: &squares)
        }

        private static func add<Words: BitwiseCopyable>(_ words: Words, to target: inout Words) {
            withUnsafeBytes(of: words) { source in
                withUnsafeMutableBytes(of: &target) { target in
                    var sum: UInt128 = 0
                    for offset in stride(from: 0, to: source.count, by: 8) {
                        sum += UInt128(source.load(fromByteOffset: offset, as: UInt64.self))
                        sum += UInt128(target.load(fromByteOffset: offset, as: UInt64.self))
                        target.storeBytes(of: UInt64(truncatingIfNeeded: sum), toByteOffset: offset, as: UInt64.self)
                        sum >>= 64
                    }
                }
            }
        }

        private mutating func add(_ low: UInt128, _ high: Int128) {
            var carry: UInt64 = 0
            func step(_ word: inout UInt64, _ part: UInt64) {
                let (first, one) = word.addingReportingOverflow(part)
                let (second, two) = first.addingReportingOverflow(carry)
                word = second
                carry = (one ? 1 : 0) &+ (two ? 1 : 0)
            }
            step(&sum.0, UInt64(truncatingIfNeeded: low))
            step(&sum.1, UInt64(truncatingIfNeeded: low >> 64))
            step(&sum.2, UInt64(truncatingIfNeeded: high))
            step(&sum.3, UInt64(truncatingIfNeeded: high >> 64))
        }

        private mutating func addSquare(_ magnitude: UInt128, _ weight: Int64) {
            let square = magnitude.multipliedFullWidth(by: magnitude)
            let factor = UInt128(weight.magnitude)
            let low = square.low.multipliedFullWidth(by: factor)
            let high = square.high.multipliedFullWidth(by: factor)
            let (middle, overflow) = low.high.addingReportingOverflow(high.low)
            let top = UInt64(truncatingIfNeeded: high.high) &+ (overflow ? 1 : 0)
            // For a negative weight, this adds the complement plus one.
            let mask: UInt64 = weight < 0 ? .max : 0
            var carry: UInt64 = weight < 0 ? 1 : 0
            func step(_ word: inout UInt64, _ part: UInt64) {
                let (first, one) = word.addingReportingOverflow(part ^ mask)
                let (second, two) = first.addingReportingOverflow(carry)
                word = second
                carry = (one ? 1 : 0) &+ (two ? 1 : 0)
            }
            step(&squares.0, UInt64(truncatingIfNeeded: low.low))
            step(&squares.1, UInt64(truncatingIfNeeded: low.low >> 64))
            step(&squares.2, UInt64(truncatingIfNeeded: middle))
            step(&squares.3, UInt64(truncatingIfNeeded: middle >> 64))
            step(&squares.4, top)
            step(&squares.5, 0)
        }

        mutating func pass(_ bytes: inout StateBytes) {
            bytes.pass(&count)
            bytes.pass(&scale)
            bytes.pass(&sum)
            bytes.pass(&squares)
        }

        var isEmpty: Bool {
            count == 0 && sum.0 | sum.1 | sum.2 | sum.3 == 0
                && squares.0 | squares.1 | squares.2 | squares.3 | squares.4 | squares.5 == 0
        }

        var exactSum: BigInteger { BigInteger(twosComplement: [sum.0, sum.1, sum.2, sum.3]) }
        var exactSquares: BigInteger {
            BigInteger(
                twosComplement: [squares.0, squares.1, squares.2, squares.3, squares.4, squares.5])
        }
    }

    private var parts = StateArray<Part>()
    /// Parts with other scales than the slot's first part.
    private var others: [Int32: [Part]] = [:]
    /// The sums of wide numbers, NaN and infinities, for the slots that have such values.
    private var rests: [Int32: NumericRest] = [:]
    private let function: AggregateCall.Function

    init(_ function: AggregateCall.Function) { self.function = function }

    override func grow(to end: Int) {
        parts.grow(to: end, with: Part())
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        switch argument.type {
        case .smallint: integers(slots, argument, weights, Int16.self)
        case .integer: integers(slots, argument, weights, Int32.self)
        case .bigint: integers(slots, argument, weights, Int64.self)
        default:
            argument.withValues(as: Decimal.self) { values in
                for row in 0..<slots.count { add(values[row], weights?[row] ?? 1, to: slots[row]) }
            }
        }
    }

    private func integers<Value: FixedWidthValue & FixedWidthInteger>(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column, _ weights: UnsafeBufferPointer<Int64>?, _: Value.Type
    ) {
        argument.withValues(as: Value.self) { values in
            parts.withElements { parts in
                for row in 0..<slots.count { parts[Int(slots[row])].add(Int128(values[row]), weights?[row] ?? 1) }
            }
        }
    }

    private func add(_ value: Decimal, _ weight: Int64, to slot: Int32) {
        if !value.isNarrow {
            rests[slot, default: NumericRest()].add(value, weight)
            if rests[slot]?.isEmpty == true { rests[slot] = nil }
            return
        }
        change(slot, scale: value.scale) { $0.add(value.mantissa, weight) }
    }

    /// Changes a slot's part of one scale.
    @inline(__always)
    private func change(_ slot: Int32, scale: Int32, _ body: (inout Part) -> Void) {
        if parts[Int(slot)].isEmpty, others[slot] == nil { parts[Int(slot)].scale = scale }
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
            change(target, scale: part.scale) { $0.add(part) }
        }
        return true
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let scratch = DecimalScratch.count
        defer { DecimalScratch.release(to: scratch) }
        let builder = ColumnBuilder(type: .numeric, capacity: slots.count)
        for (row, slot) in slots.enumerated() {
            let present = ([parts[Int(slot)]] + (others[slot] ?? [])).filter { !$0.isEmpty }
            let rest = rests[slot]
            let count = present.reduce(rest?.count ?? 0) { $0 + $1.count }
            guard count > 0, count > 1 || function == .varPop || function == .stddevPop else {
                builder.appendNull()
                continue
            }
            if rest?.special != nil {
                builder.append(Decimal.nan)
                continue
            }
            let scale = max(present.map({ Int($0.scale) }).max() ?? 0, rest?.scale ?? 0)
            var (sum, squares) = rest?.sums(at: scale) ?? (BigInteger(), BigInteger())
            for part in present {
                let shift = scale - Int(part.scale)
                sum = sum + part.exactSum * BigInteger.power(ofTen: shift)
                squares = squares + part.exactSquares * BigInteger.power(ofTen: 2 * shift)
            }
            if let value = result(sum, squares, scale, count) {
                builder.append(value)
            } else {
                failures.append(
                    RowError(row: row, code: .numericValueOutOfRange, message: Kernels.Failure.numericOverflow.message))
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    /// The result with PostgreSQL's scale: (n Σx² − (Σx)²) divided by n² or n (n − 1), to at least 16 significant
    /// digits.
    private func result(_ sum: BigInteger, _ squares: BigInteger, _ scale: Int, _ count: Int64) -> Decimal? {
        let number = BigInteger(count)
        let numerator = number * squares - sum * sum
        if numerator.isZero || numerator.isNegative { return Decimal(0) }
        let isSample = function == .varSamp || function == .stddevSamp
        let denominator = number * (isSample ? BigInteger(count - 1) : number)
        let (dividend, divisor) = (WideDecimal(numerator, scale: 2 * scale), WideDecimal(denominator, scale: 0))
        let resultScale = min(Decimal.quotientScale(dividend, divisor), Decimal.scaleShownMax)
        let shift = resultScale - 2 * scale
        var value =
            shift >= 0
            ? (numerator * BigInteger.power(ofTen: shift)).divided(by: denominator)
            : numerator.divided(by: denominator * BigInteger.power(ofTen: -shift))
        if function == .stddevPop || function == .stddevSamp {
            let (root, rest) = (value * BigInteger.power(ofTen: resultScale)).squareRoot
            value = (rest - root).isZero || (rest - root).isNegative ? root : root + BigInteger(Int64(1))
        }
        return Decimal(WideDecimal(value, scale: resultScale))
    }

    override func clear(_ slot: Int32) {
        parts[Int(slot)] = Part()
        others[slot] = nil
        rests[slot] = nil
    }

    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { parts.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        parts[Int(slot)].pass(&bytes)
        bytes.pass(&others[slot], empty: []) { $1.pass(&$0, empty: Part()) { $0.pass(&$1) } }
        bytes.pass(&rests[slot], empty: NumericRest()) { $0.pass(&$1) }
    }

    override var byteCount: Int {
        parts.byteCount + others.count * 192 + rests.count * NumericRest.byteCount
    }
}

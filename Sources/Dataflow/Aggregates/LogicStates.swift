// The states of the logical aggregates: bool_and, bool_or, bit_and, bit_or and bit_xor. They keep counts instead of a
// running result, because AND and OR cannot be undone when a row is retracted.

/// The state of bool_and and bool_or, which counts the true and the false rows of each group.
final class BooleanState: AggregateState {
    private struct Counts: BitwiseCopyable {
        var isTrue: Int64 = 0
        var isFalse: Int64 = 0
    }
    private var counts = StateArray<Counts>()
    private let isAnd: Bool

    init(isAnd: Bool) { self.isAnd = isAnd }

    override func grow(to end: Int) {
        counts.grow(to: end, with: Counts())
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        argument.withValues(as: UInt8.self) { values in
            counts.withElements { counts in
                for row in 0..<slots.count {
                    let weight = weights?[row] ?? 1
                    if values[row] != 0 {
                        counts[Int(slots[row])].isTrue &+= weight
                    } else {
                        counts[Int(slots[row])].isFalse &+= weight
                    }
                }
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let builder = ColumnBuilder(type: .boolean, capacity: slots.count)
        for slot in slots {
            let count = counts[Int(slot)]
            if count.isTrue == 0, count.isFalse == 0 {
                builder.appendNull()
            } else {
                builder.append((isAnd ? count.isFalse == 0 : count.isTrue != 0) ? 1 as UInt8 : 0)
            }
        }
        return builder.finish()
    }

    override func clear(_ slot: Int32) { counts[Int(slot)] = Counts() }
    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { counts.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) { bytes.pass(&counts[Int(slot)]) }
    override var byteCount: Int { counts.byteCount }
}

/// bit_and, bit_or and bit_xor of integers. They count how many rows have each bit set, so that removing a row exactly
/// undoes it.
final class BitState: AggregateState {
    private let function: AggregateCall.Function
    private let type: DataType
    private let bits: Int
    /// For each slot, the number of rows, and then a count for each bit.
    private var counts = StateArray<Int64>()

    /// nil if the type has no bits.
    init?(_ function: AggregateCall.Function, _ type: DataType) {
        self.function = function
        self.type = type
        switch type {
        case .smallint: bits = 16
        case .integer: bits = 32
        case .bigint: bits = 64
        default: return nil
        }
    }

    override func grow(to end: Int) {
        let wanted = end * (bits + 1)
        counts.grow(to: wanted, with: 0)
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        switch bits {
        case 16: argument.withValues(as: Int16.self) { update(slots, $0, weights) }
        case 32: argument.withValues(as: Int32.self) { update(slots, $0, weights) }
        default: argument.withValues(as: Int64.self) { update(slots, $0, weights) }
        }
    }

    @inline(__always)
    private func update<Value: FixedWidthInteger>(
        _ slots: UnsafeBufferPointer<Int32>, _ values: UnsafeBufferPointer<Value>,
        _ weights: UnsafeBufferPointer<Int64>?
    ) {
        let stride = bits + 1
        counts.withElements { counts in
            for row in 0..<slots.count {
                let weight = weights?[row] ?? 1
                let start = Int(slots[row]) * stride
                counts[start] &+= weight
                var rest = UInt64(truncatingIfNeeded: values[row]) & (.max >> UInt64(64 - (stride - 1)))
                while rest != 0 {
                    counts[start + 1 + rest.trailingZeroBitCount] &+= weight
                    rest &= rest - 1
                }
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let builder = ColumnBuilder(type: type, capacity: slots.count)
        for slot in slots {
            let start = Int(slot) * (bits + 1)
            let rows = counts[start]
            guard rows != 0 else {
                builder.appendNull()
                continue
            }
            var value: UInt64 = 0
            for bit in 0..<bits {
                let ones = counts[start + 1 + bit]
                let isSet =
                    switch function {
                    case .bitAnd: ones == rows
                    case .bitOr: ones != 0
                    default: ones & 1 == 1
                    }
                if isSet { value |= 1 << UInt64(bit) }
            }
            switch bits {
            case 16: builder.append(Int16(truncatingIfNeeded: value))
            case 32: builder.append(Int32(truncatingIfNeeded: value))
            default: builder.append(Int64(truncatingIfNeeded: value))
            }
        }
        return builder.finish()
    }

    override var merges: Bool { true }

    override func merge(_ slot: Int32, into target: Int32) -> Bool {
        for index in 0...bits { counts[Int(target) * (bits + 1) + index] &+= counts[Int(slot) * (bits + 1) + index] }
        return true
    }

    override func clear(_ slot: Int32) {
        let start = Int(slot) * (bits + 1)
        for index in start...(start + bits) { counts[index] = 0 }
    }

    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        let start = Int(slot) * (bits + 1)
        for index in start...(start + bits) { bytes.pass(&counts[index]) }
    }

    override var byteCount: Int { counts.byteCount }
}

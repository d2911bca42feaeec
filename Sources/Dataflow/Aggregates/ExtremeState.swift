import Glibc

/// Creates the state of a min or max aggregate. If rows are never removed, the state keeps only the best value of each
/// group. Otherwise it keeps all values in order, so that the next best is known when the best is retracted.
enum ExtremeState {
    static func make(isMax: Bool, _ type: DataType, isAppendOnly: Bool) -> AggregateState {
        guard isAppendOnly else { return MultisetExtremeState(isMax: isMax, type: type) }
        func fixed<Value: OrderedValue>(_: Value.Type) -> AggregateState {
            AppendOnlyExtremeState<Value>(isMax: isMax, type: type)
        }
        return switch type.storage {
        case .uint8: fixed(UInt8.self)
        case .int16: fixed(Int16.self)
        case .int32: fixed(Int32.self)
        case .int64: fixed(Int64.self)
        case .float32: fixed(Float.self)
        case .float64: fixed(Double.self)
        case .decimal: NumericExtremeState(fixed(Decimal.self), isMax: isMax)
        case .interval: fixed(Interval.self)
        case .uuid: fixed(UUIDValue.self)
        case .bytes: AppendOnlyBytesExtremeState(isMax: isMax, type: type)
        }
    }
}

/// The best value of each slot. If SQL considers values equal, the smallest encoding is kept, for both max and min.
private final class AppendOnlyExtremeState<Value: OrderedValue>: AggregateState {
    private var best = StateArray<Value>()
    private var isSet = StateArray<Bool>()
    private let isMax: Bool
    private let type: DataType

    init(isMax: Bool, type: DataType) {
        self.isMax = isMax
        self.type = type
    }

    override func grow(to end: Int) {
        guard best.count < end else { return }
        // Slots without a value can hold anything.
        let zero = withUnsafeTemporaryAllocation(
            byteCount: MemoryLayout<Value>.stride, alignment: MemoryLayout<Value>.alignment
        ) {
            $0.initializeMemory(as: UInt8.self, repeating: 0)
            return $0.load(as: Value.self)
        }
        best.grow(to: end, with: zero)
        isSet.grow(to: end, with: false)
    }

    // If a method of a generic class is called through its superclass, it is specialised only with this mark.
    @specialized(where Value == Int32)
    @specialized(where Value == Int64)
    @specialized(where Value == Double)
    @specialized(where Value == Decimal)
    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        let sign = isMax ? -1 : 1
        argument.withValues(as: Value.self) { values in
            best.withElements { best in
                isSet.withElements { isSet in
                    for row in 0..<slots.count {
                        let slot = Int(slots[row])
                        if isSet[slot] {
                            let order = Value.order(values[row], best[slot]) &* sign
                            if order > 0 || order == 0 && Value.encodingOrder(values[row], best[slot]) >= 0 { continue }
                        }
                        best[slot] = values[row]
                        isSet[slot] = true
                    }
                }
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let allSet = slots.allSatisfy { isSet[Int($0)] }
        let validity = allSet ? nil : Validity(count: slots.count) { isSet[Int(slots[$0])] }
        return Column(type: type, count: slots.count, validity: validity) { (out: UnsafeMutableBufferPointer<Value>) in
            for row in 0..<slots.count { out[row] = best[Int(slots[row])] }
        }
    }

    override func clear(_ slot: Int32) { isSet[Int(slot)] = false }

    override func prefetch(_ slots: UnsafeBufferPointer<Int32>) { best.prefetch(slots) }
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        bytes.pass(&isSet[Int(slot)])
        if isSet[Int(slot)] { bytes.pass(&best[Int(slot)]) }
    }

    override var byteCount: Int { best.byteCount + isSet.capacity }
}

/// Compares values of types without a fixed size.
private struct BytesOrder {
    let type: DataType

    /// Compares two values in SQL's order.
    func order(_ a: UnsafeBufferPointer<UInt8>, _ b: UnsafeBufferPointer<UInt8>) -> Int {
        type == .text
            ? RowOrder.compareBytes(a, b)
            : ValueBytes.compare(type, UnsafeRawBufferPointer(a), UnsafeRawBufferPointer(b))
    }

    /// SQL's order, and then the encoding.
    func exactOrder(_ a: UnsafeBufferPointer<UInt8>, _ b: UnsafeBufferPointer<UInt8>) -> Int {
        let byValue = order(a, b)
        if byValue != 0 || !type.hasSeveralEncodings { return byValue }
        return ValueBytes.compareEncodings(type, UnsafeRawBufferPointer(a), UnsafeRawBufferPointer(b))
    }
}

/// The best value of each slot. If SQL considers values equal, the smallest encoding is kept, for both max and min.
private final class AppendOnlyBytesExtremeState: AggregateState {
    private var best = ContiguousArray<[UInt8]?>()
    private let isMax: Bool
    private let ordering: BytesOrder
    private var bytes = 0

    init(isMax: Bool, type: DataType) {
        self.isMax = isMax
        ordering = BytesOrder(type: type)
    }

    override func grow(to end: Int) {
        if best.count < end { best.append(contentsOf: repeatElement(nil, count: max(end - best.count, best.count))) }
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument else { return }
        for row in 0..<slots.count {
            let slot = Int(slots[row])
            Kernels.withBytes(argument, row) { value in
                let isKept = best[slot]?.withUnsafeBufferPointer { old in
                    if ordering.type != .text, old.count == value.count, RowOrder.compareBytes(old, value) == 0 {
                        return true
                    }
                    let order = ordering.order(value, old)
                    return order == 0 ? ordering.exactOrder(value, old) >= 0 : (order > 0) != isMax
                }
                if isKept == true { return }
                bytes += value.count - (best[slot]?.count ?? 0)
                best[slot] = Array(value)
            }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let builder = ColumnBuilder(type: ordering.type, capacity: slots.count)
        for slot in slots {
            if let value = best[Int(slot)] {
                value.withUnsafeBufferPointer { builder.append(utf8: $0) }
            } else {
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    override func clear(_ slot: Int32) {
        bytes -= best[Int(slot)]?.count ?? 0
        best[Int(slot)] = nil
    }

    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        bytes.pass(&best[Int(slot)], empty: []) { $1.pass(&$0) }
        if bytes.isReading { self.bytes += best[Int(slot)]?.count ?? 0 }
    }

    override var byteCount: Int { best.capacity * 8 + bytes }
}

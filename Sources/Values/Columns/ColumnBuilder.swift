/// Builds a ``Column`` (one column's values for a batch of rows) by appending one value at a time, and grows its memory
/// as needed. A finished column is immutable, so decoders, literals and tests use this class to fill one.
///
/// If a loop knows its number of rows, it can create the column directly (``Column/init(type:count:validity:fill:)``).
package final class ColumnBuilder {
    package let type: DataType
    package private(set) var count = 0
    private var capacity = 0
    private var values: ColumnBuffer
    private var bytes: ColumnBuffer?
    private var byteCount = 0
    /// The rows that are NULL.
    private var nulls = PooledList<Int32>()
    /// Copies of the digits of numerics that are too long for a ``Decimal`` ("wide" numbers), which only point to them.
    private var wides: [ColumnBuffer] = []

    package init(type: DataType, capacity: Int = 0) {
        self.type = type
        self.capacity = max(capacity, 16)
        values = ColumnBuffer(capacity: (self.capacity + (type.storage == .bytes ? 1 : 0)) * type.storage.stride)
        if type.storage == .bytes {
            bytes = ColumnBuffer(capacity: 256)
            values.base.storeBytes(of: 0, as: UInt32.self)
        }
    }

    /// How many bytes of text were appended so far.
    package var textByteCount: Int { byteCount }

    private func reserve(_ rows: Int) {
        guard rows > capacity else { return }
        let newCapacity = max(rows, capacity * 2)
        let extra = type.storage == .bytes ? 1 : 0
        let stride = type.storage.stride
        let grown = ColumnBuffer(capacity: (newCapacity + extra) * stride)
        if capacity > 0 {
            grown.base.copyMemory(from: values.base, byteCount: (count + extra) * stride)
        }
        values = grown
        capacity = newCapacity
    }

    @inline(__always)
    private func mark(valid: Bool) {
        if !valid { nulls.append(Int32(count)) }
        count += 1
    }

    /// Appends a numeric, which may be wide.
    @inline(__always)
    package func append(_ value: Decimal) { appendFixed(value.isWide ? copied(value) : value) }

    /// Appends a value of a type with a fixed size. A numeric must be narrow.
    @inline(__always)
    package func append<Value: FixedWidthValue>(_ value: Value) { appendFixed(value) }

    @inline(never)
    private func copied(_ value: Decimal) -> Decimal {
        let block = value.block
        let copy = ColumnBuffer(capacity: block.count)
        copy.base.copyMemory(from: block.baseAddress.unsafelyUnwrapped, byteCount: block.count)
        wides.append(copy)
        return Decimal(wideAt: copy.base)
    }

    @inline(__always)
    private func appendFixed<Value: FixedWidthValue>(_ value: Value) {
        assert(MemoryLayout<Value>.stride == type.storage.stride)
        if count == capacity { reserve(count + 1) }
        values.base.storeBytes(of: value, toByteOffset: count &* MemoryLayout<Value>.stride, as: Value.self)
        mark(valid: true)
    }

    /// Appends one value of a type without a fixed size by its bytes: UTF-8 for text and character, or the form that
    /// ``Column`` describes.
    package func append(utf8 text: UnsafeBufferPointer<UInt8>) {
        guard let heap = bytes else { preconditionFailure("text appended to a column of type \(type.name)") }
        if count == capacity { reserve(count + 1) }
        let needed = byteCount + text.count
        precondition(needed <= UInt32.max, "a text column holds at most 4 GiB")
        if needed > heap.capacity {
            let grown = ColumnBuffer(capacity: max(needed, heap.capacity * 2))
            grown.base.copyMemory(from: heap.base, byteCount: byteCount)
            bytes = grown
        }
        if let source = text.baseAddress, let target = bytes {
            (target.base + byteCount).copyMemory(from: source, byteCount: text.count)
        }
        byteCount = needed
        mark(valid: true)
        values.base.storeBytes(of: UInt32(byteCount), toByteOffset: count &* 4, as: UInt32.self)
    }

    /// Appends a value by its bytes, in the form of ``Column/withRaw(_:_:)``. nil stands for NULL.
    package func append(raw: UnsafeRawBufferPointer?) {
        guard let raw else { return appendNull() }
        if type.storage == .bytes { return append(utf8: raw.bindMemory(to: UInt8.self)) }
        if type == .numeric { return append(ValueBytes.load(raw, as: Decimal.self)) }
        assert(raw.count == type.storage.size)
        if count == capacity { reserve(count + 1) }
        if let source = raw.baseAddress {
            (values.base + count * type.storage.stride).copyMemory(from: source, byteCount: raw.count)
        }
        mark(valid: true)
    }

    package func append(_ text: String) {
        var text = text
        text.withUTF8 { append(utf8: $0) }
    }

    package func appendNull() {
        if count == capacity { reserve(count + 1) }
        if type.storage != .bytes {
            let stride = type.storage.stride
            (values.base + (count &* stride)).initializeMemory(as: UInt8.self, repeating: 0, count: stride)
        }
        mark(valid: false)
        if type.storage == .bytes {
            // The row's start stays, because it is also the end of the previous row.
            values.base.storeBytes(of: UInt32(byteCount), toByteOffset: count &* 4, as: UInt32.self)
        }
    }

    /// Appends a boxed value. It must be null or have the column's type.
    package func append(_ datum: Datum) {
        switch datum {
        case .null: appendNull()
        case .boolean(let value): append(value ? 1 as UInt8 : 0)
        case .smallint(let value): append(value)
        case .integer(let value), .date(let value): append(value)
        case .bigint(let value), .time(let value), .timestamp(let value), .timestamptz(let value): append(value)
        case .numeric(let value): append(value)
        case .wideNumeric(let block): block.withUnsafeBytes { append(raw: $0) }
        case .real(let value): append(value)
        case .double(let value): append(value)
        case .uuid(let value): append(value)
        case .interval(let value): append(value)
        case .text(let value), .character(let value), .json(let value): append(value)
        case .bytea, .jsonb, .range, .array:
            ValueBytes.withRaw(of: datum) { append(utf8: $0.bindMemory(to: UInt8.self)) }
        }
    }

    /// Removes all but the first `rows` rows.
    package func truncate(to rows: Int) {
        precondition(rows <= count)
        while let last: Int32 = nulls.last, last >= rows { nulls.removeLast(1) }
        count = rows
        if type.storage == .bytes {
            byteCount = Int(values.base.load(fromByteOffset: rows * 4, as: UInt32.self))
        }
    }

    /// Returns the column. The builder is then empty and can be used again.
    package func finish() -> Column {
        var column = Column(type: type, count: count, validity: nil, values: values, bytes: bytes).settingNull(nulls)
        if !wides.isEmpty {
            column = column.owningWides()
            wides = []
        }
        count = 0
        capacity = 0
        byteCount = 0
        nulls = PooledList()
        reserve(16)
        if type.storage == .bytes {
            bytes = ColumnBuffer(capacity: 256)
            values.base.storeBytes(of: 0, as: UInt32.self)
        }
        return column
    }
}

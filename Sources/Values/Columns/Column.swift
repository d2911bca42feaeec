/// Dataprism processes rows in batches, and stores a batch column by column, so that a loop over one column reads
/// contiguous memory. A `Column` holds the values of one SQL type for all rows of a batch, and a bitmap (``Validity``)
/// of the rows that are not NULL. It is immutable, and its copies share their buffers.
///
/// - A fixed-stride type has `count` values in one buffer (``withValues(as:_:)``).
/// - A type without a fixed size (text, character, bytea, jsonb, ranges, arrays) has `count + 1` ascending `UInt32`
///   offsets into one buffer, from 0 on (``withText(_:)``). The buffer has UTF-8, bytes, ``JSONB``, ``RangeBytes`` or
///   ``ArrayBytes``.
/// - A NULL row has its validity bit clear; its value is undefined (a text row's is empty), but readable.
package struct Column: Sendable {
    package let type: DataType
    package let count: Int
    /// nil if no row is NULL.
    package let validity: Validity?
    /// The values, or the offsets for types without a fixed size.
    package let values: ColumnBuffer
    /// The bytes that the offsets refer to. nil for types with a fixed size.
    package let bytes: ColumnBuffer?
    /// The digits of those numerics that are too long for a ``Decimal`` ("wide" numbers). nil if there are none.
    package let wides: ColumnBuffer?

    package init(type: DataType, count: Int, validity: Validity?, values: ColumnBuffer, bytes: ColumnBuffer?) {
        self.init(type: type, count: count, validity: validity, values: values, bytes: bytes, wides: nil)
    }

    /// The blocks of wide numbers must be in `wides`. Otherwise, call ``owningWides()`` before anyone uses the column.
    package init(
        type: DataType, count: Int, validity: Validity?, values: ColumnBuffer, bytes: ColumnBuffer?,
        wides: ColumnBuffer?
    ) {
        precondition((bytes != nil) == (type.storage == .bytes))
        precondition(validity == nil || validity?.count == count)
        self.type = type
        self.count = count
        self.validity = validity
        self.values = values
        self.bytes = bytes
        self.wides = wides
    }

    /// Creates a column of a type with a fixed size. `fill` must write all `count` values.
    package init<Value: FixedWidthValue>(
        type: DataType, count: Int, validity: Validity? = nil, fill: (UnsafeMutableBufferPointer<Value>) -> Void
    ) {
        precondition(type.storage.stride == MemoryLayout<Value>.stride)
        let buffer = ColumnBuffer(capacity: count * MemoryLayout<Value>.stride)
        fill(UnsafeMutableBufferPointer(start: buffer.base.assumingMemoryBound(to: Value.self), count: count))
        self.init(type: type, count: count, validity: validity, values: buffer, bytes: nil)
    }

    /// A column in which all rows are NULL.
    package init(nulls count: Int, of type: DataType) {
        let hasBytes = type.storage == .bytes
        let values = ColumnBuffer(capacity: hasBytes ? (count + 1) * 4 : count * type.storage.stride)
        values.base.initializeMemory(as: UInt8.self, repeating: 0, count: values.capacity)
        self.init(
            type: type, count: count,
            validity: Validity(uninitialized: count) { $0.initialize(repeating: 0) }, values: values,
            bytes: hasBytes ? ColumnBuffer(capacity: 0) : nil)
    }

    package func isNull(_ row: Int) -> Bool {
        guard let validity else { return false }
        return !validity.isValid(row)
    }

    /// Returns the same values, with NULL also in each row that `other` marks as NULL.
    package func masked(by other: Validity?) -> Column {
        guard let other else { return self }
        return Column(
            type: type, count: count, validity: Validity.and(validity, other), values: values, bytes: bytes,
            wides: wides)
    }

    /// Lends the values of a column with a fixed size.
    package func withValues<Value: FixedWidthValue, Result>(
        as: Value.Type, _ body: (UnsafeBufferPointer<Value>) throws -> Result
    ) rethrows -> Result {
        precondition(type.storage.stride == MemoryLayout<Value>.stride && bytes == nil)
        return try withExtendedLifetime(values) {
            try body(
                UnsafeBufferPointer(start: UnsafePointer(values.base.assumingMemoryBound(to: Value.self)), count: count)
            )
        }
    }

    /// Lends the `count + 1` offsets and the bytes of a text column.
    package func withText<Result>(
        _ body: (_ offsets: UnsafeBufferPointer<UInt32>, _ bytes: UnsafePointer<UInt8>) throws -> Result
    ) rethrows -> Result {
        guard let bytes else { preconditionFailure("withText on a column of type \(type.name)") }
        return try withExtendedLifetime((values, bytes)) {
            try body(
                UnsafeBufferPointer(
                    start: UnsafePointer(values.base.assumingMemoryBound(to: UInt32.self)), count: count + 1),
                UnsafePointer(bytes.base.assumingMemoryBound(to: UInt8.self)))
        }
    }

    /// How many bytes of memory the rows take, for limits and metrics.
    package var byteCount: Int {
        var total = count * type.storage.stride
        if bytes != nil {
            total += withText { offsets, _ in Int(offsets[count]) }
        }
        if let wides { total += wides.capacity }
        return total
    }

    /// The value of one row, boxed. Do not use it in hot loops.
    package func datum(at row: Int) -> Datum {
        isNull(row) ? .null : withRaw(row) { ValueBytes.datum(type, $0) }
    }
}

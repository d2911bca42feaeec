import Glibc

// Dataprism evaluates SQL on batches of rows, but a text function such as `upper` is easiest to write for one value.
// `TextKernels` wraps such a closure in a *kernel*, the loop that computes the function for a whole batch. The closure
// appends its result to a `TextWriter`, which builds the output column: one buffer with the bytes of all rows, and the
// offset at which each row ends.

/// Collects the rows of a text column. Each byte is written once, directly into the column.
struct TextWriter {
    private var heap: ColumnBuffer
    private let offsets: ColumnBuffer
    private let count: Int
    private var row = 0
    private var rowStart = 0
    private var used = 0
    private var nulls = PooledList<Int32>()

    /// Reserves `expected` bytes.
    init(count: Int, expected: Int) {
        self.count = count
        heap = ColumnBuffer(capacity: max(expected, 64))
        offsets = ColumnBuffer(capacity: (count + 1) * 4)
        offsets.base.storeBytes(of: 0, as: UInt32.self)
    }

    /// How many bytes the current row has.
    var rowByteCount: Int { used - rowStart }

    /// The bytes of the present row. They are valid until more are appended.
    var rowBytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: heap.base + rowStart, count: used - rowStart)
    }

    /// Provides space for `size` more bytes. The row may then use fewer.
    @inline(__always)
    mutating func reserve(_ size: Int) -> UnsafeMutablePointer<UInt8> {
        if used &+ size > heap.capacity { grow(size) }
        return (heap.base + used).assumingMemoryBound(to: UInt8.self)
    }

    private mutating func grow(_ size: Int) {
        let grown = ColumnBuffer(capacity: max(used + size, heap.capacity * 2))
        grown.base.copyMemory(from: heap.base, byteCount: used)
        heap = grown
    }

    /// Adds the first `size` of the reserved bytes to the row.
    @inline(__always)
    mutating func advance(_ size: Int) { used &+= size }

    @inline(__always)
    mutating func append(_ bytes: UnsafeBufferPointer<UInt8>) {
        guard let source = bytes.baseAddress else { return }
        UnsafeMutableRawPointer(reserve(bytes.count)).copyMemory(from: source, byteCount: bytes.count)
        used &+= bytes.count
    }

    mutating func append(_ bytes: Slice<UnsafeBufferPointer<UInt8>>) { append(UnsafeBufferPointer(rebasing: bytes)) }

    @inline(__always)
    mutating func append(_ byte: UInt8) {
        reserve(1).pointee = byte
        used &+= 1
    }

    /// Appends a code point as UTF-8.
    mutating func append(_ scalar: Unicode.Scalar) {
        for byte in UTF8.encode(scalar).unsafelyUnwrapped { append(byte) }
    }

    mutating func append(_ text: [UInt8]) { text.withUnsafeBufferPointer { append($0) } }

    /// Empties the present row.
    mutating func discardRow() { used = rowStart }

    /// Makes the present row NULL.
    mutating func setNull() {
        discardRow()
        nulls.append(Int32(row))
    }

    @inline(__always)
    mutating func endRow() {
        row &+= 1
        rowStart = used
        offsets.base.storeBytes(of: UInt32(truncatingIfNeeded: used), toByteOffset: row &* 4, as: UInt32.self)
    }

    /// Whether more rows might exceed the column's 32-bit offsets.
    var isFull: Bool { used > Int(UInt32.max) }

    func finish(type: DataType = .text) -> Column {
        precondition(row == count)
        var heap: ColumnBuffer = heap
        // Shrink a buffer that is much too large, because memory accounting counts only the bytes that the column uses.
        if heap.capacity > 2 * used + 4096 {
            heap = ColumnBuffer(capacity: used + 64)
            heap.base.copyMemory(from: self.heap.base, byteCount: used)
        }
        return Column(type: type, count: count, validity: nil, values: offsets, bytes: heap).settingNull(nulls)
    }
}

/// Builds the kernels of functions over text; see ``Kernels``.
enum TextKernels {
    typealias Bytes = UnsafeBufferPointer<UInt8>

    /// The most bytes of a text that a function creates. PostgreSQL allows 1 GiB. With this limit, a whole batch
    /// (``Delta/rowsMax``) fits into one column, and a hostile `repeat` cannot use up the memory.
    static let bytesMax = (1 << 20) - 1

    /// The bytes of one row.
    @inline(__always)
    static func slice(_ offsets: UnsafeBufferPointer<UInt32>, _ bytes: UnsafePointer<UInt8>, _ row: Int) -> Bytes {
        let start = Int(offsets[unchecked: row])
        return Bytes(start: bytes + start, count: Int(offsets[unchecked: row &+ 1]) &- start)
    }

    static func isEqual(_ text: Bytes, _ other: [UInt8]) -> Bool {
        other.withUnsafeBufferPointer { other in
            guard text.count == other.count, let a = text.baseAddress, let b = other.baseAddress else {
                return text.isEmpty && other.isEmpty
            }
            return memcmp(a, b, other.count) == 0
        }
    }

    /// A function from text to a type with a fixed size.
    @inline(__always)
    static func measure<R: FixedWidthValue>(
        _ name: String, _ result: DataType, _ documentation: String, _ row: @escaping @Sendable (Bytes) -> R
    ) -> ScalarFunction {
        ScalarFunction(name, [.text], result, documentation) { arguments, count, _, _ in
            arguments[0].withText { offsets, bytes in
                Column(type: result, count: count) { (out: UnsafeMutableBufferPointer<R>) in
                    for i in 0..<count { out[unchecked: i] = row(slice(offsets, bytes, i)) }
                }
            }
        }
    }

    /// A function from two texts to a type with a fixed size. It may fail.
    @inline(__always)
    static func measure2<R: FixedWidthValue>(
        _ name: String, _ result: DataType, _ documentation: String,
        _ row: @escaping @Sendable (Bytes, Bytes) throws(RowFailure) -> R
    ) -> ScalarFunction {
        ScalarFunction(name, [.text, .text], result, documentation) { arguments, count, validity, errors in
            arguments[0].withText { aOffsets, aBytes in
                arguments[1].withText { bOffsets, bBytes in
                    Kernels.rows(result, count, validity, &errors) { i throws(RowFailure) -> R in
                        try row(slice(aOffsets, aBytes, i), slice(bOffsets, bBytes, i))
                    }
                }
            }
        }
    }

    /// A condition on two texts.
    @inline(__always)
    static func predicate2(
        _ name: String, _ documentation: String, _ row: @escaping @Sendable (Bytes, Bytes) throws(RowFailure) -> Bool
    ) -> ScalarFunction {
        measure2(name, .boolean, documentation) { (a, b) throws(RowFailure) -> UInt8 in try row(a, b) ? 1 : 0 }
    }

    /// A function of one text to text.
    @inline(__always)
    static func text1(
        _ name: String, _ documentation: String,
        _ row: @escaping @Sendable (Bytes, inout TextWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, [.text], .text, documentation) { arguments, count, validity, errors in
            arguments[0].withText { offsets, bytes in
                rows(count, validity, Int(offsets[count]), &errors) { (i, out) throws(RowFailure) in
                    try row(slice(offsets, bytes, i), &out)
                }
            }
        }
    }

    /// A function of two texts to text.
    @inline(__always)
    static func text2(
        _ name: String, _ documentation: String,
        _ row: @escaping @Sendable (Bytes, Bytes, inout TextWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, [.text, .text], .text, documentation) { arguments, count, validity, errors in
            arguments[0].withText { aOffsets, aBytes in
                arguments[1].withText { bOffsets, bBytes in
                    rows(count, validity, Int(aOffsets[count]) + Int(bOffsets[count]), &errors) {
                        (i, out) throws(RowFailure) in
                        try row(slice(aOffsets, aBytes, i), slice(bOffsets, bBytes, i), &out)
                    }
                }
            }
        }
    }

    /// A function of a text and an integer to text.
    @inline(__always)
    static func textInteger(
        _ name: String, _ documentation: String,
        _ row: @escaping @Sendable (Bytes, Int, inout TextWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, [.text, .integer], .text, documentation) { arguments, count, validity, errors in
            arguments[0].withText { offsets, bytes in
                arguments[1].withValues(as: Int32.self) { numbers in
                    rows(count, validity, Int(offsets[count]), &errors) { (i, out) throws(RowFailure) in
                        try row(slice(offsets, bytes, i), Int(numbers[i]), &out)
                    }
                }
            }
        }
    }

    /// A function of three texts to text.
    static func text3(
        _ name: String, _ documentation: String,
        _ row: @escaping @Sendable (Bytes, Bytes, Bytes, inout TextWriter) throws(RowFailure) -> Void
    ) -> ScalarFunction {
        ScalarFunction(name, [.text, .text, .text], .text, documentation) { arguments, count, validity, errors in
            arguments[0].withText { aOffsets, aBytes in
                arguments[1].withText { bOffsets, bBytes in
                    arguments[2].withText { cOffsets, cBytes in
                        rows(count, validity, Int(aOffsets[count]), &errors) { (i, out) throws(RowFailure) in
                            try row(
                                slice(aOffsets, aBytes, i), slice(bOffsets, bBytes, i), slice(cOffsets, cBytes, i), &out
                            )
                        }
                    }
                }
            }
        }
    }

    /// Builds a text column by calling `row` for each row that `validity` does not mark as NULL. Failures are appended
    /// to `errors`. Failed and NULL rows are empty.
    @inline(__always)
    static func rows(
        _ count: Int, _ validity: Validity?, _ expected: Int, type: DataType = .text, _ errors: inout [RowError],
        _ row: (Int, inout TextWriter) throws(RowFailure) -> Void
    ) -> Column {
        var writer = TextWriter(count: count, expected: expected)
        var work = LongWork.Meter()
        for i in 0..<count {
            if let validity, !validity.isValid(i) {
                writer.endRow()
                continue
            }
            do throws(RowFailure) {
                try work.spend(LongWork.Meter.row)
                try row(i, &writer)
                if writer.rowByteCount > bytesMax || writer.isFull { throw RowFailure.textTooLong }
            } catch {
                errors.append(RowError(row: i, error))
                writer.discardRow()
            }
            writer.endRow()
        }
        return writer.finish(type: type)
    }
}

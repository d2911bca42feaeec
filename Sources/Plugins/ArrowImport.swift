internal import CPlugin
internal import Dataflow

/// Converts an Arrow array that a plug-in has made to columns. The columns share the array's memory where they can, and
/// the array is released with the last of them.
///
/// The import checks all that can be checked, so that no operator ever sees a value that is invalid for its type.
final class ArrowImport {
    private var root: ArrowArray

    /// Takes ownership of the array.
    init(_ array: ArrowArray) { root = array }

    deinit { if let release = root.release { release(&root) } }

    /// Returns the array as one column. A row whose value is invalid for the type is added to `errors`, and becomes
    /// NULL.
    func column(_ type: DataType, _ errors: inout [RowError]) throws(RowFailure) -> Column {
        try column(root, 0..<Self.rows(of: root).count, type, &errors)
    }

    /// The children of a struct array.
    func columns(_ types: [DataType], _ errors: inout [RowError]) throws(RowFailure) -> [Column] {
        var columns: [Column] = []
        for (child, type) in zip(try Self.children(of: root, count: types.count), types) {
            columns.append(try column(child, Self.rows(of: root), type, &errors))
        }
        return columns
    }

    private static func malformed(_ reason: String) -> RowFailure {
        RowFailure(.externalRoutineException, "its result is not the Arrow array that it has declared: \(reason)")
    }

    private static func rows(of array: ArrowArray) throws(RowFailure) -> Range<Int> {
        let sizes: Range<Int64> = 0..<Int64(Int32.max)
        guard array.release != nil else { throw malformed("there is none") }
        guard sizes.contains(array.length), sizes.contains(array.offset), array.dictionary == nil else {
            throw malformed("it has a dictionary, or a wrong length or offset")
        }
        return Int(array.offset)..<Int(array.offset + array.length)
    }

    private static func children(of array: ArrowArray, count: Int) throws(RowFailure) -> [ArrowArray] {
        let found: [ArrowArray] = (0..<count).compactMap {
            array.n_children == count ? array.children?[$0]?.pointee : nil
        }
        guard found.count == count else { throw malformed("it has \(array.n_children) children, not \(count)") }
        return found
    }

    /// Converts the rows `wanted`, which are counted from the array's own offset.
    private func column(_ array: ArrowArray, _ wanted: Range<Int>, _ type: DataType, _ errors: inout [RowError])
        throws(RowFailure) -> Column
    {
        let own: Range<Int> = try Self.rows(of: array)
        guard wanted.upperBound <= own.count else { throw Self.malformed("a child is too short") }
        let (first, count): (Int, Int) = (own.lowerBound + wanted.lowerBound, wanted.count)
        guard count > 0 else { return Column(nulls: 0, of: type) }
        let form: ArrowForm = ArrowForm(type)
        let buffers: Int = ["u", "z"].contains(ArrowForm.format(of: type)) ? 3 : 2
        guard array.n_buffers == buffers, let values: UnsafeRawPointer = array.buffers?[1] else {
            throw Self.malformed("a column of type \(type.name) needs \(buffers) buffers")
        }
        func bit(_ bits: UnsafeRawPointer, _ row: Int) -> Bool {
            bits.load(fromByteOffset: (first + row) >> 3, as: UInt8.self) >> UInt8((first + row) & 7) & 1 == 1
        }
        let validity: Validity? =
            array.null_count == 0 ? nil : array.buffers[0].map { bits in Validity(count: count) { bit(bits, $0) } }
        func fixed() -> Column {
            let stride: Int = type.storage.stride
            return Column(
                type: type, count: count, validity: validity,
                values: buffer(values + first * stride, count * stride, alignment: min(stride, 8)), bytes: nil)
        }
        switch form {
        case .plain: return Self.inRange(fixed(), &errors)
        case .uuid:
            return fixed().mapped { (id: UUIDValue) in UUIDValue(high: id.high.bigEndian, low: id.low.bigEndian) }
        case .interval:
            return fixed().mapped { (span: Interval) in
                Interval(months: span.months, days: span.days, microseconds: span.microseconds / 1_000)
            }
        case .bits:
            return Column(type: type, count: count, validity: validity) { (out: UnsafeMutableBufferPointer<UInt8>) in
                for row in 0..<count { out[row] = bit(values, row) ? 1 : 0 }
            }
        case .bytes, .text, .list:
            let offsets: ColumnBuffer = buffer(values + first * 4, (count + 1) * 4, alignment: 4)
            let ends: UnsafeBufferPointer<Int32> = UnsafeBufferPointer(
                start: offsets.base.assumingMemoryBound(to: Int32.self), count: count + 1)
            defer { withExtendedLifetime(offsets) {} }
            guard ends[0] >= 0, (0..<count).allSatisfy({ ends[$0] <= ends[$0 + 1] }) else {
                throw Self.malformed("its offsets do not ascend")
            }
            if case .list(let element) = form { return try lists(array, element, ends, validity, &errors) }
            guard array.buffers[2] != nil || ends[count] == 0 else { throw Self.malformed("its bytes are missing") }
            let bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: array.buffers[2], count: Int(ends[count]))
            if case .bytes = form, validity == nil, ends[0] == 0, let start: UnsafeRawPointer = bytes.baseAddress,
                type == .bytea || bytes.reduce(0, { $0 | $1 | ($1 &- 1) }) < 0x80
            {
                return Column(
                    type: type, count: count, validity: nil, values: offsets,
                    bytes: buffer(start, bytes.count, alignment: 1))
            }
            return Self.parsed(bytes, type, ends, validity, &errors)
        }
    }

    private func buffer(_ start: UnsafeRawPointer, _ size: Int, alignment: Int) -> ColumnBuffer {
        if Int(bitPattern: start) % alignment == 0 {
            return ColumnBuffer(UnsafeMutableRawPointer(mutating: start), capacity: size, owner: self)
        }
        let copy: ColumnBuffer = ColumnBuffer(capacity: size)
        copy.base.copyMemory(from: start, byteCount: size)
        return copy
    }

    private static func inRange(_ column: Column, _ errors: inout [RowError]) -> Column {
        func checked<Value: FixedWidthValue>(_ fits: (Value) -> Bool) -> Column {
            column.withValues(as: Value.self) { values in
                if values.allSatisfy(fits) { return column }
                for row in values.indices where !column.isNull(row) && !fits(values[row]) {
                    errors.append(
                        RowError(row: row, code: .datetimeFieldOverflow, message: "\(column.type.name) out of range"))
                }
                return column.masked(by: Validity(count: values.count) { fits(values[$0]) })
            }
        }
        return switch column.type {
        case .date:
            checked { (day: Int32) in day >= DateValue.earliest && day <= DateValue.latest || !DateValue.isFinite(day) }
        case .time: checked { (time: Int64) in time >= 0 && time <= Timestamp.microsecondsPerDay }
        case .timestamp, .timestamptz: checked { (time: Int64) in time >= Calendar.earliest || time == .min }
        default: column
        }
    }

    private static func parsed(
        _ bytes: UnsafeRawBufferPointer, _ type: DataType, _ ends: UnsafeBufferPointer<Int32>, _ validity: Validity?,
        _ errors: inout [RowError]
    ) -> Column {
        let builder: ColumnBuilder = ColumnBuilder(type: type, capacity: ends.count - 1)
        for row in 0..<ends.count - 1 {
            guard validity?.isValid(row) != false else {
                builder.appendNull()
                continue
            }
            let text: UnsafeBufferPointer<UInt8> = ValueBytes.text(
                UnsafeRawBufferPointer(rebasing: bytes[Int(ends[row])..<Int(ends[row + 1])]))
            do throws(RowError) {
                guard type == .bytea || !text.contains(0) && String(validating: text, as: UTF8.self) != nil else {
                    throw RowError(
                        row: row, code: .characterNotInRepertoire, message: "a text is not UTF-8, or has a byte 0")
                }
                if case .bytes = ArrowForm(type) {
                    builder.append(utf8: text)
                } else {
                    builder.append(try TextFormat.parse(text, as: type))
                }
            } catch {
                errors.append(RowError(row: row, code: error.code, message: error.message))
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    private func lists(
        _ array: ArrowArray, _ element: DataType, _ ends: UnsafeBufferPointer<Int32>, _ validity: Validity?,
        _ errors: inout [RowError]
    ) throws(RowFailure) -> Column {
        var wrong: [RowError] = []
        let elements: Column = try column(
            Self.children(of: array, count: 1)[0], 0..<Int(ends[ends.count - 1]), element, &wrong)
        let builder: ColumnBuilder = ColumnBuilder(type: .array(of: element), capacity: ends.count - 1)
        var writer: ArrayBytes.Writer = ArrayBytes.Writer(element: element)
        for row in 0..<ends.count - 1 {
            let places: Range<Int> = Int(ends[row])..<Int(ends[row + 1])
            var error: RowError? = wrong.first { places.contains($0.row) }
            if places.count > ArrayBytes.countMax {
                error = RowError(row: row, code: .programLimitExceeded, message: "an array has too many elements")
            }
            guard validity?.isValid(row) != false, error == nil else {
                error?.row = row
                if let error, validity?.isValid(row) != false { errors.append(error) }
                builder.appendNull()
                continue
            }
            for place in places {
                if elements.isNull(place) { writer.append(nil) } else { elements.withRaw(place) { writer.append($0) } }
            }
            writer.finish().withUnsafeBufferPointer { builder.append(utf8: $0) }
        }
        return builder.finish()
    }
}

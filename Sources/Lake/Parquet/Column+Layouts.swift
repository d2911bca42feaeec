package import Dataflow

// Dataprism stores each SQL array as one packed value, but Arrow and Parquet keep the elements of all rows in one flat
// column, with offsets that say where each row begins. `Lists` converts between these two layouts. The file also has
// the small helpers with which the Parquet and Arrow code copies, maps and iterates over columns, and turns them into
// text.

/// A column of arrays, with all their elements in one column.
struct Lists {
    /// Where each row's elements begin, and where the last row's end. So there is one more offset than there are rows.
    var offsets: [Int32]
    let validity: Validity?
    var elements: Column

    func range(_ row: Int) -> Range<Int> { Int(offsets[row])..<Int(offsets[row + 1]) }

    var column: Column {
        let builder: ColumnBuilder = ColumnBuilder(type: .array(of: elements.type), capacity: offsets.count)
        var (writer, bytes): (ArrayBytes.Writer, [UInt8]) = (ArrayBytes.Writer(element: elements.type), [])
        for row in 0..<offsets.count - 1 {
            guard validity?.isValid(row) != false else {
                builder.appendNull()
                continue
            }
            for place in range(row) { elements.withRaw(place) { writer.append(elements.isNull(place) ? nil : $0) } }
            bytes.removeAll(keepingCapacity: true)
            writer.finish(into: &bytes)
            bytes.withUnsafeBytes { builder.append(raw: $0) }
        }
        return builder.finish()
    }
}

extension Lists {
    /// Flattens a column of arrays.
    ///
    /// - Parameter shaped: gets the rows whose arrays have dimensions or bounds, which the flat layout loses.
    init(_ column: Column, shaped: inout Set<Int>) {
        let builder: ColumnBuilder = ColumnBuilder(type: column.type.element ?? column.type)
        var offsets: [Int32] = [0]
        column.forEachValue { row, raw in
            if let array: ArrayBytes = raw.map({ ArrayBytes($0, element: builder.type) }) {
                if array.hasShape { shaped.insert(row) }
                for index in 0..<array.count { builder.append(raw: array.raw(index)) }
            }
            offsets.append(Int32(builder.count))
        }
        self.init(offsets: offsets, validity: column.validity, elements: builder.finish())
    }

    init(_ column: Column) {
        var shaped: Set<Int> = []
        self.init(column, shaped: &shaped)
    }
}

extension Column {
    /// Returns a column with the text of each value. `finish` may edit each text before it is stored.
    package func texts(finish: (inout [UInt8]) -> Void = { _ in }) -> Column {
        let builder = ColumnBuilder(type: .text, capacity: count)
        var text: [UInt8] = []
        forEachValue { _, raw in
            guard let raw else { return builder.appendNull() }
            text.removeAll(keepingCapacity: true)
            TextFormat.append(type, raw, to: &text)
            finish(&text)
            text.withUnsafeBufferPointer(builder.append(utf8:))
        }
        return builder.finish()
    }

    /// The same memory as another type with the same layout.
    func retyped(_ type: DataType) -> Column {
        Column(type: type, count: count, validity: validity, values: values, bytes: bytes)
    }

    @inline(__always)
    func mapped<From: FixedWidthValue, To: FixedWidthValue>(to type: DataType, _ convert: (From) -> To) -> Column {
        withValues(as: From.self) { source in
            Column(type: type, count: count, validity: validity) { (target: UnsafeMutableBufferPointer<To>) in
                for row in 0..<source.count { target[row] = convert(source[row]) }
            }
        }
    }

    /// Passes on the bytes of each row, or nil for NULL.
    @inline(__always)
    func forEachValue(_ body: (Int, UnsafeRawBufferPointer?) -> Void) {
        guard bytes != nil else {
            for row in 0..<count { withRaw(row) { body(row, isNull(row) ? nil : $0) } }
            return
        }
        withText { offsets, bytes in
            for row in 0..<count {
                let size: Int = Int(offsets[row + 1] - offsets[row])
                body(
                    row,
                    size == 0 && isNull(row)
                        ? nil : UnsafeRawBufferPointer(start: bytes + Int(offsets[row]), count: size))
            }
        }
    }

    /// A copy of consecutive rows.
    func copy(_ rows: Range<Int>) -> Column {
        let valid: Validity? = validity.map { all in Validity(count: rows.count) { all.isValid(rows.lowerBound &+ $0) }
        }
        func part(_ buffer: ColumnBuffer, _ start: Int, _ size: Int) -> ColumnBuffer {
            let made: ColumnBuffer = ColumnBuffer(capacity: size)
            withExtendedLifetime(buffer) { made.base.copyMemory(from: buffer.base + start, byteCount: size) }
            return made
        }
        guard let bytes else {
            let own: ColumnBuffer = part(
                values, rows.lowerBound * type.storage.stride, rows.count * type.storage.stride)
            return Column(type: type, count: rows.count, validity: valid, values: own, bytes: nil, wides: wides)
        }
        let ends: ColumnBuffer = part(values, 4 * rows.lowerBound, 4 * rows.count + 4)
        let offsets: UnsafeMutablePointer<UInt32> = ends.base.assumingMemoryBound(to: UInt32.self)
        let first: UInt32 = offsets[0]
        for row in 0..<rows.count + 1 { offsets[row] &-= first }
        return Column(
            type: type, count: rows.count, validity: valid, values: ends,
            bytes: part(bytes, Int(first), Int(offsets[rows.count])))
    }
}

internal import CPlugin
internal import Dataflow
internal import Lake

// Passes Dataprism's columns to plug-ins, which take their input as arrays of Arrow's C data interface.

/// A column that a plug-in gets.
struct ArrowInput {
    var column: Column
    /// If each row is a list of the column's values, the index at which each list ends. Otherwise nil.
    var ends: [Int]?

    init(_ column: Column, ends: [Int]? = nil) { (self.column, self.ends) = (column, ends) }

    /// Returns this input with only the given rows, which must be in ascending order.
    func keeping(_ rows: [Int32]) -> ArrowInput {
        guard let ends else { return ArrowInput(rows.withUnsafeBufferPointer { column.gather($0) }) }
        var (elements, kept): ([Int32], [Int]) = ([], [])
        for row in rows {
            elements += Int32(row == 0 ? 0 : ends[Int(row) - 1])..<Int32(ends[Int(row)])
            kept.append(elements.count)
        }
        return ArrowInput(elements.withUnsafeBufferPointer { column.gather($0) }, ends: kept)
    }
}

/// Converts columns to Arrow arrays for a plug-in. An array shares its column's memory if both have the same layout.
enum ArrowExport {
    /// Returns the inputs as one struct array. The caller must call its `release`.
    static func batch(_ inputs: [ArrowInput], count: Int) -> ArrowArray {
        let children: [ArrowArray] = inputs.map { input in
            input.ends.map { list(of: input.column, ends: $0, validity: nil) } ?? array(input.column)
        }
        return array(count: count, validity: nil, [], children: children)
    }

    static func array(_ column: Column) -> ArrowArray {
        func made(_ buffers: ColumnBuffer?...) -> ArrowArray {
            array(count: column.count, validity: column.validity, buffers)
        }
        switch ArrowForm(column.type) {
        case .plain: return made(column.values)
        case .bytes: return made(column.values, column.bytes)
        case .bits:
            return made(column.withValues(as: UInt8.self) { all in Validity(count: all.count) { all[$0] != 0 } }.words)
        case .uuid:
            return made(
                column.mapped { (id: UUIDValue) in UUIDValue(high: id.high.bigEndian, low: id.low.bigEndian) }.values)
        case .interval: return made(column.mapped(withNanoseconds).values)
        case .text: return array(column.texts())
        case .list(let element):
            let (builder, count): (ColumnBuilder, Int) = (ColumnBuilder(type: element), column.count)
            let ends: [Int] = (0..<count).map { row in
                guard !column.isNull(row) else { return builder.count }
                column.withRaw(row) { raw in
                    let array: ArrayBytes = ArrayBytes(raw, element: element)
                    for index in 0..<array.count { builder.append(raw: array.raw(index)) }
                }
                return builder.count
            }
            return list(of: builder.finish(), ends: ends, validity: column.validity)
        }
    }

    /// Converts an interval's time to nanoseconds, as Arrow needs. A time that is too long for that is moved into the
    /// days.
    private static func withNanoseconds(_ span: Interval) -> Interval {
        let days: Int64 =
            span.microseconds.magnitude > Int64.max / 1_000 ? span.microseconds / Timestamp.microsecondsPerDay : 0
        return Interval(
            months: span.months, days: Int32(clamping: Int64(span.days) + days),
            microseconds: (span.microseconds - days * Timestamp.microsecondsPerDay) * 1_000)
    }

    private static func list(of elements: Column, ends: [Int], validity: Validity?) -> ArrowArray {
        let offsets: Column = Column(type: .integer, count: ends.count + 1) {
            (out: UnsafeMutableBufferPointer<Int32>) in
            out[0] = 0
            for (row, end) in ends.enumerated() { out[row + 1] = Int32(end) }
        }
        return array(count: ends.count, validity: validity, [offsets.values], children: [array(elements)])
    }

    private static func array(count: Int, validity: Validity?, _ buffers: [ColumnBuffer?], children: [ArrowArray] = [])
        -> ArrowArray
    {
        let nulls: Int = validity?.nullCount ?? 0
        return array(count: count, nulls: nulls, [nulls == 0 ? nil : validity?.words] + buffers, children: children)
    }

    static func array(count: Int, nulls: Int, _ buffers: [ColumnBuffer?], children: [ArrowArray]) -> ArrowArray {
        let owner: Owner = Owner(buffers, children)
        var array: ArrowArray = ArrowArray()
        (array.length, array.null_count) = (Int64(count), Int64(nulls))
        (array.n_buffers, array.buffers) = (Int64(buffers.count), owner.pointers)
        (array.n_children, array.children) = (Int64(children.count), owner.children.baseAddress)
        array.private_data = Unmanaged.passRetained(owner).toOpaque()
        array.release = { array in
            guard let array else { return }
            Unmanaged<Owner>.fromOpaque(array.pointee.private_data).release()
            array.pointee.release = nil
        }
        return array
    }

    /// Owns the memory that an array points to. A plug-in may move a child array out, so each child has its own owner.
    private final class Owner {
        private let buffers: [ColumnBuffer?]
        let pointers: UnsafeMutablePointer<UnsafeRawPointer?> = .allocate(capacity: 3)
        let children: UnsafeMutableBufferPointer<UnsafeMutablePointer<ArrowArray>?>

        init(_ buffers: [ColumnBuffer?], _ arrays: [ArrowArray]) {
            (self.buffers, children) = (buffers, .allocate(capacity: arrays.count))
            for (place, buffer) in buffers.enumerated() { pointers[place] = UnsafeRawPointer(buffer?.base) }
            for (place, array) in arrays.enumerated() {
                children[place] = .allocate(capacity: 1)
                children[place]?.initialize(to: array)
            }
        }

        deinit {
            for child in children {
                child?.pointee.release?(child)
                child?.deallocate()
            }
            children.deallocate()
            pointers.deallocate()
        }
    }
}

extension Column {
    /// Maps the values to a column of the same type. `change` is also called for the undefined values of NULL rows.
    func mapped<Value: FixedWidthValue>(_ change: (Value) -> Value) -> Column {
        withValues(as: Value.self) { values in
            Column(type: type, count: count, validity: validity) { (out: UnsafeMutableBufferPointer<Value>) in
                for row in 0..<values.count { out[row] = change(values[row]) }
            }
        }
    }
}

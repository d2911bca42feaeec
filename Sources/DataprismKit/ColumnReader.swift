internal import CPlugin

/// Reads a column that the node passes to a plug-in, in Arrow's memory layout. The reader does not know the column's
/// type: each ``SQLValue`` reads itself from it. The reader is valid only during the node's call.
public struct ColumnReader {
    /// The number of rows.
    public let count: Int
    @usableFromInline let validity: UnsafeRawPointer?
    /// The values, or where each row begins.
    @usableFromInline let values: UnsafeRawPointer?
    @usableFromInline let heap: UnsafeRawPointer?
    private let children: UnsafeRawPointer?

    /// The array's offset must be 0, which holds for all arrays that a node passes.
    init(_ array: ArrowArray) {
        count = Int(array.length)
        validity = array.null_count == 0 ? nil : array.buffers[0]
        values = array.n_buffers > 1 ? array.buffers[1] : nil
        heap = array.n_buffers > 2 ? array.buffers[2] : nil
        children = UnsafeRawPointer(array.children)
    }

    /// A column of a batch, or the elements of all lists.
    @usableFromInline
    func child(_ index: Int) -> ColumnReader {
        ColumnReader(children.unsafelyUnwrapped.assumingMemoryBound(to: UnsafePointer<ArrowArray>.self)[index].pointee)
    }

    @inlinable
    var hasNulls: Bool { validity != nil }

    @inlinable
    func isNull(_ row: Int) -> Bool {
        guard let validity else { return false }
        return validity.load(fromByteOffset: row >> 3, as: UInt8.self) >> UInt8(row & 7) & 1 == 0
    }

    @inlinable
    func bit(_ row: Int) -> Bool {
        values.unsafelyUnwrapped.load(fromByteOffset: row >> 3, as: UInt8.self) >> UInt8(row & 7) & 1 == 1
    }

    @inlinable
    func load<Value: BitwiseCopyable>(_ row: Int) -> Value {
        values.unsafelyUnwrapped.loadUnaligned(fromByteOffset: row &* MemoryLayout<Value>.stride, as: Value.self)
    }

    /// Where a row's bytes or elements are.
    @inlinable
    func places(_ row: Int) -> Range<Int> { Int(load(row) as Int32)..<Int(load(row &+ 1) as Int32) }

    @inlinable
    func bytes(_ row: Int) -> UnsafeRawBufferPointer {
        let places: Range<Int> = places(row)
        return UnsafeRawBufferPointer(start: heap?.advanced(by: places.lowerBound), count: places.count)
    }
}

/// One argument of a ``ColumnFunction``, for all rows of a batch. It reads the node's memory, so do not keep it.
public struct Column<Value: SQLValue>: RandomAccessCollection {
    @usableFromInline let reader: ColumnReader

    init(_ reader: ColumnReader) { self.reader = reader }

    /// Always 0.
    @inlinable
    public var startIndex: Int { 0 }

    /// The number of rows.
    @inlinable
    public var endIndex: Int { reader.count }

    /// The value of a row.
    @inlinable
    public subscript(row: Int) -> Value {
        precondition(row >= 0 && row < reader.count, "the column has no such row")
        return Value(reader, row: row)
    }

    /// Computes a value for each row, in a loop that the compiler can vectorise.
    @inlinable
    public func map<Result>(_ transform: (Value) -> Result) -> [Result] {
        let reader: ColumnReader = reader
        return [Result](unsafeUninitializedCapacity: reader.count) { results, count in
            for row in 0..<reader.count { results.initializeElement(at: row, to: transform(Value(reader, row: row))) }
            count = reader.count
        }
    }
}

/// Builds a multidimensional SQL array by stacking arrays of the same shape, as `ARRAY[ARRAY[1, 2], ARRAY[3, 4]]` does.
/// The extensions below also deal with shapes: one checks that an array can be read as keys and values, and the other
/// turns nested JSON arrays into a SQL array.
package struct ArrayStack {
    /// The number of arrays so far.
    package private(set) var count = 0
    private var shape: ArrayBytes.Shape = []
    private var writer: ArrayBytes.Writer

    package init(element: DataType) { writer = ArrayBytes.Writer(element: element) }

    /// The dimensions of the result.
    package var dimensionCount: Int { count > 0 ? shape.count + 1 : 0 }

    /// Adds an array that is not empty. Returns false if its shape differs from the first one's.
    package mutating func append(_ array: ArrayBytes) -> Bool {
        if count == 0 { shape = array.shape }
        guard array.shape == shape else { return false }
        for index in 0..<array.count { writer.append(array.raw(index)) }
        count += 1
        return true
    }

    package mutating func finish() -> [UInt8] {
        writer.shape = [1..<1 + count] + shape
        return writer.finish()
    }
}

extension ArrayBytes {
    /// Throws unless the array has keys and values in turn, or pairs of a key and a value.
    func checkPairs() throws(RowFailure) {
        if dimensionCount > 2 { throw RowFailure(.arraySubscriptError, "wrong number of array subscripts") }
        if let width = length(of: 2), width != 2 {
            throw RowFailure(.arraySubscriptError, "array must have two columns")
        }
        if count % 2 != 0 { throw RowFailure(.arraySubscriptError, "array must have even number of elements") }
    }
}

extension JSONB {
    /// Reads a JSON array as an array of SQL. If it begins with an array, that makes a further dimension.
    package func array(
        of type: DataType, _ element: (JSONB) throws(RowFailure) -> Datum
    ) throws(RowFailure) -> [UInt8] {
        var writer = ArrayBytes.Writer(element: type)
        var parts = [self]
        while let first = parts.first, first.kind == .array {
            guard parts.allSatisfy({ $0.kind == .array && $0.count == first.count }) else {
                throw RowFailure(
                    .invalidTextRepresentation,
                    "the parts of an array must all be arrays of length \(first.count), as the first is")
            }
            writer.shape.append(1..<1 + first.count)
            parts = parts.flatMap { part in (0..<part.count).map { part.element($0) } }
        }
        if writer.shape.count > ArrayBytes.dimensionsMax { throw .tooManyDimensions(writer.shape.count) }
        for part in parts { writer.append(try element(part)) }
        return writer.finish()
    }
}

/// Reads, compares and writes SQL arrays in the binary form in which a column stores them. An `ArrayBytes` reads one
/// array in place, without copying it, so it is valid only as long as the column. ``Writer`` produces the form.
///
/// The column knows the element type. The bytes are little-endian, unaligned and without padding:
/// - `UInt32`: the count, plus 1 << 31 if an element is NULL.
/// - With several dimensions or a first index other than 1, a `UInt32` with the number of dimensions and one for the
///   length of each, the outermost first. The count then also has 1 << 29.
/// - If a first index is not 1, an `Int32` with the first index of each dimension. The count then also has 1 << 28.
/// - If an element is NULL, one bit for each element, the least significant first, where 1 means a value. These are
///   `(count + 7) / 8` bytes, filled with zeros.
/// - For elements of a fixed size, the values, each with ``DataType/Storage/size`` bytes (zeros for NULL).
/// - For others, a `UInt32` for each element with its end in the following bytes, and then these bytes. This form is
///   also used for numerics if one of them is wide. The count then also has 1 << 30.
package struct ArrayBytes {
    /// The indices of each dimension, the outermost first.
    package typealias Shape = [Range<Int>]

    package let element: DataType
    /// Elements, in all dimensions together.
    package let count: Int
    /// The number of dimensions, which is 0 for an empty array.
    package let dimensionCount: Int
    /// The lengths of the dimensions. This is nil for a one-dimensional array whose first index is 1.
    private let lengths: UnsafeRawPointer?
    /// Whether a dimension's first index is not 1.
    let hasStarts: Bool
    private let validity: UnsafeRawPointer?
    private let values: UnsafeRawPointer
    /// The size of an element in bytes, or 0 if the elements have no fixed size.
    private let size: Int

    private static let nullFlag: UInt32 = 1 << 31
    private static let wideFlag: UInt32 = 1 << 30
    private static let shapeFlag: UInt32 = 1 << 29
    private static let startsFlag: UInt32 = 1 << 28

    /// PostgreSQL has the same limit.
    package static let dimensionsMax = 6

    package init(_ bytes: UnsafeRawBufferPointer, element: DataType) {
        guard var base = bytes.baseAddress else { preconditionFailure("an array has at least its count") }
        self.element = element
        let header = base.loadUnaligned(as: UInt32.self)
        count = Int(header & ~(Self.nullFlag | Self.wideFlag | Self.shapeFlag | Self.startsFlag))
        hasStarts = header & Self.startsFlag != 0
        if header & Self.shapeFlag != 0 {
            dimensionCount = Int(base.loadUnaligned(fromByteOffset: 4, as: UInt32.self))
            lengths = base + 8
            base += 4 + dimensionCount * (hasStarts ? 8 : 4)
        } else {
            dimensionCount = count > 0 ? 1 : 0
            lengths = nil
        }
        let hasNulls = header & Self.nullFlag != 0
        validity = hasNulls ? base + 4 : nil
        values = base + 4 + (hasNulls ? (count + 7) / 8 : 0)
        size = element.storage == .bytes || header & Self.wideFlag != 0 ? 0 : element.storage.size
    }

    package var hasNulls: Bool { validity != nil }

    package var hasSeveralDimensions: Bool { dimensionCount > 1 }

    /// Whether the array stores its ``shape``, because it has several dimensions or a first index other than 1.
    package var hasShape: Bool { lengths != nil }

    /// The length of a dimension. They are counted from 1. nil if there is no such dimension.
    package func length(of dimension: Int) -> Int? {
        guard dimension >= 1, dimension <= dimensionCount else { return nil }
        return lengths.map { Int($0.loadUnaligned(fromByteOffset: (dimension - 1) * 4, as: UInt32.self)) } ?? count
    }

    /// The indices of a dimension. nil if there is no such dimension.
    package func indices(of dimension: Int) -> Range<Int>? {
        guard let length = length(of: dimension) else { return nil }
        guard hasStarts, let lengths else { return 1..<1 + length }
        let start = Int(lengths.loadUnaligned(fromByteOffset: (dimensionCount + dimension - 1) * 4, as: Int32.self))
        return start..<start + length
    }

    /// The first index of the outermost dimension.
    package var start: Int { indices(of: 1)?.lowerBound ?? 1 }

    package var shape: Shape { (0..<dimensionCount).compactMap { indices(of: $0 + 1) } }

    /// How many elements the parts of each dimension have, except for the outermost. Empty for one dimension.
    package var partSizes: [Int] {
        guard hasSeveralDimensions else { return [] }
        let shape = shape.map(\.count)
        return (1..<shape.count).map { shape[$0...].reduce(1, *) }
    }

    /// The elements. With several dimensions, the parts of the outermost one, as arrays.
    package var parts: [Datum] {
        var parts = (0..<count).map { datum($0) }
        guard hasSeveralDimensions else { return parts }
        for length in shape.map(\.count).dropFirst().reversed() {
            parts = stride(from: 0, to: parts.count, by: length).map { .array(Array(parts[$0..<$0 + length]), element) }
        }
        return parts
    }

    package func isNull(_ index: Int) -> Bool {
        guard let validity else { return false }
        return (validity + index >> 3).load(as: UInt8.self) >> UInt8(index & 7) & 1 == 0
    }

    /// The bytes of an element, in the form of ``Column/withRaw(_:_:)``. nil if it is NULL.
    package func raw(_ index: Int) -> UnsafeRawBufferPointer? {
        precondition(index >= 0 && index < count)
        if isNull(index) { return nil }
        if size > 0 { return UnsafeRawBufferPointer(start: values + index * size, count: size) }
        let start = index == 0 ? 0 : Int(values.loadUnaligned(fromByteOffset: (index - 1) * 4, as: UInt32.self))
        let end = Int(values.loadUnaligned(fromByteOffset: index * 4, as: UInt32.self))
        return UnsafeRawBufferPointer(start: values + count * 4 + start, count: end - start)
    }

    package func datum(_ index: Int) -> Datum { raw(index).map { ValueBytes.datum(element, $0) } ?? .null }

    /// Returns −1, 0 or 1 by SQL's order. Arrays are compared element by element, and NULL comes after all values. If
    /// one array is the beginning of the other, it comes first. Of equal elements, fewer dimensions come first, then
    /// shorter ones, then those that begin earlier.
    package static func compare(_ a: ArrayBytes, _ b: ArrayBytes) -> Int {
        for index in 0..<min(a.count, b.count) {
            switch (a.raw(index), b.raw(index)) {
            case (nil, nil): continue
            case (nil, _): return 1
            case (_, nil): return -1
            case (let x?, let y?):
                let order = ValueBytes.compare(a.element, x, y)
                if order != 0 { return order }
            }
        }
        if a.count != b.count || !a.hasShape && !b.hasShape {
            return (a.count - b.count).signum()
        }
        func numbers(_ shape: Shape) -> [Int] { shape.map(\.count) + shape.map(\.lowerBound) }
        let (x, y) = (numbers(a.shape), numbers(b.shape))
        if x.count != y.count { return (x.count - y.count).signum() }
        return x == y ? 0 : x.lexicographicallyPrecedes(y) ? -1 : 1
    }

    /// The most elements of an array. PostgreSQL's limit depends on memory and is about 134 million.
    package static let countMax = 1 << 24

    /// Writes arrays one after another, and reuses its memory.
    package struct Writer {
        package let element: DataType
        /// The shape of the present array. It may stay empty for one dimension that begins at 1.
        package var shape: Shape = []
        private var values: [UInt8] = []
        private var ends: [UInt32] = []
        private var valid: [Bool] = []
        private var hasNulls = false
        /// Whether an element is a "wide" numeric: one with too many digits for the fixed size of a ``Decimal``.
        private var hasWides = false

        package init(element: DataType) { self.element = element }

        package var count: Int { valid.count }

        /// Appends an element by its bytes. nil stands for NULL.
        package mutating func append(_ raw: UnsafeRawBufferPointer?) {
            if let raw {
                // All NaNs become the same one, so that equal arrays have equal bytes.
                if element == .double, ValueBytes.load(raw, as: Double.self).isNaN {
                    withUnsafeBytes(of: Double.nan) { values.append(contentsOf: $0) }
                } else if element == .real, ValueBytes.load(raw, as: Float.self).isNaN {
                    withUnsafeBytes(of: Float.nan) { values.append(contentsOf: $0) }
                } else if element == .numeric {
                    let whole = ValueBytes.whole(raw)
                    if whole.count > element.storage.size, !hasWides {
                        hasWides = true
                        ends = valid.indices.map { UInt32(($0 + 1) * element.storage.size) }
                    }
                    values.append(contentsOf: whole)
                } else {
                    values.append(contentsOf: raw)
                }
            } else {
                hasNulls = true
                if element.storage != .bytes {
                    values.append(contentsOf: repeatElement(0, count: element.storage.size))
                }
            }
            valid.append(raw != nil)
            if element.storage == .bytes || hasWides { ends.append(UInt32(values.count)) }
        }

        package mutating func append(_ datum: Datum) {
            if datum.isNull { return append(nil) }
            ValueBytes.withRaw(of: datum) { append($0) }
        }

        /// Appends the array's bytes and starts the next array.
        package mutating func finish(into bytes: inout [UInt8]) {
            let hasStarts = !valid.isEmpty && shape.contains { $0.lowerBound != 1 }
            let hasShape = hasStarts || shape.count > 1 && !valid.isEmpty
            let header =
                UInt32(valid.count) | (hasNulls ? ArrayBytes.nullFlag : 0) | (hasWides ? ArrayBytes.wideFlag : 0)
                | (hasShape ? ArrayBytes.shapeFlag : 0) | (hasStarts ? ArrayBytes.startsFlag : 0)
            withUnsafeBytes(of: header.littleEndian) { bytes.append(contentsOf: $0) }
            if hasShape {
                let starts = hasStarts ? shape.map(\.lowerBound) : []
                for number in [shape.count] + shape.map(\.count) + starts {
                    withUnsafeBytes(of: Int32(number).littleEndian) { bytes.append(contentsOf: $0) }
                }
            }
            if !shape.isEmpty { shape = [] }
            if hasNulls {
                for start in stride(from: 0, to: valid.count, by: 8) {
                    var bits: UInt8 = 0
                    for index in start..<min(start + 8, valid.count) where valid[index] {
                        bits |= 1 << UInt8(index - start)
                    }
                    bytes.append(bits)
                }
            }
            ends.withUnsafeBytes { bytes.append(contentsOf: $0) }
            bytes.append(contentsOf: values)
            values.removeAll(keepingCapacity: true)
            ends.removeAll(keepingCapacity: true)
            valid.removeAll(keepingCapacity: true)
            hasNulls = false
            hasWides = false
        }

        package mutating func finish() -> [UInt8] {
            var bytes: [UInt8] = []
            finish(into: &bytes)
            return bytes
        }
    }
}

extension RowFailure {
    package static func tooManyDimensions(_ count: Int) -> RowFailure {
        RowFailure(
            .programLimitExceeded,
            "number of array dimensions (\(count)) exceeds the maximum allowed (\(ArrayBytes.dimensionsMax))")
    }
}

extension ArrayBytes {
    /// Returns the indices of a dimension. Throws unless `start` and `start + count` fit into an `Int32`.
    package static func indices(from start: Int, count: Int) throws(RowFailure) -> Range<Int> {
        guard Int32(exactly: start) != nil, start + count <= Int32.max else {
            throw RowFailure(.programLimitExceeded, "array lower bound is too large: \(start)")
        }
        return start..<start + count
    }
}

/// Reads, compares and writes SQL ranges, such as the `int4range` `[1,5)`, in the binary form in which a column stores
/// them. A `RangeBytes` reads one range in place, without copying it, so it is valid only as long as the column.
///
/// The first byte is the sum of the flags in `Mark`. Unless the range is empty, an array of its two bounds follows
/// (``ArrayBytes``). A missing bound is NULL. Ranges of integers and dates are always stored as `[a,b)`, so that equal
/// ranges have equal bytes.
package struct RangeBytes {
    package struct Bound {
        /// nil if there is no bound on this side.
        package var value: UnsafeRawBufferPointer?
        package var isInclusive: Bool
        var isLower: Bool

        package init(value: UnsafeRawBufferPointer?, isInclusive: Bool, isLower: Bool) {
            (self.value, self.isInclusive, self.isLower) = (value, isInclusive, isLower)
        }

        /// The bound of the range that begins where this one ends, or ends where this one begins.
        package var opposite: Bound { Bound(value: value, isInclusive: !isInclusive, isLower: !isLower) }
    }

    private enum Mark {
        static let empty: UInt8 = 1
        static let lowerInclusive: UInt8 = 2
        static let upperInclusive: UInt8 = 4
    }

    /// The bounds' type.
    package let type: DataType
    package let isEmpty: Bool
    package let lower: Bound
    package let upper: Bound

    package init(_ raw: UnsafeRawBufferPointer, of type: DataType) {
        self.type = type
        let marks = raw[0]
        isEmpty = marks & Mark.empty != 0
        let values = isEmpty ? nil : ArrayBytes(Self.bounds(raw), element: type)
        lower = Bound(value: values?.raw(0), isInclusive: marks & Mark.lowerInclusive != 0, isLower: true)
        upper = Bound(value: values?.raw(1), isInclusive: marks & Mark.upperInclusive != 0, isLower: false)
    }

    /// The array that holds the bounds of a range that is not empty.
    package static func bounds(_ raw: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: raw[1...])
    }

    // MARK: order

    /// Compares two bounds, which may also be a lower and an upper one. Returns −1, 0 or 1.
    package func order(_ a: Bound, _ b: Bound) -> Int { Self.order(a, b, type) }

    package static func order(_ a: Bound, _ b: Bound, _ type: DataType) -> Int {
        switch (a.value, b.value) {
        case (nil, nil): return a.isLower == b.isLower ? 0 : a.isLower ? -1 : 1
        case (nil, _): return a.isLower ? -1 : 1
        case (_, nil): return b.isLower ? 1 : -1
        case (let x?, let y?):
            let order = ValueBytes.compare(type, x, y)
            if order != 0 { return order }
            // A lower bound that is not included is just above its value, and such an upper bound is just below it.
            func side(_ bound: Bound) -> Int { bound.isInclusive ? 0 : bound.isLower ? 1 : -1 }
            return (side(a) - side(b)).signum()
        }
    }

    /// Returns −1, 0 or 1 by SQL's order: the empty range first, then by the lower bound, then by the upper one.
    package static func compare(_ a: RangeBytes, _ b: RangeBytes) -> Int {
        if a.isEmpty || b.isEmpty { return a.isEmpty == b.isEmpty ? 0 : a.isEmpty ? -1 : 1 }
        let order = a.order(a.lower, b.lower)
        return order != 0 ? order : a.order(a.upper, b.upper)
    }

    // MARK: writing

    /// Writes one range after another, and reuses its memory.
    package struct Writer {
        package let type: DataType
        package private(set) var bytes: [UInt8] = []
        private var bounds: ArrayBytes.Writer

        package init(of type: DataType) {
            self.type = type
            bounds = ArrayBytes.Writer(element: type)
        }

        package mutating func setEmpty() {
            bytes.removeAll(keepingCapacity: true)
            bytes.append(Mark.empty)
        }

        package mutating func set(_ lower: Bound, _ upper: Bound) throws(RowFailure) {
            if let low = lower.value, let high = upper.value {
                let order = ValueBytes.compare(type, low, high)
                if order > 0 {
                    throw RowFailure(
                        .dataException, "range lower bound must be less than or equal to range upper bound")
                }
                if order == 0, !lower.isInclusive || !upper.isInclusive { return setEmpty() }
            }
            // Integers and dates are stored as `[a,b)`: `(3,5]` becomes `[4,6)`.
            let first = lower.isInclusive ? nil : try next(lower.value)
            let last = upper.isInclusive ? try next(upper.value) : nil
            if let low = first ?? whole(lower.value), let high = last ?? whole(upper.value),
                first != nil || last != nil,
                low >= high
            {
                return setEmpty()
            }
            var marks: UInt8 = 0
            if lower.value != nil, lower.isInclusive || first != nil { marks |= Mark.lowerInclusive }
            if upper.value != nil, upper.isInclusive, last == nil { marks |= Mark.upperInclusive }
            bytes.removeAll(keepingCapacity: true)
            bytes.append(marks)
            append(first, lower.value)
            append(last, upper.value)
            bounds.finish(into: &bytes)
        }

        private mutating func append(_ whole: Int64?, _ value: UnsafeRawBufferPointer?) {
            guard let whole else { return bounds.append(value) }
            if type == .bigint {
                withUnsafeBytes(of: whole) { bounds.append($0) }
            } else {
                withUnsafeBytes(of: Int32(truncatingIfNeeded: whole)) { bounds.append($0) }
            }
        }

        /// The value as an integer, for types of which each value has a next one. nil for other types.
        private func whole(_ value: UnsafeRawBufferPointer?) -> Int64? {
            guard let value else { return nil }
            switch type {
            case .integer, .date: return Int64(ValueBytes.load(value, as: Int32.self))
            case .bigint: return ValueBytes.load(value, as: Int64.self)
            default: return nil
            }
        }

        private func next(_ value: UnsafeRawBufferPointer?) throws(RowFailure) -> Int64? {
            guard let whole = whole(value) else { return nil }
            switch type {
            case .date:
                if !DateValue.isFinite(Int32(truncatingIfNeeded: whole)) { return nil }
                if whole >= Int64(DateValue.latest) { throw RowFailure(.datetimeFieldOverflow, "date out of range") }
            case .integer: if whole == Int64(Int32.max) { throw .outOfRange(type) }
            default: if whole == .max { throw .outOfRange(type) }
            }
            return whole + 1
        }
    }
}

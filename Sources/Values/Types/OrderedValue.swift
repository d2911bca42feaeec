/// SQL calls some values equal although they print differently, such as `1.0` and `1.00`, or `0.0` and `-0.0`. When a
/// result shows one of several equal values, as `min` does, the choice must not depend on the order in which the rows
/// arrived. So each fixed-width type has two comparisons here: SQL's order, and an order of "encodings" that breaks
/// such ties.
package protocol OrderedValue: FixedWidthValue {
    /// −1, 0 or 1 by SQL's order.
    static func order(_ a: Self, _ b: Self) -> Int

    /// Returns −1, 0 or 1 for two values that ``order(_:_:)`` calls equal. Among equal values, a result shows the one
    /// that is least in this order.
    static func encodingOrder(_ a: Self, _ b: Self) -> Int
}

extension OrderedValue {
    /// SQL's order first, then the encoding.
    @inline(__always)
    package static func exactOrder(_ a: Self, _ b: Self) -> Int {
        let byValue = order(a, b)
        return byValue != 0 ? byValue : encodingOrder(a, b)
    }
}

extension OrderedValue where Self: FixedWidthInteger {
    @inline(__always)
    package static func order(_ a: Self, _ b: Self) -> Int { a < b ? -1 : a > b ? 1 : 0 }

    @inline(__always)
    package static func encodingOrder(_ a: Self, _ b: Self) -> Int { 0 }
}

extension UInt8: OrderedValue {}
extension Int16: OrderedValue {}
extension Int32: OrderedValue {}
extension Int64: OrderedValue {}

extension UUIDValue: OrderedValue {
    package static func order(_ a: UUIDValue, _ b: UUIDValue) -> Int { a < b ? -1 : b < a ? 1 : 0 }
    package static func encodingOrder(_ a: UUIDValue, _ b: UUIDValue) -> Int { 0 }
}

extension Float: OrderedValue {
    package static func order(_ a: Float, _ b: Float) -> Int { RowOrder.compare(a, b) }

    /// 0.0 comes before −0.0.
    package static func encodingOrder(_ a: Float, _ b: Float) -> Int {
        a.isNaN ? 0 : (a.sign == .minus ? 1 : 0) - (b.sign == .minus ? 1 : 0)
    }
}

extension Double: OrderedValue {
    package static func order(_ a: Double, _ b: Double) -> Int { RowOrder.compare(a, b) }

    /// 0.0 comes before −0.0.
    package static func encodingOrder(_ a: Double, _ b: Double) -> Int {
        a.isNaN ? 0 : (a.sign == .minus ? 1 : 0) - (b.sign == .minus ? 1 : 0)
    }
}

extension Decimal: OrderedValue {
    package static func order(_ a: Decimal, _ b: Decimal) -> Int { compare(a, b) }

    /// Fewer digits after the point come first.
    package static func encodingOrder(_ a: Decimal, _ b: Decimal) -> Int {
        if a.isNarrow, b.isNarrow { return Int((a.scale - b.scale).signum()) }
        return a.isFinite && b.isFinite ? (a.fractionDigits - b.fractionDigits).signum() : 0
    }
}

extension Interval: OrderedValue {
    package static func order(_ a: Interval, _ b: Interval) -> Int { RowOrder.compare(a, b) }

    /// Fewer months come first, then fewer days, then less time.
    package static func encodingOrder(_ a: Interval, _ b: Interval) -> Int {
        if a.months != b.months { return a.months < b.months ? -1 : 1 }
        if a.days != b.days { return a.days < b.days ? -1 : 1 }
        return a.microseconds < b.microseconds ? -1 : a.microseconds > b.microseconds ? 1 : 0
    }
}

extension RowOrder {
    /// Compares the encodings of two values that are not NULL and that ``compareValues(_:_:_:_:)`` calls equal.
    package static func compareEncodings(_ a: Column, _ i: Int, _ b: Column, _ j: Int) -> Int {
        guard a.type.hasSeveralEncodings else { return 0 }
        return a.withRaw(i) { x in b.withRaw(j) { ValueBytes.compareEncodings(a.type, x, $0) } }
    }
}

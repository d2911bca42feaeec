/// Tests whether a value of a sort key lies within a given distance of another, for frames such as `RANGE 5 PRECEDING`.
enum RangeOffset {
    /// Whether `a[i] <= b[j] ± offset` (`isUpper`), or `>=`. A sum beyond the type's range is beyond all its values.
    static func isInside(
        _ a: Column, _ i: Int, _ b: Column, _ j: Int, _ offset: Datum, subtracts: Bool, isUpper: Bool, zone: TimeZone?
    ) -> Bool {
        let order: Int
        switch (a.datum(at: i), b.datum(at: j), offset) {
        case (let value, let base, let distance) where a.type == .numeric:
            order = ValueBytes.withRaw(of: value) { value in
                ValueBytes.withRaw(of: base) { base in
                    ValueBytes.withRaw(of: distance) {
                        compare(ValueBytes.load(value), ValueBytes.load(base), ValueBytes.load($0), subtracts)
                    }
                }
            }
        case (.double(let value), .double(let base), .double(let distance)):
            order = compare(value, base, distance, subtracts)
        case (.real(let value), .real(let base), .double(let distance)):
            order = compare(Double(value), Double(base), distance, subtracts)
        case (.timestamp(let value), .timestamp(let base), .interval(let distance)),
            (.timestamptz(let value), .timestamptz(let base), .interval(let distance)):
            guard let result = compare(value, base, distance, subtracts, zone) else { return subtracts != isUpper }
            order = result
        case (.time(let value), .time(let base), .interval(let distance)):
            // Days and months do not change a time of day.
            let step = Int128(distance.microseconds)
            let limit = Int128(base) + (subtracts ? -step : step)
            order = Int128(value) < limit ? -1 : Int128(value) > limit ? 1 : 0
        case (.interval(let value), .interval(let base), .interval(let distance)):
            let limit = base.span + (subtracts ? -distance.span : distance.span)
            order = value.span < limit ? -1 : value.span > limit ? 1 : 0
        case (let value, let base, let distance):
            guard let value = integer(value), let base = integer(base), let distance = integer(distance) else {
                preconditionFailure("no distance between values of type \(a.type.name)")
            }
            let limit = subtracts ? base - distance : base + distance
            order = value < limit ? -1 : value > limit ? 1 : 0
        }
        return isUpper ? order <= 0 : order >= 0
    }

    /// Compares a time with a base that is moved; nil if the sum is out of range.
    private static func compare(
        _ value: Int64, _ base: Int64, _ distance: Interval, _ subtracts: Bool, _ zone: TimeZone?
    ) -> Int? {
        guard base != Timestamp.infinity, base != Timestamp.negativeInfinity else {
            return value < base ? -1 : value > base ? 1 : 0
        }
        guard let moved = subtracts ? distance.negated : distance,
            let limit = zone == nil ? Calendar.add(moved, to: base) : zone?.add(moved, to: base)
        else {
            return nil
        }
        return value < limit ? -1 : value > limit ? 1 : 0
    }

    private static func integer(_ datum: Datum) -> Int128? {
        switch datum {
        case .smallint(let value): Int128(value)
        case .integer(let value): Int128(value)
        case .bigint(let value): Int128(value)
        default: nil
        }
    }

    /// Compares numerics by the same rules as doubles.
    private static func compare(_ value: Decimal, _ base: Decimal, _ distance: Decimal, _ subtracts: Bool) -> Int {
        if base.isNaN || value.isNaN { return Decimal.compare(value, base) }
        if base.isInfinite, distance.isInfinite, (base.mantissa < 0) != subtracts { return 0 }
        return DecimalScratch.scoped { Decimal.compare(value, sumOf: base, subtracts ? distance.negated : distance) }
    }

    /// NaN is above all numbers and equals itself, whatever the offset; an infinite base stays where it is.
    private static func compare(_ value: Double, _ base: Double, _ distance: Double, _ subtracts: Bool) -> Int {
        if base.isNaN || value.isNaN { return RowOrder.compare(value, base) }
        if base.isInfinite, distance.isInfinite, (base < 0) != subtracts { return 0 }
        let limit = subtracts ? base - distance : base + distance
        return RowOrder.compare(value, limit)
    }
}

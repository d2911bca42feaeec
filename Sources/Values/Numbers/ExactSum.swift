/// A view updates `sum(x)` as rows are inserted and deleted. With ordinary doubles, the result would depend on the
/// order of the rows, and a deletion would leave rounding errors behind. This type sums doubles exactly, and rounds
/// only when the sum is read. A value is added with a `weight`: its number of rows, which is negative for a deletion.
///
/// A value is an integer mantissa times a power of two. Each sum keeps one 128-bit integer at an exponent that suits
/// its values. Values that do not fit there exactly go to a wide accumulator that spans all doubles (a fixed-point
/// register over the whole exponent range: U. Kulisch, "Very fast and exact accumulation of products", 2011).
package struct ExactSum {
    /// The integer is kept as two words, since arithmetic on `Int128` in generic code is slow.
    private var low: UInt64 = 0
    private var high: Int64 = 0
    /// The weight of the integer's last bit is 2^exponent; `Int32.min` before the first value.
    private var exponent: Int32 = .min
    /// Most sums need no wide accumulator.
    private var wide: WideAccumulator?

    package init() {}

    package mutating func add(_ value: Double, weight: Int64) {
        let pattern = value.bitPattern
        let biased = Int32(truncatingIfNeeded: pattern >> 52) & 0x7FF
        let shift = UInt32(bitPattern: biased &- 1075 &- exponent)
        // The fast path for ordinary values of similar size. Zero and infinity have no such exponent.
        if shift < 64, biased != 0, biased != 0x7FF {
            let bits = Int64(bitPattern: pattern & (1 << 52 - 1) | 1 << 52)
            let product = (value < 0 ? -bits : bits).multipliedFullWidth(by: weight)
            let places = UInt64(shift)
            let shiftedHigh =
                product.high &<< Int64(places) | Int64(bitPattern: (product.low &>> 1) &>> (63 &- places))
            let (newLow, carry) = low.addingReportingOverflow(product.low &<< places)
            let (sum, first) = high.addingReportingOverflow(shiftedHigh)
            let (newHigh, second) = sum.addingReportingOverflow(carry ? 1 : 0)
            if shiftedHigh &>> Int64(places) == product.high, !first, !second {
                low = newLow
                high = newHigh
                return
            }
        }
        addSlowly(value, weight)
    }

    private var integer: Int128 {
        get { Int128(high) << 64 | Int128(low) }
        set {
            low = UInt64(truncatingIfNeeded: newValue)
            high = Int64(truncatingIfNeeded: newValue >> 64)
        }
    }

    private mutating func addSlowly(_ value: Double, _ weight: Int64) {
        if value == 0 || weight == 0 { return }
        guard value.isFinite else { return changeWide { $0.count(value, weight) } }
        // A value without trailing zero bits fits more often.
        var bits = Int64(value.significandBitPattern)
        var power: Int32 = -1074
        if value.exponentBitPattern != 0 {
            bits |= 1 << 52
            power = Int32(value.exponentBitPattern) - 1075
        }
        let zeros = Int32(bits.trailingZeroBitCount)
        bits >>= Int64(zeros)
        power += zeros
        let product = Int128(value < 0 ? -bits : bits) * Int128(weight)
        if low == 0, high == 0 {
            // Leaves 32 bits below the last bit of this value and 42 above its first. Every double is a multiple of
            // 2^-1074.
            exponent = max(Int32(value.exponent) - 84, -1074)
        } else if power < exponent, let lowered = Self.shifted(integer, by: exponent - power, spare: 16) {
            integer = lowered
            exponent = power
        }
        if power >= exponent, let shifted = Self.shifted(product, by: power - exponent, spare: 0) {
            let (sum, overflow) = integer.addingReportingOverflow(shifted)
            if !overflow {
                integer = sum
                return
            }
        }
        changeWide { $0.add(product, shiftedBy: Int(power) + 1074) }
    }

    /// The value times 2^places, if it fits with `spare` bits left.
    private static func shifted(_ value: Int128, by places: Int32, spare: Int32) -> Int128? {
        guard places + spare < 128 else { return nil }
        let room = Int128(places + spare)
        return (value &<< room) &>> room == value ? value &<< Int128(places) : nil
    }

    private mutating func changeWide(_ body: (WideAccumulator) -> Void) {
        if !isKnownUniquelyReferenced(&wide) { wide = WideAccumulator(copying: wide) }
        if let wide { body(wide) }
    }

    package mutating func pass(_ bytes: inout StateBytes) {
        bytes.pass(&low)
        bytes.pass(&high)
        bytes.pass(&exponent)
        bytes.pass(&wide, empty: WideAccumulator(copying: nil)) { $0.pass(&$1) }
    }

    /// Whether all values are finite but their sum is larger than the largest double.
    package var isOverflow: Bool { special == nil && value.isInfinite }

    /// The sum of the finite values: an integer times a power of two.
    package var exact: (mantissa: BigInteger, exponent: Int) {
        let narrow = exponent == .min ? (BigInteger(), -1074) : (BigInteger(integer), Int(exponent))
        guard let wide else { return narrow }
        return (narrow.0.shiftedLeft(by: narrow.1 + 1074) + wide.integer, -1074)
    }

    /// The sum if some values are not finite; nil if all are.
    package var special: Double? { wide?.special }

    /// The sum rounded to the nearest double, ties to even.
    package var value: Double {
        if wide == nil, exponent > -1000, exponent < 800 { return rounded }
        if exponent == .min, wide == nil { return 0 }
        if let special { return special }
        let total = WideAccumulator(copying: wide)
        if exponent != .min { total.add(integer, shiftedBy: Int(exponent) + 1074) }
        return total.value
    }

    /// The integer times 2^exponent, if that is an ordinary double. Converting its first 64 bits rounds once.
    private var rounded: Double {
        var magnitude = (high: UInt64(bitPattern: high), low: low)
        if high < 0 {
            magnitude.low = 0 &- low
            magnitude.high = ~magnitude.high &+ (low == 0 ? 1 : 0)
        }
        var places = exponent
        if magnitude.high != 0 {
            let zeros = UInt64(magnitude.high.leadingZeroBitCount)
            // The bits below only tell whether the value is exactly half-way.
            let rest: UInt64 = magnitude.low &<< zeros == 0 ? 0 : 1
            magnitude.low = magnitude.high &<< zeros | (magnitude.low &>> 1) &>> (63 &- zeros) | rest
            places += 64 - Int32(zeros)
        }
        let result = Double(magnitude.low) * Double(bitPattern: UInt64(places + 1023) << 52)
        return high < 0 ? -result : result
    }
}

/// A fixed-point integer of 2 304 bits in two's complement, whose last bit weighs 2^−1074, and counts of the values
/// that are not finite.
private final class WideAccumulator {
    /// Least significant first. Every double fits into 2 098 bits; the rest is for carries of 2^64 values and weights.
    private var limbs: [UInt64]
    private var nans: Int64
    private var positiveInfinities: Int64
    private var negativeInfinities: Int64

    /// Copies `other`, or makes an empty accumulator if `other` is nil.
    init(copying other: WideAccumulator?) {
        limbs = other?.limbs ?? [UInt64](repeating: 0, count: 36)
        nans = other?.nans ?? 0
        positiveInfinities = other?.positiveInfinities ?? 0
        negativeInfinities = other?.negativeInfinities ?? 0
    }

    /// Counts a value that is not finite.
    func count(_ value: Double, _ weight: Int64) {
        if value.isNaN {
            nans += weight
        } else if value > 0 {
            positiveInfinities += weight
        } else {
            negativeInfinities += weight
        }
    }

    func pass(_ bytes: inout StateBytes) {
        for index in limbs.indices { bytes.pass(&limbs[index]) }
        bytes.pass(&nans)
        bytes.pass(&positiveInfinities)
        bytes.pass(&negativeInfinities)
    }

    var special: Double? {
        if nans != 0 || positiveInfinities != 0 && negativeInfinities != 0 { return .nan }
        if positiveInfinities != 0 { return .infinity }
        return negativeInfinities != 0 ? -.infinity : nil
    }

    /// The register's value, in units of its last bit.
    var integer: BigInteger { BigInteger(twosComplement: limbs) }

    func add(_ value: Int128, shiftedBy shift: Int) {
        let sign: UInt64 = value < 0 ? .max : 0
        let low = UInt64(truncatingIfNeeded: value)
        let high = UInt64(truncatingIfNeeded: value >> 64)
        let limb = shift / 64
        let bits = UInt64(shift % 64)
        let parts: (UInt64, UInt64, UInt64) =
            bits == 0
            ? (low, high, sign) : (low << bits, high << bits | low >> (64 - bits), sign << bits | high >> (64 - bits))
        var carry: UInt64 = 0
        for index in limb..<limbs.count {
            let part = index == limb ? parts.0 : index == limb + 1 ? parts.1 : index == limb + 2 ? parts.2 : sign
            let (sum, first) = limbs[index].addingReportingOverflow(part)
            let (total, second) = sum.addingReportingOverflow(carry)
            limbs[index] = total
            carry = (first ? 1 : 0) + (second ? 1 : 0)
        }
    }

    var value: Double {
        let negative = limbs[limbs.count - 1] >> 63 == 1
        var magnitude = limbs
        if negative {
            var carry: UInt64 = 1
            for index in magnitude.indices {
                let (sum, overflow) = (~magnitude[index]).addingReportingOverflow(carry)
                magnitude[index] = sum
                carry = overflow ? 1 : 0
            }
        }
        guard let top = magnitude.lastIndex(where: { $0 != 0 }) else { return 0 }
        let highest = top * 64 + 63 - magnitude[top].leadingZeroBitCount
        // The 53 highest bits, then one bit to round by and whether anything is below it.
        if highest <= 52 {
            let result = Double(magnitude[0]) * 0x1p-1074
            return negative ? -result : result
        }
        func bit(_ index: Int) -> Bool { magnitude[index / 64] >> UInt64(index % 64) & 1 == 1 }
        var significand: UInt64 = 0
        for index in stride(from: highest, through: highest - 52, by: -1) {
            significand = significand << 1 | (bit(index) ? 1 : 0)
        }
        if bit(highest - 53) {
            let below = highest - 53
            var sticky = magnitude[below / 64] & ((1 << UInt64(below % 64)) - 1) != 0
            for index in 0..<(below / 64) where magnitude[index] != 0 { sticky = true }
            if sticky || significand & 1 == 1 { significand += 1 }
        }
        let exponent = highest - 52 - 1074
        let result =
            exponent > 971 ? Double.infinity : Double(sign: .plus, exponent: exponent, significand: Double(significand))
        return negative ? -result : result
    }
}

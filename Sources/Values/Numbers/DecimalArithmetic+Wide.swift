/// SQL's `numeric` is normally computed in 128-bit integers, which suffice for *narrow* numbers: those that are finite
/// and have at most 38 digits. This file is the slow path for sums, products, quotients, roots, rounding and
/// comparisons whose operand or result is not narrow. It computes longer ("wide") numbers with ``BigInteger``, and
/// treats NaN and the infinities as PostgreSQL does. `otherForm` in a name means any number that is not narrow.
extension Decimal {
    /// The most digits after the point of a quotient, a root, a logarithm or a power.
    package static let scaleShownMax = 1000

    /// The number of digits asked of round() or trunc(), limited to what a number can have.
    package static func scale(clamping digits: Int32) -> Int32 {
        min(max(digits, Int32(-WideDecimal.digitsBeforePointMax - 1)), Int32(WideDecimal.scaleMax))
    }

    @inline(never)
    static func wideSum(_ a: Decimal, _ b: Decimal) -> Decimal? {
        if a.isNaN || b.isNaN { return .nan }
        if a.isInfinite { return b.isInfinite && a.scale != b.scale ? .nan : a }
        if b.isInfinite { return b }
        let (x, y) = (WideDecimal(a), WideDecimal(b))
        let scale = max(x.scale, y.scale)
        return Decimal(WideDecimal(x.digits(at: scale) + y.digits(at: scale), scale: scale))
    }

    /// An infinity with the sign of the product or quotient.
    private static func infinite(_ a: Decimal, _ b: Decimal) -> Decimal {
        (a.mantissa < 0) == (b.mantissa < 0) ? .infinity : .negativeInfinity
    }

    @inline(never)
    static func wideProduct(_ a: Decimal, _ b: Decimal) -> Decimal? {
        if a.isNaN || b.isNaN { return .nan }
        if a.isInfinite || b.isInfinite { return a.mantissa == 0 || b.mantissa == 0 ? .nan : infinite(a, b) }
        let (x, y) = (WideDecimal(a), WideDecimal(b))
        let product = WideDecimal(x.digits * y.digits, scale: x.scale + y.scale)
        return Decimal(
            product.scale > WideDecimal.scaleMax ? product.shortened(to: WideDecimal.scaleMax, rounding: true) : product
        )
    }

    /// If `scale` is nil, it is chosen as PostgreSQL does.
    @inline(never)
    static func wideQuotient(_ a: Decimal, _ b: Decimal, scale: Int?, rounding: Bool) -> Decimal? {
        if a.isNaN || b.isNaN { return .nan }
        if a.isInfinite { return b.isInfinite ? .nan : infinite(a, b) }
        if b.isInfinite { return Decimal(0) }
        let (x, y) = (WideDecimal(a), WideDecimal(b))
        let scale = scale ?? min(quotientScale(x, y), scaleShownMax)
        let shift = scale + y.scale - x.scale
        let dividend = shift > 0 ? x.digits * BigInteger.power(ofTen: shift) : x.digits
        let divisor = shift < 0 ? y.digits * BigInteger.power(ofTen: -shift) : y.digits
        let digits = rounding ? dividend.divided(by: divisor) : dividend.truncated(by: divisor)
        return Decimal(WideDecimal(digits, scale: scale))
    }

    /// Like ``divisionScale(_:_:)``.
    package static func quotientScale(_ a: WideDecimal, _ b: WideDecimal) -> Int {
        let (x, y) = (a.leading, b.leading)
        let weight = x.weight - y.weight - (x.first <= y.first ? 1 : 0)
        return max(16 - weight * 4, a.scale, b.scale, 0)
    }

    static func otherFormRemainder(_ a: Decimal, _ b: Decimal) -> Decimal? {
        if a.isNaN || b.isNaN || a.isInfinite { return .nan }
        if b.isInfinite { return a }
        let (x, y) = (WideDecimal(a), WideDecimal(b))
        let scale = max(x.scale, y.scale)
        let rest = x.digits(at: scale).dividedMagnitude(by: y.digits(at: scale)).remainder
        return Decimal(WideDecimal(a.mantissa < 0 ? -rest : rest, scale: scale))
    }

    var otherFormNegated: Decimal {
        if isInfinite { return mantissa > 0 ? .negativeInfinity : .infinity }
        guard isWide else { return self }
        // The block has the sign too.
        let value = WideDecimal(self)
        return Decimal(WideDecimal(-value.digits, scale: value.scale)) ?? self
    }

    /// NaN equals itself and is above all other values.
    static func otherFormOrder(_ a: Decimal, _ b: Decimal) -> Int {
        if a.isNaN || b.isNaN { return a.isNaN && b.isNaN ? 0 : a.isNaN ? 1 : -1 }
        let (signA, signB) = (a.mantissa.signum(), b.mantissa.signum())
        if signA != signB || signA == 0 { return signA < signB ? -1 : signA > signB ? 1 : 0 }
        if a.isInfinite || b.isInfinite {
            if a.isInfinite, b.isInfinite { return 0 }
            return a.isInfinite ? Int(signA) : -Int(signB)
        }
        let (x, y) = (WideDecimal(a), WideDecimal(b))
        let scale = max(x.scale, y.scale)
        return BigInteger.order(x.digits(at: scale), y.digits(at: scale))
    }

    @inline(never)
    func wideShortened(to newScale: Int32, rounding: Bool) -> Decimal? {
        isFinite ? Decimal(WideDecimal(self).shortened(to: Int(newScale), rounding: rounding)) : self
    }

    var otherFormNormalized: Decimal {
        guard isFinite else { return self }
        return Decimal(WideDecimal(self).normalized) ?? self
    }

    var otherFormFloor: Decimal {
        guard isFinite, let whole = wideShortened(to: 0, rounding: false) else { return self }
        guard mantissa < 0, Decimal.compare(whole, self) != 0 else { return whole }
        return Decimal.add(whole, Decimal(-1)) ?? whole
    }

    var wideRoot: Decimal? {
        guard isFinite else { return self }
        let value = WideDecimal(self)
        let weight = value.leading.weight
        // Truncates like C's division in numeric_sqrt.
        let resultWeight = weight >= 0 ? weight * 4 / 2 + 1 : 1 - (1 - weight * 4) / 2
        let scale = min(max(16 - resultWeight, value.scale, 0), Self.scaleShownMax)
        let shift = 2 * scale - value.scale
        let number =
            shift >= 0
            ? value.digits(at: value.scale + shift) : value.digits.truncated(by: BigInteger.power(ofTen: -shift))
        let (root, rest) = number.squareRoot
        let isAbove = BigInteger.order(rest, root) > 0
        return Decimal(WideDecimal(isAbove ? root + BigInteger(Int64(1)) : root, scale: scale))
    }

    /// Whether the number is finite and has only zeros after the point.
    package var isWhole: Bool { isFinite && normalized.fractionDigits == 0 }
    var isOdd: Bool {
        let whole = normalized
        return whole.isWide ? WideDecimal(whole).digits.limbs[0] & 1 == 1 : whole.mantissa & 1 == 1
    }
}

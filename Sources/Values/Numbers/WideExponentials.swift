import Glibc

/// The slow path of SQL's `exp`, `ln`, `log` and `power` for `numeric`. It runs when an operand or the result is not
/// "narrow" (finite, with at most 38 digits). This type computes the series to any precision, in binary fixed point: an
/// integer stands for its value times 2^-bits. The extension of `Decimal` below chooses the precision and the result's
/// digits as PostgreSQL does, and handles NaN and the infinities.
enum WideExponentials {
    /// Extra bits that absorb the errors of all steps.
    private static let guardBits = 64
    private static let bitsPerDigit = 3.3219280948873626

    /// The number of bits for so many decimal digits.
    static func bits(digits: Int) -> Int { Int(Double(max(digits, 0)) * bitsPerDigit) + guardBits }

    static func fixed(_ value: WideDecimal, _ bits: Int) -> BigInteger {
        value.digits.shiftedLeft(by: bits).truncated(by: BigInteger.power(ofTen: value.scale))
    }

    /// `value × 2^power`, rounded to this many digits after the point.
    private static func decimal(_ value: BigInteger, power: Int, scale: Int) -> Decimal? {
        let scaled = value * BigInteger.power(ofTen: scale)
        let digits =
            power >= 0
            ? scaled.shiftedLeft(by: power) : scaled.divided(by: BigInteger(Int64(1)).shiftedLeft(by: -power))
        return Decimal(WideDecimal(digits, scale: scale))
    }

    /// The precision in bits from which a multiplication costs more than a check whether the work has been cancelled.
    fileprivate static let askedBitsMin = 4096

    /// Multiplies two fixed-point numbers. Returns zero once the work has been cancelled, which ends the caller's
    /// series.
    private static func product(_ a: BigInteger, _ b: BigInteger, _ bits: Int) -> BigInteger {
        if bits >= askedBitsMin, LongWork.isOver { return BigInteger(Int64(0)) }
        return (a * b).shiftedRight(by: bits)
    }

    /// The inverse hyperbolic tangent of 1 / n.
    private static func inverseTangent(_ n: UInt64, _ bits: Int) -> BigInteger {
        var power = BigInteger(Int64(1)).shiftedLeft(by: bits).dividedMagnitude(bySmall: n).quotient
        var (sum, divisor) = (power, UInt64(3))
        while !power.isZero {
            power = power.dividedMagnitude(bySmall: n * n).quotient
            sum = sum + power.dividedMagnitude(bySmall: divisor).quotient
            divisor += 2
        }
        return sum
    }

    private static func logarithmOf2(_ bits: Int) -> BigInteger {
        inverseTangent(26, bits).multiplied(by: 18) - inverseTangent(4801, bits).multiplied(by: 2)
            + inverseTangent(8749, bits).multiplied(by: 8)
    }

    /// e to the power `exponent × 2^-bits`, to `scale` digits after the point. `bits` must be enough for all digits of
    /// the result.
    static func exponential(_ exponent: BigInteger, bits: Int, scale: Int) -> Decimal? {
        let two = logarithmOf2(bits)
        // exponent = power × ln 2 + rest, 0 ≤ rest < ln 2
        var (whole, rest) = exponent.dividedMagnitude(by: two)
        if exponent.isNegative, !rest.isZero {
            whole = whole + BigInteger(Int64(1))
            rest = two - rest
        }
        guard let magnitude = whole.int128, magnitude < 1 << 24 else { return nil }
        let power = exponent.isNegative ? -Int(magnitude) : Int(magnitude)
        // The series computes rest / 2^halvings; the result is then squared that many times.
        let halvings = max(Int(Double(bits).squareRoot()) / 2, 4)
        let extra = bits + 2 * halvings
        let small = rest.shiftedLeft(by: halvings)
        let one = BigInteger(Int64(1)).shiftedLeft(by: extra)
        var (sum, term, number) = (one, one, UInt64(1))
        while !term.isZero {
            term = product(term, small, extra).dividedMagnitude(bySmall: number).quotient
            sum = sum + term
            number += 1
        }
        for _ in 0..<halvings { sum = product(sum, sum, extra) }
        return decimal(sum, power: power - extra, scale: scale)
    }

    /// A whole power of a positive number, to `scale` digits after the point. `bits` must be enough for all digits of
    /// the result.
    static func power(_ base: WideDecimal, _ exponent: Int, bits: Int, scale: Int) -> Decimal? {
        /// Keeps only the first bits of `digits × 2^power`: the others are far below the result's last digit.
        func cut(_ digits: BigInteger, _ power: Int) -> (digits: BigInteger, power: Int) {
            let drop = max(digits.bitWidth - bits, 0)
            return (digits.shiftedRight(by: drop), power + drop)
        }
        let divisor = BigInteger.power(ofTen: base.scale)
        let shift = max(bits + divisor.bitWidth - base.digits.bitWidth, 0)
        var factor = cut(base.digits.shiftedLeft(by: shift).truncated(by: divisor), -shift)
        var (result, rest) = (cut(BigInteger(Int64(1)), 0), exponent.magnitude)
        while rest > 0 {
            if bits >= askedBitsMin, LongWork.isOver { return nil }
            if rest & 1 == 1 { result = cut(result.digits * factor.digits, result.power + factor.power) }
            rest >>= 1
            if rest > 0 { factor = cut(factor.digits * factor.digits, 2 * factor.power) }
        }
        if exponent < 0 {
            let one = BigInteger(Int64(1)).shiftedLeft(by: 2 * bits)
            result = (one.truncated(by: result.digits), -2 * bits - result.power)
        }
        return decimal(result.digits, power: result.power, scale: scale)
    }

    /// The natural logarithm of a positive number.
    static func logarithm(_ value: WideDecimal, _ bits: Int) -> BigInteger {
        // value = m × 2^power with 0.7 < m < 1.5, whose logarithm is 2 artanh((m − 1) / (m + 1)).
        let divisor = BigInteger.power(ofTen: value.scale)
        var power = value.digits.bitWidth - divisor.bitWidth
        func mantissa() -> BigInteger {
            let shift = bits - power
            return shift >= 0
                ? value.digits.shiftedLeft(by: shift).truncated(by: divisor)
                : value.digits.truncated(by: divisor.shiftedLeft(by: -shift))
        }
        let one = BigInteger(Int64(1)).shiftedLeft(by: bits)
        let half = one.shiftedRight(by: 1)
        var m = mantissa()
        // At this point, m is between 1/2 and 2.
        if BigInteger.order(m, one + half) > 0 {
            power += 1
            m = mantissa()
        } else if BigInteger.order(m, one - half.shiftedRight(by: 1)) < 0 {
            power -= 1
            m = mantissa()
        }
        let ratio = (m - one).shiftedLeft(by: bits).truncated(by: m + one)
        let square = product(ratio, ratio, bits)
        var (sum, term, number) = (ratio, ratio, UInt64(3))
        while !term.isZero {
            term = product(term, square, bits)
            let part = term.dividedMagnitude(bySmall: number).quotient
            sum = sum + (term.isNegative ? -part : part)
            number += 2
        }
        return sum.shiftedLeft(by: 1) + logarithmOf2(bits) * BigInteger(Int64(power))
    }
}

extension Decimal {
    /// 10^weight is about as large as the logarithm of a positive number (PostgreSQL's estimate_ln_dweight).
    private static func logarithmWeight(_ value: WideDecimal) -> Int {
        func size(_ number: Int) -> Int { Int(log10(Double(number))) }
        let tenths = BigInteger.power(ofTen: max(value.scale - 1, 0))
        let digits = value.digits(at: max(value.scale, 1))
        if BigInteger.order(digits, tenths.multiplied(by: 9)) >= 0,
            BigInteger.order(digits, tenths.multiplied(by: 11)) <= 0
        {
            let rest = WideDecimal(digits - tenths.multiplied(by: 10), scale: max(value.scale, 1))
            return rest.digits.isZero ? 0 : rest.leading.weight * 4 + size(rest.leading.first)
        }
        return Int(log10(logarithmEstimate(value).magnitude))
    }

    /// The natural logarithm of a positive number, to about seven digits.
    private static func logarithmEstimate(_ value: WideDecimal) -> Double {
        let (weight, first, second) = value.leading
        let digits = Double(first) * (second == nil ? 1 : 10_000) + Double(second ?? 0)
        return log(digits) + Double((second == nil ? weight : weight - 1) * 4) * 2.302585092994046
    }

    private static func shownScale(_ digits: Int, _ least: Int...) -> Int {
        min(max(digits, least.max() ?? 0, 0), scaleShownMax)
    }

    /// Returns e to the power of this number, for the case that the number or the result is not narrow.
    var wideExponential: Decimal? {
        guard isFinite else { return isNaN || mantissa > 0 ? self : Decimal(0) }
        let value = WideDecimal(self)
        let estimate = doubleValue
        let weight = min(max(estimate * 0.434294481903252, -2000), 2000)
        let scale = Self.shownScale(16 - Int(weight), value.scale)
        // PostgreSQL's limit.
        if estimate.magnitude >= 6000 { return estimate > 0 ? nil : Decimal(mantissa: 0, scale: Int32(scale)) }
        let bits = WideExponentials.bits(digits: scale + max(Int(weight), 0) + 4)
        return WideExponentials.exponential(WideExponentials.fixed(value, bits), bits: bits, scale: scale)
    }

    /// The natural logarithm of a positive number, if it or the result is not narrow.
    var wideLogarithm: Decimal? {
        guard isFinite else { return self }
        let value = WideDecimal(self)
        let scale = Self.shownScale(16 - Self.logarithmWeight(value), value.scale)
        let bits = WideExponentials.bits(digits: scale + 4)
        return Decimal(fixed: WideExponentials.logarithm(value, bits), bits: bits, scale: scale)
    }

    private init?(fixed value: BigInteger, bits: Int, scale: Int) {
        let digits = (value * BigInteger.power(ofTen: scale)).divided(by: BigInteger(Int64(1)).shiftedLeft(by: bits))
        self.init(WideDecimal(digits, scale: scale))
    }

    /// The logarithm of a positive number to a positive base other than 1, if one of them or the result is not narrow.
    static func wideLogarithm(base: Decimal, _ value: Decimal) -> Decimal? {
        if base.isNaN || value.isNaN { return .nan }
        if base.isInfinite { return value.isInfinite ? .nan : Decimal(0) }
        if value.isInfinite { return value }
        let (b, x) = (WideDecimal(base), WideDecimal(value))
        let (baseWeight, weight) = (logarithmWeight(b), logarithmWeight(x))
        let scale = shownScale(16 - (weight - baseWeight), b.scale, x.scale)
        // The quotient loses as many digits as the logarithms have zeros behind the point.
        let bits = WideExponentials.bits(digits: scale + 2 * max(-baseWeight, 0) + max(weight, 0) + 8)
        let (dividend, divisor) = (WideExponentials.logarithm(x, bits), WideExponentials.logarithm(b, bits))
        return Decimal(fixed: dividend.shiftedLeft(by: bits).truncated(by: divisor), bits: bits, scale: scale)
    }

    /// Powers with up to this many digits are computed exactly and then rounded.
    private static let exactDigitsMax = 300

    /// A power whose base, exponent or result is not narrow. The caller has already handled the cases that are errors.
    static func widePower(_ base: Decimal, _ exponent: Decimal) -> Decimal? {
        guard base.isFinite, exponent.isFinite else { return otherFormPower(base, exponent) }
        let (b, e) = (WideDecimal(base), WideDecimal(exponent))
        let whole = exponent.normalized
        var scale = shownScale(16, b.scale, e.scale)
        if whole.fractionDigits == 0, !whole.isWide, let number = Int32(exactly: whole.mantissa) {
            if number == 0 { return Decimal(1).scaled(to: Int32(scale)) }
            if b.digits.isZero { return Decimal(mantissa: 0, scale: Int32(scale)) }
            let short = b.normalized
            let estimate = logarithmEstimate(WideDecimal(magnitudeOf: short)) * Double(number) * 0.434294481903252
            if estimate > Double(WideDecimal.digitsBeforePointMax + 4) { return nil }
            if estimate + 1 < -Double(scale) { return Decimal(mantissa: 0, scale: Int32(scale)) }
            let (places, digits) = (Int(number.magnitude) * short.scale, Int(number.magnitude) * short.digitCount)
            // Cutting anything off could change how an exact half is rounded.
            // A whole result needs all its digits anyway.
            if places == scale + 1 || digits <= exactDigitsMax || places == 0 && number > 0 {
                return exactPower(short, Int(number), scale: scale)
            }
            let bits = WideExponentials.bits(digits: scale + max(Int(estimate), 0) + 4)
            let power = WideExponentials.power(WideDecimal(magnitudeOf: short), Int(number), bits: bits, scale: scale)
            return base.mantissa < 0 && number & 1 == 1 ? power?.negated : power
        } else {
            if b.digits.isZero { return Decimal(mantissa: 0, scale: 16) }
            let estimate = logarithmEstimate(WideDecimal(magnitudeOf: b)) * exponent.doubleValue
            if estimate.magnitude > 6020 {
                return estimate > 0 ? nil : Decimal(mantissa: 0, scale: Int32(scaleShownMax))
            }
            scale = shownScale(16 - Int(estimate * 0.434294481903252), b.scale, e.scale)
        }
        let magnitude = WideDecimal(magnitudeOf: b)
        let weight = logarithmEstimate(magnitude) * exponent.doubleValue * 0.434294481903252
        let bits = WideExponentials.bits(digits: scale + max(Int(weight), 0) + e.digitCount + 8)
        let product = (WideExponentials.logarithm(magnitude, bits) * e.digits).truncated(
            by: BigInteger.power(ofTen: e.scale))
        let power = WideExponentials.exponential(product, bits: bits, scale: scale)
        return base.mantissa < 0 && exponent.isOdd ? power?.negated : power
    }

    private static func exactPower(_ base: WideDecimal, _ exponent: Int, scale: Int) -> Decimal? {
        var (product, factor, rest) = (BigInteger(Int64(1)), base.digits, exponent.magnitude)
        while rest > 0 {
            if factor.bitWidth >= WideExponentials.askedBitsMin, LongWork.isOver { return nil }
            if rest & 1 == 1 { product = product * factor }
            rest >>= 1
            if rest > 0 { factor = factor * factor }
        }
        let places = base.scale * Int(exponent.magnitude)
        if exponent > 0 { return Decimal(WideDecimal(product, scale: places).shortened(to: scale, rounding: true)) }
        return Decimal(WideDecimal(BigInteger.power(ofTen: scale + places).divided(by: product), scale: scale))
    }

    /// Powers with NaN and the infinities, as POSIX defines pow().
    private static func otherFormPower(_ base: Decimal, _ exponent: Decimal) -> Decimal {
        let one = Decimal(1)
        if exponent.mantissa == 0 || !base.isNaN && compare(base, one) == 0 { return one }
        if base.isNaN || exponent.isNaN { return .nan }
        if base.mantissa == 0 { return Decimal(0) }
        if exponent.isInfinite {
            let order = compare(base.absolute, one)
            return order == 0 ? one : (order > 0) == (exponent.mantissa > 0) ? .infinity : Decimal(0)
        }
        if exponent.mantissa < 0 { return Decimal(0) }
        return base.mantissa < 0 && exponent.isWhole && exponent.isOdd ? .negativeInfinity : .infinity
    }
}

extension WideDecimal {
    package init(magnitudeOf value: WideDecimal) {
        self.init(value.digits.isNegative ? -value.digits : value.digits, scale: value.scale)
    }
}

import Glibc

/// SQL's `numeric` allows far more than the 38 digits that fit into a ``Decimal``. A longer number is called "wide".
/// This type is the form in which such numbers are computed: an integer of any size, and the number of digits after the
/// point. The file also converts between this form and `Decimal`.
///
/// Between computations, a wide number is stored in a block of bytes to which its `Decimal` points. The block is
/// little-endian and unaligned. It has a ``Decimal``'s mantissa (±2^126, 16 bytes), the special scale that marks a wide
/// number (4 bytes), the true scale (4), the number of 32-bit limbs (4), and the limbs of the magnitude, least
/// significant first. The block is part of the stored format of arrays.
package struct WideDecimal {
    /// The digits as an integer.
    package var digits: BigInteger
    /// Digits after the point.
    package var scale: Int

    /// PostgreSQL's limits.
    static let digitsBeforePointMax = 131_072
    static let scaleMax = 16_383
    static let headerBytes = 28

    package init(_ digits: BigInteger, scale: Int) {
        self.digits = digits
        self.scale = scale
    }

    /// Reads a finite number.
    package init(_ value: Decimal) {
        guard value.isWide else {
            self.init(BigInteger(value.mantissa), scale: Int(value.scale))
            return
        }
        let block = value.block
        let count = (block.count - Self.headerBytes) / 4
        let limbs = (0..<count).map {
            block.loadUnaligned(fromByteOffset: Self.headerBytes + 4 * $0, as: UInt32.self)
        }
        self.init(
            BigInteger(isNegative: value.mantissa < 0, limbs: limbs),
            scale: Int(block.loadUnaligned(fromByteOffset: 20, as: UInt32.self)))
    }

    /// The number of digits, at least 1.
    package var digitCount: Int { digits.decimalDigitCount }

    /// The digits at a scale that is at least as large.
    package func digits(at scale: Int) -> BigInteger {
        scale == self.scale ? digits : digits * BigInteger.power(ofTen: scale - self.scale)
    }

    /// The number with `newScale` digits after the point, rounded half away from zero or cut off, and padded with
    /// zeros. A negative `newScale` makes digits before the point zero, and the result then has a scale of 0.
    package func shortened(to newScale: Int, rounding: Bool) -> WideDecimal {
        if newScale >= scale { return WideDecimal(digits(at: newScale), scale: newScale) }
        let drop = scale - newScale
        if drop > digitCount + 1 { return WideDecimal(BigInteger(), scale: max(newScale, 0)) }
        let divisor = BigInteger.power(ofTen: drop)
        var kept = rounding ? digits.divided(by: divisor) : digits.truncated(by: divisor)
        if newScale < 0 { kept = kept * BigInteger.power(ofTen: -newScale) }
        return WideDecimal(kept, scale: max(newScale, 0))
    }

    /// The same number without trailing zeros after the point.
    package var normalized: WideDecimal {
        if digits.isZero { return WideDecimal(digits, scale: 0) }
        var result = self
        // Tries large steps first, since most numbers have no zeros there.
        for step in [1024, 64, 8, 1] {
            let divisor = BigInteger.power(ofTen: step)
            while result.scale >= step {
                let (quotient, remainder) = result.digits.dividedMagnitude(by: divisor)
                guard remainder.isZero else { break }
                result = WideDecimal(digits.isNegative ? -quotient : quotient, scale: result.scale - step)
            }
        }
        return result
    }

    /// The position of the first base-10000 digit (0 is that of the units) and the first two base-10000 digits; the
    /// second is nil if only zeros follow the first. PostgreSQL estimates sizes from these.
    var leading: (weight: Int, first: Int, second: Int?) {
        let text = digits.decimalDigits
        if text.isEmpty { return (0, 0, nil) }
        let before = text.count - scale
        let weight = (before - 1) >> 2
        let size = before - weight * 4
        func number(_ range: Range<Int>) -> Int {
            range.reduce(0) { $0 * 10 + ($1 < text.count ? Int(text[$1]) : 0) }
        }
        let hasMore = text.dropFirst(size).contains { $0 != 0 }
        return (weight, number(0..<size), hasMore ? number(size..<size + 4) : nil)
    }
}

extension Decimal {
    /// The number in its proper form; nil if it has more digits before the point than `numeric` allows. A wide number
    /// is then in ``DecimalScratch``.
    package init?(_ value: WideDecimal) {
        if value.digits.isZero, value.scale <= WideDecimal.scaleMax {
            self.init(mantissa: 0, scale: Int32(value.scale))
            return
        }
        if value.scale <= 38, let mantissa = value.digits.int128, mantissa.magnitude < Self.limit {
            self.init(mantissa: mantissa, scale: Int32(value.scale))
            return
        }
        // Every 10 bits are at least three digits.
        let mayBeLong = value.digits.bitWidth > WideDecimal.digitsBeforePointMax * 3
        guard value.scale <= WideDecimal.scaleMax,
            !mayBeLong || value.digitCount - value.scale <= WideDecimal.digitsBeforePointMax
        else { return nil }
        let limbs = value.digits.limbs
        let block = DecimalScratch.allocate(WideDecimal.headerBytes + 4 * limbs.count)
        let isNegative = value.digits.isNegative
        block.storeBytes(of: isNegative ? -Self.formBase : Self.formBase, as: Int128.self)
        block.storeBytes(of: isNegative ? Mark.negativeWide : Mark.wide, toByteOffset: 16, as: Int32.self)
        block.storeBytes(of: UInt32(value.scale), toByteOffset: 20, as: UInt32.self)
        block.storeBytes(of: UInt32(limbs.count), toByteOffset: 24, as: UInt32.self)
        limbs.withUnsafeBytes {
            (block + WideDecimal.headerBytes).copyMemory(from: $0.baseAddress.unsafelyUnwrapped, byteCount: $0.count)
        }
        self.init(wideAt: block)
    }

    /// Reads the wide number in this block; it is valid as long as the block is.
    package init(wideAt block: UnsafeRawPointer) {
        let mark = block.loadUnaligned(fromByteOffset: 16, as: Int32.self)
        let address = Self.formBase + Int128(UInt(bitPattern: block))
        self.init(mantissa: mark == Mark.negativeWide ? -address : address, scale: mark)
    }

    /// The block of a wide number.
    package var block: UnsafeRawBufferPointer {
        precondition(isWide, "only a wide number has a block")
        // SAFETY of the unwrap: the low bits are the address that `init(wideAt:)` took.
        let start = UnsafeRawPointer(bitPattern: UInt(truncatingIfNeeded: mantissa.magnitude)).unsafelyUnwrapped
        let limbs = start.loadUnaligned(fromByteOffset: 24, as: UInt32.self)
        return UnsafeRawBufferPointer(start: start, count: WideDecimal.headerBytes + 4 * Int(limbs))
    }

    /// Digits after the point of a finite number.
    package var fractionDigits: Int {
        isWide ? Int(block.loadUnaligned(fromByteOffset: 20, as: UInt32.self)) : Int(scale)
    }

    /// Whether bytes from outside are a complete and valid block.
    static func isBlock(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count >= WideDecimal.headerBytes + 4, bytes.count % 4 == 0 else { return false }
        let mantissa = bytes.loadUnaligned(as: Int128.self)
        let mark = bytes.loadUnaligned(fromByteOffset: 16, as: Int32.self)
        let limbs = bytes.loadUnaligned(fromByteOffset: 24, as: UInt32.self)
        return mantissa.magnitude == formBase.magnitude && mark == (mantissa < 0 ? Mark.negativeWide : Mark.wide)
            && bytes.loadUnaligned(fromByteOffset: 20, as: UInt32.self) <= WideDecimal.scaleMax
            && Int(limbs) == (bytes.count - WideDecimal.headerBytes) / 4
    }
}

import Glibc

// Converts a `numeric` to a double or a real, and fits it to a declared `numeric(precision, scale)`, as casts need.

extension Decimal {
    /// The nearest double.
    package var doubleValue: Double {
        // Both numbers are exact, so that the quotient is rounded once.
        if mantissa.magnitude < 1 << 53, scale <= 22 {
            return Double(Int64(truncatingIfNeeded: mantissa)) / Double(Self.power(Int(scale)))
        }
        var text: [UInt8] = []
        DecimalText.append(self, to: &text)
        text.append(0)
        return text.withUnsafeBufferPointer { bytes in
            bytes.withMemoryRebound(to: CChar.self) { strtod($0.baseAddress.unsafelyUnwrapped, nil) }
        }
    }

    /// The nearest real, rounded once.
    package var realValue: Float {
        var text: [UInt8] = []
        DecimalText.append(self, to: &text)
        text.append(0)
        return text.withUnsafeBufferPointer { bytes in
            bytes.withMemoryRebound(to: CChar.self) { strtof($0.baseAddress.unsafelyUnwrapped, nil) }
        }
    }

    /// The value as `numeric(precision, scale)`; nil if it has too many digits before the point. A negative scale makes
    /// that many digits before the point zero, and they do not count.
    package func fitting(_ modifier: NumericModifier) -> Decimal? {
        guard modifier.scale >= -1000, modifier.scale <= 1000, let value = rounded(to: Int32(modifier.scale)) else {
            return nil
        }
        if !value.isFinite { return value.isNaN ? value : nil }
        let digits = max(modifier.precision, 0) - min(modifier.scale, 0)
        if value.isWide { return WideDecimal(value).digitCount <= digits ? value : nil }
        return digits >= Self.digitsMax || value.mantissa.magnitude < Self.power(digits) ? value : nil
    }
}

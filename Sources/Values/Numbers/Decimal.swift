/// A value of SQL's `numeric`, an exact decimal number. To be fast, it has a fixed size and no references. Usually it
/// is `mantissa × 10^-scale` with at most 38 digits, which is called *narrow*.
///
/// The scale is the number of digits that PostgreSQL prints after the point. So 1.0 and 1.00 are two values here,
/// although SQL calls them equal. `==` compares the representation; comparison by value, hashing for keys and
/// arithmetic are in other files.
///
/// **Other forms.** Most numbers are *narrow*, and all hot loops are written for these. Other numbers have a `scale`
/// outside of 0 … 38:
/// - A zero with more than 38 digits after the point has their number as its scale.
/// - A *wide* number has too many digits, so they are stored in a separate block of memory (see ``WideDecimal``). Its
///   mantissa is ±(2^126 + the block's address). Code that keeps the value must keep the block alive, as columns and
///   ``RowStore`` do for their rows. The block of a newly computed value is in ``DecimalScratch``.
/// - NaN and the infinities have a mantissa of ±2^126.
///
/// So the mantissa always has the sign, and only a zero has a mantissa of 0. Arithmetic for narrow numbers checks that
/// the result has at most 38 digits and a scale of at most 38, so it never mistakes another form for a narrow number.
package struct Decimal: Sendable, BitwiseCopyable {
    /// The digits as an integer, `-10^38 < mantissa < 10^38`.
    package var mantissa: Int128
    /// Digits after the point, 0 ... 38.
    package var scale: Int32

    package init(mantissa: Int128, scale: Int32) {
        self.mantissa = mantissa
        self.scale = scale
    }

    /// The most digits that a narrow number has.
    package static let digitsMax = 38

    /// The scales that mark other forms. The sum of two of them is never a valid scale.
    package enum Mark {
        static let wide: Int32 = -1 << 30
        static let negativeWide = wide + 1
        package static let infinity = wide + 2
        package static let negativeInfinity = wide + 3
        package static let nan = wide + 4
    }

    /// The mantissa of a form without digits of its own. The sum of two is never a narrow number's mantissa.
    package static let formBase: Int128 = 1 << 126

    package static let nan = Decimal(mantissa: formBase, scale: Mark.nan)
    package static let infinity = Decimal(mantissa: formBase, scale: Mark.infinity)
    package static let negativeInfinity = Decimal(mantissa: -formBase, scale: Mark.negativeInfinity)

    @inline(__always)
    package var isNarrow: Bool { UInt32(bitPattern: scale) <= 38 }

    /// Whether the digits are stored in a separate block, because there are too many for the mantissa.
    package var isWide: Bool { scale == Mark.wide || scale == Mark.negativeWide }

    package var isNaN: Bool { scale == Mark.nan }
    package var isInfinite: Bool { scale == Mark.infinity || scale == Mark.negativeInfinity }
    package var isFinite: Bool { !isNaN && !isInfinite }
}

extension Decimal: Hashable {
    package static func == (a: Decimal, b: Decimal) -> Bool {
        guard a.isWide, b.isWide, a.scale == b.scale else { return a.mantissa == b.mantissa && a.scale == b.scale }
        return RowOrder.compareBytes(ValueBytes.text(a.block), ValueBytes.text(b.block)) == 0
    }

    package func hash(into hasher: inout Hasher) {
        if isWide { return hasher.combine(bytes: block) }
        hasher.combine(mantissa)
        hasher.combine(scale)
    }
}

/// Encodes narrow numbers as mantissa and scale, others as their text.
extension Decimal: Codable {
    private enum CodingKeys: String, CodingKey {
        case mantissa, scale, text
    }

    package init(from decoder: any Decoder) throws {
        let values = try decoder.container(keyedBy: CodingKeys.self)
        if let text = try values.decodeIfPresent(String.self, forKey: .text) {
            let bytes = Array(text.utf8)
            guard let value = bytes.withUnsafeBufferPointer({ DecimalText.parse($0) }), !value.isWide else {
                throw DecodingError.dataCorruptedError(
                    forKey: .text, in: values, debugDescription: "no numeric of this form: \(text.prefix(100))")
            }
            self = value
            return
        }
        self.init(
            mantissa: try values.decode(Int128.self, forKey: .mantissa),
            scale: try values.decode(Int32.self, forKey: .scale))
    }

    package func encode(to encoder: any Encoder) throws {
        var values = encoder.container(keyedBy: CodingKeys.self)
        if isNarrow {
            try values.encode(mantissa, forKey: .mantissa)
            try values.encode(scale, forKey: .scale)
        } else {
            var text: [UInt8] = []
            DecimalText.append(self, to: &text)
            try values.encode(String(decoding: text, as: UTF8.self), forKey: .text)
        }
    }
}

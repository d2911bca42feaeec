/// Prints and parses the numerics that the fast code of ``DecimalText`` does not handle: numbers with more than 38
/// digits, NaN and the infinities.
enum WideDecimalText {
    static func append(_ value: Decimal, to text: inout [UInt8]) {
        guard value.isFinite else {
            return text.append(contentsOf: (value.isNaN ? "NaN" : value.mantissa < 0 ? "-Infinity" : "Infinity").utf8)
        }
        let wide = WideDecimal(value)
        if value.mantissa < 0 { text.append(UInt8(ascii: "-")) }
        let digits = wide.digits.decimalDigits
        let before = digits.count - wide.scale
        if before <= 0 { text.append(UInt8(ascii: "0")) }
        for digit in digits.prefix(max(before, 0)) { text.append(UInt8(ascii: "0") + digit) }
        guard wide.scale > 0 else { return }
        text.append(UInt8(ascii: "."))
        text.append(contentsOf: repeatElement(UInt8(ascii: "0"), count: max(-before, 0)))
        for digit in digits.dropFirst(max(before, 0)) { text.append(UInt8(ascii: "0") + digit) }
    }

    /// nil if the text is not a numeric or exceeds the range.
    static func parse(_ text: UnsafeBufferPointer<UInt8>) -> Decimal? {
        if let first = text.first(where: { $0 != UInt8(ascii: "-") && $0 != UInt8(ascii: "+") }), first > 0x39 {
            return named(text)
        }
        var position = 0
        func next() -> UInt8? { position < text.count ? text[position] : nil }
        func sign() -> Bool {
            let isNegative = next() == UInt8(ascii: "-")
            if isNegative || next() == UInt8(ascii: "+") { position += 1 }
            return isNegative
        }
        let isNegative = sign()
        var (digits, scale, seenPoint) = ([UInt8](), 0, false)
        while let byte = next() {
            if byte == UInt8(ascii: "."), !seenPoint {
                seenPoint = true
            } else if byte >= 0x30, byte <= 0x39 {
                digits.append(byte - 0x30)
                if seenPoint { scale += 1 }
            } else {
                break
            }
            position += 1
        }
        guard !digits.isEmpty else { return nil }
        if let byte = next(), byte | 0x20 == UInt8(ascii: "e") {
            position += 1
            let isDown = sign()
            var exponent = 0
            let start = position
            while let byte = next(), byte >= 0x30, byte <= 0x39 {
                exponent = min(exponent * 10 + Int(byte - 0x30), 1 << 32)
                position += 1
            }
            guard position > start else { return nil }
            scale += isDown ? exponent : -exponent
        }
        guard position == text.count, scale <= WideDecimal.scaleMax else { return nil }
        guard let first = digits.firstIndex(where: { $0 != 0 }) else {
            return Decimal(mantissa: 0, scale: Int32(max(scale, 0)))
        }
        guard digits.count - first - scale <= WideDecimal.digitsBeforePointMax else { return nil }
        var number = BigInteger()
        for start in stride(from: first, to: digits.count, by: 9) {
            let part = digits[start..<min(start + 9, digits.count)]
            let value = part.reduce(Int64(0)) { $0 * 10 + Int64($1) }
            number = number * BigInteger.power(ofTen: part.count) + BigInteger(value)
        }
        if scale < 0 { number = number * BigInteger.power(ofTen: -scale) }
        return Decimal(WideDecimal(isNegative ? -number : number, scale: max(scale, 0)))
    }

    private static func named(_ text: UnsafeBufferPointer<UInt8>) -> Decimal? {
        switch String(decoding: text, as: UTF8.self).lowercased() {
        case "nan": .nan
        case "infinity", "inf", "+infinity", "+inf": .infinity
        case "-infinity", "-inf": .negativeInfinity
        default: nil
        }
    }
}

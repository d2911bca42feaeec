/// The fast path for casting a text to a number. It reads only the usual form: an optional minus, at most 18 digits,
/// and perhaps a point between them. Any other text is left to the general parser.
package struct PlainNumber {
    package var mantissa: Int64 = 0
    /// The digits behind the point.
    package var scale: Int = 0

    /// Fails if the text does not have the usual form.
    @inline(__always)
    package init?(_ text: UnsafeBufferPointer<UInt8>) {
        let start: Int = text.first == 0x2D ? 1 : 0
        guard text.count > start, text.count &- start <= 18 else { return nil }
        for position in start..<text.count {
            let digit: UInt8 = text[position] &- 0x30
            if digit <= 9 {
                mantissa = mantissa &* 10 &+ Int64(digit)
            } else {
                guard text[position] == 0x2E, scale == 0, position > start, position &+ 1 < text.count else {
                    return nil
                }
                scale = text.count &- position &- 1
            }
        }
        if start == 1 { mantissa = 0 &- mantissa }
    }

    /// Appends the number to a column of numbers. Returns false, and appends nothing, if the general parser is needed.
    @inline(__always)
    package func append(to column: ColumnBuilder) -> Bool {
        switch column.type {
        case .numeric: column.append(Decimal(mantissa: Int128(mantissa), scale: Int32(truncatingIfNeeded: scale)))
        case .bigint where scale == 0: column.append(mantissa)
        case .integer where scale == 0 && Int32(exactly: mantissa) != nil: column.append(Int32(mantissa))
        // Both are exact doubles, so their quotient is rounded once. A zero may have a sign.
        case .double where mantissa != 0 && mantissa.magnitude < 1 << 53:
            column.append(Double(mantissa) / Double(Int64(truncatingIfNeeded: Decimal.power(scale))))
        default: return false
        }
        return true
    }
}

/// Input files often hold numbers as people and spreadsheets write them, such as `1.234,56`, `1 234` or `(5)`. This
/// type rewrites such a text as plain digits with a decimal point, which the ordinary number parser accepts. It also
/// works out which decimal separator a file uses, and builds the error for a number like `1,234` that could be read in
/// two ways.
///
/// A *mark* here is any separator between digits: the decimal one, or one between thousands.
enum Numerals {
    enum Reading: Equatable {
        /// Digits with a decimal point.
        case plain([UInt8])
        /// The number may mean 1234 or 1.234.
        case ambiguous
        /// The text is not a number of this kind.
        case other
    }

    /// - Parameter decimal: a point or a comma; nil to decide by the number itself.
    static func read(_ text: UnsafeBufferPointer<UInt8>, decimal: UInt8?) -> Reading {
        var plain: [UInt8] = []
        // The marks between digits, each with the number of digits before it.
        var marks: [(mark: UInt8, before: Int)] = []
        var digits = 0
        var position = 0
        var end = text.count
        while position < end, text[position] == 0x20 { position += 1 }
        while end > position, text[end - 1] == 0x20 { end -= 1 }
        if let isNegative = sign(text, &position, &end) { plain.append(isNegative ? 0x2D : 0x2B) }
        while position < end {
            let byte = text[position]
            if byte &- 0x30 <= 9 {
                plain.append(byte)
                digits += 1
                position += 1
                continue
            }
            if byte | 0x20 == 0x65 { break }
            guard let (mark, width) = Self.mark(text, position, end) else { return .other }
            marks.append((mark, digits))
            digits = 0
            position += width
        }
        guard plain.contains(where: { $0 >= 0x30 }) else { return .other }
        let exponent = text[position..<end]
        let power = exponent.dropFirst().drop { $0 == 0x2B || $0 == 0x2D }
        guard exponent.isEmpty || !power.isEmpty && power.allSatisfy({ $0 &- 0x30 <= 9 }) else { return .other }
        let isFraction = plain.first { $0 >= 0x30 } == 0x30 && marks.count == 1 && marks[0].before == 1
        guard let point = isFraction ? marks[0].mark != 0x20 : point(marks, digits, decimal) else { return .ambiguous }
        let groups = point ? marks.dropLast() : marks[...]
        if let first = groups.first {
            guard (1...3).contains(first.before), groups.allSatisfy({ $0.mark == first.mark }),
                groups.dropFirst().allSatisfy({ $0.before == 3 }),
                (point ? marks[marks.count - 1].before : digits) == 3,
                !point || marks[marks.count - 1].mark != first.mark
            else { return .other }
        }
        if point { plain.insert(0x2E, at: plain.count - digits) }
        return .plain(plain + exponent)
    }

    /// Takes the sign from a number, and returns whether it is negative. Accountants also write −5 as (5) or 5-.
    private static func sign(_ text: UnsafeBufferPointer<UInt8>, _ position: inout Int, _ end: inout Int) -> Bool? {
        guard end - position > 1 else { return nil }
        switch text[position] {
        case 0x2B, 0x2D:
            position += 1
            return text[position - 1] == 0x2D
        case 0x28 where text[end - 1] == 0x29:
            position += 1
            end -= 1
            return true
        // The minus sign of Unicode.
        case 0xE2 where end - position > 3 && text[position + 1] == 0x88 && text[position + 2] == 0x92:
            position += 3
            return true
        default: break
        }
        // 5,- is a price without cents.
        guard text[end - 1] == 0x2D, text[end - 2] &- 0x30 <= 9 else { return nil }
        end -= 1
        return true
    }

    /// The fast path for the usual number, which has no separators between thousands: copies the text to `target`, with
    /// a point as its decimal mark. The copy has the same length. Returns false for any other text.
    ///
    /// - Parameter decimal: a point or a comma; 0 if that is unclear.
    @inline(__always)
    static func writeSimple(
        _ text: UnsafeBufferPointer<UInt8>, decimal: UInt8, to target: UnsafeMutablePointer<UInt8>
    ) -> Bool {
        var hasDigit = false
        var hasMark = false
        for position in 0..<text.count {
            let byte: UInt8 = text[position]
            target[position] = byte
            if byte &- 0x30 <= 9 {
                hasDigit = true
            } else if byte == decimal, decimal != 0, hasDigit, !hasMark {
                hasMark = true
                target[position] = 0x2E
            } else if byte != 0x2D || position > 0 {
                return false
            }
        }
        return hasDigit
    }

    static func ambiguity(_ text: UnsafeBufferPointer<UInt8>) -> RowFailure {
        let shown = String(decoding: text, as: UTF8.self)
        return RowFailure(
            .invalidTextRepresentation,
            "\(shown) may have a decimal mark or one between thousands: set decimal = '.' or decimal = ','")
    }

    /// Whether the last mark is the decimal one; nil if that is unclear.
    private static func point(_ marks: [(mark: UInt8, before: Int)], _ digits: Int, _ decimal: UInt8?) -> Bool? {
        guard let last = marks.last, last.mark == 0x2E || last.mark == 0x2C else { return false }
        if let decimal { return last.mark == decimal }
        if marks.count > 1 { return marks[marks.count - 2].mark != last.mark }
        // A thousands separator has three digits behind it and one to three before it.
        return digits != 3 || last.before == 0 || last.before > 3 ? true : nil
    }

    /// Reads a point, a comma, an apostrophe or a kind of blank (returned as 0x20), and the number of its bytes.
    private static func mark(_ text: UnsafeBufferPointer<UInt8>, _ at: Int, _ end: Int) -> (UInt8, Int)? {
        switch text[at] {
        case 0x2E, 0x2C, 0x27, 0x20: return (text[at], 1)
        case 0xC2 where at + 1 < end && text[at + 1] == 0xA0: return (0x20, 2)
        case 0xE2 where at + 2 < end && text[at + 1] == 0x80 && [0xAF, 0x89, 0x99].contains(text[at + 2]):
            return (0x20, 3)
        default: return nil
        }
    }

    /// The decimal mark that this number proves for its whole file: a point or a comma. nil if it proves neither.
    static func provenMark(_ text: UnsafeBufferPointer<UInt8>) -> UInt8? {
        guard case .plain(let plain) = read(text, decimal: nil) else { return nil }
        let mark = text.last { $0 == 0x2E || $0 == 0x2C }
        guard let mark else { return nil }
        // The mark only separates thousands, so the other one is the decimal mark.
        return plain.contains(0x2E) ? mark : mark == 0x2E ? 0x2C : 0x2E
    }
}

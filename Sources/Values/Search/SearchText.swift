/// A scanner for the text forms of `tsvector` and `tsquery`, the types of full-text search. Both forms have the same
/// quoted words, numbers and weights.
struct SearchText {
    private let text: [UInt8]
    private let type: String
    private var place: Int = 0

    init(_ text: some Sequence<UInt8>, type: String) { (self.text, self.type) = (Array(text), type) }

    var next: UInt8? { place < text.count ? text[place] : nil }
    var isAtBlank: Bool { next.map { $0 == 0x20 || (9...13).contains($0) } ?? true }

    var error: RowFailure {
        RowFailure(.syntaxError, "syntax error in \(type): \"\(String(decoding: text.prefix(200), as: UTF8.self))\"")
    }

    /// Skips blanks. Returns whether anything follows.
    mutating func goesOn() -> Bool {
        while next != nil, isAtBlank { place += 1 }
        return next != nil
    }

    mutating func take(_ symbol: Unicode.Scalar) -> Bool {
        guard next == UInt8(ascii: symbol) else { return false }
        place += 1
        return true
    }

    /// Reads a number, if one follows. Larger numbers become a million.
    mutating func number() -> Int? {
        var value: Int?
        while let digit: UInt8 = next, (0x30...0x39).contains(digit) {
            value = min((value ?? 0) * 10 + Int(digit - 0x30), 1_000_000)
            place += 1
        }
        return value
    }

    mutating func weight() -> Int? {
        guard let weight: Int = next.flatMap(SearchVector.weight(named:)) else { return nil }
        place += 1
        return weight
    }

    /// A word in quotes, or one that ends at a blank or one of the `stops`.
    mutating func word(before stops: String) throws(RowFailure) -> [UInt8] {
        let isQuoted: Bool = take("'")
        var word: [UInt8] = []
        while true {
            if isQuoted {
                if take("'"), next != UInt8(ascii: "'") { break }
            } else if isAtBlank || next.map(stops.utf8.contains) == true {
                break
            }
            _ = take("\\")
            guard let byte: UInt8 = next else { throw error }
            word.append(byte)
            place += 1
        }
        guard !word.isEmpty else { throw error }
        return word
    }

    static func quoted(_ word: [UInt8]) -> [UInt8] {
        var text: [UInt8] = [0x27]
        for byte in word {
            if byte == 0x27 || byte == 0x5C { text.append(byte) }
            text.append(byte)
        }
        return text + [0x27]
    }
}

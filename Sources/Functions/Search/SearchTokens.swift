/// The tokenizer of full-text search. It splits a text into the tokens that can be searched for, in lower case: words,
/// numbers, mail addresses, URLs and file paths. HTML tags are skipped. ``SearchLanguage`` then stems the words. The
/// stored rows of users' views depend on the tokens, so the results must never change.
struct SearchTokens {
    /// Only words are stemmed. Each token takes one position.
    private(set) var all: [(text: String, isWord: Bool)] = []
    private let text: [Unicode.Scalar]

    /// Longer tokens are left out, as in PostgreSQL.
    private static let bytesMax: Int = 2_046
    /// How far the scanner looks ahead for the end of an address. The limit keeps the time linear.
    private static let addressMax: Int = 255

    init(_ given: String) {
        text = given.unicodeScalars.map(UnicodeCase.simpleLower)
        var place: Int = 0
        while place < text.count {
            let start: Int = place
            place = markup(at: start) ?? address(at: start) ?? number(at: start) ?? path(at: start) ?? words(at: start)
        }
    }

    private subscript(place: Int) -> Unicode.Scalar { place < text.count ? text[place] : "\0" }
    private func has(_ symbols: String, _ place: Int) -> Bool { symbols.unicodeScalars.contains(self[place]) }
    private func isDigit(_ place: Int) -> Bool { self[place].value &- 0x30 < 10 }
    private func isLatin(_ place: Int) -> Bool { self[place].value &- 0x61 < 26 }
    private func isPlain(_ place: Int) -> Bool { isLatin(place) || isDigit(place) }

    private func isInWord(_ place: Int) -> Bool {
        if self[place].isASCII { return isPlain(place) }
        let properties: Unicode.Scalar.Properties = self[place].properties
        return properties.isAlphabetic || [.nonspacingMark, .decimalNumber].contains(properties.generalCategory)
    }

    private func end(from start: Int, within most: Int = .max, while fits: (Int) -> Bool) -> Int {
        var place: Int = start
        while place < text.count, place - start < most, fits(place) { place += 1 }
        return place
    }

    @discardableResult
    private mutating func add(_ range: Range<Int>, isWord: Bool = false) -> Int {
        let token: String = String(String.UnicodeScalarView(text[range]))
        if token.utf8.count <= Self.bytesMax { all.append((token, isWord && !range.contains(where: isDigit))) }
        return range.upperBound
    }

    // Each of the following returns where its token ends, or nil if none of its kind begins here.

    /// A tag, an entity, or the protocol of a URL.
    private func markup(at start: Int) -> Int? {
        if self[start] == "<", isLatin(start + 1) || has("/!?", start + 1) {
            let name: Int = end(from: start + 2) { isPlain($0) || has(":_.-", $0) }
            let last: Int = end(from: name) { !has("<>", $0) }
            return self[last] == ">" && has("/> \t\r\n", name) ? last + 1 : nil
        }
        if self[start] == "&", isLatin(start + 1) || self[start + 1] == "#" {
            let last: Int = end(from: start + 2, while: isPlain)
            return self[last] == ";" ? last + 1 : nil
        }
        let last: Int = end(from: start, while: isLatin)
        return last > start && text[last...].starts(with: "://".unicodeScalars) ? last + 3 : nil
    }

    private func dotted(from start: Int) -> Int {
        end(from: start, within: Self.addressMax) { isPlain($0) || $0 > start && has("._-", $0) && isPlain($0 + 1) }
    }

    /// Finds the end of a host name, which ends with a point and two or more letters, and perhaps a port.
    private func host(at start: Int) -> Int? {
        for point in (start..<dotted(from: start)).reversed() where self[point] == "." {
            let last: Int = end(from: point + 1, while: isLatin)
            guard last > point + 2, !isDigit(last) else { continue }
            return self[last] == ":" && isDigit(last + 1) ? end(from: last + 1, while: isDigit) : last
        }
        return nil
    }

    /// A mail address, a host, or a URL with its two parts.
    private mutating func address(at start: Int) -> Int? {
        let name: Int = dotted(from: start)
        if name > start, self[name] == "@", let last: Int = host(at: name + 1) { return add(start..<last) }
        guard let middle: Int = host(at: start) else { return nil }
        guard self[middle] == "/" else { return add(start..<middle) }
        let last: Int = end(from: middle) { (0x21...0x7E).contains(self[$0].value) && !has("\"<>\\^`{|}", $0) }
        guard last > middle + 1 else { return add(start..<middle) }
        add(start..<last)
        add(start..<middle)
        return add(middle..<last)
    }

    /// Scans a number, or a version such as 1.2.3.
    private mutating func number(at start: Int) -> Int? {
        let first: Int = has("+-", start) ? start + 1 : start
        guard isDigit(first) else { return nil }
        let last: Int = end(from: first) { isDigit($0) || self[$0] == "." && isDigit($0 + 1) }
        let points: Int = text[first..<last].count { $0 == "." }
        if points > 1 { return add(first..<last) }
        let exponent: Int = has("+-", last + 1) ? last + 2 : last + 1
        if self[last] == "e", isDigit(exponent) { return add(start..<end(from: exponent, while: isDigit)) }
        let goesOn: Bool = isInWord(last) || self[last] == "/" && isPlain(last + 1)
        return goesOn && points == 0 && first == start ? nil : add(start..<last)
    }

    private mutating func path(at start: Int) -> Int? {
        func isStep(_ place: Int) -> Bool { has("./", place) && (isPlain(place + 1) || self[place + 1] == "_") }
        let first: Int = end(from: start, while: isPlain)
        guard isStep(first), first > start || self[first] == "/" else { return nil }
        let last: Int = end(from: first) { isPlain($0) || has("_-", $0) || isStep($0) }
        return add(start..<last)
    }

    /// Scans a word. A hyphenated word gives one token for the whole, and then one for each part. A character that
    /// begins no word is skipped.
    private mutating func words(at start: Int) -> Int {
        guard isInWord(start) else { return start + 1 }
        var last: Int = end(from: start, while: isInWord)
        var parts: [Range<Int>] = [start..<last]
        while self[last] == "-", isInWord(end(from: last + 1, while: isDigit)) {
            parts.append(last + 1..<end(from: last + 1, while: isInWord))
            last = parts[parts.count - 1].upperBound
        }
        if parts.count > 1 { add(start..<last, isWord: true) }
        for part in parts { add(part, isWord: true) }
        return parts.count > 1 && self[last] == "-" ? last + 1 : last
    }
}

internal import CRE2

/// Dataprism runs regular expressions with the RE2 library, but must give PostgreSQL's results. If a pattern has
/// alternatives or repeated groups, the two can agree on the whole match and still assign different text to its capture
/// groups. For such patterns, ``Regex`` lets RE2 find the whole match, and this type then finds the groups by
/// PostgreSQL's rules.
///
/// It parses the pattern into a tree of *parts*, and divides the match among them. In a sequence, each part, from left
/// to right, takes as much text as the later parts allow. Among alternatives, the first that fits is chosen. A repeated
/// group captures its last repetition. RE2 is asked how far each part can reach. Neighbouring parts without groups are
/// joined into one.
struct RegexGroups {
    typealias Spans = [Range<Int>?]

    private enum Kind {
        /// A part without groups.
        case plain
        case group(Int, Int)
        /// Two parts, one after the other.
        case sequence(Int, Int)
        /// Like `sequence`, but the first part has no groups and takes as little as the rest allows.
        case shortest(Int, Int)
        case choice([Int])
        /// Repeated any number of times up to `most`, including none.
        case repeated(Int, most: Int?)
    }

    /// One part of the pattern: its text without groups, and the numbers of the parts that it consists of.
    private struct Part {
        var pattern: String
        var kind: Kind
    }

    private struct Position: Hashable {
        var part: Int
        var start: Int
        var end: Int
    }

    private var parts: [Part] = []
    private let root: Int
    private let groupCount: Int
    private let compiled: OpaquePointer
    private let options: Int32

    /// `pattern` is in RE2's syntax, as ``RegexTranslator`` writes it, and was compiled with these options. nil if
    /// RE2's own groups are the same as PostgreSQL's, because the pattern leaves no choice.
    init?(_ pattern: String, _ compiled: OpaquePointer, options: Int32, groupCount: Int) {
        guard groupCount > 0 else { return nil }
        var reader = Reader(Array(pattern.utf8))
        let whole = reader.choice()
        guard reader.hasChoice else { return nil }
        parts = reader.parts
        root = whole
        self.compiled = compiled
        self.options = options
        self.groupCount = groupCount
    }

    /// Returns the spans of the whole match and of its groups. Returns nil if the parts cannot reproduce the whole
    /// match, which happens when a part is too complex for RE2 to compile on its own.
    func spans(of whole: Range<Int>, in text: TextKernels.Bytes) -> Spans? {
        var spans = Spans(repeating: nil, count: groupCount + 1)
        var search = Search()
        guard fit(root, whole.lowerBound, whole.upperBound, text, &spans, &search) else { return nil }
        spans[0] = whole
        return spans
    }

    /// What was found out about one match so far.
    private struct Search {
        var failures: Set<Position> = []
        var work = LongWork.Meter()
    }

    /// The end of the part's longest match that begins at `start` and ends at `limit` at the latest. Always nil once
    /// the query has been cancelled (``LongWork``).
    private func reach(
        _ part: Int, _ start: Int, _ limit: Int, _ text: TextKernels.Bytes, _ search: inout Search
    ) -> Int? {
        if search.work.isOver(after: 64 + limit - start) { return nil }
        var pattern = parts[part].pattern
        let end = pattern.withUTF8 { pattern in
            pattern.withMemoryRebound(to: CChar.self) { pattern in
                text.withMemoryRebound(to: CChar.self) { text in
                    dp_regex_reach(
                        compiled, Int32(part), pattern.baseAddress, pattern.count, options, text.baseAddress,
                        text.count,
                        start, limit)
                }
            }
        }
        return end < 0 ? nil : end
    }

    /// Finds the groups of a part that must match everything from `start` to `end`; false if it does not.
    private func fit(
        _ part: Int, _ start: Int, _ end: Int, _ text: TextKernels.Bytes, _ spans: inout Spans,
        _ search: inout Search
    ) -> Bool {
        let place = Position(part: part, start: start, end: end)
        if search.failures.contains(place) { return false }
        let before = spans
        let fits: Bool
        switch parts[part].kind {
        case .plain: fits = reach(part, start, end, text, &search) == end
        case .group(let number, let inner):
            fits = fit(inner, start, end, text, &spans, &search)
            if fits { spans[number] = start..<end }
        case .choice(let alternatives):
            fits = alternatives.contains {
                reach($0, start, end, text, &search) == end && fit($0, start, end, text, &spans, &search)
            }
        case .sequence(let first, let rest):
            var middle = reach(first, start, end, text, &search)
            while let place = middle {
                if reach(rest, place, end, text, &search) == end, fit(first, start, place, text, &spans, &search),
                    fit(rest, place, end, text, &spans, &search)
                {
                    break
                }
                spans = before
                middle = place > start ? reach(first, start, place - 1, text, &search) : nil
            }
            fits = middle != nil
        case .shortest(let first, let rest):
            let last = reach(first, start, end, text, &search) ?? start
            fits = (start...last).contains {
                reach(rest, $0, end, text, &search) == end && reach(first, start, $0, text, &search) == $0
                    && fit(rest, $0, end, text, &spans, &search)
            }
        case .repeated(let inner, let most):
            if start == end {
                // On an empty span, the part occurs once if it can match the empty text, and otherwise not at all.
                _ = fit(inner, start, end, text, &spans, &search)
                fits = true
            } else {
                fits = fitRepeated(inner, most ?? .max, start, end, text, &spans, &search)
            }
        }
        if !fits {
            spans = before
            search.failures.insert(place)
        }
        return fits
    }

    /// Like ``fit(_:_:_:_:_:_:)`` for a part that occurs once or more. Each repetition takes as much as the rest
    /// allows; the groups are those of the last one.
    private func fitRepeated(
        _ inner: Int, _ most: Int, _ start: Int, _ end: Int, _ text: TextKernels.Bytes, _ spans: inout Spans,
        _ search: inout Search
    ) -> Bool {
        let before = spans
        // Where each repetition ends.
        var ends: [Int] = []
        var limit = end
        while true {
            let from = ends.last ?? start
            if ends.count < most, let next = reach(inner, from, limit, text, &search), next > from {
                var own = before
                if next < end {
                    ends.append(next)
                    limit = end
                    continue
                }
                if fit(inner, from, next, text, &own, &search) {
                    spans = own
                    return true
                }
                limit = next - 1
                if limit > from { continue }
            }
            // No repetition fits here, so the one before must be shorter.
            guard let last = ends.popLast() else { return false }
            limit = last - 1
            while limit <= ends.last ?? start {
                guard let last = ends.popLast() else { return false }
                limit = last - 1
            }
        }
    }
}

extension RegexGroups {
    /// Splits a pattern, which RE2 has already compiled, into parts.
    private struct Reader {
        private let text: [UInt8]
        private var position = 0
        private var groups = 0
        private(set) var parts: [Part] = []
        /// The pattern has alternatives or repeated groups.
        private(set) var hasChoice = false

        /// An atom with its quantifier; `part` is set if it contains groups.
        private struct Item {
            var pattern: String
            var part: Int?
            var isShortest = false
            var least = 1
            var most: Int? = 1

            func quantified(_ least: Int, _ most: Int?) -> String {
                least == 1 && most == 1 ? pattern : "(?:\(pattern)){\(least),\(most.map(String.init) ?? "")}"
            }

            var whole: String { quantified(least, most) }
        }

        init(_ text: [UInt8]) { self.text = text }

        private func at(_ ahead: Int = 0) -> UInt8? {
            position + ahead < text.count ? text[position + ahead] : nil
        }

        private func isNext(_ symbol: Character) -> Bool { at() == symbol.asciiValue }

        private mutating func add(_ pattern: String, _ kind: Kind) -> Int {
            parts.append(Part(pattern: pattern, kind: kind))
            return parts.count - 1
        }

        private func isPlain(_ part: Int) -> Bool {
            if case .plain = parts[part].kind { true } else { false }
        }

        /// Reads alternatives up to the end or a closing bracket.
        mutating func choice() -> Int {
            var alternatives = [sequence()]
            while isNext("|") {
                position += 1
                alternatives.append(sequence())
                hasChoice = true
            }
            if alternatives.count == 1 { return alternatives[0] }
            let pattern = "(?:\(alternatives.map { parts[$0].pattern }.joined(separator: "|")))"
            return add(pattern, alternatives.allSatisfy(isPlain) ? .plain : .choice(alternatives))
        }

        private mutating func sequence() -> Int {
            var items: [Item] = []
            while let symbol = at(), symbol != UInt8(ascii: "|"), symbol != UInt8(ascii: ")") {
                var item = atom()
                (item.least, item.most) = quantifier()
                if isNext("?") { position += 1 }
                if item.pattern.hasPrefix("(?:"), item.least != 1 || item.most != 1 { hasChoice = true }
                items.append(item)
            }
            return joined(items[...])
        }

        /// Joins neighbouring items without groups; an item with groups stays on its own, before the rest.
        private mutating func joined(_ items: ArraySlice<Item>) -> Int {
            let place = items.firstIndex { $0.part != nil && $0.most != 0 } ?? items.endIndex
            let plain = items[..<place].map(\.whole).joined()
            guard place < items.endIndex, let part = items[place].part else { return add(plain, .plain) }
            var result = repeated(items[place], part)
            if place + 1 < items.endIndex { result = followed(result, by: joined(items[(place + 1)...])) }
            if items[..<place].contains(where: \.isShortest) {
                return add(plain + parts[result].pattern, .shortest(add(plain, .plain), result))
            }
            return plain.isEmpty ? result : followed(add(plain, .plain), by: result)
        }

        private mutating func followed(_ first: Int, by rest: Int) -> Int {
            add(parts[first].pattern + parts[rest].pattern, .sequence(first, rest))
        }

        /// Only the last repetition of a group counts, so what comes before it is treated as plain.
        private mutating func repeated(_ item: Item, _ part: Int) -> Int {
            if item.least == 1, item.most == 1 { return part }
            if item.least == 0 { return add(item.whole, .repeated(part, most: item.most)) }
            return followed(add(item.quantified(item.least - 1, item.most.map { $0 - 1 }), .plain), by: part)
        }

        private mutating func atom() -> Item {
            let start = position
            func taken() -> String { String(decoding: text[start..<position], as: UTF8.self) }
            guard let symbol = at() else { return Item(pattern: "") }
            position += 1
            switch symbol {
            case UInt8(ascii: "\\"):
                let letter = at() ?? 0
                position += 1
                if "xpP".utf8.contains(letter), isNext("{") { skip(to: "}") }
            case UInt8(ascii: "["): skip(to: "]")
            case UInt8(ascii: "("):
                let isShortest = isNext("?") && at(1) == UInt8(ascii: "U")
                if isNext("?"), !isShortest, at(1) != UInt8(ascii: ":") {
                    // `(?s:.)` and similar groups.
                    skip(to: ")")
                    break
                }
                let isGroup = !isNext("?")
                if isGroup { groups += 1 } else { position += isShortest ? 3 : 2 }
                let number = groups
                let inner = choice()
                position += 1
                let pattern = "(?:\(parts[inner].pattern))"
                if isGroup { return Item(pattern: pattern, part: add(pattern, .group(number, inner))) }
                return Item(pattern: pattern, part: isPlain(inner) ? nil : inner, isShortest: isShortest)
            default:
                // Skips the other bytes of a character.
                while let next = at(), next & 0xC0 == 0x80 { position += 1 }
            }
            return Item(pattern: taken())
        }

        /// Moves past the next such symbol that has no backslash before it.
        private mutating func skip(to symbol: Character) {
            while let next = at(), next != symbol.asciiValue {
                position += next == UInt8(ascii: "\\") ? 2 : 1
            }
            position += 1
        }

        private mutating func quantifier() -> (least: Int, most: Int?) {
            guard let symbol = at() else { return (1, 1) }
            switch symbol {
            case UInt8(ascii: "*"):
                position += 1
                return (0, nil)
            case UInt8(ascii: "+"):
                position += 1
                return (1, nil)
            case UInt8(ascii: "?"):
                position += 1
                return (0, 1)
            case UInt8(ascii: "{"):
                let start = position + 1
                skip(to: "}")
                let numbers = String(decoding: text[start..<(position - 1)], as: UTF8.self)
                    .split(separator: ",", omittingEmptySubsequences: false).map { Int($0) }
                return (numbers[0] ?? 0, numbers.count > 1 ? numbers[1] : numbers[0])
            default: return (1, 1)
            }
        }
    }
}

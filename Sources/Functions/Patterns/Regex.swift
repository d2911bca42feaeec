internal import CRE2

// Compiles and runs PostgreSQL's regular expressions with the RE2 library, which matches in linear time. `Regex` is a
// compiled pattern, and `RegexCache` saves compiling it again for each row.

/// Compiled regular expressions for one batch. A column of patterns is nearly always one constant, so the last pattern
/// is kept here; earlier ones are in the thread's cache (`DP_REGEX_CACHE_MAX`).
struct RegexCache {
    private var pattern: [UInt8] = []
    private var flags: [UInt8] = []
    private var added = RegexTranslator.Options()
    private var last: Regex?

    /// The compiled pattern, with these flags in addition to `options`.
    mutating func regex(
        _ pattern: TextKernels.Bytes, flags: TextKernels.Bytes? = nil, options: RegexTranslator.Options = .init()
    ) throws(RowFailure) -> Regex {
        if let last, TextKernels.isEqual(pattern, self.pattern),
            flags.map({ TextKernels.isEqual($0, self.flags) }) ?? self.flags.isEmpty,
            added == options
        {
            return last
        }
        last = nil
        var all = options
        if let flags { try all.apply(String(decoding: flags, as: UTF8.self).unicodeScalars, isArgument: true) }
        let regex = try Regex(pattern, all)
        self.pattern = Array(pattern)
        self.flags = flags.map { Array($0) } ?? []
        added = options
        last = regex
        return regex
    }
}

/// A compiled regular expression. Only the thread that compiled it may use it.
final class Regex {
    /// RE2's compiled pattern. This object holds a reference of its own, because the thread's cache may evict the
    /// pattern.
    private let compiled: OpaquePointer
    /// Groups of the pattern, without the whole match.
    let groupCount: Int
    /// The flags include `g`.
    let isGlobal: Bool
    /// Finds the groups where RE2's own differ from PostgreSQL's.
    private let groups: RegexGroups?

    /// Byte offsets of a match and its groups; nil for a group that took no part.
    /// They are valid until the next search.
    typealias Spans = UnsafeMutableBufferPointer<Range<Int>?>

    private let spans: Spans

    fileprivate init(_ pattern: TextKernels.Bytes, _ options: RegexTranslator.Options) throws(RowFailure) {
        let (text, found, isNonGreedy) = try RegexTranslator.translate(pattern, options)
        var bits: Int32 = 0
        if found.foldsCase { bits |= Int32(DP_REGEX_FOLD_CASE) }
        if !isNonGreedy { bits |= Int32(DP_REGEX_LONGEST) }
        var error: Int32 = 0
        var message = [CChar](repeating: 0, count: 200)
        var source = text
        let pointer = source.withUTF8 { bytes in
            bytes.withMemoryRebound(to: CChar.self) { bytes in
                dp_regex_get(bytes.baseAddress, bytes.count, bits, &error, &message, message.count)
            }
        }
        guard let pointer else { throw RegexTranslator.invalid(Self.reason(error)) }
        compiled = pointer
        groupCount = Int(dp_regex_groups(pointer))
        isGlobal = found.isGlobal
        groups =
            isNonGreedy && !options.isSimilar
            ? nil : RegexGroups(text, pointer, options: bits | Int32(DP_REGEX_LONGEST), groupCount: groupCount)
        spans = .allocate(capacity: groupCount + 1)
        spans.initialize(repeating: nil)
    }

    deinit {
        dp_regex_release(compiled)
        spans.deallocate()
    }

    /// PostgreSQL's message for an RE2 error code.
    private static func reason(_ code: Int32) -> String {
        switch code {
        case 4: "invalid character class"
        case 5: "invalid character range"
        case 6: "brackets [] not balanced"
        case 7, 8: "parentheses () not balanced"
        case 9, 10, 12: "quantifier operand invalid"
        case 11: "invalid repetition count(s)"
        default: "regular expression is too complex"
        }
    }

    /// Whether the text has a match.
    func matches(_ text: TextKernels.Bytes) -> Bool { match(text, from: 0, nil, 0) }

    /// Writes the first match and its groups to `spans`; false if there is none.
    private func match(
        _ text: TextKernels.Bytes, from start: Int, _ spans: UnsafeMutablePointer<Int32>?, _ count: Int
    ) -> Bool {
        withExtendedLifetime(self) {
            text.withMemoryRebound(to: CChar.self) {
                dp_regex_match(compiled, $0.baseAddress, $0.count, start, spans, Int32(count)) != 0
            }
        }
    }

    /// The first match at or behind `start`, with its groups.
    func firstMatch(in text: TextKernels.Bytes, from start: Int) -> Spans? {
        let count = groupCount + 1
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * count) { edges in
            guard match(text, from: start, edges.baseAddress, count) else { return nil }
            for group in 0..<count {
                spans[group] = edges[2 * group] < 0 ? nil : Int(edges[2 * group])..<Int(edges[2 * group + 1])
            }
            if count > 1, let found: RegexGroups.Spans = groups?.spans(of: Int(edges[0])..<Int(edges[1]), in: text) {
                _ = spans.update(fromContentsOf: found)
            }
            return spans
        }
    }

    /// Where a group of the first match lies (0: the whole match); nil if there is no match or the group took no part.
    func firstMatch(of group: Int, in text: TextKernels.Bytes) -> Range<Int>? {
        if groups != nil, group > 0 { return firstMatch(in: text, from: 0)?[group] }
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * (group + 1)) { spans in
            guard match(text, from: 0, spans.baseAddress, group + 1), spans[2 * group] >= 0 else { return nil }
            return Int(spans[2 * group])..<Int(spans[2 * group + 1])
        }
    }

    /// Visits the matches from `start` on until `body` returns false. After an empty match the search moves on by one
    /// character.
    @inline(__always)
    func forEachMatch(
        in text: TextKernels.Bytes, from start: Int,
        _ body: (_ whole: Range<Int>, _ spans: Spans) throws(RowFailure) -> Bool
    ) throws(RowFailure) {
        var position = start
        var work = LongWork.Meter()
        while position <= text.count, let spans = firstMatch(in: text, from: position), let whole = spans[0] {
            // Each search for the longest match may scan to the text's end, so the meter is charged for all the rest.
            try work.spend(text.count - position)
            guard try body(whole, spans) else { return }
            position = whole.upperBound
            if whole.isEmpty { position = position < text.count ? TextFunctions.after(text, position) : position + 1 }
        }
    }
}

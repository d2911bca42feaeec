import Glibc

/// Matches texts against the pattern of SQL's LIKE and ILIKE, in which `%` stands for any characters, `_` for one, and
/// `\` makes the next character literal. The operator calls ``use(_:foldsCase:)`` and then ``matches(_:)`` for each
/// row.
///
/// A pattern like `a%b%c`, which has only literal chunks between `%`, is matched by searching for one chunk after
/// another. Other patterns backtrack: after a mismatch, the last `%` takes one more character. Earlier `%` need not be
/// tried again, so the time is at most the length of the text times that of the pattern.
struct TextPattern {
    private typealias Bytes = TextKernels.Bytes

    /// The pattern as given, before its case was folded.
    private var given: [UInt8]?
    private var symbols: [UInt8] = []
    private var foldsCase = false
    /// `_` stands for one byte, not one character.
    private let isOfBytes: Bool
    /// The literal chunks, one after the other, and where each ends. Only the first and the last may be empty. There
    /// are none if the pattern has other wildcards than `%`.
    private var literals: [UInt8] = []
    private var ends: [Int] = []
    /// Holds a text in lower case.
    private var lowered = TextWriter(count: 1, expected: 0)

    init(isOfBytes: Bool = false) { self.isOfBytes = isOfBytes }

    /// Makes `pattern` the one that ``matches(_:)`` uses. The same pattern as last time costs only a comparison.
    mutating func use(_ pattern: TextKernels.Bytes, foldsCase: Bool) {
        if let given, TextKernels.isEqual(pattern, given) { return }
        given = Array(pattern)
        self.foldsCase = foldsCase
        symbols = Array(folded(pattern))
        (literals, ends) = ([], [])
        for chunk in Self.chunks(symbols) ?? [] {
            literals += chunk
            ends.append(literals.count)
        }
    }

    private static func chunks(_ symbols: [UInt8]) -> [[UInt8]]? {
        var chunks: [[UInt8]] = [[]]
        var position = 0
        while position < symbols.count {
            var symbol = symbols[position]
            if symbol == UInt8(ascii: "_") { return nil }
            if symbol == UInt8(ascii: "%") {
                // `%%` is the same as `%`.
                if chunks.count == 1 || !chunks[chunks.count - 1].isEmpty { chunks.append([]) }
            } else {
                if symbol == UInt8(ascii: "\\") {
                    position += 1
                    if position == symbols.count { return nil }
                    symbol = symbols[position]
                }
                chunks[chunks.count - 1].append(symbol)
            }
            position += 1
        }
        return chunks
    }

    /// Whether the text matches. Returns nil if the match reaches an escape character at the end of the pattern.
    mutating func matches(_ given: TextKernels.Bytes) -> Bool? {
        let text: Bytes = folded(given)
        if ends.isEmpty { return symbols.withUnsafeBufferPointer { matches(text, $0) } }
        return literals.withUnsafeBufferPointer { literals in
            ends.withUnsafeBufferPointer { Self.matches(text, literals, ends: $0) }
        }
    }

    private static func matches(_ text: Bytes, _ literals: Bytes, ends: UnsafeBufferPointer<Int>) -> Bool {
        guard text.count >= literals.count else { return false }
        guard let base: UnsafePointer<UInt8> = text.baseAddress, let chunks: UnsafePointer<UInt8> = literals.baseAddress
        else { return text.isEmpty || ends.count > 1 }
        guard memcmp(base, chunks, ends[0]) == 0 else { return false }
        if ends.count == 1 { return text.count == literals.count }
        let last: Range<Int> = ends[ends.count - 2]..<literals.count
        let middle = Bytes(start: base, count: text.count - last.count)
        guard memcmp(base + middle.count, chunks + last.lowerBound, last.count) == 0 else { return false }
        var position: Int = ends[0]
        for number in 1..<ends.count - 1 {
            let chunk = Bytes(rebasing: literals[ends[number - 1]..<ends[number]])
            guard let found: Int = TextFunctions.find(chunk, in: middle, from: position) else { return false }
            position = found + chunk.count
        }
        return true
    }

    private func after(_ text: Bytes, _ position: Int) -> Int {
        isOfBytes ? position + 1 : TextFunctions.after(text, position)
    }

    private func matches(_ text: Bytes, _ pattern: Bytes) -> Bool? {
        var (t, p) = (0, 0)
        var retry: (text: Int, pattern: Int)?
        var work = LongWork.Meter()
        while t < text.count {
            if p < pattern.count {
                let symbol = pattern[p]
                if symbol == UInt8(ascii: "%") {
                    p += 1
                    if p == pattern.count { return true }
                    retry = (t, p)
                    continue
                }
                if symbol == UInt8(ascii: "_") {
                    t = after(text, t)
                    p += 1
                    continue
                }
                let literal = symbol == UInt8(ascii: "\\") ? p + 1 : p
                if literal == pattern.count { return nil }
                if pattern[literal] == text[t] {
                    t += 1
                    p = literal + 1
                    continue
                }
            }
            guard let (start, behind) = retry, !work.isOver(after: t - start) else { return false }
            let next = after(text, start)
            retry = (next, behind)
            (t, p) = (next, behind)
        }
        while p < pattern.count, pattern[p] == UInt8(ascii: "%") { p += 1 }
        return p == pattern.count
    }

    /// The text as it is compared. It is valid until the next call.
    private mutating func folded(_ text: Bytes) -> Bytes {
        guard foldsCase else { return text }
        lowered.discardRow()
        UnicodeCase.append(text, isUpper: false, to: &lowered)
        return lowered.rowBytes.assumingMemoryBound(to: UInt8.self)
    }
}

/// A Bloom filter of key hashes, which tells that a key is absent without a read from disk. A test touches one cache
/// line. About one in 200 absent keys passes the filter.
struct KeyFilter: Sendable {
    typealias Line = SIMD8<UInt32>

    /// The filter's bits. A filter without lines lets all keys pass.
    private(set) var lines: [Line]

    private static var bitsPerKey: Int { 12 }

    init(lines: [Line]) { self.lines = lines }

    /// Creates a filter for this many keys. The number of lines is a multiple of 8, so ``shrink(to:)`` can halve it
    /// three times.
    init(keys: Int) { lines = Array(repeating: .zero, count: (keys * Self.bitsPerKey / 256 / 8 + 1) * 8) }

    @inline(__always)
    private func line(of hash: UInt64) -> Int { Int(((hash & 0xFFFF_FFFF) &* UInt64(lines.count)) >> 32) }

    /// One bit in each word.
    @inline(__always)
    private static func bits(of hash: UInt64) -> Line {
        let mixed: UInt64 = hash &* 0x9E37_79B9_7F4A_7C15
        var bits: Line = .zero
        for word in 0..<8 { bits[word] = 1 &<< UInt32(truncatingIfNeeded: mixed &>> UInt64(24 + 5 * word)) }
        return bits
    }

    @inline(__always)
    mutating func insert(_ hash: UInt64) { if !lines.isEmpty { lines[line(of: hash)] |= Self.bits(of: hash) } }

    @inline(__always)
    func mayContain(_ hash: UInt64) -> Bool { lines.isEmpty || Self.bits(of: hash) & ~lines[line(of: hash)] == .zero }

    /// Shrinks a filter that has received only this many keys.
    mutating func shrink(to keys: Int) {
        while lines.count > 1, lines.count.isMultiple(of: 2), lines.count * 128 >= keys * Self.bitsPerKey * 3 / 4 {
            lines = stride(from: 0, to: lines.count, by: 2).map { [lines] in lines[$0] | lines[$0 + 1] }
        }
    }
}

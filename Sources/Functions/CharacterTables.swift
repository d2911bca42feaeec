// Look-up tables of characters and bytes, with which functions such as `btrim` and `translate` test each character of a
// text in constant time.

/// The set of characters in a text. A look-up takes the same time for few and for many characters.
struct CharacterSet {
    private var bytes = ByteSet()
    /// The characters of several bytes, each with its bytes joined into one number.
    private var others: Set<UInt32> = []

    init(_ text: TextKernels.Bytes) {
        var position = 0
        while position < text.count {
            let next = TextFunctions.after(text, position)
            if next == position + 1 {
                bytes.insert(text[position])
            } else {
                others.insert(Self.code(text, position..<next))
            }
            position = next
        }
    }

    func contains(_ text: TextKernels.Bytes, _ character: Range<Int>) -> Bool {
        character.count == 1
            ? bytes.contains(text[character.lowerBound]) : others.contains(Self.code(text, character))
    }

    /// The bytes of one character as a number.
    static func code(_ text: TextKernels.Bytes, _ character: Range<Int>) -> UInt32 {
        character.reduce(0) { $0 << 8 | UInt32(text[$1]) }
    }
}

/// A set of bytes.
struct ByteSet {
    private var words = SIMD4<UInt64>()

    init() {}

    init(_ bytes: TextKernels.Bytes) { for byte in bytes { insert(byte) } }

    mutating func insert(_ byte: UInt8) { words[Int(byte >> 6)] |= 1 << UInt64(byte & 63) }

    func contains(_ byte: UInt8) -> Bool { words[Int(byte >> 6)] >> UInt64(byte & 63) & 1 != 0 }
}

/// What `translate` puts in the place of each character. Using the same arguments as last time costs only a comparison.
struct Translation {
    /// The second and the third argument of `translate` for which the tables were built.
    private var given: (from: [UInt8], to: [UInt8])?
    /// For each character, the part of `to` that replaces it. The part is empty if the character is removed.
    private var parts: [UInt32: Range<Int>] = [:]
    private var ofASCII = [Range<Int>?](repeating: nil, count: 128)

    mutating func append(
        _ text: TextKernels.Bytes, from: TextKernels.Bytes, to: TextKernels.Bytes, _ out: inout TextWriter
    ) {
        use(from, to)
        var position = 0
        while position < text.count {
            let next = TextFunctions.after(text, position)
            let part = next == position + 1 ? ofASCII[Int(text[position] & 0x7F)] : part(text, position..<next)
            out.append(part.map { to[$0] } ?? text[position..<next])
            position = next
        }
    }

    private func part(_ text: TextKernels.Bytes, _ character: Range<Int>) -> Range<Int>? {
        parts.isEmpty ? nil : parts[CharacterSet.code(text, character)]
    }

    private mutating func use(_ from: TextKernels.Bytes, _ to: TextKernels.Bytes) {
        if let given, TextKernels.isEqual(from, given.from), TextKernels.isEqual(to, given.to) { return }
        self = Translation()
        given = (Array(from), Array(to))
        var (position, place) = (0, 0)
        while position < from.count {
            let next = TextFunctions.after(from, position)
            let end = place < to.count ? TextFunctions.after(to, place) : place
            // If a character occurs twice in `from`, the first one counts.
            if next == position + 1 {
                let index = Int(from[position] & 0x7F)
                ofASCII[index] = ofASCII[index] ?? place..<end
            } else {
                let code = CharacterSet.code(from, position..<next)
                parts[code] = parts[code] ?? place..<end
            }
            (position, place) = (next, end)
        }
    }
}

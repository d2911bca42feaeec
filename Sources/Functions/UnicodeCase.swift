internal import CRecords

/// Converts UTF-8 text to upper or lower case, for SQL's `upper`, `lower`, `initcap`, ILIKE and full-text search. It
/// uses Unicode's *simple* mappings, which turn one character into one character, whereas Swift's `uppercased()` turns
/// `ß` into `SS`. ASCII text takes a fast path.
enum UnicodeCase {
    /// The mappings of all planes that have letters with case (everything below U+1F000), built on first use.
    private static let upperTable = table { upper($0) }
    private static let lowerTable = table { lower($0) }
    private static let tableCount = 0x1F000

    private static func table(_ map: (Unicode.Scalar) -> Unicode.Scalar) -> [Unicode.Scalar] {
        (0..<UInt32(tableCount)).map { code in Unicode.Scalar(code).map(map) ?? "\u{FFFD}" }
    }

    /// Appends the text in upper or lower case.
    static func append(_ text: TextKernels.Bytes, isUpper: Bool, to out: inout TextWriter) {
        let target = out.reserve(text.count)
        let first: UInt8 = isUpper ? 0x61 : 0x41
        guard let source: UnsafeRawPointer = UnsafeRawPointer(text.baseAddress) else { return }
        if text.count >= Int(DP_WIDE_BYTES), dp_text_case(source, text.count, isUpper, target) {
            return out.advance(text.count)
        }
        let ones: UInt64 = 0x0101_0101_0101_0101
        var seen: UInt64 = 0
        var position: Int = 0
        while text.count >= 8, position < text.count {
            // Eight bytes at a time. The last word overlaps the one before.
            position = min(position, text.count &- 8)
            let word: UInt64 = source.loadUnaligned(fromByteOffset: position, as: UInt64.self)
            // In an ASCII byte, the sum sets the top bit from the first letter on. Subtracting 26 clears it again only
            // for letters.
            let raised: UInt64 = word &+ ones &* UInt64(0x80 - first)
            let letters: UInt64 = raised & ~(raised &- ones &* 26) & (ones << 7)
            UnsafeMutableRawPointer(target).storeBytes(
                of: word ^ (letters >> 2), toByteOffset: position, as: UInt64.self)
            seen |= word
            position &+= 8
        }
        for index in position..<text.count {
            seen |= UInt64(text[index])
            target[index] = text[index] &- first < 26 ? text[index] ^ 0x20 : text[index]
        }
        if seen & (ones << 7) == 0 { return out.advance(text.count) }
        for scalar in String(decoding: text, as: UTF8.self).unicodeScalars {
            out.append(isUpper ? simpleUpper(scalar) : simpleLower(scalar))
        }
    }

    static func simpleUpper(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
        scalar.value < UInt32(tableCount) ? upperTable[Int(scalar.value)] : scalar
    }

    static func simpleLower(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
        scalar.value < UInt32(tableCount) ? lowerTable[Int(scalar.value)] : scalar
    }

    /// Swift only offers the full mappings. If one gives several characters, the simple mapping is the title case if
    /// that is one character (ᾳ → ᾼ), else the character itself (ß).
    private static func upper(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
        single(scalar.properties.uppercaseMapping) ?? single(scalar.properties.titlecaseMapping) ?? scalar
    }

    private static func lower(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
        // The only character whose full mapping is longer: İ becomes i and a combining dot.
        scalar == "\u{130}" ? "i" : single(scalar.properties.lowercaseMapping) ?? scalar
    }

    private static func single(_ mapping: String) -> Unicode.Scalar? {
        let scalars = mapping.unicodeScalars
        return scalars.index(after: scalars.startIndex) == scalars.endIndex ? scalars.first : nil
    }
}

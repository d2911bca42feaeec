internal import Glibc

/// The character encoding of an input, by a name that iconv knows. Dataprism reads only UTF-8, so other text is
/// detected here and converted with a ``Transcoder``.
package struct TextEncoding: Hashable, Sendable {
    package let name: String

    /// nil if there is no such encoding.
    package init?(_ name: String) {
        // Text that claims to be Latin-1 nearly always comes from Windows, whose code page has letters where Latin-1
        // has control characters.
        let isLatin = ["latin1", "latin-1", "iso-8859-1", "iso8859-1", "ansi"].contains(name.lowercased())
        self.name = isLatin ? "windows-1252" : name
        guard Transcoder(self) != nil else { return nil }
    }

    private init(known name: String) {
        self.name = name
    }

    var isUTF8: Bool { ["utf-8", "utf8"].contains(name.lowercased()) }

    /// What the first bytes of a text say: its encoding (nil for UTF-8) and the length of the byte order mark.
    ///
    /// - Parameter option: the encoding that the user gives; a byte order mark overrides it.
    package static func find(_ text: UnsafeRawBufferPointer, _ option: TextEncoding?) -> (TextEncoding?, markBytes: Int)
    {
        func begins(_ bytes: UInt8...) -> Bool {
            text.count >= bytes.count && text.prefix(bytes.count).elementsEqual(bytes)
        }
        if begins(0xEF, 0xBB, 0xBF) { return (nil, 3) }
        if begins(0xFF, 0xFE) { return (TextEncoding(known: "UTF-16LE"), 2) }
        if begins(0xFE, 0xFF) { return (TextEncoding(known: "UTF-16BE"), 2) }
        if let option { return (option.isUTF8 ? nil : option, 0) }
        // In UTF-16 without a mark, every other byte of simple text is zero.
        if text.count >= 4, text[0] != 0, text[1] == 0, text[2] != 0, text[3] == 0 {
            return (TextEncoding(known: "UTF-16LE"), 0)
        }
        if text.count >= 4, text[0] == 0, text[1] != 0, text[2] == 0, text[3] != 0 {
            return (TextEncoding(known: "UTF-16BE"), 0)
        }
        return (nil, 0)
    }

    /// The bytes as UTF-8, without a byte order mark.
    package static func utf8(_ bytes: [UInt8], _ option: TextEncoding?) throws(TranscodingError) -> [UInt8] {
        let (encoding, markBytes) = bytes.withUnsafeBytes { find($0, option) }
        guard let encoding else { return markBytes == 0 ? bytes : Array(bytes[markBytes...]) }
        guard let transcoder = Transcoder(encoding) else { throw TranscodingError(encoding, at: 0) }
        var text: [UInt8] = []
        text.reserveCapacity(bytes.count)
        try transcoder.convert(bytes[markBytes...], to: &text)
        guard !transcoder.isWithinCharacter else { throw TranscodingError(encoding, at: Int64(bytes.count)) }
        return text
    }
}

/// The text does not have the encoding that it is said to have.
package struct TranscodingError: Error, CustomStringConvertible {
    package let description: String

    package init(_ encoding: TextEncoding, at byte: Int64) {
        description = "is not valid \(encoding.name) at byte \(byte): set encoding = '…' to the encoding that it has"
    }
}

/// Converts a stream of text to UTF-8.
package final class Transcoder {
    private let encoding: TextEncoding
    private let descriptor: iconv_t
    /// The first bytes of a character that is not complete yet.
    private var rest: [UInt8] = []
    private var taken: Int64 = 0

    package init?(_ encoding: TextEncoding) {
        guard let opened = iconv_open("UTF-8", encoding.name), Int(bitPattern: opened) != -1 else { return nil }
        self.encoding = encoding
        descriptor = opened
    }

    deinit { iconv_close(descriptor) }

    package var isWithinCharacter: Bool { !rest.isEmpty }

    package func convert(_ bytes: ArraySlice<UInt8>, to text: inout [UInt8]) throws(TranscodingError) {
        var input = rest + bytes
        rest = []
        var position = 0
        while position < input.count {
            let start = text.count
            // No character grows to more than three times its bytes.
            let space = 3 * (input.count - position) + 4
            text.append(contentsOf: repeatElement(0, count: space))
            var left = input.count - position
            var free = space
            let (result, reason) = input.withUnsafeMutableBytes { input in
                text.withUnsafeMutableBytes { text -> (Int, Int32) in
                    var from = input.baseAddress?.advanced(by: position).assumingMemoryBound(to: CChar.self)
                    var to = text.baseAddress?.advanced(by: start).assumingMemoryBound(to: CChar.self)
                    let result = iconv(descriptor, &from, &left, &to, &free)
                    return (result, errno)
                }
            }
            text.removeLast(free)
            taken += Int64(input.count - position - left)
            position = input.count - left
            guard result == -1 else { break }
            guard reason == EINVAL else { throw TranscodingError(encoding, at: taken) }
            rest = Array(input[position...])
            return
        }
    }
}

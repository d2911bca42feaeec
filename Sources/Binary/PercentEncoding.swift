/// Makes a text safe for a URL, a file's name or a token. An unsafe byte becomes a sign and two hexadecimal digits.
///
/// Foundation can do this only with `%`, and the lower modules do not import Foundation.
package enum PercentEncoding {
    /// Escapes every byte except ASCII's letters and digits, and those in `punctuation`.
    ///
    /// - Parameters:
    ///   - punctuation: ASCII characters that stay as they are. The default is the unreserved set of RFC 3986.
    ///   - sign: the byte that begins an escape.
    package static func encode(
        _ text: some StringProtocol, keeping punctuation: String = "-._~", sign: UInt8 = UInt8(ascii: "%")
    ) -> String {
        var encoded: [UInt8] = []
        encoded.reserveCapacity(text.utf8.count)
        for byte in text.utf8 {
            if isLetterOrDigit(byte) || punctuation.utf8.contains(byte) {
                encoded.append(byte)
            } else {
                encoded.append(sign)
                encoded.append(contentsOf: Hex.padded(byte, digits: 2).uppercased().utf8)
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }

    /// Reverses ``encode(_:keeping:sign:)``. Returns nil if an escape is malformed, or if the result is not UTF-8.
    package static func decode(_ text: Substring, sign: UInt8 = UInt8(ascii: "%")) -> String? {
        var bytes: [UInt8] = []
        var rest = text.utf8[...]
        while let byte = rest.popFirst() {
            guard byte == sign else {
                bytes.append(byte)
                continue
            }
            guard rest.count >= 2, let value = UInt8(Substring(rest.prefix(2)), radix: 16) else { return nil }
            bytes.append(value)
            rest = rest.dropFirst(2)
        }
        return String(validating: bytes, as: UTF8.self)
    }

    private static func isLetterOrDigit(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"):
            true
        default: false
        }
    }
}

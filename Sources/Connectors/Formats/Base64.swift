internal import Foundation

/// Converts between bytes and the two forms of Base64 in RFC 4648. Foundation does the work, but lacks the second form.
package enum Base64 {
    /// Returns the standard form, with padding and without line breaks.
    package static func encode(_ bytes: some Sequence<UInt8>) -> String { Data(bytes).base64EncodedString() }

    /// Returns base64url, which has `-` and `_` in place of `+` and `/`, and no padding.
    package static func encodeForURL(_ bytes: some Sequence<UInt8>) -> String {
        encode(bytes).replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }

    /// Reverses ``encodeForURL(_:)``. Returns nil if the text is not Base64.
    package static func decodeFromURL(_ text: Substring) -> [UInt8]? {
        let standard = String(text).replacing("-", with: "+").replacing("_", with: "/")
        let padding = String(repeating: "=", count: (4 - standard.utf8.count % 4) % 4)
        return Data(base64Encoded: standard + padding).map { Array($0) }
    }
}

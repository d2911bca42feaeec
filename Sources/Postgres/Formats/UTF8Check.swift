internal import Dataflow

package typealias Bytes = UnsafeBufferPointer<UInt8>

/// Checks that a text from a client is valid UTF-8 and has no NUL byte.
enum UTF8Check {
    /// Returns the error for invalid bytes, or nil if the bytes are a valid text.
    @inline(__always)
    static func failure(in bytes: Bytes) -> RowFailure? {
        var unusual: UInt8 = 0
        for byte in bytes { unusual |= byte | (byte &- 1) }
        return unusual < 0x80 ? nil : search(bytes)
    }

    private static func search(_ bytes: Bytes) -> RowFailure? {
        var start: Int = 0
        while start < bytes.count {
            let first: UInt8 = bytes[start]
            let length: Int = first < 0xC0 ? 1 : first < 0xE0 ? 2 : first < 0xF0 ? 3 : first < 0xF8 ? 4 : 1
            var isValid: Bool = length == 1 ? first != 0 && first < 0x80 : first >= 0xC2 && first <= 0xF4
            // Some first bytes restrict the second byte, to rule out overlong forms, surrogates and numbers beyond
            // Unicode.
            var low: UInt8 = first == 0xE0 ? 0xA0 : first == 0xF0 ? 0x90 : 0x80
            var high: UInt8 = first == 0xED ? 0x9F : first == 0xF4 ? 0x8F : 0xBF
            for index in start + 1..<start + length where isValid {
                isValid = index < bytes.count && bytes[index] >= low && bytes[index] <= high
                (low, high) = (0x80, 0xBF)
            }
            guard isValid else {
                let shown: [String] = bytes[start...].prefix(length).map {
                    "0x" + Hex.padded($0, digits: 2)
                }
                return RowFailure(
                    .characterNotInRepertoire,
                    "invalid byte sequence for encoding \"UTF8\": " + shown.joined(separator: " "))
            }
            start += length
        }
        return nil
    }
}

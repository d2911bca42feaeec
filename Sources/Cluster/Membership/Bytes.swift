internal import Binary

// The basic writer and reader of bytes with which the gossip messages of cluster membership are encoded.

/// Appends big-endian integers and texts.
struct ByteWriter {
    var bytes: [UInt8] = []

    mutating func put(_ value: some FixedWidthInteger) {
        var shift = type(of: value).bitWidth - 8
        while shift >= 0 {
            bytes.append(UInt8(truncatingIfNeeded: value >> shift))
            shift -= 8
        }
    }

    /// Writes a length byte and the text, which may have at most 255 bytes.
    mutating func put(name: String) {
        put(UInt8(name.utf8.count))
        bytes += name.utf8
    }
}

/// Reads what ``ByteWriter`` wrote.
typealias ByteReader = ByteCursor<[UInt8], MembershipCodecError>

extension MembershipCodecError: CursorError {
    package static func cut(wanted: Int, remaining: Int) -> MembershipCodecError { .truncated }
}

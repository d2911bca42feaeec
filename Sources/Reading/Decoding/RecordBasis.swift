/// The key of a record that an `UPDATE` has computed from an earlier one. If a later record has replaced that row
/// meanwhile, the table keeps the later one.
///
/// It is `0xFF`, `B`, and the earlier record's offset, in eight bytes with the lowest first.
package enum RecordBasis {
    private static let letter: UInt8 = UInt8(ascii: "B")

    package static func key(_ offset: Int64) -> [UInt8] {
        withUnsafeBytes(of: offset.littleEndian) { [0xFF, letter] + $0 }
    }

    /// nil for any other key.
    @inline(__always)
    static func offset(in key: UnsafeRawBufferPointer) -> Int64? {
        guard key.count == 10, key[0] == 0xFF, key[1] == letter else { return nil }
        return Int64(littleEndian: key.loadUnaligned(fromByteOffset: 2, as: Int64.self))
    }
}

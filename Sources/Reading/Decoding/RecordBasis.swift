/// An `UPDATE` reads a row, computes the new row, and appends that to the log. If another record replaces the row in
/// between, the update must not overwrite the newer values. So the update's record names the offset of the record that
/// it was computed from, its *basis*, and the table ignores the update if it has a later row.
///
/// This type encodes the basis in the record's key, as `0xFF`, `B`, and the offset in eight bytes, little-endian.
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

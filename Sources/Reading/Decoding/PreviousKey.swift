/// The log key of a record whose row had another primary key before. Tables ignore this key, but an erasure uses it to
/// find the row's earlier records.
///
/// It consists of `0xFF`, `K`, and a hash of the previous primary key in eight bytes, little-endian.
package enum PreviousKey {
    private static let prefix: [UInt8] = [0xFF, UInt8(ascii: "K")]

    /// - Parameter text: the key's values.
    package static func hash(_ text: [UInt8]) -> UInt64 { Origin(name: String(decoding: text, as: UTF8.self)).id }

    package static func key(_ hash: UInt64) -> [UInt8] { withUnsafeBytes(of: hash.littleEndian) { prefix + $0 } }

    /// nil for any other key.
    package static func hash(in key: [UInt8]?) -> UInt64? {
        guard let key, key.count == 10, key.starts(with: prefix) else { return nil }
        return key.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: 2, as: UInt64.self)) }
    }
}

/// When a user erases a row for good, all its earlier records must go too, even those from before an update changed the
/// row's primary key. So the record of such an update carries a hash of the previous primary key, in the key field that
/// every log record has. This type encodes and decodes that field. Only erasures use it, and tables ignore it.
///
/// The field consists of `0xFF`, `K`, and the hash in eight bytes, little-endian.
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

/// The Fowler-Noll-Vo hash, in its variant 1a. It is the same in every process, unlike Swift's `Hasher`.
///
/// These hashes are stored in the names of topics, in tokens and in records, so the results must never change. The
/// hash does not protect against collisions that somebody makes on purpose.
package enum FNV1a {
    /// The 64-bit hash of no bytes.
    @inlinable package static var offsetBasis: UInt64 { 0xCBF2_9CE4_8422_2325 }

    /// - Parameter start: the hash of the bytes that come before `bytes`, if a text is hashed in parts.
    @inlinable package static func hash64(_ bytes: some Sequence<UInt8>, from start: UInt64 = offsetBasis) -> UInt64 {
        var hash = start
        for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
        return hash
    }

    @inlinable package static func hash32(_ bytes: some Sequence<UInt8>) -> UInt32 {
        var hash: UInt32 = 0x811C_9DC5
        for byte in bytes { hash = (hash ^ UInt32(byte)) &* 0x0100_0193 }
        return hash
    }
}

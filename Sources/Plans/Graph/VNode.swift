/// Rows are divided among worker threads by the hash of their key, and the division must change when machines join or
/// leave. So the range of hashes is cut into a fixed number of equal slices, called *vnodes* (virtual nodes). Each
/// worker is assigned some vnodes, and work is rebalanced by moving whole vnodes. This type maps a hash to its vnode.
///
/// The number of vnodes is chosen when a cluster is created, and stored in its control log. A process belongs to one
/// cluster, so the number is a global value.
package enum VNode {
    /// The number in logs that name none.
    package static let standardCount: Int = 256
    package static let countMax: Int = 16_384
    /// The numbers that are possible, in words.
    package static let possibleCounts: String = "a power of two from \(standardCount) to \(countMax)"

    // SAFETY: it is set at most once, before the node makes workers or serves anything.
    nonisolated(unsafe) private static var bits: UInt64 = 8

    package static var count: Int { 1 << Int(bits) }

    package static func isPossible(count: Int) -> Bool {
        (standardCount...countMax).contains(count) && count.nonzeroBitCount == 1
    }

    /// Call it when the control log has named the number, before any worker is made.
    package static func use(count: Int) {
        precondition(isPossible(count: count), "\(count) vnodes")
        bits = UInt64(count.trailingZeroBitCount)
    }

    /// A hash, shifted right by this, is its key's slice. Loops over rows read it once.
    package static var shift: UInt64 { 64 - bits }

    /// The slice of a key whose encoding has this `hash` (XXH3, 64 bits, seed 0). Part of the format.
    package static func of(hash: UInt64, shift: UInt64 = VNode.shift) -> Int { Int(truncatingIfNeeded: hash &>> shift) }
}

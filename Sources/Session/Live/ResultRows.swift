internal import Dataflow

/// All rows of a subscribed query at one epoch, with their checksum. The node keeps them to find what the query's next
/// run has changed.
final class ResultRows: Sendable {
    let rows: [Delta]
    /// Whether subscribers are told the order of the rows. Each row then has the weight 1.
    let isOrdered: Bool
    /// The checksum of the rows. A token contains it, so any node can tell whether a client still has the right rows.
    let checksum: UInt64
    let memory: MemoryBudget.Share
    /// Whether the node had room for the rows.
    let fits: Bool

    init(_ rows: [Delta], isOrdered: Bool, in budget: MemoryBudget) {
        self.rows = rows
        self.isOrdered = isOrdered
        checksum = isOrdered ? Self.checksum(ofOrdered: Self.hashes(of: rows)) : Self.checksum(ofUnordered: rows)
        memory = budget.share(.answers)
        fits = memory.set(rows.reduce(0) { $0 + $1.byteCount }) || rows.isEmpty
    }

    static func hashes(of rows: [Delta]) -> [UInt64] {
        rows.flatMap { batch -> [UInt64] in
            guard !batch.columns.isEmpty else { return Array(repeating: 1, count: batch.count) }
            let encoder = KeyEncoder(types: batch.columns.map(\.type), equality: .exact)
            let keys: EncodedKeys = encoder.encode(batch.columns, count: batch.count)
            return withExtendedLifetime(keys) { (0..<batch.count).map { keys.hash(at: $0) } }
        }
    }

    /// A sum over the rows with their weights. So the checksum of changes is the change of the checksum.
    static func checksum(ofUnordered rows: [Delta]) -> UInt64 {
        var sum: UInt64 = 0
        for batch in rows {
            for (row, hash) in hashes(of: [batch]).enumerated() {
                sum &+= mixed(hash) &* UInt64(truncatingIfNeeded: batch.weight(at: row))
            }
        }
        return sum
    }

    static func checksum(ofOrdered hashes: [UInt64]) -> UInt64 {
        hashes.enumerated().reduce(0) { $0 &+ mixed(mixed($1.element) &+ UInt64($1.offset)) }
    }

    /// The finalizer of SplitMix64. Without it, the hashes of similar rows could have equal sums.
    private static func mixed(_ hash: UInt64) -> UInt64 {
        var value: UInt64 = hash &+ 0x9e37_79b9_7f4a_7c15
        value = (value ^ value >> 30) &* 0xbf58_476d_1ce4_e5b9
        value = (value ^ value >> 27) &* 0x94d0_49bb_1331_11eb
        return value ^ value >> 31
    }
}

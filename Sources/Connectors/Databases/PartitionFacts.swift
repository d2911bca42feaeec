/// Tracks which partitions of a PostgreSQL table are empty, while the table's changes are captured. The change stream
/// does not report the rows that come or go with a partition. So attaching or dropping a partition forces the source to
/// read the whole table again (a *copy*), unless the partition is known to be empty. This is a stored format.
struct PartitionFacts: Sendable, Equatable, Codable {
    /// A partition seems to have been empty when it was attached. The stream has yet to confirm that.
    struct Claim: Sendable, Equatable, Codable {
        let partition: String
        /// The transaction that wrote the first row that the partition has ever had. The stream must deliver that
        /// transaction before the offset ``deadline``. If this is nil, the partition had no rows at ``deadline``, and
        /// the stream must deliver no row of it before that offset.
        let writer: UInt32?
        let deadline: UInt64
    }

    /// The ids of the partitions of which the source has no rows. The stream names such a partition before it changes
    /// it.
    var empty: Set<String> = []
    var claims: [Claim] = []
}

extension RemoteTable {
    /// Where a partition's rows are stored, and by which statements it was attached.
    func placement(ofPartition id: String) -> [String?] { [files[id], versions?[Self.versionName(ofPartition: id)]] }

    static func versionName(ofPartition id: String) -> String { "partition \(id)" }
}

extension CapturedTables {
    private static let unprovenReason = "a partition was attached or truncated, and may have had rows"

    /// Call it when the stream names a partition, which it does before the first change of its rows.
    /// Returns the transaction that would confirm a claim about the partition.
    func noteChange(ofPartition id: String, of table: CapturedTable, at offset: UInt64) -> UInt32? {
        guard var facts: PartitionFacts = table.state?.binding.partitions else { return nil }
        defer { table.state?.binding.partitions = facts }
        facts.empty.remove(id)
        if facts.claims.contains(where: { $0.partition == id && $0.writer == nil && offset < $0.deadline }) {
            facts.claims = []
            if table.trouble == nil { copyAgain(table, because: Self.unprovenReason) }
        }
        return facts.claims.first { $0.partition == id && $0.writer != nil }?.writer
    }

    /// Orders a new copy of each table with a claim whose deadline the stream has passed without confirming the claim.
    func settleClaims(at offset: UInt64) {
        for table in all {
            let passed = table.state?.binding.partitions?.claims.filter { $0.deadline <= offset } ?? []
            guard !passed.isEmpty else { continue }
            table.state?.binding.partitions?.claims.removeAll(where: passed.contains)
            if table.trouble == nil, passed.contains(where: { $0.writer != nil }) {
                copyAgain(table, because: Self.unprovenReason)
            }
        }
    }
}

internal import Dataflow

/// Remembers the results that subscribers have had in the last seconds, so that a subscriber that reconnects soon gets
/// only the changes that it has missed.
struct PreviousResults {
    enum ResultKey: Hashable {
        /// The rows of a query that runs again after each change.
        case rows(query: Int, checksum: UInt64)
        /// A query that is applied to a relation's changes row by row, as it was planned under a user's policies and
        /// memberships.
        case query(user: String?, relation: RelationID)
    }

    private struct PreviousResult {
        let content: SharedQuery.QueryContent
        let bytes: Int
        let came: ContinuousClock.Instant = .now
    }

    private static let bytesMax: Int = 8 << 20
    /// The bytes that an entry counts for, besides its rows.
    private static let entryBytes: Int = 4 << 10

    /// The results of each key, oldest first.
    private var entries: [ResultKey: [PreviousResult]] = [:]
    private var order: ArraySlice<ResultKey> = []
    private var bytes: Int = 0

    /// The last three results of a key, newest first.
    subscript(key: ResultKey) -> [SharedQuery.QueryContent] { entries[key]?.suffix(3).reversed().map(\.content) ?? [] }

    mutating func add(_ content: SharedQuery.QueryContent, as key: ResultKey) {
        let entry = PreviousResult(content: content, bytes: content.byteCount + Self.entryBytes)
        guard entry.bytes < Self.bytesMax / 4 else { return }
        entries[key, default: []].append(entry)
        order.append(key)
        bytes += entry.bytes
        forgetOld()
    }

    mutating func forgetOld() {
        while let key: ResultKey = order.first, let oldest: PreviousResult = entries[key]?.first,
            bytes > Self.bytesMax || .now - oldest.came > RecentChanges.time
        {
            order.removeFirst()
            bytes -= oldest.bytes
            entries[key]?.removeFirst()
            if entries[key]?.isEmpty == true { entries[key] = nil }
        }
    }
}

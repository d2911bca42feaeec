/// Counts what became of the records that a table has read, so that users can see that none was lost: each is applied,
/// refused or skipped. Refused records are kept with the reason, as *dead letters*. Always
/// `read = applied + late + skewed + malformed + skipped` (invariant B1).
package struct SourceCounters: Hashable, Sendable, Codable {
    package var read: Int64 = 0
    package var applied: Int64 = 0
    /// Refused because they were late. They are dead letters.
    package var late: Int64 = 0
    /// Refused because their event time was too far ahead of their append time. They are dead letters.
    package var skewed: Int64 = 0
    /// Refused because a declared column could not be decoded. They are dead letters.
    package var malformed: Int64 = 0
    /// Not for this table, such as watermark records or events of another kind.
    package var skipped: Int64 = 0

    package init() {}

    /// How many became dead letters.
    package var refused: Int64 { late + skewed + malformed }

    package var isBalanced: Bool { read == applied + late + skewed + malformed + skipped }

    package static func += (first: inout SourceCounters, second: SourceCounters) {
        first.read += second.read
        first.applied += second.applied
        first.late += second.late
        first.skewed += second.skewed
        first.malformed += second.malformed
        first.skipped += second.skipped
    }
}

// After a correction or a change of SQL, views must be computed again from the log (a *backfill*). Often only a *slice*
// of their rows can be affected, such as the rows of a few keys or of one day. It is much cheaper to compute only that
// slice, beside the running operators (the *main dataflow*), and then to merge it with their other rows.
//
// `RowSlice` selects the rows of a slice, `PartialBackfill` is the plan for such a run, and `PartialBackfillReport`
// counts the work that was done.

/// Some rows of a relation or an operator: those that pass all of its terms. Without terms, it has all rows.
package struct RowSlice: Hashable, Sendable, Codable {
    package struct Term: Hashable, Sendable, Codable {
        /// A row for which it fails is not in the slice.
        package var value: Expression
        package var test: Test

        package init(_ value: Expression, _ test: Test) { (self.value, self.test) = (value, test) }
    }

    package enum Test: Hashable, Sendable, Codable {
        case isTrue
        /// The first ``RowSlice/hashBits`` of the value's hash are among these. So no value is stored.
        case among(Set<UInt32>)
        /// A time from the first up to before the second, in microseconds since 1970.
        case between(Int64, Int64)
    }

    package var terms: [Term]

    package static let hashBits: Int = 24

    package init(_ terms: [Term] = []) { self.terms = terms }
}

/// How only a slice of some views is built, and how it is joined with the rest of what the main dataflow has.
package struct PartialBackfill: Hashable, Sendable, Codable {
    /// The rows that nodes take on each input while the slice is built.
    package var prefilters: [OperatorID: [RowSlice]] = [:]
    /// For each view and each operator with state, the operator of the main dataflow that has the rows outside the
    /// slice. In a replay, both have the same id.
    package var rests: [OperatorID: OperatorID] = [:]
    /// For each listed table, the event times of the records that matter. In other tables, all records matter.
    package var times: [RelationID: Range<Int64>] = [:]
    /// The tables whose oldest records are no longer in the log. None of the lost records may have had one of the
    /// `times`.
    package var cut: Set<RelationID> = []
    /// The nodes between each view and its sinks. They get the rows that turn out to differ.
    package var followers: [OperatorID: Set<OperatorID>] = [:]

    private enum CodingKeys: String, CodingKey {
        case prefilters = "sieves"
        case rests, times, cut, followers
    }

    package init() {}
}

/// What a ``PartialBackfill`` has done.
package struct PartialBackfillReport: Hashable, Sendable, Codable {
    package var recordsRead: Int64 = 0
    /// What the tables have in all.
    package var records: Int64 = 0
    /// Keys and rows of operators and views: those that were built, and all that the views have now.
    package var entriesBuilt: Int = 0
    package var entries: Int = 0
    /// Rows that were only in the former slice, and only in the new one.
    package var rowsRemoved: Int64 = 0
    package var rowsAdded: Int64 = 0
    /// A checksum of the removed and added rows, with their signs. It is 0 if the rows have only changed their worker.
    /// Older nodes report nil.
    package var checksum: UInt64? = 0

    package init() {}

    package static func += (sum: inout PartialBackfillReport, other: PartialBackfillReport) {
        sum.recordsRead += other.recordsRead
        sum.records += other.records
        sum.entriesBuilt += other.entriesBuilt
        sum.entries += other.entries
        sum.rowsRemoved += other.rowsRemoved
        sum.rowsAdded += other.rowsAdded
        sum.checksum = other.checksum.flatMap { own in sum.checksum.map { $0 &+ own } }
    }
}

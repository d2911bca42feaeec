package import Dataflow

/// A user who wonders why a view has some row, or lacks it, runs the statement TRACE. A ``Tracer`` then computes the
/// view again from the relevant records in the log (a *replay*). This type holds the answer: the records that produced
/// the rows, how the rows have changed over time, and which steps, such as filters or joins, have dropped other
/// candidates.
package struct TraceFindings {
    /// Rows of sources by their tables, and rows of the views in ``stops``. A row may be there twice. In a table without
    /// a key, it may have only its metadata.
    package typealias Records = [RelationID: [Delta]]

    /// Rows that one step has not passed on.
    package struct Drop {
        package let step: Step
        package let relation: RelationID
        package let detail: String
        package var records: Records

        package init(_ step: Step, in relation: RelationID, _ detail: String, _ records: Records) {
            self.step = step
            self.relation = relation
            self.detail = detail
            self.records = records
        }
    }

    package enum Step: String {
        case refused, late, deleted, replaced, filtered, excluded, outranked, expired, waiting, error, differs
        case noPartner = "no partner"
    }

    /// The views at which the trace stops, because the client may not read their inputs.
    package var stops: Set<RelationID> = []
    /// The records that produced the rows.
    package var records: Records = [:]
    /// Whether the replay has produced the same rows that queries of the view return.
    package var isFaithful: Bool = true
    /// The changes of the rows, the oldest first, with the columns of the plan's query.
    package var changes: [(time: Int64, rows: [Delta])] = []
    /// All changes up to this time are reported together, as one change.
    package var horizon: Int64 = .min
    package var drops: [Drop] = []
    /// For each table, descriptions of the records that could have contributed to the rows, had the table accepted
    /// them.
    package var searches: [RelationID: [TraceSlice]] = [:]
}

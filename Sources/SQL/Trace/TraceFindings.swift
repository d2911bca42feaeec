package import Dataflow

/// The result of a TRACE statement, as a ``Tracer`` has found it: the records that produced some rows of a view, how
/// these rows have changed, and which steps have dropped other candidates.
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

    /// The views that the client may not look behind.
    package var stops: Set<RelationID> = []
    /// The records that produced the rows.
    package var records: Records = [:]
    /// Whether the replay has given the rows that are served.
    package var isFaithful: Bool = true
    /// The changes of the rows, the oldest first, with the columns of the plan's query.
    package var changes: [(time: Int64, rows: [Delta])] = []
    /// The changes up to this time are not told apart.
    package var horizon: Int64 = .min
    package var drops: [Drop] = []
    /// Records of these slices could have reached the rows, if their tables had taken them.
    package var searches: [RelationID: [TraceSlice]] = [:]
}

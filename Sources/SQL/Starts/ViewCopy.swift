internal import Dataflow

/// The logic of a materialized view, for a view above it that has changed from now on.
struct ViewCopy: Hashable {
    /// The view has the rows of all these plans. Their last columns say, for each start, whether a row has a later record.
    var parts: [Plan]
}

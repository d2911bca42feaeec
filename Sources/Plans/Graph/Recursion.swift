// A materialized view can use `WITH RECURSIVE`, for example to list all parts of an assembly, and its result must then
// follow every change of the input. This file has the settings that the SQL compiler stores for the operator that does
// this. One-off queries use `QueryPlan.Recursion` instead.

extension OperatorKind {
    /// `WITH RECURSIVE` in a view: the rows of input 0, and all that a step makes of them, again and again.
    ///
    /// All its inputs are on one worker. See `docs/decisions/0102-recursive-views.md`.
    package struct Recursion: Hashable, Sendable, Codable {
        /// Numbered from 0. Node *n* scans input *n*, but node 0 has the recursion's own rows. The last node gives the
        /// next rows. Both have one more bigint at the end, which the step only passes on.
        package var step: [GraphNode]
        /// Whether the recursion is a UNION without ALL.
        package var isDistinct: Bool
        /// The most levels that one change may run through.
        package var levelsMax: Int

        package init(step: [GraphNode], isDistinct: Bool, levelsMax: Int) {
            self.step = step
            self.isDistinct = isDistinct
            self.levelsMax = levelsMax
        }
    }
}

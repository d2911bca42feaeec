/// A user can change a materialized view "from now on": for example, a new tax rate is to apply to future orders, while
/// past orders keep the old rate. This is the catalog's record of such a change. It keeps the offsets at which the new
/// query begins, and the former query, which still applies to the earlier records whenever the view is computed again.
/// See `docs/decisions/0127-from-now-on.md`.
package struct ViewStart: Hashable, Sendable, Codable {
    /// Where the later records begin, for each topic that the view reads.
    package var offsets: [StartOffsets]
    /// When the change was staged, in microseconds since 1970.
    package var time: Int64
    /// The number of the release (the deployment of SQL) that made the change.
    package var release: Int
    /// What could not be carried over, in whole sentences.
    package var notes: [String] = []
    /// Whether the rows of the later version stand beside the earlier rows, because the two group their rows differently.
    package var isBeside: Bool = false
    package var former: Logic

    /// A version's query after it was bound and optimised. Its text would not do, because the views and functions that the
    /// text names may have been replaced since.
    package struct Logic: Hashable, Sendable, Codable {
        /// The statement's text, which is kept only for display.
        package var statement: String
        /// The names of the query's columns.
        package var columns: [String]
        /// The steps of the plan. Each step comes after its inputs, and its id is its index. The last step gives the
        /// result.
        package var steps: [GraphNode]
        /// The relations that the steps scan.
        package var inputs: [Input]

        package init(statement: String, columns: [String], steps: [GraphNode], inputs: [Input]) {
            self.statement = statement
            self.columns = columns
            self.steps = steps
            self.inputs = inputs
        }
    }

    /// A table or a view, as it was when the logic was last compiled.
    package struct Input: Hashable, Sendable, Codable {
        /// The step that scans it.
        package var step: OperatorID
        package var id: RelationID
        package var name: String
        package var columns: [String]

        package init(step: OperatorID, id: RelationID, name: String, columns: [String]) {
            self.step = step
            self.id = id
            self.name = name
            self.columns = columns
        }
    }

    package init(offsets: [StartOffsets], time: Int64, release: Int, former: Logic) {
        self.offsets = offsets
        self.time = time
        self.release = release
        self.former = former
    }
}

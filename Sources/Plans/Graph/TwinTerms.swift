/// What a new version of a view or a sink must heed when its operators take the state of their twins.
package struct TwinTerms: Hashable, Sendable, Codable {
    /// An operator that keeps whole rows of a table, and whose twin keeps them with other columns.
    package struct Reshaping: Hashable, Sendable, Codable {
        package var heir: OperatorID
        package var twin: GraphNode
        /// For each column of the heir's rows, the column of the twin's rows that has the same values. The other columns
        /// become NULL, because no operator that takes over state reads them.
        package var columns: [Int?]

        package init(heir: OperatorID, twin: GraphNode, columns: [Int?]) {
            self.heir = heir
            self.twin = twin
            self.columns = columns
        }
    }

    package var reshapings: [Reshaping] = []
    /// Whether the former version must have no row errors. These show the rows that have failed, and the heir would take
    /// them back with other columns.
    package var needsNoRowErrors: Bool = false

    package init() {}
}

extension Inheritance {
    /// nil if every heir takes the state of its twin as it is.
    package var terms: TwinTerms? {
        get { twinTerms?.first }
        set { twinTerms = newValue.flatMap { $0 == TwinTerms() ? nil : [$0] } }
    }
}

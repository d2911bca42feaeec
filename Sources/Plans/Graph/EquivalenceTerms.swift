/// The conditions that a new version of a view or a sink must respect when its operators take over the state of their
/// equivalents in the previous version.
package struct EquivalenceTerms: Hashable, Sendable, Codable {
    /// An operator that keeps whole rows of a table, and whose equivalent keeps them with other columns.
    package struct Reshaping: Hashable, Sendable, Codable {
        package var successor: OperatorID
        package var equivalent: GraphNode
        /// For each column of the successor's rows, the column of the equivalent's rows that has the same values. The
        /// other columns become NULL, because no operator that takes over state reads them.
        package var columns: [Int?]

        private enum CodingKeys: String, CodingKey {
            case successor = "heir"
            case equivalent = "twin"
            case columns
        }

        package init(successor: OperatorID, equivalent: GraphNode, columns: [Int?]) {
            self.successor = successor
            self.equivalent = equivalent
            self.columns = columns
        }
    }

    package var reshapings: [Reshaping] = []
    /// Whether the former version must have no row errors. These show the rows that have failed, and the successor
    /// would take them back with other columns.
    package var needsNoRowErrors: Bool = false

    package init() {}
}

extension Inheritance {
    /// nil if every successor takes the state of its equivalent as it is.
    package var terms: EquivalenceTerms? {
        get { twinTerms?.first }
        set { twinTerms = newValue.flatMap { $0 == EquivalenceTerms() ? nil : [$0] } }
    }
}

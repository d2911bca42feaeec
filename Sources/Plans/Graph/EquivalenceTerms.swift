/// When a user changes a view or a sink, many operators of the new version compute the same as before. Such an operator
/// (the *successor*) can take over the stored state of its old counterpart (its *equivalent*), instead of reading all
/// records again.
///
/// Sometimes that works only on conditions, which this type stores with the new version: the stored rows must be
/// rearranged for a table's new columns, or the old version must have no failed rows.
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
    /// Whether the state can be taken over only if no row has failed in the former version. The error for a failed row
    /// shows that row, so a successor with other columns could not retract the same error later.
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

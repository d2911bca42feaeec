/// A temporal join matches each event with the row that a table had at the event's time. A ``VersionsOperator`` keeps
/// the history of the table's rows for that. When a user adds, drops or reorders the table's columns, the history must
/// survive, but a snapshot still has it in the former columns.
///
/// This type restores the history from such a snapshot. The caller loads the state of the *equivalent*, the same
/// operator over the table's former version, into ``table``. ``handOver()`` then maps the rows to the new columns.
package struct ReshapedVersions {
    private let plan: EquivalenceTerms.Reshaping
    private let successor: StateTable
    /// Takes the equivalent's state from the snapshot.
    package let table: StateTable

    /// nil if the equivalent is another kind of operator.
    package init?(_ plan: EquivalenceTerms.Reshaping, to successor: StateTable) {
        guard case .versions(let versions) = plan.equivalent.kind else { return nil }
        self.plan = plan
        self.successor = successor
        var table: StateTable = VersionsOperator(versions, types: plan.equivalent.types.dropLast(2)).tables[0]
        table.name = "\(plan.equivalent.id.rawValue).0"
        table.place = successor.place
        if case .columns(let list) = successor.place { table.place = .columns(list.compactMap { plan.columns[$0] }) }
        self.table = table
    }

    /// Converts the rows that ``table`` has received, and gives them to the new operator.
    package func handOver() throws(StateError) {
        var failure: StateError?
        table.forEachList { list, rows in
            guard failure == nil else { return }
            let columns: [Column] = zip(plan.columns, successor.types).map { origin, type in
                origin.map { rows.columns[$0] } ?? Column(nulls: rows.count, of: type)
            }
            let reshaped = Delta(columns: columns + rows.columns.dropFirst(table.types.count), count: rows.count)
            do throws(StateError) { try successor.read(reshaped, list) } catch { failure = error }
        }
        if let failure { throw failure }
    }
}

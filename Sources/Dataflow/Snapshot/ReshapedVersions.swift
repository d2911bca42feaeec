/// The state of a ``VersionsOperator``, on its way from a snapshot to an heir whose table has other columns.
package struct ReshapedVersions {
    private let plan: TwinTerms.Reshaping
    private let heir: StateTable
    /// Takes the twin's state from the snapshot.
    package let table: StateTable

    /// nil if the twin is another kind of operator.
    package init?(_ plan: TwinTerms.Reshaping, to heir: StateTable) {
        guard case .versions(let versions) = plan.twin.kind else { return nil }
        self.plan = plan
        self.heir = heir
        var table: StateTable = VersionsOperator(versions, types: plan.twin.types.dropLast(2)).tables[0]
        table.name = "\(plan.twin.id.rawValue).0"
        table.place = heir.place
        if case .columns(let list) = heir.place { table.place = .columns(list.compactMap { plan.columns[$0] }) }
        self.table = table
    }

    /// Gives the heir what ``table`` has got.
    package func handOver() throws(StateError) {
        var failure: StateError?
        table.forEachList { list, rows in
            guard failure == nil else { return }
            let columns: [Column] = zip(plan.columns, heir.types).map { origin, type in
                origin.map { rows.columns[$0] } ?? Column(nulls: rows.count, of: type)
            }
            let reshaped = Delta(columns: columns + rows.columns.dropFirst(table.types.count), count: rows.count)
            do throws(StateError) { try heir.read(reshaped, list) } catch { failure = error }
        }
        if let failure { throw failure }
    }
}

/// A view whose rows follow from the groups of an aggregate or the rows of a top-n, by filters and projections alone.
///
/// Snapshots leave the rows of such a view out, which halves their size. A restart computes the rows again while it
/// reads the state of that operator.
///
/// What counts as derived is part of the snapshots' format: later versions of Dataprism may add cases, but must not
/// take any away.
package struct DerivedView {
    package let id: RelationID
    /// The operator that the view is derived from. `source` is the name of that operator's table.
    let node: OperatorID
    package var source: String { "\(node.rawValue).0" }
    fileprivate let origin: Operator
    fileprivate let steps: [Operator]
    /// Whether no filter lies in between, so that each group without an error has a row in the view.
    fileprivate let keepsAll: Bool

    /// From now on, whenever the source operator loads state, `thread` adds the resulting rows of the view to `table`.
    /// Unless `table` `isInherited` (taken over in memory, with its rows), it also gets the rows that the operator has
    /// now.
    fileprivate func fill(_ table: StateTable, isInherited: Bool, on thread: SecondThread) {
        let aggregate = keepsAll && !isInherited ? origin as? AggregateOperator : nil
        func put(_ rows: Delta) {
            let room = aggregate?.room ?? 0
            thread.add(bytes: rows.byteCount) {
                table.keys?.reserve(room)
                do throws(StateError) {
                    try table.read(rows, 0)
                } catch {
                    preconditionFailure("\(table.name) refuses its own rows: \(error)")
                }
            }
        }
        func pass(_ rows: Delta, from step: Int) {
            guard step < steps.count else { return put(rows) }
            steps[step].process(rows, port: 0) { pass($0, from: step + 1) }
        }
        func take(_ rows: Delta) { rows.forEachBatch { pass($0, from: 0) } }
        if !isInherited { origin.showAll(take) }
        origin.listeners.append(take)
    }
}

extension Worker {
    /// During a recovery, returns the views that may take over the rows that a former worker has in memory. `inherited`
    /// names the operators' tables that were taken over. All other views get their rows from an operator that is read
    /// from the snapshot.
    package func successors(after inherited: Set<String>) -> [RelationID: StatePlacement] {
        let filled = Set(derivedViews.filter { !inherited.contains($0.source) }.map(\.id))
        return outputPlaces.filter { !filled.contains($0.key) }
    }

    /// Fills the derived views while `load` reads the operators' tables.
    ///
    /// - Parameters:
    ///   - table: gives a view's table by the view's id.
    ///   - inherited: the names of the tables that were taken over.
    package func fillDerivedViews<Failure>(
        _ table: (RelationID) -> StateTable?, inherited: Set<String>, while load: () throws(Failure) -> Void
    ) throws(Failure) {
        let (views, filler) = (derivedViews, SecondThread())
        for view in views {
            if let table = table(view.id) {
                view.fill(table, isInherited: inherited.contains(table.name), on: filler)
            }
        }
        defer {
            filler.finish()
            for view in views { view.origin.listeners = [] }
        }
        try load()
    }

    /// The worker's derived views. Read this between two epochs (steps of the pipeline). It lists only views whose rows
    /// are assigned to workers by their columns, because rebalancing never inserts an exchange of rows before such a
    /// view.
    package var derivedViews: [DerivedView] {
        let places: RowDistribution = places
        return order.compactMap { id in
            guard let rowOutput = nodes[id], case .view(let view) = rowOutput.spec.kind, !rowOutput.stop.isSet,
                rowOutput.prefilters.isEmpty, case .columns = places.place(of: rowOutput.spec.inputs[0])
            else { return nil }
            var steps: [Operator] = []
            var input: OperatorID = rowOutput.spec.inputs[0]
            while let node = nodes[input], !node.stop.isSet {
                let operation: Operator = node.operation
                if operation.showsWhatItReads, case .columns = places.place(ofTable: 0, node.spec) {
                    return DerivedView(
                        id: view.id, node: input, origin: operation, steps: steps.reversed(),
                        keepsAll: !steps.contains { $0 is FilterOperator })
                }
                guard operation is FilterOperator || operation is ProjectOperator, node.prefilters.isEmpty else {
                    break
                }
                steps.append(operation)
                input = node.spec.inputs[0]
            }
            return nil
        }
    }
}

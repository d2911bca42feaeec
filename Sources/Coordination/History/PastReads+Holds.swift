internal import Actors
internal import Dataflow
internal import Log

extension Coordinator {
    /// The expectations that hold views now.
    package var viewHolds: [ViewHold] { served.serving?.holds ?? [] }
}

extension PastReads {
    /// The rows of views at the epoch at which an expectation holds some of them.
    func read(
        _ relations: [RelationID], for query: QueryPlan?, heldBy hold: ViewHold, _ catalog: CatalogState,
        timeout: Duration
    ) async throws(CoordinationError) -> ViewRead {
        // A statement that writes must never take the old rows of a table for its present ones.
        if relations.contains(where: { catalog[$0]?.isQueryable != true || catalog[$0]?.expectation != nil }) {
            throw CoordinationError(
                .notReady,
                "an expectation holds a view at epoch \(hold.since.epoch), and its old rows cannot be combined with those of tables or expectations; dataprism.expectations says which one"
            )
        }
        let pinned: PinnedEpoch = PinnedEpoch(hold.moment, time: hold.since.clock ?? WallClock.microseconds)
        var rows: ViewRead = try await read(relations, for: query, at: .pinned(pinned), timeout: timeout)
        rows.stoppedTables = Set(rows.stoppedTables + catalog.names(of: relations)).sorted()
        rows.hold = hold
        return rows
    }
}

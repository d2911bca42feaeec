internal import Actors
internal import Dataflow
internal import Log

// A user can give a data quality rule (an expectation) the clause `ON VIOLATION HOLD`. While that rule is violated, the
// views downstream of it are "held": queries see them as they were at the last good epoch (numbered step of the
// pipeline).
//
// This file reads views at that good epoch. It also applies holds to queries of the past and to transactions that read
// at a fixed epoch, because these must not reveal the bad rows either.

extension NodeRuntime {
    /// The expectations that hold views now.
    package var viewHolds: [ViewHold] { served.serving?.holds.filter { !$0.isOfDeadLetters } ?? [] }

    /// Returns the hold whose epoch a read of these relations gets instead of `point`, or nil if none is held there.
    ///
    /// - Throws: `refused` if the relations were held at that point by an ended hold, whose good epoch is unknown.
    func hold(over relations: [RelationID], at point: ReadPoint, timeout: Duration) async throws(CoordinationError)
        -> ViewHold?
    {
        if case .pinned(let pinned) = point { return pinned.holds.oldest(over: relations) }
        let expectations: [Relation] = served.catalog.expectations(holding: relations)
        guard !expectations.isEmpty else { return nil }
        let violations: ViewRead = try await pastReads.read(
            expectations.map(\.id), for: nil, at: point, timeout: timeout)
        var holds: [ViewHold] = []
        for expectation in expectations {
            if let hold: ViewHold = viewHolds.first(where: { $0.cause == expectation.id }),
                hold.since.epoch == violations.epoch || !hold.since.frontier.covers(violations.frontier)
            {
                holds.append(hold)
            } else if violations.rows[expectation.id]?.contains(where: { $0.count > 0 }) == true {
                throw CoordinationError(
                    .refused,
                    "an expectation with ON VIOLATION HOLD was violated at that time, so the views behind it had no rows to show; choose a time before the violation or after its correction"
                )
            }
        }
        return holds.min { $0.since.epoch < $1.since.epoch }
    }
}

extension PastReads {
    /// The rows of views at the epoch at which an expectation holds some of them.
    func read(
        _ relations: [RelationID], for query: QueryPlan?, heldBy hold: ViewHold, _ catalog: CatalogState,
        timeout: Duration
    ) async throws(CoordinationError) -> ViewRead {
        if hold.isOfDeadLetters { throw hold.refusal(of: relations, catalog) }
        // A statement that writes must never mistake a table's old rows for its current rows.
        let views: [RelationID] = relations.filter { query?.inlined?.tables.contains($0) != true }
        if views.contains(where: { catalog[$0]?.isQueryable != true || catalog[$0]?.expectation != nil }) {
            throw CoordinationError(
                .notReady,
                "an expectation holds a view at epoch \(hold.since.epoch), and its old rows cannot be combined with those of tables or expectations; dataprism.expectations says which one"
            )
        }
        let pinned = PinnedEpoch(hold.logPosition, time: hold.since.clock ?? WallClock.microseconds)
        var rows: ViewRead = try await read(relations, for: query, at: .pinned(pinned), timeout: timeout)
        try rows.refuseIfHeld(relations, catalog)
        rows.stoppedTables = Set(rows.stoppedTables + catalog.names(of: views + (query?.inlined?.views ?? []))).sorted()
        rows.hold = hold
        return rows
    }
}

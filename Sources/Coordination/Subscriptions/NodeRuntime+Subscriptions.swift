package import Actors
package import Dataflow
package import Log

// A client can subscribe to a query, and then gets each change of its result. This file is the interface through which
// such live queries follow the changes of tables and views from one committed epoch (numbered step of the pipeline) to
// the next. Most calls are forwarded to `Subscriptions`.
//
// Shards, the workers' stores of rows, remember only recent epochs. A pin makes them keep an epoch, and a replay
// computes a forgotten epoch again from the log.

/// What a live query gets for each step: a committed epoch, and how its relations have changed up to that epoch.
package struct EpochChanges: Sendable {
    package enum RelationChange: Sendable {
        case rows([Delta])
        /// Any row may have changed. The relation keeps no rows, or its shards have forgotten the former epoch.
        case unknown
        /// The relation has no current rows.
        case failed(CoordinationError)
    }

    /// Keeps the epoch in the shards while this value exists. A read at this pin never replays.
    package let pin: PinnedEpoch
    /// The relations that queries could name at the epoch.
    package let catalog: CatalogState
    /// The changes by relation. Relations whose input has not changed are left out.
    package var changes: [RelationID: RelationChange] = [:]
    /// The relations that depend on a table which gets no more records.
    package var stopped: Set<RelationID> = []
}

extension NodeRuntime {
    /// Notified at each commit, and at each record of the control log.
    package nonisolated var commitSignal: AsyncSignal { subscriptions.signal }

    /// Returns the signer of a client's resume tokens, or nil for a client that may do everything.
    package func tokenSigner(for rights: Rights?) async throws(CoordinationError) -> TokenSigner? {
        try await subscriptions.key.signer(for: rights)
    }

    /// Waits until the relations have rows that cover `after`, and returns how their tokens are written.
    package func prepareToFollow(_ relations: [RelationID], after: Frontier, timeout: Duration)
        async throws(CoordinationError) -> [RelationID: ResumeTokens]
    {
        try await subscriptions.prepareToFollow(relations, after: after, timeout: timeout)
    }

    /// Whether this node serves an epoch now, or does so within `timeout`.
    package func reaches(_ epoch: Epoch, within timeout: Duration) async -> Bool {
        await served.gate.wait(for: Frontier(epoch: epoch), atMost: timeout)
    }

    /// Returns the changes after `former`, up to `end` or else to the newest epoch. ``lastPolicy`` is then recent
    /// enough to decide who may see them.
    ///
    /// - Throws: if the node has no rows to serve, or cannot reach the shards.
    package func changes(of relations: [RelationID], after former: PinnedEpoch?, upTo end: EpochChanges?)
        async throws(CoordinationError) -> EpochChanges
    {
        var found: EpochChanges = try await subscriptions.changes(of: relations, after: former, upTo: end)
        let point: (Epoch, Frontier) = (found.pin.logPosition.epoch, found.pin.frontier)
        found.stopped.formUnion(relations.filter { !reads.connectors.stoppedTables(under: $0, at: point).isEmpty })
        return found
    }

    /// The names of the tables under these relations that are being loaded or copied at an epoch.
    package func loadingTables(under relations: [RelationID], at point: (epoch: Epoch, frontier: Frontier)) -> [String]
    {
        reads.connectors.loadingTables(under: relations, at: point)
    }

    /// Returns, for each of these relations, its input tables that lack records, and whether it also reads other
    /// tables.
    ///
    /// - Parameter point: nil for the newest epoch.
    package func stoppedTables(under relations: [RelationID], at point: (epoch: Epoch, frontier: Frontier)?)
        -> [RelationID: (stopped: [RelationID], hasOthers: Bool)]
    {
        var found: [RelationID: (stopped: [RelationID], hasOthers: Bool)] = [:]
        for id in relations {
            let stopped: [RelationID] = reads.connectors.stoppedTables(under: id, at: point)
            if !stopped.isEmpty {
                found[id] = (stopped, control.state.tables(under: id).contains { !stopped.contains($0.id) })
            }
        }
        return found
    }

    /// Returns the materialized views among `views` that lack rows at an epoch, because rows have failed in them or on
    /// their way there.
    package func viewsLackingRows(among views: [RelationID], at pin: PinnedEpoch) async throws(CoordinationError)
        -> [RelationID]
    {
        try await subscriptions.viewsLackingRows(among: views, at: pin)
    }

    /// Returns a relation's changes between two epochs, or nil if the shards no longer have them.
    package func keptChanges(of relation: RelationID, after epoch: Epoch, upTo end: Epoch)
        async throws(CoordinationError) -> [Delta]?
    {
        try await subscriptions.keptChanges(of: relation, after: epoch, upTo: end)
    }

    /// Pins an earlier epoch for reads that must not replay it. Returns nil if the shards cannot have that epoch.
    package func keptEpoch(_ epoch: Epoch, of relations: [RelationID]) async throws(CoordinationError) -> PinnedEpoch? {
        try await subscriptions.keptEpoch(epoch, of: relations)
    }

    /// Returns the rows of a query's relation at a log position. Rows that the query does not show may be missing.
    ///
    /// - Parameter successor: a version that may have replaced the relation.
    package func rows(
        for query: RowByRowQuery, at logPosition: LogPosition, allowsReplay: Bool, successor: RelationID? = nil
    )
        async throws(CoordinationError) -> [Delta]
    {
        try await subscriptions.rows(for: query, at: logPosition, allowsReplay: allowsReplay, successor: successor)
    }
}

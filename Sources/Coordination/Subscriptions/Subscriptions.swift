internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// Supplies live queries, whose clients get each change of the result, with the changes of tables and views from one
/// committed epoch (numbered step of the pipeline) to the next.
///
/// A subscriber first calls ``prepareToFollow(_:after:timeout:)``. Each time `signal` is notified, it calls
/// ``changes(of:after:upTo:)`` with the pin from its last call. A pin names an epoch, and keeps the workers from
/// forgetting it. The subscriber gets the net changes since then, and a new pin.
///
/// This type keeps no queue of changes. The workers' shards keep them for as long as an epoch is pinned. If they are
/// gone, the result says `unknown`, and the subscriber must read the rows again.
@NodeActor final class Subscriptions {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private let past: PastReads
    let key: TokenKey
    nonisolated let signal = AsyncSignal()
    private var pins: [(lease: PinnedEpoch.Lease, epoch: Epoch)] = []
    private var knownTokens: (catalogVersion: Int64?, byRelation: [RelationID: ResumeTokens]) = (nil, [:])

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        past: PastReads
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.past = past
        key = TokenKey(context, control: control)
        served.committed.listen(self) { part, _ in
            part.releasePins()
            part.signal.notify()
        }
        control.accepted.listen(self) { part, _ in part.signal.notify() }
    }

    private var state: ControlState { control.state }

    func prepareToFollow(_ relations: [RelationID], after: Frontier, timeout: Duration)
        async throws(CoordinationError) -> [RelationID: ResumeTokens]
    {
        try served.check()
        await served.awaitBuilds(of: relations, atMost: timeout)
        try await served.awaitCommit(of: relations, atMost: timeout)
        guard await served.gate.wait(for: served.relevant(after), atMost: timeout) else {
            try served.check()
            throw CoordinationError(
                .timeout,
                "the views have not processed the records up to the requested frontier within \(timeout); try again, or see what lags with `dataprism status`"
            )
        }
        let serving: Serving = try serving()
        var all: [RelationID: ResumeTokens] = [:]
        for id in relations { all[id] = tokens(of: try current(id, serving)) }
        return all
    }

    func changes(of relations: [RelationID], after former: PinnedEpoch?, upTo end: EpochChanges?)
        async throws(CoordinationError) -> EpochChanges
    {
        let serving: Serving = try serving()
        var result: EpochChanges = end ?? EpochChanges(pin: pin(serving), catalog: served.catalog)
        guard let from: LogPosition = former?.logPosition else { return result }
        let upTo: LogPosition = result.pin.logPosition
        var hasUpdates = false
        for id in relations {
            let relation: Relation
            do { relation = try current(id, serving) } catch {
                result.changes[id] = .failed(error)
                continue
            }
            let lineage: Lineage = tokens(of: relation).lineage
            guard from.epoch < upTo.epoch, !lineage.part(of: upTo).hasInput(of: lineage.part(of: from)) else {
                continue
            }
            hasUpdates = true
            do throws(CoordinationError) {
                let rows: [Delta]? =
                    relation.hasShards ? try await keptChanges(of: id, after: from.epoch, upTo: upTo.epoch) : nil
                result.changes[id] = rows.map { .rows($0) } ?? .unknown
            } catch  where error.code != .superseded {
                result.changes[id] = .failed(error)
            }
        }
        // Another node may have revoked a right before these rows were written.
        if hasUpdates, context.cluster != nil, state.access.hasUsers { try await control.readOn() }
        return result
    }

    func viewsLackingRows(among views: [RelationID], at pin: PinnedEpoch) async throws(CoordinationError)
        -> [RelationID]
    {
        var serving: Serving = try serving()
        serving.epoch = pin.logPosition.epoch
        var lacking: [RelationID] = []
        for view in views {
            for source in state.catalog.sourcesOfMissingRows(in: view) where lacking.last != view {
                if try await !serving.holds(setOffBy: source).isEmpty { lacking.append(view) }
            }
        }
        return lacking
    }

    /// Returns a view's changes between two epochs, or nil if the shards no longer have them.
    ///
    /// - Throws: `superseded` if the shards cannot be reached.
    func keptChanges(of view: RelationID, after epoch: Epoch, upTo end: Epoch)
        async throws(CoordinationError) -> [Delta]?
    {
        guard let serving: Serving = served.serving, epoch < end, serving.hasSeen(epoch, of: view) else { return nil }
        do throws(CoordinationError) {
            return try await serving.group.changes(ofView: view, after: epoch, upTo: end)
        } catch {
            guard error.code == .superseded else { throw error }
            // A forgotten epoch and a lost node give the same error. This empty read fails only for a lost node.
            _ = try await serving.group.changes(ofView: view, after: end, upTo: end)
            return nil
        }
    }

    func keptEpoch(_ epoch: Epoch, of relations: [RelationID]) async throws(CoordinationError)
        -> PinnedEpoch?
    {
        // The shards of a single node keep only the epochs that are pinned.
        guard context.cluster != nil, let serving: Serving = served.serving, serving.holds.isEmpty,
            relations.allSatisfy({ serving.hasSeen(epoch, of: $0) })
        else { return nil }
        let (logPosition, time): (LogPosition, Int64) = try await Timeline(context: context, state: state).logPosition(
            of: epoch)
        return PinnedEpoch(logPosition, time: time, allowsReplay: false)
    }

    func rows(
        for query: RowByRowQuery, at logPosition: LogPosition, allowsReplay: Bool, successor: RelationID?
    )
        async throws(CoordinationError) -> [Delta]
    {
        let fragment: QueryFragment? = query.fragment(
            indexes: state.catalog[query.relation]?.keptIndexes.map(\.keys) ?? [])
        do throws(CoordinationError) {
            return try await past.rows(
                of: query.relation, at: logPosition, through: fragment, allowsReplay: allowsReplay)
        } catch {
            guard error.code == .relationUnknown, let successor,
                state.catalog.isReplanned(query.relation, as: successor)
            else {
                throw error
            }
            // `REPLAN` keeps no former version, but the new plan gives the same rows at every moment.
            return try await past.rows(of: successor, at: logPosition, through: nil, allowsReplay: allowsReplay)
        }
    }

    // MARK: What is served

    private func serving() throws(CoordinationError) -> Serving {
        try served.check()
        guard membership.holdsLease, let serving: Serving = served.serving else {
            throw CoordinationError(
                .notReady,
                "this node has lost touch with the control log, so its rows may be out of date; try again in a moment")
        }
        return serving
    }

    /// Returns the relation with this id, provided that the epoch has its rows.
    ///
    /// - Throws: `notReady` if the obstacle may pass by itself.
    private func current(_ id: RelationID, _ serving: Serving) throws(CoordinationError) -> Relation {
        guard let relation: Relation = served.catalog[id] else {
            throw CoordinationError(.notReady, "\"\(id.label)\" is being replaced or dropped")
        }
        if let reason: String = state.suspension(of: id) { throw CoordinationError(.notWritable, reason) }
        try generation.progress.checkNotLost(id, state)
        guard relation.hasShards else { return relation }
        guard serving.hasSeen(serving.epoch, of: id), !state.catalog.awaitsCommit(id) else {
            throw CoordinationError(
                .notReady, "\"\(relation.name)\" is being built", progress: served.buildProgress(id))
        }
        if let hold: ViewHold = serving.holds.oldest(over: [id]), hold.isOfDeadLetters {
            throw CoordinationError(.notWritable, hold.reason(for: id, state.catalog))
        }
        return relation
    }

    private func tokens(of relation: Relation) -> ResumeTokens {
        if knownTokens.catalogVersion != state.catalogVersion { knownTokens = (state.catalogVersion, [:]) }
        if let known: ResumeTokens = knownTokens.byRelation[relation.id] { return known }
        // A version of a view that a deployment has dropped serves until the switch takes effect. Its successor reads
        // the same topics.
        let made = ResumeTokens(for: relation, like: state.catalog[named: relation.name]?.id, state)
        knownTokens.byRelation[relation.id] = made
        return made
    }

    // MARK: Pins

    /// Pins the served epoch. The pin also keeps the epochs at which expectations hold views, for the comparison when a
    /// hold ends.
    private func pin(_ serving: Serving) -> PinnedEpoch {
        releasePins()
        let pin = PinnedEpoch(
            serving.logPosition, time: WallClock.microseconds, holds: serving.holds, allowsReplay: false)
        let epoch: Epoch =
            serving.holds.filter { $0.isKept && !$0.isOfDeadLetters }.map(\.since.epoch).min() ?? serving.epoch
        served.pin(epoch)
        pins.append((pin.lease, epoch))
        return pin
    }

    private func releasePins() {
        pins.removeAll { lease, epoch in
            guard lease.isOver.load(ordering: .relaxed) else { return false }
            served.release(epoch)
            return true
        }
    }
}

internal import Actors
package import Dataflow
internal import Log

/// With `REPLAY`, a user has a part of a view's rows computed again from the log, for example those of one range of
/// time. That part is called a slice. This type runs such a request for the ``Pipeline``: a separate dataflow (a
/// backfill) computes the slice with duplicates of the views' operators, and the result then replaces the slice in the
/// running views. That changes no relation, and needs no record in the control log. ``PartialVersions``, below, tracks
/// new versions of views that were built with only a slice.
///
/// Only one partial replay runs at a time. If a failure or a move of work between nodes stops it, its session or job
/// asks again, and the replay continues from its saved progress (its checkpoint).
package struct PartialReplays: Sendable {
    /// The replay that was requested and has not begun yet.
    private var waiting: (version: Int64, slice: PartialBackfill)?
    private var last: (version: Int64, report: PartialBackfillReport?)?
    /// The backfill whose slice the main dataflow is taking over.
    private var joining: Backfill?

    package static let discarded = CoordinationError(.refused, "the replay was discarded")
    private static let moving = CoordinationError(
        .notReady, "work is moving between nodes; try again when the move has ended")

    var waitingVersion: Int64? { waiting?.version }

    func isRunning(_ changes: GraphChanges) -> Bool { last.map { changes.pending.contains($0.version) } == true }

    /// Returns the report of a replay, if that replay was the last one and has taken effect.
    package func report(of version: Int64) -> PartialBackfillReport? { last?.version == version ? last?.report : nil }

    /// The name under which the progress of a view's replay is published.
    package static func progressName(of view: RelationID) -> RelationID { RelationID(view.rawValue + " (replay)") }

    /// Returns the version number under which a replay's end is reported. It is below all numbers that ``ChangeQueue``
    /// gives to its own changes, so the two never collide.
    package static func version(of record: ReplayRecord) -> Int64 { .min + Int64(record.head.number) }

    private static func isDiscarded(_ version: Int64, _ controlState: ControlState) -> Bool {
        controlState.catalog.releases.jobs.compactMap(\.replay).contains {
            $0.state == .discarded && Self.version(of: $0) == version
        }
    }

    /// Cancels a dataflow's replay after a step, if the replay's job was discarded.
    func review(_ id: DataflowID, _ dataflow: inout MainDataflow, _ controlState: ControlState) {
        guard let version: Int64 = dataflow.backfills[id]?.version, version == last?.version else { return }
        if Self.isDiscarded(version, controlState) { dataflow.backfills[id]?.abort(.cancelled) }
    }

    mutating func request(
        _ slice: PartialBackfill, version: Int64, _ changes: inout GraphChanges, _ dataflow: inout MainDataflow,
        _ pass: inout Pass
    ) {
        let isBusy: Bool = isRunning(changes)
        if isBusy, last?.version == version { return }
        changes.expect(version)
        guard !isBusy else {
            let error = CoordinationError(.refused, "another partial replay is running; wait for its end")
            return changes.finish(version, error, &dataflow, &pass)
        }
        waiting = (version, slice)
        last = (version, nil)
        pass.effects.append(.hurry)
    }

    /// Begins the waiting replay, if there is one. Call it between two epochs.
    mutating func begin(_ changes: inout GraphChanges, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        guard let (version, slice) = waiting.take() else { return }
        do throws(CoordinationError) {
            var backfill: Backfill = try Self.backfill(
                slice, version: version, changes.queue, dataflow, pass.controlState)
            guard dataflow.checkpoints.admit(&backfill, dataflow, pass.controlState) else { throw Self.moving }
            dataflow.begin(backfill, &pass)
        } catch { changes.finish(version, error, &dataflow, &pass) }
    }

    private static func backfill(
        _ given: PartialBackfill, version: Int64, _ queue: ChangeQueue, _ dataflow: MainDataflow,
        _ controlState: ControlState
    ) throws(CoordinationError) -> Backfill {
        var slice: PartialBackfill = given
        let copies: [GraphNode] = controlState.catalog.feeders(of: Set(slice.rests.keys))
        let views: [GraphNode] = copies.filter { if case .view = $0.kind { true } else { false } }
        let own: [RelationID] = views.filter { slice.rests[$0.id] != nil }.map(\.owner)
        // After a failure, a view that no snapshot has is built first.
        guard queue.coming(dataflow).isDisjoint(with: own),
            own.allSatisfy({ dataflow.activeSince[$0] ?? .min <= dataflow.clock.epoch })
        else { throw CoordinationError(.notReady, "the view or one that reads it is being built") }
        guard let first: RelationID = own.first, dataflow.nodes.isSuperset(of: slice.rests.keys),
            own.allSatisfy({ dataflow.activeSince[$0] != nil })
        else { throw CoordinationError(.refused, "the view or one that reads it is not running now") }
        func lost(_ table: RelationID) -> CoordinationError {
            CoordinationError(
                .refused,
                "the first records of \"\(controlState.catalog.name(of: table))\" were deleted; only a later range of time can be replayed"
            )
        }
        let tables: Set<RelationID> = GraphInputs(of: copies, controlState.catalog).tables
        if let table: RelationID = controlState.cutTable(neededBy: copies, controlState.catalog) {
            slice.cut = tables.filter { controlState.isCut($0) && controlState.catalog[$0]?.key.isEmpty == true }
            guard slice.cut.contains(table) else { throw lost(table) }
            if let table: RelationID = slice.cut.sorted().first(where: { slice.times[$0] == nil }) { throw lost(table) }
        }
        var replay: Replay
        do throws(Replay.Lost) {
            replay = try dataflow.replay(
                controlState.catalog.nodes(ownedBy: tables) + copies, from: .log, only: .rows(slice), controlState)
        } catch { throw lost(error.table) }
        replay.setup.replay?.copies = DataflowSetup.Copies(
            views: Set(views.map(\.owner)).subtracting(own), payer: first)
        replay.setup.place(asIn: dataflow.spread)
        return Backfill(replay, then: .replaceSlice(of: own), version: version, shared: Set(slice.rests.keys))
    }

    /// Returns the slice that the main dataflow is to take. nil if the replay has failed.
    mutating func end(
        _ backfill: Backfill, of views: [RelationID], _ changes: inout GraphChanges, _ dataflow: inout MainDataflow,
        _ pass: inout Pass
    ) -> PartialBackfill? {
        let controlState: ControlState = pass.controlState
        let isDiscarded: Bool = Self.isDiscarded(backfill.version, controlState)
        let isJoining: Bool =
            backfill.aborted == nil && !isDiscarded && dataflow.nodes.isSuperset(of: backfill.shared)
            && views.allSatisfy { controlState.catalog[$0] != nil } && controlState.idle.isDisjoint(with: views)
        joining = isJoining ? backfill : nil
        if isJoining { return backfill.setup.partialBackfill }
        var error = CoordinationError(.refused, "the view was dropped or stopped during the replay")
        if case .outdated? = backfill.aborted, backfill.hasCheckpoints || dataflow.checkpoints.held != nil {
            error = Self.moving
        }
        if case .failed(let failure)? = backfill.aborted {
            // The next try does without the checkpoint.
            error = backfill.resumed == nil ? failure : CoordinationError(.notReady, failure.message)
        }
        changes.finish(backfill.version, isDiscarded ? Self.discarded : error, &dataflow, &pass)
        return nil
    }

    /// The main dataflow has carried out a command.
    mutating func joined(_ reports: [StepReport]) {
        guard let backfill: Backfill = joining.take() else { return }
        var report: PartialBackfillReport = reports.compactMap(\.spliced).reduce(into: PartialBackfillReport()) {
            $0 += $1
        }
        // The workers have counted only from the checkpoint on.
        if backfill.resumed != nil {
            report.records = backfill.progress(to: backfill.position).total
            report.recordsRead = min(report.records, backfill.reports.all.reduce(0) { $0 + $1.counters.read })
        }
        last?.report = report
    }
}

/// After a correction of a few records, the new versions of views compute only the affected slice, and take the rest of
/// their rows from the old versions when the names switch. This type tracks such versions until then. No snapshot has
/// them, so after a failure they are computed whole.
struct PartialVersions: Sendable {
    /// Each slice with its views, and the epoch from which they have had it.
    private var slices: [(slice: PartialBackfill, views: Set<RelationID>, since: Epoch)] = []

    var views: Set<RelationID> { Set(slices.flatMap(\.views)) }

    /// Remembers the slice of a backfill that the main dataflow adopts, if the backfill has built only a slice.
    mutating func add(_ backfill: Backfill, tables: Set<RelationID>, since: Epoch) {
        if let slice: PartialBackfill = backfill.setup.partialBackfill {
            slices.append((slice, backfill.ids.subtracting(tables), since))
        }
    }

    /// Returns a slice whose versions have just got their names, so that it is completed before queries see the switch.
    /// If the rest of the rows is gone, the versions are backfilled whole instead.
    mutating func takeDue(_ changes: inout GraphChanges, _ dataflow: inout MainDataflow, _ pass: inout Pass)
        -> PartialBackfill?
    {
        let controlState: ControlState = pass.controlState
        // Copies of staged and previous versions are still inactive then.
        func hasSwitched(_ views: Set<RelationID>) -> Bool {
            let present: [Relation] = views.compactMap { controlState.catalog[$0] }
            return present.isEmpty || present.contains { $0.inactive == nil }
        }
        while let place: Int = slices.firstIndex(where: { hasSwitched($0.views) }) {
            let (slice, views, since) = slices.remove(at: place)
            let stopped = Set(
                controlState.suspended.isEmpty ? [] : controlState.nodes(onlyFor: controlState.idle).map(\.id))
            if slice.rests.values.allSatisfy({ dataflow.nodes.contains($0) && controlState.catalog.node($0) != nil }),
                views.allSatisfy({ dataflow.activeSince[$0] == since && controlState.catalog[$0] != nil }),
                stopped.isDisjoint(with: slice.rests.keys), stopped.isDisjoint(with: slice.rests.values)
            {
                return slice
            }
            let ids: Set<RelationID> = views.filter { controlState.catalog[$0] != nil && dataflow.has($0) }
            changes.backfillAgain(
                ids, detaching: controlState.dependents(of: ids), beside: controlState.idle, &dataflow, &pass)
        }
        return nil
    }
}

internal import Actors
package import Dataflow
internal import Log

/// Builds only a slice of some views: see ``Splice``.
///
/// A replay has a lane with copies of the views. Its slice then replaces theirs, which changes no relation and needs no
/// record. The new versions of an amendment run with only their slice, and take the rest from the old ones at the switch.
/// No snapshot has them until then, so a later generation builds them whole.
extension EpochDriver {
    struct Slices: Sendable {
        /// The replay that has not begun, and the last one.
        var waiting: (version: Int64, splice: Splice)?
        var last: (version: Int64, report: SpliceReport?)?
        /// New versions that have only a slice, and the epochs at which they got it.
        var partial: (splice: Splice, views: [RelationID: Epoch])?
    }

    /// The name under which the progress of a view's replay is told.
    package static func replay(of view: RelationID) -> RelationID { RelationID(view.rawValue + " (replay)") }

    // MARK: Replays

    mutating func want(_ splice: Splice, version: Int64, _ turn: inout Turn) {
        let isBusy: Bool = slices.last.map { pending.contains($0.version) } == true
        pending.insert(version)
        guard !isBusy else {
            return finish(
                version, CoordinationError(.refused, "another partial replay is running; wait for its end"), &turn)
        }
        (slices.waiting, slices.last) = ((version, splice), (version, nil))
        turn.effects.append(.hurry)
    }

    /// Between two epochs. Returns whether the main lane has something to do.
    mutating func changeSlices(_ turn: inout Turn) -> Bool {
        if let (version, splice) = slices.waiting.take(), let reason: String = begin(splice, version, &turn) {
            finish(version, CoordinationError(.refused, reason), &turn)
        }
        return completePartial(&turn)
    }

    /// Returns the reason if it cannot begin.
    private mutating func begin(_ given: Splice, _ version: Int64, _ turn: inout Turn) -> String? {
        let fold: ControlState = turn.fold
        var splice: Splice = given
        let copies: [GraphNode] = fold.catalog.feeders(of: Set(splice.rests.keys))
        let views: [GraphNode] = copies.filter { if case .view = $0.kind { true } else { false } }
        let own: [RelationID] = views.filter { splice.rests[$0.id] != nil }.map(\.owner)
        guard let first: RelationID = own.first, nodes.isSuperset(of: splice.rests.keys),
            own.allSatisfy({ activeSince[$0] ?? .max <= clock.epoch })
        else { return "the view or one that reads it is not running now" }
        let tables: Set<RelationID> = Inputs(of: copies, fold.catalog).tables
        var setup: LaneSetup = LaneSetup(nodes: fold.nodes.filter { tables.contains($0.owner) } + copies, sources: [])
        for topic in fold.orderedTopics {
            let read: [ControlState.Topic.Table] = topic.tables.filter { tables.contains($0.schema.id) }
            if !read.isEmpty { setup.sources.append(LaneSetup.Source(topic, tables: read, keeping: [])) }
        }
        let lane: LaneID = LaneID(nextLane)
        var missing: RelationID? = setup.takeRows(of: tables, in: lane, below: clock.frontier, avoid: passedOver, fold)
        if let table: RelationID = fold.cutTable(neededBy: copies, fold.catalog) {
            splice.cut = tables.filter { fold.isCut($0) && fold.catalog[$0]?.key.isEmpty == true }
            if !splice.cut.contains(table) { missing = table }
            missing = missing ?? splice.cut.sorted().first { splice.times[$0] == nil }
        }
        if let missing {
            return
                "the first records of \"\(fold.catalog.name(of: missing))\" were deleted; only a later range of time can be replayed"
        }
        setup.copies = LaneSetup.Copies(views: Set(views.map(\.owner)).subtracting(own), payer: first)
        // Rows must lie where the main lane has them.
        let moved: Set<OperatorID> = spread.intersection(setup.nodes.map(\.id))
        (setup.spread, setup.splice) = (moved.isEmpty ? nil : moved, splice)
        nextLane += 1
        builds[lane] = Build(
            version: version, ids: [], nodes: [], shared: Set(splice.rests.keys), tables: [],
            topics: setup.sources.map(\.name), seeds: [:], start: setup.starts)
        builds[lane]?.splice = splice
        builds[lane]?.replayed = own
        turn.effects.append(.command(.install(setup, isNew: true), lane))
        return nil
    }

    /// A replay without room fails, and the view goes on. Returns false for other lanes, and if there is room.
    mutating func replayOutgrew(_ lane: LaneID, _ reports: [StepReport], _ turn: inout Turn) -> Bool {
        guard builds[lane]?.replayed != nil, reports.contains(where: { $0.overgrown != nil }) else { return false }
        buildFailed(
            lane, CoordinationError(.tooLarge, "the slice has no room beside the view; replay a smaller one"), &turn)
        return true
    }

    /// Between two epochs, for a replay that has failed or is at the main lane's frontier. Returns false if it is neither.
    mutating func endReplay(_ lane: LaneID, _ turn: inout Turn) -> Bool {
        guard let build: Build = builds[lane], let splice: Splice = build.splice, let views = build.replayed else {
            return false
        }
        let isThere: Bool =
            nodes.isSuperset(of: splice.rests.keys) && views.allSatisfy { turn.fold.catalog[$0] != nil }
            && turn.fold.idle.isDisjoint(with: views)
        if build.failure != nil || build.isOvergrown || !isThere {
            let gone: CoordinationError = CoordinationError(
                .refused, "the view was dropped or stopped during the replay")
            finish(build.version, build.failure ?? gone, &turn)
            phase = .changing(.givingUp(lane))
            turn.effects.append(.command(.close(lane), .main))
            return true
        }
        guard build.lag(to: clock.frontier) == 0, build.step > 0, build.clock == time else { return false }
        phase = .changing(.splicing(lane))
        turn.effects.append(.command(.splice(splice, from: lane), .main))
        return true
    }

    mutating func spliced(_ lane: LaneID, _ reports: [StepReport]) {
        (isForced, snapshots.isDue) = (true, true)
        guard let build: Build = builds.removeValue(forKey: lane) else { return }
        var sum: SpliceReport = SpliceReport()
        for report in reports.compactMap(\.spliced) { sum += report }
        slices.last = (build.version, sum)
    }

    // MARK: Amendments

    /// What the new versions of a change build, if that is only a slice.
    func slice(of activation: Activation) -> Splice? {
        var views: [OperatorID: OperatorID] = [:]
        for case let view? in activation.ids.map({ activation.catalog[$0] }) where view.kind == .materializedView {
            guard let new: OperatorID = view.node, let old: RelationID = view.standby?.serving, activeSince[old] != nil,
                let node: OperatorID = activation.catalog[old]?.node
            else { return nil }
            views[new] = node
        }
        var splice: Splice? = activation.splice?.carried(to: views, activation.catalog)
        splice?.times = activation.splice?.times ?? [:]
        return splice
    }

    /// The main lane has taken over a build.
    mutating func notePartial(_ build: Build) {
        guard let splice: Splice = build.splice else { return }
        slices.partial = (splice, activeSince.filter { build.ids.contains($0.key) && !build.tables.contains($0.key) })
    }

    /// Once new versions have got their names, and before queries see that. Returns whether the main lane has work.
    private mutating func completePartial(_ turn: inout Turn) -> Bool {
        guard let (splice, views) = slices.partial else { return false }
        let present: [Relation] = views.keys.compactMap { turn.fold.catalog[$0] }
        guard present.allSatisfy({ $0.standby == nil }) else { return false }
        slices.partial = nil
        guard nodes.intersection(turn.fold.nodes.map(\.id)).isSuperset(of: splice.rests.values),
            views.allSatisfy({ activeSince[$0.key] == $0.value }),
            present.count == views.count, turn.fold.suspended.isEmpty || splice.isRunning(in: turn.fold)
        else {
            let ids: Set<RelationID> = Set(present.map(\.id)).filter { activeSince[$0] != nil }
            setAside(turn.fold.dependents(of: ids), &turn)
            build(again: ids, beside: turn.fold.idle, turn.fold)
            return false
        }
        phase = .changing(.splicing(.main))
        turn.effects.append(.command(.splice(splice, from: .main), .main))
        return true
    }
}

extension Splice {
    fileprivate func isRunning(in fold: ControlState) -> Bool {
        let stopped: Set<OperatorID> = Set(fold.nodes(onlyFor: fold.idle).map(\.id))
        return stopped.isDisjoint(with: rests.keys) && stopped.isDisjoint(with: rests.values)
    }
}

internal import Actors
internal import Dataflow
internal import Log

/// Relations that leave the main lane while all others go on: views that outgrew the memory of a node, those that take
/// too long over an epoch, and those that read the clock when it goes back.
///
/// They leave with the next step. Their rows of the last correct epoch stay, if there is one, until they are built
/// again or dropped, or the generation ends.
extension EpochDriver {
    /// A lane did a step without views that outgrew their memory. The step counts once the control log says that they
    /// are suspended. Returns false if there are no such views.
    mutating func suspend(_ lane: LaneID, _ stepReports: [StepReport], _ turn: inout Turn) -> Bool {
        var bytes: [RelationID: Int] = [:]
        for report in stepReports { bytes.merge(report.overgrown ?? [:], uniquingKeysWith: max) }
        guard !bytes.isEmpty else { return false }
        let idle = turn.fold.idle
        var views: [RelationID: Int64] = [:]
        for id in bytes.keys where !idle.contains(id) { views[id] = turn.fold.catalog[id]?.sequence }
        guard !views.isEmpty else { return false }
        let (id, most) = views.keys.sorted().map { ($0, bytes[$0] ?? 0) }.max { $0.1 < $1.1 } ?? ("", 0)
        var reason = "it outgrew the share of --memory that views have on a node, with \(most >> 20) MB"
        if let limit = turn.fold.catalog[id]?.memory, most > limit {
            let raise =
                turn.fold.catalog.isInOpenRelease(id)
                ? "WITH (memory = '…') in its statement raises it"
                : "ALTER MATERIALIZED VIEW \(turn.fold.catalog.name(of: id)) SET (memory = '…') raises it"
            reason = "it needed \(most) bytes on a node, and its own limit is \(limit); \(raise)"
        }
        held[lane] = stepReports
        let epoch = lane == .main && isLive ? committed.epoch : nil
        turn.effects.append(.suspend(ControlRecord.Suspend(views: views, epoch: epoch, reason: reason), lane))
        return true
    }

    /// The control log says that the views are suspended, or that they are gone.
    mutating func suspended(_ lane: LaneID, _ turn: inout Turn) {
        if let (version, error) = refusals.removeValue(forKey: lane) {
            finish(version, error, &turn)
            // Other changes have waited for this, and end with an epoch.
            if !pending.isEmpty { isForced = true }
            return turn.effects.append(.hurry)
        }
        guard let stepReports = held.removeValue(forKey: lane) else {
            preconditionFailure("lane \(lane.rawValue) waits for no suspension")
        }
        forgetPauses(of: turn.fold.idle)
        setAside(turn.fold.idle, &turn)
        if lane == .main { done(stepReports, &turn) } else { builtOn(lane, stepReports, &turn) }
    }

    /// An earlier driver's record may suspend views that this one runs. Workers stop them at once, so the step that is
    /// done must not count for them.
    mutating func followSuspensions(_ turn: inout Turn) {
        switch phase {
        case .running, .replaying:
            if turn.fold.suspended.keys.contains(where: isInstalled) { setAside(turn.fold.idle, &turn) }
        default: break
        }
    }

    /// See ``StepPlan/memoryLimits``.
    mutating func memoryLimits(_ fold: ControlState) -> [RelationID: Int]? {
        if limits.version != fold.version {
            limits = (fold.version, [:])
            for view in fold.catalog.relations(with: .memory) { limits.bytes[view.id] = view.memory }
        }
        return limits.bytes.isEmpty ? nil : limits.bytes
    }

    /// The main lane has the relation, or is given it at the end of a replay.
    func isInstalled(_ id: RelationID) -> Bool {
        activeSince[id] != nil || start?.relations.contains(id) == true
    }

    /// Whether queries see the committed rows.
    private var isLive: Bool {
        switch phase {
        case .running, .looking, .fixing, .changing: true
        default: false
        }
    }

    /// Has relations leave the main lane with its next step, and gives up what builds them or is to be fed their rows.
    mutating func setAside(_ ids: Set<RelationID>, _ turn: inout Turn) {
        for (lane, build) in builds
        where !build.ids.isDisjoint(with: ids) || build.seeds.keys.contains(where: ids.contains) {
            builds[lane]?.isOvergrown = true
        }
        for id in ids {
            if isLive, let since = activeSince[id], since <= committed.epoch {
                stale[id] = CommitNotice.Stale(
                    epoch: committed.epoch, frontier: committed.frontier.token, clock: committed.clock)
            }
            activeSince[id] = nil
        }
        start?.relations.removeAll(where: ids.contains)
        // Workers have also given up what only relations would share that are still to come: these bring it again.
        var gone = nodes.intersection(turn.fold.missing(ids, beside: coming).map(\.id))
        guard !gone.isEmpty else { return }
        let replaced: (views: Set<RelationID>, nodes: Set<OperatorID>) = replaced(behind: gone)
        for id in replaced.views { activeSince[id] = nil }
        gone.formUnion(replaced.nodes)
        nodes.subtract(gone)
        for (lane, build) in builds where !build.shared.isDisjoint(with: gone) { builds[lane]?.isOvergrown = true }
        forgetSeeds(of: ids, gone)
        asides.append(
            StepPlan.SetAside(names: ids.union(replaced.views), nodes: gone, epoch: isLive ? committed.epoch : nil))
        isForced = true
        turn.effects.append(.hurry)
    }

    /// The relations that leave, for the plan of the main lane's next step.
    mutating func takeAsides() -> [StepPlan.SetAside]? {
        defer { asides = [] }
        return asides.isEmpty ? nil : asides
    }

    /// Builds existing relations that have no operators. The other relations in `beside` have none either.
    mutating func build(again ids: Set<RelationID>, beside others: Set<RelationID>, _ fold: ControlState) {
        guard !ids.isEmpty else { return }
        lastRebuild -= 1
        changes.append(
            Activation(building: ids, fold.missing(again: ids, beside: others), version: lastRebuild, fold: fold))
    }

    /// The same, each by itself: one that is slow holds up none of the others.
    mutating func buildEach(of ids: Set<RelationID>, beside others: Set<RelationID>, _ fold: ControlState) {
        var absent = others.union(ids).union(fold.idle)
        for relation in fold.catalog.ordered where ids.contains(relation.id) {
            absent.remove(relation.id)
            build(again: [relation.id], beside: absent, fold)
        }
    }

    /// The clock was ahead and goes back. Rows that expired cannot come back, so the clock's readers begin anew.
    mutating func turnBack(_ turn: inout Turn) {
        let readers = turn.fold.clockReaders.subtracting(turn.fold.idle)
        let installed = readers.filter { activeSince[$0] != nil }
        for (lane, build) in builds where build.course != nil && !build.ids.isDisjoint(with: readers) {
            builds[lane]?.isOvergrown = true
        }
        // Where records are gone, expired rows stay away until the time is reached again.
        guard !installed.isEmpty, turn.fold.cutTable(neededFor: readers) == nil else { return }
        setAside(readers, &turn)
        build(again: installed, beside: turn.fold.idle.union(readers.subtracting(installed)), turn.fold)
    }

    /// Relations that the main lane does not have yet.
    var coming: Set<RelationID> {
        var ids = Set(builds.values.flatMap(\.ids)).union(pauses.flatMap(\.views.keys))
        for change in changes { if case .drop = change.change {} else { ids.formUnion(change.ids) } }
        switch phase {
        case .changing(.deploying(let activation, _)): ids.subtract(activation.ids)
        case .changing(.adopting(let lane)): ids.subtract(builds[lane]?.ids ?? [])
        default: break
        }
        return ids
    }

    /// Relations other than tables that have no rows yet.
    func unfinished(_ fold: ControlState) -> [RelationID]? {
        let ids = coming.filter { id in
            switch fold.catalog[id]?.kind {
            case .materializedView, .sink: true
            case .table, .view, nil: false
            }
        }
        return ids.isEmpty ? nil : ids.sorted()
    }
}

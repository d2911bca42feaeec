internal import Cluster
internal import Dataflow
internal import Log

// When a node joins, leaves, fails or is overloaded, the cluster's coordinator must divide the work anew. The work
// consists of vnodes (fixed shares of all keys) and connector tasks. This file decides when and how that happens, and
// returns the records to append to the control log.
//
// After a failure, a new generation (a numbered assignment of the work) begins from a snapshot. Any other change is
// made as a `Move` where possible, which shifts state between nodes while the pipeline keeps running.

extension CoordinatorDecisions {
    /// The most generations that may begin for one move. Each new view may need another before its rows can move.
    private static let handoversMax: Int = 6

    /// Appends the record that the assignment needs next, if any: a new generation, a move, or new places for tasks.
    mutating func assign(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        let cluster = facts.cluster
        let members = cluster.registrations.filter { registration in
            // A suspected node keeps the work that it has. A new one gets no work, because all nodes would wait for it.
            let unfit: MemberStatus = cluster.assignment?.contains(registration.node) == false ? .suspect : .dead
            return registration.isAdmitted && !unreported.contains(registration.node)
                && (registration.node == facts.own
                    || (facts.status(registration.node) ?? .alive) < unfit
                        && blocklist.admits(registration.node, facts))
        }
        let chosen = facts.controlState.preferred(of: members)
        guard !chosen.isEmpty else { return }
        drained = cluster.registrations.filter { $0.isDraining || drained.contains($0.node) }.map(\.node)
        if let reason: String = failure(facts, members: members, chosen: chosen, now: now) {
            return begin(planRecovery(for: chosen, facts), because: reason, facts, now: now, into: &effects)
        }
        if var next: Assignment = cluster.successor {
            next.tasks = AssignmentPlanner.place(facts.tasks, on: next.nodes, cluster.assignment)
            let fits = next.contains(facts.own) && Set(members.map(\.node)).isSuperset(of: next.nodes)
            return begin(
                fits ? next : plan(for: chosen, facts), because: cluster.move?.reason ?? "the nodes change", facts,
                now: now, into: &effects)
        }
        let nodes = chosen.map(\.node)
        let hasChanged = exchange(&lastCandidates, with: nodes) != nodes
        guard let (reason, isUrgent) = wish(facts, chosen: nodes) else {
            firstChange = nil
            lastChange = nil
            if nodes.count > 1, cluster.move == nil, knowsMoves(facts),
                now - (measuredAt ?? leadingSince ?? now) >= settings.measureInterval
            {
                measure(now: now, into: &effects)
            }
            return place(facts, now: now, into: &effects)
        }
        let first: Instant = firstChange ?? now
        let last: Instant = hasChanged ? now : lastChange ?? now
        firstChange = first
        lastChange = last
        if !isUrgent {
            place(facts, now: now, into: &effects)
            let due = min(last + settings.settle, first + settings.settleMost)
            guard now >= due else { return wake(at: due) }
        }
        move(to: chosen, because: reason, since: last, facts, now: now, into: &effects)
    }

    /// Plans a move from a load that was measured `since` the change. If the state cannot move while epochs run, a new
    /// generation begins at once instead.
    private mutating func move(
        to chosen: [ClusterState.Registration], because reason: String, since: Instant, _ facts: Facts, now: Instant,
        into effects: inout [Effect]
    ) {
        let cluster = facts.cluster
        let canMove = knowsMoves(facts) && StateMove(facts.controlState.nodes).bound.isEmpty
        let isMeasured = reason == watch.reason || watch.load.map { $0.time >= since } == true
        if canMove, !isMeasured, now < since + settings.measureLimit {
            if measuredAt.map({ $0 < since }) != false { measure(now: now, into: &effects) }
            return wake(at: since + settings.measureLimit)
        }
        var target: Assignment = plan(for: chosen, facts)
        guard canMove,
            cluster.move != nil || isMeasured && cluster.driver.flatMap({ watch.load?.nodes[$0] })?.drives == true
        else {
            return begin(target, because: reason, facts, now: now, into: &effects)
        }
        target.tasks = []
        let record = ClusterRecord.Plan(
            target: target, author: facts.own.incarnation, term: cluster.term, reason: reason)
        append(.plan(after: cluster.move?.number, nodes: target.nodes), .plan(record), now: now, into: &effects)
    }

    private mutating func measure(now: Instant, into effects: inout [Effect]) {
        measuredAt = now
        effects.append(.measure)
    }

    /// Whether there is state to move, and all nodes are able to move it.
    private func knowsMoves(_ facts: Facts) -> Bool {
        !facts.controlState.catalog.relations.isEmpty && facts.cluster.assignment?.contains(facts.own) == true
            && facts.cluster.registrations.allSatisfy { $0.description.isSafe != true }
    }

    private func plan(for chosen: [ClusterState.Registration], _ facts: Facts) -> Assignment {
        AssignmentPlanner.plan(
            candidates: chosen.map(AssignmentPlanner.Candidate.init), tasks: facts.tasks,
            previous: facts.cluster.assignment, start: facts.start,
            vnodes: facts.cluster.vnodeCount, load: watch.reason == nil ? watch.load?.withoutLightWork : watch.load)
    }

    /// Plans the assignment after a failure. Only the lost vnodes get new owners, because the nodes have fetched the
    /// state for that plan. During a move, or if a node has no work yet, all vnodes are planned anew.
    private func planRecovery(for chosen: [ClusterState.Registration], _ facts: Facts) -> Assignment {
        guard let previous: Assignment = facts.cluster.assignment, facts.cluster.move == nil,
            chosen.allSatisfy({ !previous.vnodes(of: $0.node).isEmpty })
        else { return plan(for: chosen, facts) }
        return AssignmentPlanner.planRecovery(
            survivors: chosen.map(AssignmentPlanner.Candidate.init), tasks: facts.tasks, previous: previous,
            start: facts.start)
    }

    private mutating func begin(
        _ assignment: Assignment, because reason: String, _ facts: Facts, now: Instant, into effects: inout [Effect]
    ) {
        let record = ClusterRecord.Assign(
            assignment: assignment, after: facts.cluster.generation, author: facts.own.incarnation,
            term: facts.cluster.term, reason: reason)
        append(.assign(after: record.after), .assign(record), now: now, into: &effects)
    }

    /// Places the connector tasks anew if they have changed. That needs no new generation, and moves no vnodes.
    private mutating func place(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        guard let assignment = facts.cluster.assignment else { return }
        let tasks = AssignmentPlanner.place(facts.tasks, in: assignment)
        guard tasks != assignment.tasks else { return }
        let record = ClusterRecord.place(
            ClusterRecord.Place(
                tasks: tasks, generation: assignment.generation, author: facts.own.incarnation,
                term: facts.cluster.term, reason: "the tasks have changed"))
        append(.place(generation: assignment.generation), record, now: now, into: &effects)
    }

    /// Why the workers cannot go on with the state that they have. nil if they can.
    private func failure(
        _ facts: Facts, members: [ClusterState.Registration], chosen: [ClusterState.Registration], now: Instant
    )
        -> String?
    {
        let cluster = facts.cluster
        guard let nodes: [NodeID] = cluster.assignment?.nodes else { return nil }
        if let gone = nodes.first(where: { !cluster.isCurrent($0) }) { return "\(gone) has ended" }
        for node in nodes where !chosen.contains(where: { $0.node == node }) {
            guard let registration = members.first(where: { $0.node == node }) else {
                return blocklist.sickness(of: node).map { "\(node) is sick: \($0)" } ?? "\(node) is dead"
            }
            if !facts.controlState.pluginsLacked(by: registration).isEmpty { return "\(node) lacks a plug-in" }
        }
        if restart.generation == cluster.generation { return restart.reason }
        guard let move: Move = cluster.move else { return nil }
        let isLate = cluster.driver != facts.own && now - (leadingSince ?? now) >= settings.handoverLimit
        return isLate || move.handovers > Self.handoversMax || !knowsMoves(facts) ? move.reason : nil
    }

    /// Returns why the assignment, or the move to the next assignment, must change, or nil if it can stay.
    private func wish(_ facts: Facts, chosen: [NodeID]) -> (reason: String, isUrgent: Bool)? {
        let cluster = facts.cluster
        guard let goal: Assignment = cluster.move?.target ?? cluster.assignment else { return ("the first", false) }
        let nodes = goal.nodes
        if let lost = nodes.first(where: { !chosen.contains($0) }) {
            return (
                "\(lost) \(cluster.registration(lost.incarnation)?.isDraining == true ? "is being drained" : "cannot join")",
                true
            )
        }
        // The coordinator must also be the node that drives the epochs.
        if cluster.driver != facts.own, cluster.move == nil { return ("\(facts.own) leads now", true) }
        let new: [String] = chosen.filter { !nodes.contains($0) }.map {
            "\($0) \(drained.contains($0) ? "is no longer drained" : "has joined")"
        }
        if !new.isEmpty { return (new.joined(separator: ", "), false) }
        if cluster.wantsRebalance { return (cluster.move?.reason ?? "an operator asked to even out the load", false) }
        guard cluster.move == nil, watch.load?.assignment.hasSameOwners(as: goal) == true else { return nil }
        return watch.reason.map { ($0, true) }
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// Builds the `ClusterStatus` and the cluster's metrics for administrators: which nodes exist, whether they are alive,
// and how much work each has. The facts come from the control log (the shared record of the cluster's decisions) and
// from gossip (the messages with which the nodes watch each other), so no other node need be asked.

extension Reports {
    func cluster() -> ClusterStatus {
        let cluster = state.cluster
        let members = cluster.registrations.map { registration -> ClusterStatus.Member in
            let member = membership.gossip?[registration.node.name]
            return ClusterStatus.Member(
                name: registration.node.name.text, incarnation: registration.node.incarnation.rawValue,
                listen: registration.description.cluster.description, http: registration.description.http?.description,
                zone: registration.description.zone, build: registration.description.build,
                workers: registration.description.workers,
                vnodes: cluster.assignment?.vnodes(of: registration.node).count ?? 0,
                status: registration.node == membership.own ? "alive" : member.map { "\($0.status)" } ?? "unknown",
                isCoordinator: cluster.lead == registration.node, isAdmitted: registration.isAdmitted,
                isDraining: registration.isDraining,
                controlVersion: registration.node == membership.own
                    ? state.version : member?.vitals.controlVersion ?? -1,
                committedEpoch: registration.node == membership.own
                    ? served.serving?.epoch ?? 0 : Epoch(member?.vitals.committedEpoch ?? 0),
                trouble: membership.trouble(of: registration.node))
        }
        let tasks =
            cluster.assignment?.tasks.map { (state.name(ofTask: $0.task), $0.node.name.text) } ?? []
        // For a moment, the log names a generation that this node has not begun yet.
        let isCurrent: Bool = context.cluster == nil || served.serving?.group.placement.generation == cluster.generation
        return ClusterStatus(
            id: cluster.id, node: membership.own?.name.text, coordinator: cluster.currentLead?.node.name.text,
            term: cluster.term, generation: cluster.generation, controlVersion: state.version,
            controlHash: Hex.padded(state.hash, digits: 16), epoch: served.serving?.epoch ?? 0,
            isReady: served.isReady && isCurrent && state.move == nil, members: members,
            tasks: Dictionary(tasks) { $1 }, moves: state.move == nil ? nil : cluster.moveLines)
    }

    /// Returns the cluster's metrics, or nil on a node that runs without a cluster.
    func figures() -> ClusterFigures? {
        guard context.cluster != nil else { return nil }
        var figures = ClusterFigures()
        let cluster = state.cluster
        figures.term = cluster.term
        figures.generation = cluster.generation
        figures.controlVersion = state.version
        figures.controlRecords = state.nextOffset
        figures.controlRefused = state.rejections.count
        if let own = membership.own {
            figures.vnodes = cluster.assignment?.vnodes(of: own).count ?? 0
            figures.isCoordinator = cluster.currentLead?.node == own
        }
        if let gossip = membership.gossip {
            figures.membership = Self.events(gossip.counters)
            figures.health = gossip.health
            figures.members = MemberStatus.allCases.map { status in
                ("\(status)", gossip.members.count { $0.status == status })
            }
        }
        figures.exchange = generations.exchangeCounters.current
        figures.tablesKept = generations.formerWorkers.tablesTaken
        figures.recovery = generations.recovery
        return figures
    }

    private static func events(_ counters: Membership.Counters) -> [(event: String, count: Int)] {
        [
            ("probe", counters.probes), ("probe_failed", counters.probesFailed),
            ("indirect_probe", counters.indirectProbes), ("nack_missed", counters.nacksMissed),
            ("suspicion", counters.suspicions), ("confirmation", counters.confirmations), ("death", counters.deaths),
            ("recovery", counters.recoveries), ("refutation", counters.refutations), ("exchange", counters.exchanges),
            ("reconnect", counters.reconnects), ("relay", counters.relays), ("relay_refused", counters.relaysRefused),
            ("stall", counters.stalls), ("stranger", counters.strangers),
        ]
    }
}

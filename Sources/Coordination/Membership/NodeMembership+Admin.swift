package import Cluster
internal import Dataflow
internal import Log

// Carries out an administrator's commands for the cluster: drain or remove a node, rebalance, and choose the
// coordinator. Each command is checked here, and then appended to the control log for the coordinator to act on.

/// An administrator's request to a cluster. Each request becomes a record of the control log, so any node accepts it.
package enum AdminAction: Sendable, Hashable {
    /// Moves all work off the node (true), or lets it have work again (false).
    case drain(NodeName, Bool)
    /// Ends a node's incarnation, even if the node cannot do so itself.
    case remove(NodeName, isForced: Bool)
    /// Evens out the load.
    case rebalance
    /// Makes the named node the coordinator.
    case moveLead(NodeName)
}

extension NodeMembership {
    /// Appends an administrator's request and reads it back.
    ///
    /// - Throws: ``CoordinationError``: `refused` with the reason if the request is not possible, or `conflict` if it
    ///   was not accepted.
    func perform(_ action: AdminAction, reason: String) async throws(CoordinationError) {
        // After all nodes have lost their disks, no member is left to remove another.
        if own == nil, refusal != nil, case .remove(let name, isForced: true) = action,
            let registration = control.state.cluster.registration(named: name)
        {
            _ = try await control.decide(
                .cluster(.leave(ClusterRecord.Leave(author: registration.node.incarnation, reason: reason))))
            return
        }
        guard let own else {
            let reason = refusal.map { "the cluster refuses this node: \($0)" }
            throw CoordinationError(
                .refused, reason ?? "this node is not part of a cluster; start it with --listen")
        }
        // The administrator's previous request may have gone to another node, so the state is brought up to date.
        try await control.readOn()

        let record = try record(of: action, author: own.incarnation, reason: reason)
        _ = try await control.decide(.cluster(record))
    }

    private func record(
        of action: AdminAction, author: Incarnation, reason: String
    ) throws(CoordinationError) -> ClusterRecord {
        func registration(_ name: NodeName) throws(CoordinationError) -> ClusterState.Registration {
            if let registration = control.state.cluster.registration(named: name) { return registration }
            let names = control.state.cluster.registrations.map(\.node.name.text).joined(separator: ", ")
            throw CoordinationError(.relationUnknown, "there is no node \"\(name)\"; the nodes are \(names)")
        }
        switch action {
        case .drain(let name, let isDraining):
            let registration = try registration(name)
            guard registration.isDraining != isDraining else {
                throw CoordinationError(.conflict, "\"\(name)\" is \(isDraining ? "already" : "not") draining")
            }
            let staying = control.state.cluster.registrations.filter {
                $0.isAdmitted && !$0.isDraining && $0.node != registration.node
            }
            guard !isDraining || !staying.isEmpty else {
                throw CoordinationError(
                    .refused,
                    "\"\(name)\" is the last node that is not being drained; add a node or undrain another first")
            }
            return .drain(
                ClusterRecord.Drain(
                    incarnation: registration.node.incarnation, isDraining: isDraining, author: author, reason: reason))
        case .remove(let name, let isForced):
            let registration = try registration(name)
            let status = gossip?[name]?.status
            guard isForced || status == .dead || status == .left else {
                throw CoordinationError(
                    .refused, "\"\(name)\" is \(status.map { "\($0)" } ?? "alive"); drain it, or force its removal")
            }
            return .remove(
                ClusterRecord.Remove(
                    incarnation: registration.node.incarnation, reason: reason, author: author, term: nil))
        case .rebalance: return .rebalance(ClusterRecord.Rebalance(author: author, reason: reason))
        case .moveLead(let name):
            guard try !registration(name).isDraining else {
                throw CoordinationError(
                    .refused, "\"\(name)\" is drained, so it cannot become the coordinator; undrain it first")
            }
            return .moveLead(
                ClusterRecord.MoveLead(to: try registration(name).node.incarnation, author: author, reason: reason))
        }
    }
}

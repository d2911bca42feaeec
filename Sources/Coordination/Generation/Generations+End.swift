internal import Actors
internal import Cluster
internal import Logging

// Explains to administrators why a generation (one numbered assignment of work to the nodes) has ended. A worker's
// error seldom names the cause, so the node remembers lost connections and failed restores, and checks whether the end
// was planned.

extension Generations {
    func noteClosing(with name: NodeName) {
        let now = context.now
        closings = closings.filter { now - $0.value < Self.closingTime }
        closings[name] = now
        current.partSignal.notify()
    }

    /// The nodes that the streams of two recent generations have not reached. Gossip may still get through to them.
    var unreachedPeers: [NodeName] {
        failedStreams.removeAll { context.now - $0.time > Self.failureTime }
        let peers: [NodeName] = failedStreams.map(\.peer)
        return Set(peers.filter { peer in peers.count { $0 == peer } >= 2 }).sorted()
    }

    /// How often this node has lately failed to restore a snapshot.
    var failedRestoreCount: Int {
        failedRestores.removeAll { context.now - $0 > Self.failureTime }
        return failedRestores.count
    }

    /// Failed streams and restores are forgotten after this many microseconds, because a node without work cannot try
    /// them again.
    private static let failureTime: Int64 = 20_000_000

    /// A connection that ended within this many microseconds may be the cause of a present failure.
    private static let closingTime: Int64 = 2_000_000
    /// How many microseconds to wait for a connection to end. Another node may have noticed the loss first, and closed
    /// its streams of rows.
    private static let closingLimit: Int64 = 200_000

    /// Logs why a generation ended before this node had read about its end, and returns the reason. It is no failure if
    /// another generation was assigned or a node left.
    func explainEnd(of part: Part, _ error: CoordinationError) async -> String {
        await control.readUpdates()
        if let plan = plannedEnd(of: part) {
            context.logger.info(
                "the workers restart", metadata: ["generation": "\(part.generation)", "reason": "\(plan)"])
            return plan
        }
        let lost = await lostNodes(of: part).joined(separator: ", ")
        let reason = lost.isEmpty ? error.message : "the connection with \(lost) ended"
        var metadata: Logger.Metadata = ["generation": "\(part.generation)", "reason": "\(reason)"]
        if !lost.isEmpty { metadata["error"] = "\(error.message)" }
        context.logger.warning("the workers cannot go on, and will recover", metadata: metadata)
        return reason
    }

    private func plannedEnd(of part: Part) -> String? {
        let newest = control.state.cluster.generation
        if newest > part.generation { return membership.lastReason ?? "the nodes have changed" }
        let gone = control.state.cluster.assignment?.nodes.first { !control.state.cluster.isCurrent($0) }
        return gone.map { "\($0) has ended" }
    }

    /// The nodes of the generation whose connection has just ended.
    private func lostNodes(of part: Part) async -> [String] {
        let began = context.now
        while true {
            let now = context.now
            let recent = closings.filter { now - $0.value < Self.closingTime }.map(\.key.text)
            let lost = part.placement.members.map(\.name).filter(recent.contains)
            let left = began + Self.closingLimit - now
            guard lost.isEmpty, left > 0, !Task.isCancelled else { return lost }
            await current.partSignal.wait(atMost: .microseconds(left))
        }
    }

    /// When a node without a cluster has been locked out of its log, returns an error that says which process has taken
    /// the log over. Returns other errors unchanged.
    func explainTakeover(_ error: CoordinationError) async -> CoordinationError {
        guard error.code == .stopped, !Task.isCancelled else { return error }
        await control.readUpdates()
        guard let registration = control.state.cluster.currentLead ?? control.state.cluster.registrations.first else {
            return CoordinationError(.stopped, "another process has taken over this log: \(error.message)")
        }
        return CoordinationError(
            .stopped,
            "a cluster has taken over this log: its node \(registration.node) listens on \(registration.description.cluster)"
        )
    }
}

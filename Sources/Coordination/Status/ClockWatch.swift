internal import Actors
internal import Cluster

/// Finds nodes whose clocks are ahead or behind, for the status's warnings. The nodes' clocks date the records, so a
/// wrong clock makes events late, or makes `now()` stand still.
@NodeActor package final class ClockWatch {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private var found: [String] = []
    private var looksAgainAt: Int64 = .min

    /// The microseconds between two checks, each of which asks all nodes.
    private static let interval: Int64 = 10_000_000

    nonisolated init(_ context: NodeContext, control: ControlLog, membership: NodeMembership) {
        self.context = context
        self.control = control
        self.membership = membership
    }

    /// Returns a warning for each wrong clock. The result is cached for ten seconds.
    func warnings() async -> [String] {
        let now = MonotonicClock.nanoseconds / 1_000
        guard now >= looksAgainAt else { return found }
        looksAgainAt = now + Self.interval
        var offsets: [(node: String, ahead: Int64)] = []
        if let own = membership.own, let actors = context.cluster?.actors {
            let others = control.state.cluster.registrations.map(\.node).filter { $0 != own }
            for report in await actors.reports(of: others) {
                if let ahead = report.clockAhead, let name = report.node?.name.text { offsets.append((name, ahead)) }
            }
        }
        found = Self.warnings(offsets, own: membership.own?.name.text, logAhead: context.health.timeAhead)
        return found
    }

    /// - Parameters:
    ///   - offsets: microseconds by which the clocks of other nodes are ahead of this one's.
    ///   - logAhead: the same of the newest record's time.
    package nonisolated static func warnings(
        _ offsets: [(node: String, ahead: Int64)], own: String?, logAhead: Int64
    ) -> [String] {
        let wrong = offsets.filter { abs($0.ahead) >= toleratedMax }
        // If this node differs from most others, its own clock is the wrong one.
        if let own, wrong.count > 1, wrong.count > offsets.count / 2 {
            let middle = wrong.map(\.ahead).sorted()[wrong.count / 2]
            return ["the clock of node \(own) is \(difference(-middle)) those of most others: set it"]
        }
        var texts = wrong.map {
            "the clock of node \($0.node) is \(difference($0.ahead)) that of node \(own ?? ""): set it"
        }
        if texts.isEmpty, logAhead >= toleratedMax {
            texts.append(
                "this node's clock is \(difference(-logAhead)) the time of the newest record: either this clock is behind, or the clock that wrote the record was ahead. New records get no earlier time than that record; check the nodes' clocks"
            )
        }
        return texts
    }

    /// By how many microseconds clocks may differ. The margin is wide, because slow answers add to the measured
    /// difference.
    private nonisolated static let toleratedMax: Int64 = 10_000_000

    private nonisolated static func difference(_ ahead: Int64) -> String {
        "\(abs(ahead) / 1_000_000) s \(ahead > 0 ? "ahead of" : "behind")"
    }
}

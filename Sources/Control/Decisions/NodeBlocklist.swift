internal import Cluster

/// Keeps work away from nodes that keep failing, or that are sick (alive, but unable to work). Each failure of a
/// working node interrupts the whole cluster, so one bad node would otherwise stall it again and again.
///
/// The coordinator calls ``review(_:probation:now:)`` whenever it decides, and asks ``admits(_:_:)`` before it assigns
/// work. A node that recovers is first on probation, which grows with the number of its failures.
///
/// The list exists only in the coordinator's memory. The next coordinator hears the same health reports, but knows
/// nothing of earlier failures.
struct NodeBlocklist: Sendable {
    /// The health record of a node's name. It outlasts the incarnations of that name.
    private struct Health: Sendable {
        /// How often the node has failed while it had work, and when it last did.
        var failures: Int = 0
        var failedAt: Instant
        /// What is wrong with the node, or nil if it is well.
        var sickness: String?
        var probationEnd: Instant?
    }

    private var healthByName: [NodeName: Health] = [:]
    /// For each node that has work and is reported sick, when the reports began.
    private var suspects: [NodeID: Instant] = [:]
    /// The incarnations whose ends were counted.
    private var counted: [NodeID] = []

    /// How many microseconds a node must be reported sick before it loses its work. The wait lets the reports of the
    /// other nodes arrive.
    private static let timeout: Int64 = 1_500_000
    /// The longest probation, as a multiple of the base time. A node's failures are forgotten after twice that long.
    private static let growthMax: Int64 = 32

    /// Updates the list from the members' reports and deaths, and returns when to review it again.
    ///
    /// - Parameter probation: see ``CoordinatorDecisions/Settings/probation``.
    mutating func review(_ facts: CoordinatorDecisions.Facts, probation: Int64, now: Instant) -> Instant {
        noteDeaths(facts, probation: probation, now: now)
        let sick: [NodeID: String] = facts.sickNodes
        guard !sick.isEmpty || !healthByName.isEmpty || !suspects.isEmpty else { return .never }
        suspects = suspects.filter { sick[$0.key] != nil }
        var due: Instant = .never
        for (node, sickness) in sick {
            if facts.isWorking(node), healthByName[node.name]?.sickness == nil {
                let since: Instant = suspects[node] ?? now
                suspects[node] = since
                guard now - since >= Self.timeout else {
                    due = min(due, since + Self.timeout)
                    continue
                }
                noteFailure(of: node.name, now: now)
            }
            healthByName[node.name, default: Health(failedAt: now)].sickness = sickness
        }
        for (name, health) in healthByName {
            if health.sickness != nil, !sick.keys.contains(where: { $0.name == name }) {
                healthByName[name]?.sickness = nil
                healthByName[name]?.probationEnd = now + Self.length(probation, after: health.failures)
            }
            if let end: Instant = healthByName[name]?.probationEnd {
                if end <= now || facts.cluster.wantsRebalance {
                    healthByName[name]?.probationEnd = nil
                } else {
                    due = min(due, end)
                }
            } else if health.sickness == nil, now - health.failedAt > 2 * Self.growthMax * probation {
                healthByName[name] = nil
            }
        }
        return due
    }

    private mutating func noteDeaths(_ facts: CoordinatorDecisions.Facts, probation: Int64, now: Instant) {
        let ended: [NodeID] =
            (facts.cluster.assignment?.nodes.filter { !facts.cluster.isCurrent($0) } ?? [])
            + facts.members.filter { $0.status == .dead && facts.cluster.isCurrent($0.node) }.map(\.node)
        for node in ended where !counted.contains(node) {
            if facts.isWorking(node) {
                // A node that fails once has most likely been restarted.
                guard healthByName[node.name]?.sickness == nil, noteFailure(of: node.name, now: now) > 1 else {
                    continue
                }
            }
            // A death without work has harmed nobody, so it counts as no failure. But the probation begins anew.
            guard let failures: Int = healthByName[node.name]?.failures else { continue }
            healthByName[node.name]?.probationEnd = now + Self.length(probation, after: max(failures, 2))
        }
        counted = ended
    }

    @discardableResult
    private mutating func noteFailure(of name: NodeName, now: Instant) -> Int {
        var health: Health = healthByName[name] ?? Health(failedAt: now)
        health.failures += 1
        health.failedAt = now
        healthByName[name] = health
        return health.failures
    }

    private static func length(_ probation: Int64, after failures: Int) -> Int64 {
        failures <= 1 ? probation / 2 : probation * min(1 << Int64(min(failures - 2, 16)), growthMax)
    }

    func sickness(of node: NodeID) -> String? { healthByName[node.name]?.sickness }

    /// Whether a node may have work. A node on probation keeps the work that it has, but an idle one gets none.
    func admits(_ node: NodeID, _ facts: CoordinatorDecisions.Facts) -> Bool {
        guard let health: Health = healthByName[node.name] else { return true }
        return health.sickness == nil && (health.probationEnd == nil || facts.isWorking(node))
    }

    /// The blocked nodes in order of name, as the status of every node shows them.
    var entries: [SelfReport.BlockedNode] {
        healthByName.sorted { $0.key < $1.key }.compactMap { name, health in
            if let sickness: String = health.sickness {
                return SelfReport.BlockedNode(name: name, isSick: true, reason: sickness)
            }
            guard health.probationEnd != nil else { return nil }
            let count: String = health.failures > 1 ? "\(health.failures) failures" : "a failure"
            return SelfReport.BlockedNode(name: name, isSick: false, reason: "it is on probation after \(count)")
        }
    }
}

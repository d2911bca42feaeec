internal import Cluster
internal import Coordination
internal import Log

/// One node that answers but cannot work, in an otherwise healthy cluster.
package struct Sickness: Sendable, CustomStringConvertible {
    package enum Kind: Int, Sendable, CaseIterable {
        case withoutLog, hungDisk, withoutSnapshots
        /// Of its link with one other node.
        case brokenLink, oneWayLink
    }

    package var kind: Kind
    /// The coordinator falls sick, or else a follower.
    package var hitsCoordinator: Bool

    /// Microseconds: when it begins at the earliest, and how long fresh rows may lack from then on.
    static let begin: Int64 = 30_000_000
    static let stallMost: Int64 = 15_000_000

    package var description: String { "\(kind) of \(hitsCoordinator ? "the coordinator" : "a follower")" }
}

/// Sick nodes, a model of the checks that nodes make of themselves, and the invariants P1 and P2 of progress.
extension World {
    mutating func fallSick(_ sickness: Sickness) {
        guard let lead = machines.firstIndex(where: { $0.core?.isCoordinator == true }) else {
            return fail("C5", "a healthy cluster has no coordinator")
        }
        let followers = machines.indices.filter { $0 != lead }
        let place = trafficRandom.below(followers.count)
        let victim = sickness.hitsCoordinator ? lead : followers[place]
        let peer = followers[(place + 1) % followers.count]
        note("\(machines[victim].name) falls sick: \(sickness)")
        coverage.sicknesses[sickness.kind.rawValue] += 1
        sick = [victim]
        sickSince = now
        switch sickness.kind {
        case .withoutLog: machines[victim].logCuts += 1
        case .hungDisk: machines[victim].broken.insert(.disk)
        case .withoutSnapshots: machines[victim].broken.insert(.snapshots)
        case .brokenLink, .oneWayLink:
            sick.append(peer)
            cuts[victim * plan.nodes + peer] += 1
            if sickness.kind == .brokenLink { cuts[peer * plan.nodes + victim] += 1 }
        }
        for index in sick { impair(index, until: plan.safety) }
    }

    /// What ``SelfCheck`` does on a real node: a duty fails after some seconds, and is tried by others when it is doubted.
    mutating func checkDuties() {
        guard mutant != .keepSicknessSecret else { return }
        for machine in machines where machine.isUp && !machine.isPaused {
            let broken = machine.broken.union(machine.logCuts > 0 ? .records : [])
            machine.brokenSince = broken.isEmpty ? nil : machine.brokenSince ?? now
            var report = SelfReport()
            if let since = machine.brokenSince, now - since >= 4_000_000 { report.failing = broken }
            for member in machine.core?.node.membership?.members ?? [] {
                report.passing.formUnion(member.vitals.report.failing.subtracting(broken).subtracting(.controlLog))
            }
            if Swift.exchange(&machine.checked, with: report) != report { feed(machine.index, .checked(report)) }
        }
    }

    /// Whether a node's workers wait for something that is broken, before they can finish a step.
    func isStalled(_ index: Int, in generation: Generation) -> Bool {
        if machines[index].logCuts > 0 || machines[index].broken.contains(.disk) { return true }
        return assignments[Int(generation.rawValue) - 1].assignment.nodes.contains { node in
            machine(named: node.name).map { cuts[$0 * plan.nodes + index] > 0 } == true
        }
    }

    /// P1: while one node is sick, fresh rows return in time. P2: no healthy node loses its incarnation or its work.
    mutating func checkProgress() {
        guard let sickness = plan.sickness, !isLiveness || !sick.isEmpty, let assignment = assignments.last?.assignment
        else { return }
        if sick.isEmpty {
            if now >= Sickness.begin, assignment.nodes.count == plan.nodes, folded.cluster.move == nil {
                fallSick(sickness)
            }
            return freshAt = (ledger.count, now)
        }
        let healthy = machines.filter { !sick.contains($0.index) }
        if let served = healthy.map(\.served).min(), served.rawValue > freshAt.epoch {
            freshAt = (Int(served.rawValue), now)
        }
        if now - freshAt.time > Sickness.stallMost { return fail("P1", "no fresh rows for 15 s after \(sickness)") }
        let idle = machines.filter { $0.core?.own.map(assignment.contains) != true }
        if let machine = idle.first(where: { !sick.contains($0.index) }) ?? idle.dropFirst().first {
            return fail("P2", "\(machine.name) has no work after \(sickness)")
        }
        if !isLiveness, idle.isEmpty, now > sickSince + 2 * Sickness.stallMost {
            fail("P1", "the sick node still has work after \(sickness)")
        }
    }
}

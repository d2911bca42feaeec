internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// The invariants.
extension World {
    // MARK: C1, one history

    mutating func checkVerdict(_ index: Int, _ offset: Int64, _ verdict: ControlState.Verdict) {
        guard Int(offset) < verdicts.count else {
            return fail("C1", "\(machines[index].name) folds record \(offset), which is not there")
        }
        // A build that has not understood a change of the catalog judges no later one.
        if case .record(.cluster) = control[Int(offset)].entry {} else if !isComplete(index) { return }
        // The first record after a trim is one that every full fold has accepted.
        if (verdict == .accepted) != verdicts[Int(offset)] {
            fail("C1", "\(machines[index].name) finds record \(offset) \(verdict)")
        }
    }

    mutating func checkFold(_ index: Int) {
        guard let next = machines[index].core?.state.nextOffset, let hash = machines[index].core?.state.hash,
            next > 0, isComplete(index)
        else { return }
        let last = Int(next) - 1
        guard last < hashes.count else {
            return fail("C1", "\(machines[index].name) has folded up to \(last), beyond the log")
        }
        if hash != hashes[last] { fail("C1", "\(machines[index].name) has another hash at record \(last)") }
    }

    /// A process of the older build may lack changes of the catalog.
    private func isComplete(_ index: Int) -> Bool {
        !machines[index].isOld || machines[index].core?.state.isComplete ?? false
    }

    /// What only the newer build can read is deployed when no node of the older one is a member, as far as its author could know.
    mutating func checkReaders(of deploy: ControlRecord.Change) {
        guard let name = deploy.operations.deployments.first?.relation.name, let known = Int64(name.dropFirst()) else {
            return
        }
        for (name, registration) in reference.registrations where registration.incarnation < known {
            if machines.contains(where: { $0.isOld && $0.name.text == name }) {
                fail(
                    "one catalog",
                    "a member, \(name), cannot read \(deploy.operations.deployments.map(\.relation.name))")
            }
        }
    }

    mutating func checkAssignment(_ assignment: Assignment) {
        if let flaw = assignment.flaw { fail("C2", flaw) }
        var counts = Array(repeating: 0, count: assignment.workers.count)
        for owner in assignment.owners { counts[owner] += 1 }
        if let most = counts.max(), let least = counts.min(), most - least > 1 {
            fail("C2", "shares of generation \(assignment.generation) are \(least) to \(most)")
        }
    }

    /// No one takes over from a coordinator that acts, unless an operator says so.
    mutating func checkLead(_ lead: ClusterRecord.Lead, after former: Int64, isLeadCurrent: Bool) {
        guard isLeadCurrent, !lead.reason.contains("handed over"), lead.term > 1 else { return }
        // The proposer's silence ended when it appended; slow appends and fast clocks take their part.
        // What came while its record was on its way it could not know.
        let onItsWay = plan.logDelayMost + 20_000
        let known = heartbeatsOfLead.last { now - $0 >= onItsWay } ?? 0
        // Silence counts from a question on.
        let asked = questions.first { $0 > known } ?? now
        let silence = now - asked
        // A faulty log holds a record back for six seconds, and its copy for three more.
        let isLogWell =
            logSlow == 0 && now > logSlowUntil + 4_000_000 && logFaults == 0 && now > logFaultsUntil + 10_000_000
        // Only a leader whose process has really ended may get the short time of a closed port.
        let runs: Bool = machines.contains { $0.isUp && $0.core?.own?.incarnation.rawValue == former }
        if silence < (runs ? 900_000 : 180_000), isLogWell, plan.logDelayMost < 50_000 {
            fail("one coordinator", "term \(lead.term) begins \(silence / 1_000) ms after the one before was asked")
        }
    }

    // MARK: C2 and C3, one owner, fenced

    /// A call of `sender` was accepted as one of the generation's driver.
    mutating func checkCommand(_ index: Int, _ call: DriverCall) {
        checkGeneration(index, call.generation)
        guard violation == nil else { return }
        if drivers[call.generation] != call.sender.incarnation {
            fail(
                "C2", "\(machines[index].name) obeys \(call.sender), which does not drive generation \(call.generation)"
            )
        }
    }

    mutating func receiveFrame(_ generation: Generation, sender: NodeID, to index: Int, target: NodeID) {
        guard let gate = machines[index].core?.gate, machines[index].core?.own == target else { return }
        var verdict = gate.judge(generation, from: sender)
        if mutant == .acceptOldGeneration { verdict = .accepted }
        switch verdict {
        case .accepted:
            coverage.framesAccepted += 1
            checkAcceptance(index, generation, sender)
        case .refused:
            occurred(.staleFrameRefused)
        case .ahead:
            // Who drives has heard that everybody takes part before anybody sends.
            fail("C3", "\(machines[index].name) is sent frames of generation \(generation), which it has not read")
        }
    }

    /// Something of `generation` was accepted: it must be the one that the receiver has read back, and the sender one of it.
    private mutating func checkAcceptance(_ index: Int, _ generation: Generation, _ sender: NodeID) {
        checkGeneration(index, generation)
        guard violation == nil else { return }
        if !assignments[Int(generation.rawValue) - 1].assignment.contains(sender) {
            fail("C2", "\(machines[index].name) accepts \(sender), which has no part in generation \(generation)")
        }
    }

    private mutating func checkGeneration(_ index: Int, _ generation: Generation) {
        guard let read = machines[index].core?.state.cluster.generation else { return }
        if generation != read {
            fail("C3", "\(machines[index].name) accepts generation \(generation) having read back \(read)")
        }
        guard generation >= 1, Int(generation.rawValue) <= assignments.count else {
            return fail("C3", "\(machines[index].name) accepts generation \(generation), which is not in the log")
        }
    }

    /// A node shows its clients what the driver says is committed.
    mutating func serve(_ index: Int, _ notice: CommitNotice) {
        let name = machines[index].name
        let (epoch, generation) = (notice.epoch, notice.generation)
        coverage.epochsServed += 1
        guard epoch >= machines[index].served else {
            return fail("V3", "\(name) goes back from epoch \(machines[index].served) to \(epoch)")
        }
        machines[index].served = epoch
        machines[index].part.committed = epoch
        guard epoch > 0 else { return }
        guard epoch.rawValue <= ledger.count else {
            return fail("D1", "\(name) serves epoch \(epoch), which is not recorded")
        }
        let frontier = ledger[Int(epoch.rawValue) - 1].frontier
        if notice.frontier != frontier { fail("V1", "\(name) serves epoch \(epoch) with another frontier") }
        for node in assignments[Int(generation.rawValue) - 1].assignment.nodes {
            guard let workers = progress[generation]?[node], workers.epoch >= epoch else {
                return fail("V2", "\(name) serves epoch \(epoch) of \(generation), which \(node) has not done")
            }
            if workers.epoch == epoch, workers.frontier != frontier[Self.input] {
                fail("V1", "\(node) has done epoch \(epoch) of \(generation) with another frontier")
            }
            for (view, since) in notice.activeSince
            where since <= epoch && view != "t" && !view.rawValue.hasPrefix("s#") {
                guard let first = workers.views[view], first <= epoch else {
                    return fail("V1", "\(name) shows \(view.label) at epoch \(epoch), and \(node) has no rows of it")
                }
                if let first = workers.from[view], first != firstRecords[view] ?? 0 {
                    return fail(
                        "V1", "\(name) shows \(view.label) at epoch \(epoch) without the records below \(first)")
                }
            }
        }
    }

    /// A client asks: what is answered must not be of a generation that ended longer ago than a lease.
    mutating func ask(_ index: Int) {
        let machine = machines[index]
        guard let generation = machine.core?.gate.generation, !machine.isPaused, machine.core?.own != nil else {
            return
        }
        guard generation > 0, machine.served > 0 else { return }
        guard machine.core?.node.holdsLease(now: machine.local(now)) == true || mutant == .ignoreLease else {
            occurred(.leaseExpired)
            return
        }
        coverage.answers += 1
        guard Int(generation.rawValue) < assignments.count else { return }
        let age = now - assignments[Int(generation.rawValue)].readable
        if age > settings.lifecycle.lease * 12 / 10 {
            fail("C3", "\(machines[index].name) answers in generation \(generation), \(age / 1_000) ms after its end")
        }
    }

    // MARK: C4, accurate

    mutating func checkRemoval(_ remove: ClusterRecord.Remove, _ before: ReferenceFold) {
        guard remove.reason.hasPrefix("gossip considers it dead"), let name = before.name(remove.incarnation),
            let victim = machines.firstIndex(where: { $0.name.text == name })
        else { return }
        if let killed = killedAt.removeValue(forKey: victim) {
            coverage.reassignments.append(Int((now - killed) / 1_000))
        }
        if plan.isCalm { return fail("C4", "\(name) is removed, and nothing was ever wrong") }
        guard
            let remover = machines.firstIndex(where: {
                before.registration(remove.author) != nil && $0.name.text == before.name(remove.author)
            })
        else { return }
        // Both were well for long enough, and so was the network.
        let since = now - 15_000_000
        let isWell =
            machines[victim].isUp && machines[victim].impairedUntil < since
            && machines[remover].impairedUntil < since
        guard isWell, machines.count >= 4, plan.lossPerMille <= 10, networkImpairedUntil < since else { return }
        let others = machines.filter { $0.isUp && !$0.isPaused && $0.impairedUntil < since }
        if others.count >= 4 { fail("C4", "\(name) is removed, and it was well") }
    }

    /// Loss and delay of all links.
    private var networkImpairedUntil: Int64 {
        var until: Int64 = 0
        for fault in plan.faults where fault.at <= now {
            switch fault.kind {
            case .loss, .delay, .partition, .killAll: until = max(until, min(plan.safety, fault.at + fault.duration))
            default: break
            }
        }
        return until
    }

    // MARK: C5, C6, L1

    /// After the faults that end have ended: one coordinator, all healthy nodes members that own something, none that is
    /// broken, one view of membership, epochs that advance.
    mutating func checkLiveness() {
        let healthy = machines.indices.filter { plan.remnants[$0] == nil }
        let nodes = healthy.compactMap { machines[$0].core?.own }
        guard nodes.count == healthy.count else { return fail("C5", "a healthy process has no life") }
        guard let lead = machines[healthy[0]].core?.state.cluster.currentLead?.node, nodes.contains(lead) else {
            return fail("C5", "no healthy node coordinates")
        }
        guard let assignment = assignments.last?.assignment else { return fail("C5", "nothing is assigned") }
        if let placed = reference.assignment?.tasks.map(\.task), placed != Set(tasks).sorted() {
            return fail("C5", "the tasks \(tasks) shall run, \(placed) are placed")
        }
        for index in healthy {
            guard let core = machines[index].core, let own = core.own else { return }
            if core.state.nextOffset != Int64(control.count),
                control.last.map({ now - $0.time > 5_000_000 }) ?? false
            {
                return fail("L1", "\(own) has not read the log's end")
            }
            // One that cannot reach the coordinator is no member, and need not be.
            if isCutOff(index, from: lead) { continue }
            // Of the two ends of a broken link, only one can have work.
            if let (first, second) = plan.cutPair, index == first || index == second, !assignment.contains(own),
                machines[first + second - index].core?.own.map(assignment.contains) == true
            {
                continue
            }
            guard assignment.contains(own) || core.state.cluster.registration(own.incarnation)?.isDraining == true
            else {
                return fail("C5", "\(own) owns nothing in generation \(assignment.generation)")
            }
            if machines[index].served <= servedBeforeEnd[index], assignment.contains(own) {
                return fail("L1", "\(own) serves no newer epoch than \(machines[index].served)")
            }
            checkView(of: index, healthy)
        }
        checkMoveHasEnded()
        for node in assignment.nodes where !nodes.contains(node) {
            fail("C5", "\(node), which is broken, owns vnodes in generation \(assignment.generation)")
        }
    }

    private func isCutOff(_ index: Int, from lead: NodeID) -> Bool {
        guard let (first, second) = plan.cutPair, index == first || index == second else { return false }
        return machines[index == first ? second : first].name == lead.name
    }

    /// In the last seconds: when did a node's view last show all healthy nodes alive?
    mutating func lookAtViews() {
        let healthy = machines.indices.filter { plan.remnants[$0] == nil }
        for index in healthy where healthy.allSatisfy({ status($0, to: index) == .alive || isPairCut(index, $0) }) {
            machines[index].agreedAt = now
        }
    }

    private func status(_ other: Int, to index: Int) -> MemberStatus? {
        guard let peer = machines[other].core?.own, let member = machines[index].core?.node.membership?[peer.name],
            member.node == peer
        else { return nil }
        return member.status
    }

    private mutating func checkView(of index: Int, _ healthy: [Int]) {
        guard let membership = machines[index].core?.node.membership else { return }
        // Refutations hide the lack of these requests in nearly all seeds, so they are counted.
        if membership.counters.indirectProbes > helpRequests {
            return fail("C6", "\(membership.own) has asked others to probe, but its requests were not sent")
        }
        for other in healthy {
            guard let peer = machines[other].core?.own else { continue }
            guard let member = membership[peer.name], member.node == peer else {
                if !isPairCut(index, other) { fail("C6", "\(membership.own) does not know \(peer)") }
                continue
            }
            // While messages are lost, suspicions come and are refuted; one that lasts is a disagreement.
            let isDoubt = member.status == .suspect && now - machines[index].agreedAt < 10_000_000
            if member.status != .alive, !isDoubt, !isPairCut(index, other) {
                fail("C6", "\(membership.own) thinks \(peer) \(member.status)")
            }
        }
    }

    private func isPairCut(_ first: Int, _ second: Int) -> Bool {
        guard let pair = plan.cutPair else { return false }
        // Who is no member for its cut to the coordinator comes and goes.
        return [pair.0, pair.1].contains(first) || [pair.0, pair.1].contains(second)
    }
}

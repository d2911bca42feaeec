internal import Actors
internal import Cluster
internal import Glibc
internal import Log
internal import Logging

/// Finds out whether this node is sick: alive, but unable to do a duty such as reaching the log, its disk or the
/// snapshots.
///
/// ``run()`` tests the duties when the node's work fails or stalls, and when another node reports that it fails at a
/// duty. The results go to the other nodes as a ``SelfReport``. So the coordinator learns whether one node has the
/// trouble or all do. A healthy cluster runs no tests. See docs/decisions/0139-sick-nodes.md.
@NodeActor final class SelfCheck {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generations: Generations
    private let trials: [Trial]
    /// The failures that have already triggered a test.
    private var seen: (commands: Int, generation: Generation?, snapshot: Epoch?) = (0, nil, nil)
    private var storeCall: (began: ContinuousClock.Instant, hasEnded: Bool) = (.now, true)
    private var told = SelfReport()
    private var sickness: String?

    private static let interval: Duration = .milliseconds(250)
    /// If a command of the driver takes longer than this, all duties are tested.
    private static let stallTime: Duration = .seconds(2)

    /// The repeated test of one duty. No new attempt starts while an attempt hangs, because each may hold a thread.
    @NodeActor private final class Trial {
        let duty: SelfReport.Duties
        private let attempt: @Sendable () async throws -> Void
        private var runningSince: ContinuousClock.Instant?
        private var endedAt: ContinuousClock.Instant?
        private var failuresInRow: Int = 0
        private var failedAt: ContinuousClock.Instant?
        private(set) var lastError: String = "it takes too long"

        private static let pause: Duration = .seconds(1)
        private static let timeLimit: Duration = .seconds(4)

        nonisolated init(_ duty: SelfReport.Duties, _ attempt: @escaping @Sendable () async throws -> Void) {
            self.duty = duty
            self.attempt = attempt
        }

        /// Whether the test has failed twice in a row, or hangs.
        var isFailing: Bool { failuresInRow >= 2 || runningSince.map { .now - $0 > Self.timeLimit } == true }

        /// Whether the test has just passed, and has not failed for longer than other nodes need to recover from an
        /// outage.
        var isPassing: Bool {
            failuresInRow == 0 && !isFailing && endedAt.map { $0.duration(to: .now) < Self.pause * 2 } == true
                && failedAt.map { .now - $0 > .microseconds(ClusterNode.outageTail) } != false
        }

        /// Tries until it has worked once, or counts as failing.
        func settle() async {
            repeat {
                endedAt = nil
                advance(isWanted: true)
                while runningSince != nil, !isFailing, !Task.isCancelled {
                    await AsyncSignal().wait(atMost: .milliseconds(2))
                }
            } while failuresInRow == 1 && !isFailing && !Task.isCancelled
        }

        func advance(isWanted: Bool) {
            if isFailing { failedAt = .now }
            guard isWanted || failuresInRow > 0, runningSince == nil, endedAt.map({ .now - $0 >= Self.pause }) != false
            else { return }
            runningSince = .now
            Task {
                do {
                    try await attempt()
                    failuresInRow = 0
                } catch {
                    failuresInRow += 1
                    lastError = "\(error)"
                }
                runningSince = nil
                endedAt = .now
            }
        }
    }

    nonisolated init(_ context: NodeContext, control: ControlLog, membership: NodeMembership, generations: Generations)
    {
        self.context = context
        self.control = control
        self.membership = membership
        self.generations = generations
        var trials: [Trial] = [Trial(.records) { try await Self.tryLog(context, control) }]
        trials.append(Trial(.steps) { try await Self.tryWorkers(generations) })
        if let folder: String = context.configuration.dataFolder {
            trials.append(Trial(.disk) { try await Self.tryDisk(in: folder) })
        }
        if let settings: SnapshotSettings = context.configuration.snapshots, let name = context.cluster?.directory {
            trials.append(
                Trial(.snapshots) {
                    // The node's own store may be busy with a large file.
                    let store = SnapshotStore(folder: settings.folder, bucket: settings.bucket)
                    if settings.isReadOnly { _ = try await store.names() } else { try await store.tryAccess(as: name) }
                })
        }
        self.trials = trials
    }

    /// Before the node joins others: tries the snapshots. A node that cannot reach them then gets no work, instead of
    /// stopping the epochs for a recovery that must fail.
    func tryBeforeJoining() async {
        guard !control.state.cluster.registrations.isEmpty else { return }
        await trials.first { $0.duty == .snapshots }?.settle()
    }

    /// Runs until the task is cancelled.
    func run() async {
        let pause = AsyncSignal()
        while !Task.isCancelled {
            let hasSymptom: Bool = await hasSymptom()
            var doubted: SelfReport.Duties = failuresOfWorkingNodes
            if doubted.contains(.restore) { doubted.insert(.snapshots) }
            var report = SelfReport()
            for trial in trials {
                trial.advance(isWanted: hasSymptom || doubted.contains(trial.duty))
                if trial.isFailing { report.failing.insert(trial.duty) }
                if trial.isPassing, doubted.contains(trial.duty) { report.passing.insert(trial.duty) }
            }
            let failedRestores: Int = generations.failedRestoreCount
            if failedRestores >= 2 { report.failing.insert(.restore) }
            if failedRestores == 0, report.passing.contains(.snapshots) { report.passing.insert(.restore) }
            report.unreachable = generations.unreachedPeers
            if exchange(&told, with: report) != report { membership.feed(.checked(report)) }
            logSickness()
            await pause.wait(atMost: Self.interval)
        }
    }

    private var failuresOfWorkingNodes: SelfReport.Duties {
        (membership.gossip?.members ?? []).reduce([]) { duties, member in
            let failing: SelfReport.Duties = member.vitals.report.failing
            let counts: Bool =
                !failing.isEmpty && member.node != membership.own && membership.adopted?.contains(member.node) == true
            return counts ? duties.union(failing) : duties
        }
    }

    private func hasSymptom() async -> Bool {
        let commands: LocalMember.Commands? = await generations.current.part?.member.commands
        let now = (commands?.failureCount ?? 0, generations.lastEnd?.generation, generations.snapshots.unwritten?.epoch)
        let before = exchange(&seen, with: now)
        return isStoreStuck() || now.0 > before.commands || now.1 != before.generation
            || now.2 != nil && now.2 != before.snapshot
            || context.health.trouble != nil || commands?.running.values.contains { .now - $0 > Self.stallTime } == true
    }

    /// Whether a call to the snapshot store hangs. The driver also writes and deletes snapshot files outside its
    /// commands, and a call that hangs there blocks the store's thread.
    private func isStoreStuck() -> Bool {
        guard let store: SnapshotStore = generations.snapshots.store, .now - storeCall.began > Self.stallTime else {
            return false
        }
        guard storeCall.hasEnded else { return true }
        storeCall = (.now, false)
        Task {
            _ = await store.hasWorked
            storeCall.hasEnded = true
        }
        return false
    }

    private func logSickness() {
        let now: String? = membership.sickness
        guard exchange(&sickness, with: now) != now else { return }
        guard let now else { return context.logger.notice("this node is well again") }
        var metadata: Logger.Metadata = ["reason": "\(now)"]
        if let trial: Trial = trials.first(where: \.isFailing) { metadata["error"] = "\(trial.lastError)" }
        context.logger.warning("this node is sick, and gets no work", metadata: metadata)
    }

    // MARK: The tries

    /// Tests the log by appending to the heartbeats' topic. Its readers skip a record that is neither a heartbeat nor a
    /// question.
    private static func tryLog(_ context: NodeContext, _ control: ControlLog) async throws(CoordinationError) {
        _ = try await control.append(Array("check".utf8), to: SystemTopic.heartbeats, neededFrom: 0)
        let partitions: [TopicPartition] = control.state.orderedTopics.filter(\.plan.origin.isStored).flatMap(
            \.partitions)
        _ = try await context.once { () async throws(LogError) in try await context.log.bounds(partitions) }
    }

    /// Tests that the workers' threads run. A worker that computes for a long time does not make its node sick.
    private static func tryWorkers(_ generations: Generations) async throws(CoordinationError) {
        // In a restore, a worker may wait for its second thread.
        guard let member: LocalMember = generations.current.part?.member, await member.hasRun,
            let worker: Int = await member.pool.threads.hangingWorker(within: .milliseconds(1500))
        else { return }
        throw CoordinationError(.notReady, "the thread of worker \(worker) has work, but does not run")
    }

    private nonisolated static func tryDisk(in folder: String) async throws(ConnectorError) {
        try await DedicatedThread().run { () throws(ConnectorError) in
            let path: String = folder + "/check"
            let file: Int32 = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
            defer {
                close(file)
                unlink(path)
            }
            guard file >= 0, write(file, "\n", 1) == 1, fdatasync(file) == 0 else {
                throw ConnectorError("\(path) cannot be written: \(String(cString: strerror(errno)))")
            }
        }
    }
}

extension NodeMembership {
    /// The nodes that get no work, with the reasons.
    var blockedNodes: [SelfReport.BlockedNode] { membershipState?.node.blockedNodes(in: control.state.cluster) ?? [] }

    /// What is wrong with this node alone. This is nil if the node is well, or if all nodes may have the same trouble.
    var sickness: String? {
        if let entry: SelfReport.BlockedNode = blockedNodes.first(where: { $0.isSick && $0.name == own?.name }) {
            return entry.reason
        }
        // The coordinator's blocklist does not reach a node that is cut off from it, so the node judges for itself.
        guard let own, let assignment: Assignment = adopted, !assignment.contains(own) else { return nil }
        let isAdmitted: Bool = control.state.cluster.registration(own.incarnation)?.isAdmitted == true
        let lost: [String] = assignment.nodes.filter { node in
            membershipState?.node.report.unreachable.contains(node.name) == true
                || !isAdmitted && gossip?[node.name]?.status == .dead
        }.map(\.name.text)
        return lost.isEmpty ? nil : "it cannot reach \(lost.joined(separator: ", "))"
    }

    /// Why a node has no work, or else what it reports that it cannot do. nil if all is well.
    func trouble(of node: NodeID) -> String? {
        if node == own, let sickness { return sickness }
        if node != own, gossip?[node.name]?.status == .dead { return "it does not answer in time" }
        let report: SelfReport? = node == own ? membershipState?.node.report : gossip?[node.name]?.vitals.report
        return blockedNodes.first { $0.name == node.name }?.reason ?? report?.failing.trouble
    }

    /// The members that report that they cannot reach the log.
    var membersWithoutLog: Set<NodeID> {
        Set((gossip?.members ?? []).filter { !$0.vitals.report.failing.isDisjoint(with: .log) }.map(\.node))
            .filter { $0 != own && adopted?.contains($0) != true }
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// On the driver: says whose turn it is to change each topic, and appends what they commit.
///
/// All keepers use one id of a writer, so the log accepts only the newest. A turn is granted after the writer was opened
/// and counts only with that writer. So a node that wakes up late cannot commit, whatever it believes.
@NodeActor final class TurnKeeper {
    /// A transaction. `node` is nil for those of this node.
    struct Holder: Hashable {
        let node: NodeID?
        let number: UInt64
    }

    /// All that belongs to one writer.
    private final class Reign {
        let writer: any LogWriter
        var turns: [String: (holder: Holder, ticket: UInt64)] = [:]
        /// They keep their turns until the log has answered.
        var committing: Set<Holder> = []
        /// Where this writer's appends have ended. It knows only topics whose earlier appends the log has confirmed.
        var ends: [String: Frontier] = [:]
        var staged: [Holder: (parts: [PartitionAppend], room: MemoryBudget.Share)] = [:]

        init(_ writer: any LogWriter) { self.writer = writer }
    }

    private struct Waiter {
        let holder: Holder
        let topic: String
        let since: Int64
        let bell: Doorbell = Doorbell()
    }

    private let context: NodeContext
    private let control: ControlLog
    private let seat: NodeSeat
    private var reign: Reign?
    private var isOpening: Bool = false
    /// The one that has waited longest comes first.
    private var waiters: [Waiter] = []

    /// How long one request waits. Then the keeper checks that the holder is still there.
    private static let pollTime: Duration = .milliseconds(500)

    nonisolated static let lost: CoordinationError = CoordinationError(
        .conflict, "could not serialize access: the transaction has lost its lock, because the nodes have changed")

    nonisolated init(_ context: NodeContext, control: ControlLog, seat: NodeSeat) {
        self.context = context
        self.control = control
        self.seat = seat
        seat.events.listen(self) { keeper, _ in keeper.followCluster() }
        control.accepted.listen(self) { keeper, accepted in
            guard case .change(let change) = accepted.record else { return }
            if case .committed? = change.operations.first { for waiter in keeper.waiters { waiter.bell.ring() } }
            // The offsets of a later topic with the same name begin anew.
            guard case .deleteTopics(let names)? = change.operations.first else { return }
            for name in names { keeper.reign?.ends[name] = nil }
        }
    }

    private func followCluster() {
        guard let reign else { return }
        guard isDriver else { return end(reign) }
        for (holder, _) in reign.turns.values where holder.node.map(control.state.cluster.isCurrent) == false {
            release(holder)
        }
    }

    var isDriver: Bool { context.cluster == nil || seat.own != nil && seat.gate?.driver == seat.own }

    // MARK: The writer

    /// The writer that has shut out all earlier keepers.
    func writer() async throws(CoordinationError) -> any LogWriter { try await currentReign().writer }

    /// Nobody knows what has become of this writer's last append. The next writer settles that.
    func giveUp(_ writer: any LogWriter) {
        if let reign, reign.writer.epoch == writer.epoch { end(reign) }
    }

    private func currentReign() async throws(CoordinationError) -> Reign {
        while isOpening { try await context.pause(.milliseconds(2)) }
        guard isDriver else { throw CoordinationError(.superseded, "another node keeps the locks now") }
        if let reign { return reign }
        isOpening = true
        defer { isOpening = false }
        let writer: any LogWriter = try await context.once { [context] () async throws(LogError) in
            try await context.log.openWriter(PlatformTopic.prefix + "turns")
        }
        let begun: Reign = Reign(writer)
        reign = begun
        return begun
    }

    private func end(_ ended: Reign) {
        if reign === ended { reign = nil }
        for waiter in waiters { waiter.bell.ring() }
    }

    private func reign(in held: WriteRequest.Tickets) throws(CoordinationError) -> Reign {
        guard let reign, held.allSatisfy({ reign.turns[$0.key]?.ticket == $0.value }) else { throw Self.lost }
        return reign
    }

    // MARK: Turns

    func take(
        _ topic: String, for holder: Holder, held: WriteRequest.Tickets, since: Int64?
    ) async throws(CoordinationError) -> WriteAnswer {
        let reign: Reign = held.isEmpty ? try await currentReign() : try reign(in: held)
        let waiter: Waiter = Waiter(holder: holder, topic: topic, since: since ?? .max)
        waiters.insert(waiter, at: waiters.firstIndex { $0.since > waiter.since } ?? waiters.count)
        let outcome: WriteAnswer = await wait(waiter, in: reign, for: since == nil ? .zero : Self.pollTime)
        waiters.removeAll { $0.bell === waiter.bell }
        guard case .yes = outcome else {
            wake(topic)
            if let other: Holder = reign.turns[topic]?.holder, case .no = outcome, await isGone(other) {
                release(other)
            }
            return outcome
        }
        let ticket: UInt64 = .random(in: .min ... .max)
        reign.turns[topic] = (holder, ticket)
        do throws(CoordinationError) {
            return .granted(ticket: ticket, frontier: try await end(of: topic, in: reign).token)
        } catch {
            if reign.turns[topic]?.ticket == ticket { reign.turns[topic] = nil }
            wake(topic)
            throw error
        }
    }

    private func wait(_ waiter: Waiter, in reign: Reign, for time: Duration) async -> WriteAnswer {
        let deadline: ContinuousClock.Instant = .now + time
        while self.reign === reign {
            let holder: Holder? = reign.turns[waiter.topic]?.holder
            // The answer to its last request may have been lost.
            if holder == waiter.holder { return reign.committing.contains(waiter.holder) ? .no : .yes }
            if holder == nil, waiters.first(where: { $0.topic == waiter.topic })?.bell === waiter.bell,
                control.state.catalog.commits.allSatisfy({ $0.rows[waiter.topic] == nil })
            {
                return .yes
            }
            guard .now < deadline, !Task.isCancelled else { break }
            if waitsForItself(waiter, in: reign) { return .deadlock }
            await waiter.bell.wait(atMost: deadline - .now)
        }
        return .no
    }

    private func waitsForItself(_ waiter: Waiter, in reign: Reign) -> Bool {
        var topic: String = waiter.topic
        for _ in waiters {
            guard let holder: Holder = reign.turns[topic]?.holder else { return false }
            if holder == waiter.holder { return true }
            guard let next: Waiter = waiters.first(where: { $0.holder == holder }) else { return false }
            topic = next.topic
        }
        return false
    }

    func isTaken(prefix: String) -> Bool { reign?.turns.keys.contains { $0.hasPrefix(prefix) } == true }

    private func wake(_ topic: String) { waiters.first { $0.topic == topic }?.bell.ring() }

    /// Whether a transaction has ended without saying so.
    private func isGone(_ holder: Holder) async -> Bool {
        guard let node: NodeID = holder.node, let cluster: ClusterSeat = context.cluster else { return false }
        guard control.state.cluster.isCurrent(node) else { return true }
        do throws(CoordinationError) {
            let answer: WriteAnswer = try await cluster.actors.callPort(of: node, within: Self.pollTime) {
                try await $0.write(.isOpen(holder: holder.number))
            }
            if case .no = answer { return true }
            return false
        } catch {
            // The cluster decides whether that node is gone.
            return false
        }
    }

    /// A frontier that covers all that was committed to the topic.
    private func end(of topic: String, in reign: Reign) async throws(CoordinationError) -> Frontier {
        if control.state.topics[topic] == nil { try await control.readOn() }
        // Its table is still to be created.
        guard let known: ControlState.Topic = control.state.topics[topic], known.plan.origin.isStored else {
            return reign.ends[topic] ?? Frontier()
        }
        let (log, partitions): (any EventLog, [TopicPartition]) = (context.log, known.partitions)
        let isConfirmed: Bool = reign.ends[topic] != nil
        let bounds: [TopicPartition: PartitionBounds] = try await context.once { () async throws(LogError) in
            for partition in partitions where !isConfirmed { try await log.confirmEnd(of: partition) }
            return try await log.bounds(partitions)
        }
        if !isConfirmed { reign.ends = reign.ends.filter { control.state.topics[$0.key] != nil } }
        let end: Frontier = Frontier(bounds.mapValues(\.end)).merging(reign.ends[topic] ?? Frontier())
        reign.ends[topic] = end
        return end
    }

    func release(_ holder: Holder) {
        guard let reign, !reign.committing.contains(holder) else { return }
        reign.staged[holder] = nil
        for (topic, turn) in reign.turns where turn.holder == holder {
            reign.turns[topic] = nil
            wake(topic)
        }
    }

    // MARK: Commits

    func stage(_ parts: [PartitionAppend], for holder: Holder, held: WriteRequest.Tickets) throws(CoordinationError) {
        let reign: Reign = try reign(in: held)
        var staged: (parts: [PartitionAppend], room: MemoryBudget.Share) =
            reign.staged.removeValue(forKey: holder) ?? ([], context.configuration.memory.share(.buffers))
        staged.parts += parts
        guard staged.room.set(parts.reduce(staged.room.bytes) { $0 + ($1.packed?.byteCount ?? 0) }) else {
            throw CoordinationError(.tooLarge, staged.room.refusal("the transaction"))
        }
        reign.staged[holder] = staged
    }

    /// Appends the staged parts and these, `count` in all, and ends the holder's turns.
    func commit(
        _ parts: [PartitionAppend], count: Int, for holder: Holder, held: WriteRequest.Tickets
    ) async throws(CoordinationError) -> AppendResult {
        defer { release(holder) }
        let reign: Reign = try reign(in: held)
        let appends: [PartitionAppend] = (reign.staged[holder]?.parts ?? []) + parts
        guard appends.count == count else { throw Self.lost }
        reign.committing.insert(holder)
        defer { reign.committing.remove(holder) }
        do throws(LogError) {
            let result: AppendResult = try await reign.writer.append(appends, idempotency: nil)
            for (partition, end) in result.frontier(of: appends).offsets {
                reign.ends[partition.topic]?[partition] = end
            }
            return result
        } catch {
            if error.code == .fenced || error.code == .indefinite { end(reign) }
            throw error.code == .fenced ? Self.lost : CoordinationError(error)
        }
    }
}

extension AppendResult {
    /// The frontier that covers the appends which gave this result.
    func frontier(of appends: [PartitionAppend]) -> Frontier {
        var frontier: Frontier = Frontier()
        for (place, append) in appends.enumerated() {
            let end: Int64? = runs.isEmpty ? firstOffsets[place] + Int64(append.count) : runs[place].last?.end
            frontier[append.partition] = max(frontier[append.partition], end ?? 0)
        }
        return frontier
    }
}

extension NodeContext {
    func pause(_ time: Duration) async throws(CoordinationError) {
        do {
            try await Task.sleep(for: time)
        } catch {
            throw CoordinationError(.timeout, "nobody waits for the answer any more")
        }
    }
}

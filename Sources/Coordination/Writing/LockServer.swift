internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Transactions that write to the same table must take turns, on whichever nodes they run. So each locks the table's
/// topic here, and this type also appends the records that a lock's holder commits. It is active on only one node, the
/// driver (which also commits the pipeline's steps), where ``LockClient`` passes it the requests of all nodes.
///
/// A ``LockTable`` decides who gets a lock. Locks are kept only in memory, so they are lost when the driver changes.
///
/// That is safe because all lock servers use the same writer id, and the log accepts only the newest writer with an id.
/// A lock is granted after the writer was opened, and is valid only with that writer. So a former driver that wakes up
/// late cannot commit, even if it still believes that it drives.
@NodeActor final class LockServer {
    typealias Holder = LockTable.Holder

    /// The locks and the staged records that are valid with one writer.
    private final class WriterTerm {
        let writer: any LogWriter
        var locks: LockTable = .init()
        /// The signals that wake the waiting requests, by ticket.
        var signals: [UInt64: AsyncSignal] = [:]
        /// The end of this writer's appends, by topic. A topic is here only once the log has confirmed its earlier
        /// appends.
        var ends: [String: Frontier] = [:]
        var staged: [Holder: (parts: [PartitionAppend], memory: MemoryBudget.Share)] = [:]

        init(_ writer: any LogWriter) { self.writer = writer }
    }

    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private var term: WriterTerm?
    private var isOpening: Bool = false

    /// How long one request waits. Then the lock server checks that the holder is still there.
    private static let requestTime: Duration = .milliseconds(500)

    nonisolated static let lost: CoordinationError = CoordinationError(
        .conflict, "could not serialize access: the transaction has lost its lock, because the nodes have changed")

    nonisolated init(_ context: NodeContext, control: ControlLog, membership: NodeMembership) {
        self.context = context
        self.control = control
        self.membership = membership
        membership.events.listen(self) { keeper, _ in keeper.followCluster() }
        control.accepted.listen(self) { keeper, accepted in
            guard case .change(let change) = accepted.record else { return }
            if case .committed? = change.operations.first { keeper.grant() }
            // The offsets of a later topic with the same name begin anew.
            guard case .deleteTopics(let names)? = change.operations.first else { return }
            for name in names { keeper.term?.ends[name] = nil }
        }
    }

    private func followCluster() {
        guard let term else { return }
        guard isDriver else { return end(term) }
        release { $0.node.map(control.state.cluster.isCurrent) == false }
    }

    var isDriver: Bool { context.cluster == nil || membership.own != nil && membership.gate?.driver == membership.own }

    // MARK: The writer

    /// Returns the current writer, which has fenced all earlier lock servers.
    func writer() async throws(CoordinationError) -> any LogWriter { try await currentTerm().writer }

    /// Gives up a writer whose last append has an unknown outcome. Opening the next writer settles that outcome.
    func giveUp(_ writer: any LogWriter) {
        if let term, term.writer.epoch == writer.epoch { end(term) }
    }

    private func currentTerm() async throws(CoordinationError) -> WriterTerm {
        while isOpening { try await context.pause(.milliseconds(2)) }
        guard isDriver else { throw CoordinationError(.superseded, "another node keeps the locks now") }
        if let term { return term }
        isOpening = true
        defer { isOpening = false }
        let writer: any LogWriter = try await context.once { [context] () async throws(LogError) in
            try await context.log.openWriter(SystemTopic.prefix + "turns")
        }
        let begun: WriterTerm = .init(writer)
        term = begun
        return begun
    }

    private func end(_ ended: WriterTerm) {
        if term === ended { term = nil }
        for signal in ended.signals.values { signal.notify() }
    }

    private func term(in held: WriteRequest.Tickets) throws(CoordinationError) -> WriterTerm {
        guard let term, term.locks.has(held) else { throw Self.lost }
        return term
    }

    // MARK: Locks

    func take(
        _ topic: String, for holder: Holder, held: WriteRequest.Tickets, since: Int64?
    ) async throws(CoordinationError) -> WriteAnswer {
        let term: WriterTerm = held.isEmpty ? try await currentTerm() : try term(in: held)
        let ticket: UInt64 = .random(in: .min ... .max)
        guard term.locks.request(topic, for: holder, ticket: ticket, since: since ?? .max) else {
            return since == nil ? .no : .deadlock
        }
        let signal: AsyncSignal = .init()
        term.signals[ticket] = signal
        grant()
        if since != nil { await signal.wait(atMost: Self.requestTime) }
        term.signals[ticket] = nil
        guard self.term === term, term.locks.has([topic: ticket]) else {
            term.locks.withdraw(topic, ticket: ticket)
            if let other: Holder = term.locks.holder(of: topic), await isGone(other) { release(other) }
            return .no
        }
        do throws(CoordinationError) {
            return .granted(ticket: ticket, frontier: try await end(of: topic, in: term).token)
        } catch {
            term.locks.withdraw(topic, ticket: ticket)
            grant()
            throw error
        }
    }

    private func grant() {
        guard let term else { return }
        let commits: [PendingCommit] = control.state.catalog.commits
        for ticket in term.locks.grant(unless: { topic in commits.contains { $0.rows[topic] != nil } }) {
            term.signals[ticket]?.notify()
        }
    }

    func holder(of topic: String) -> Holder? { term?.locks.holder(of: topic) }

    func isTaken(prefix: String) -> Bool { term?.locks.topics.contains { $0.hasPrefix(prefix) } == true }

    /// Whether a transaction has ended without releasing its locks.
    func isGone(_ holder: Holder) async -> Bool {
        guard let node: NodeID = holder.node, let cluster: ClusterContext = context.cluster else { return false }
        guard control.state.cluster.isCurrent(node) else { return true }
        do throws(CoordinationError) {
            let answer: WriteAnswer = try await cluster.actors.callPort(of: node, within: Self.requestTime) {
                try await $0.write(.isOpen(holder: holder.number))
            }
            if case .no = answer { return true }
            return false
        } catch {
            // No answer does not prove that the transaction has ended. The cluster decides whether its node is gone.
            return false
        }
    }

    /// A frontier that covers all that was committed to the topic.
    private func end(of topic: String, in term: WriterTerm) async throws(CoordinationError) -> Frontier {
        if control.state.topics[topic] == nil { try await control.readOn() }
        // The topic's table has not been created yet, so there is nothing to cover.
        guard let known: ControlState.Topic = control.state.topics[topic], known.plan.origin.isStored else {
            return term.ends[topic] ?? Frontier()
        }
        let (log, partitions): (any EventLog, [TopicPartition]) = (context.log, known.partitions)
        let isConfirmed: Bool = term.ends[topic] != nil
        let bounds: [TopicPartition: PartitionBounds] = try await context.once { () async throws(LogError) in
            for partition in partitions where !isConfirmed { try await log.confirmEnd(of: partition) }
            return try await log.bounds(partitions)
        }
        if term.ends.count > control.state.topics.count {
            term.ends = term.ends.filter { control.state.topics[$0.key] != nil }
        }
        var end: Frontier = .init(bounds.mapValues(\.end))
        if let own: Frontier = term.ends[topic] { end = end.merging(own) }
        term.ends[topic] = end
        return end
    }

    func release(_ holder: Holder) { release { $0 == holder } }

    private func release(where hasEnded: (Holder) -> Bool) {
        guard let term else { return }
        term.staged = term.staged.filter { !hasEnded($0.key) }
        term.locks.release(where: hasEnded)
        grant()
    }

    // MARK: Commits

    func stage(_ parts: [PartitionAppend], for holder: Holder, held: WriteRequest.Tickets) throws(CoordinationError) {
        let term: WriterTerm = try term(in: held)
        var staged: (parts: [PartitionAppend], memory: MemoryBudget.Share) =
            term.staged.removeValue(forKey: holder) ?? ([], context.configuration.memory.share(.buffers))
        staged.parts += parts
        guard staged.memory.set(parts.reduce(staged.memory.bytes) { $0 + ($1.packed?.byteCount ?? 0) }) else {
            throw CoordinationError(.tooLarge, staged.memory.refusal("the transaction"))
        }
        term.staged[holder] = staged
    }

    /// Appends the staged parts and `parts`, which must be `count` in all, and ends the holder's locks.
    func commit(
        _ parts: [PartitionAppend], count: Int, for holder: Holder, held: WriteRequest.Tickets
    ) async throws(CoordinationError) -> AppendResult {
        defer { release(holder) }
        let term: WriterTerm = try term(in: held)
        let appends: [PartitionAppend] = (term.staged[holder]?.parts ?? []) + parts
        guard appends.count == count, term.locks.beginCommit(of: holder, with: held) else { throw Self.lost }
        defer { term.locks.endCommit(of: holder) }
        do throws(LogError) {
            let result: AppendResult = try await term.writer.append(appends, idempotency: nil)
            for (partition, end) in result.frontier(of: appends).offsets {
                term.ends[partition.topic]?[partition] = end
            }
            return result
        } catch {
            if error.code == .fenced || error.code == .indefinite { end(term) }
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

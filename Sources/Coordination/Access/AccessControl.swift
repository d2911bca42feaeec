internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Synchronization

/// Keeps this node's view of who may do what. It publishes the newest ``Policy`` (the roles and their rights) to all
/// threads, and records changes of it in the control log, which all nodes read. The extension of ``NodeRuntime`` below
/// offers the policy and the audit log to the code that serves clients.
///
/// Each request needs the policy, so it is rebuilt when the control log changes it, and read without the node's actor.
/// In a cluster, another node may revoke a right. So ``current`` returns a policy only if this node has read the
/// control log to its end within the last few seconds.
@NodeActor final class AccessControl {
    /// A node that has not read the control log for this long may not know that a right was revoked.
    private nonisolated static let trust: Duration = .seconds(4)
    /// How long a request waits for an out-of-date node to read the control log.
    private nonisolated static let timeout: Duration = .seconds(3)

    private nonisolated let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private nonisolated let newest: Mutex<(policy: Policy, read: ContinuousClock.Instant)?> = Mutex(nil)
    /// Announces the first policy, and each policy with which the first user is created or the last user is dropped.
    nonisolated let changed: Events<Policy> = Events()
    /// The offset of the last record that changed the policy, and that of the published policy.
    private var (version, known): (Int64, Int64?) = (-1, nil)

    nonisolated init(_ context: NodeContext, control: ControlLog, membership: NodeMembership) {
        self.context = context
        self.control = control
        self.membership = membership
        control.accepted.listen(self) { part, accepted in
            switch accepted.record {
            case .access, .change, .state: part.version = accepted.offset
            default: break
            }
            // The policy is published at once, before any query can see a new relation.
            if part.known != nil { part.publish(read: nil) }
        }
        control.reachedEnd.listen(self) { $0.publish(read: $1) }
    }

    private func publish(read: ContinuousClock.Instant?) {
        let before: (policy: Policy, read: ContinuousClock.Instant)? = newest.withLock { $0 }
        let policy: Policy = (known == version ? before?.policy : nil) ?? Policy(control.state)
        guard let read: ContinuousClock.Instant = [read, before?.read].compactMap({ $0 }).max() else { return }
        known = version
        if policy.hasUsers != before?.policy.hasUsers { changed.send(policy) }
        newest.withLock { $0 = (policy, read) }
    }

    /// The newest known policy, or nil until the control log has been read to its end.
    nonisolated var last: Policy? { newest.withLock { $0?.policy } }

    /// The newest policy, or nil if it may be out of date. That can happen only in a cluster, where other nodes change
    /// it.
    nonisolated var current: Policy? {
        newest.withLock { newest in
            guard let newest, context.cluster == nil || .now - newest.read < Self.trust else { return nil }
            return newest.policy
        }
    }

    nonisolated func waitForCurrent() async throws(CoordinationError) -> Policy {
        let end: ContinuousClock.Instant = .now + Self.timeout
        while true {
            if let current { return current }
            guard .now < end, !Task.isCancelled else {
                throw CoordinationError(
                    .notReady, "the node cannot read the control log, so it does not know your rights")
            }
            await AsyncSignal().wait(atMost: .milliseconds(20))
        }
    }

    /// Appends the operations as one record, and reads it back.
    func change(_ operations: [AccessOperation], history: HistoryLink?) async throws(CoordinationError) {
        let record: ControlRecord = .access(
            .init(operations: operations, author: membership.own?.incarnation, history: history))
        try control.trial(record, at: WallClock.microseconds)
        _ = try await control.decide(record)
    }
}

extension NodeRuntime {
    /// The last policy that the node has read. nil while it starts.
    package nonisolated var lastPolicy: Policy? { access.last }

    /// Like ``lastPolicy``, but nil if the node may have missed a change for some seconds.
    package nonisolated var currentPolicy: Policy? { access.current }

    /// Returns ``currentPolicy``, after waiting for it if necessary.
    ///
    /// - Throws: `notReady` if the node cannot read the control log.
    package nonisolated func policy() async throws(CoordinationError) -> Policy { try await access.waitForCurrent() }

    /// Reads the control log, to learn of rights that other nodes have just changed.
    package func readAccessUpdates() async { await control.readUpdates() }

    /// Calls `take` with whether there are users: at the start, and before a change of that takes effect. Call this
    /// before ``run()``.
    package nonisolated func watchUsers(_ take: @escaping @Sendable (Bool) -> Void) {
        access.changed.listen(self) { take($1.hasUsers) }
    }

    /// Changes roles and rights, all or none. It is valid on this node when it returns, and on the others soon.
    package func change(access operations: [AccessOperation], history: HistoryLink? = nil)
        async throws(CoordinationError)
    {
        let before: Policy? = lastPolicy
        try await access.change(operations, history: history)
        try await pauseSinksOnFormerNodes(since: before)
    }

    /// Whether the log has a topic with this name, whoever made it. In the embedded log, one that has had neither
    /// records nor an owner does not count: it is left by a `CREATE` whose node has failed.
    package func hasUsedTopic(_ name: String) async throws(CoordinationError) -> Bool {
        let count: Int? = try await context.once { () async throws(LogError) in try await context.log.topics() }
            .first { $0.name == name }?.configuration.partitions
        guard let count else { return false }
        guard context.stored is EmbeddedLog, lastPolicy?.access.formerOwners[name] == nil else { return true }
        return try await context.bounds((0..<count).map { TopicPartition(name, $0) }).contains { $0.value.end > 0 }
    }

    /// Writes a change to the audit log. It is durable when this returns.
    package func audit(_ entry: AuditEntry) async { await audit.record(entry) }

    /// Writes a log-in or a refusal to the audit log without waiting. Repeated equal entries are only counted.
    package func audit(often entry: AuditEntry) { audit.count(entry) }

    /// The newest entries of the audit log, the oldest first.
    package func auditEntries(_ count: Int) async throws(CoordinationError) -> [AuditEntry] {
        try await audit.last(count)
    }
}

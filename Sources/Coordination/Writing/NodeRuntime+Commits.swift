internal import Actors
package import Dataflow
package import Log
internal import Logging

/// Commits a transaction that changes the catalog and also writes rows, such as `BEGIN; CREATE TABLE …; INSERT …;
/// COMMIT`. The catalog and the rows are in different *topics*, the named streams of records in the durable log. A
/// crash between the two writes must not leave half of the transaction, so four steps make the commit atomic.
///
/// - First, the rows are appended to the *journal*, an internal topic that no table reads.
/// - Second, one change of the catalog records the operations and a ``PendingCommit``. The transaction is now
///   committed.
/// - Third, the rows are appended to their topics, with an idempotency key so that this happens only once. Until then,
///   no other transaction gets the locks of these topics.
/// - Fourth, when all nodes show the rows, a change removes the ``PendingCommit``. Until then, no query reads the
///   relations that the second step has created.
///
/// The transaction's session takes all four steps. If the session fails after the second step, the *driver* (the one
/// node that leads the cluster's processing) takes the rest. The driver also deletes the journal's records once no
/// transaction needs them.
extension NodeRuntime {
    private nonisolated static var journal: TopicPartition { SystemTopic.commits }
    /// How long the driver waits for the transaction's session to finish a commit, before the driver finishes it.
    private static let clientTime: Duration = .seconds(3)
    private nonisolated static let spreadTime: Duration = .seconds(20)
    private static let trimInterval: Duration = .seconds(30)

    /// Takes the first step: appends the rows to the journal, which keeps them as long as the transaction has its
    /// locks.
    package func journal(_ writes: [String: TopicRecords], in lock: TableLock) async throws(CoordinationError)
        -> PendingCommit
    {
        var commit: PendingCommit = PendingCommit(id: .random(in: 1 ... .max), rows: [:])
        try await confirm(lock, for: commit)
        try await createJournal()
        for (topic, records) in writes where records.count > 0 {
            let parts: [PartitionAppend] =
                records.packed.map { PartitionAppend(partition: Self.journal, packed: $0) }
                + (records.rest.count == 0 ? [] : [PartitionAppend(partition: Self.journal, records: records.rest)])
            commit.rows[topic] = try await appends.append(parts).offsets(of: parts)
        }
        return commit
    }

    func createJournal() async throws(CoordinationError) {
        try await context.once { () async throws(LogError) in
            try await context.log.createTopic(Self.journal.topic, TopicConfiguration(partitions: 1))
        }
    }

    /// Checks that the transaction still has its locks. Call it after reading the catalog version on which the second
    /// step will be based.
    package func confirm(_ lock: TableLock, for commit: PendingCommit) async throws(CoordinationError) {
        let name: String = "\(Self.journal.topic)/\(commit.id)"
        guard case .taken = try await lock.take(name, waits: true, until: .now + .seconds(30)) else {
            throw LockServer.lost
        }
    }

    /// Takes the third and fourth steps. Returns a *frontier*, an offset for each partition, that lies after the rows.
    package nonisolated func complete(
        _ commit: PendingCommit, _ writes: [String: TopicRecords]
    ) async throws(CoordinationError) -> Frontier {
        try await readControlLog()
        let topics: [ControlState.Topic] = await topics(of: commit)
        let key: Idempotency = Idempotency(topic: Self.journal.topic, key: "\(commit.id)", bodyHash: 0) { _ in [] }
        var frontier: Frontier?
        if try await !isDelivered(commit) {
            do throws(CoordinationError) {
                // A table may have been dropped since the commit, and a source may now write to its topic.
                let wanted: [String: TopicRecords] = writes.filter { own in topics.contains { $0.plan.name == own.key }
                }
                frontier = try await append(wanted, in: nil, once: key)
            } catch {
                guard try await isDelivered(commit) else { throw error }
            }
        }
        let end: Frontier =
            if let frontier { frontier } else {
                Frontier(try await context.bounds(topics.flatMap(\.partitions)).mapValues(\.end))
            }
        // A node that is too slow must not keep the tables locked.
        _ = await spread(end, created: [], until: .now + Self.spreadTime)
        try await close(commit.id)
        return end
    }

    private func topics(of commit: PendingCommit) -> [ControlState.Topic] {
        commit.rows.keys.compactMap { control.state.topics[$0] }.filter { topic in
            topic.plan.origin.isStored && !topic.tables.contains { context.connectors.hasTask($0.schema) }
        }
    }

    private func isDelivered(_ commit: PendingCommit) async throws(CoordinationError) -> Bool {
        guard control.state.catalog.commits.contains(where: { $0.id == commit.id }) else { return true }
        return try await context.once { () async throws(LogError) in
            try await context.log.storedAnswer(topic: Self.journal.topic, key: "\(commit.id)")
        } != nil
    }

    /// Removes a pending commit. The id 0 removes none, but raises the catalog version, so that all changes under way
    /// fail.
    private func close(_ id: Int64) async throws(CoordinationError) {
        while id == 0 || control.state.catalog.commits.contains(where: { $0.id == id }) {
            do throws(CoordinationError) {
                try await change([.committed(id)], after: control.state.catalogVersion)
                return try await control.readOn()
            } catch {
                guard error.code == .conflict else { throw error }
                try await control.readOn()
            }
        }
    }

    // MARK: On the driver

    /// Completes the commits whose clients have gone, and keeps the journal short.
    var commitOrders: [JobOrder] {
        let commits: [PendingCommit] = control.state.catalog.commits
        guard commits.isEmpty else {
            return commits.map {
                JobOrder("commit", of: "\($0.id)", isExclusive: true, Completion(node: self, commit: $0))
            }
        }
        return [
            JobOrder(
                "journal", after: Self.trimInterval,
                StatelessJob { @NodeActor in
                    if self.findsRows { _ = try await self.emptyJournal(sparesReplays: true) }
                    return .after(Self.trimInterval)
                })
        ]
    }

    @NodeActor private struct Completion: Job {
        let node: NodeRuntime
        let commit: PendingCommit
        var wasReady: Bool = false

        @NodeActor mutating func step() async throws -> Wake {
            let isReady: Bool =
                node.findsRows && node.hasTables(commit) && node.control.state.catalog.commits.contains(commit)
            if exchange(&wasReady, with: isReady), isReady {
                _ = try await node.complete(commit, try await node.rows(of: commit))
            }
            return isReady ? .after(NodeRuntime.clientTime) : .on(.catalog, within: .seconds(1))
        }
    }

    /// Whether queries already see the versions of the tables that the transaction has written to. Older versions must
    /// not show its rows.
    private func hasTables(_ commit: PendingCommit) -> Bool {
        let catalog: CatalogState = control.state.catalog
        let shown: CatalogState = served.catalog
        return commit.rows.keys.flatMap { catalog.relations(with: .topic($0)) }.allSatisfy {
            $0.inactive != nil || shown[named: $0.name]?.id == $0.id
        }
    }

    private func rows(of commit: PendingCommit) async throws -> [String: TopicRecords] {
        var writes: [String: TopicRecords] = [:]
        let kept: Range<Int64> = try await journalOffsets()
        for (topic, offsets) in commit.rows {
            let ranges: [Range<Int64>] = offsets.ranges[0] ?? []
            guard ranges.allSatisfy({ $0.clamped(to: kept) == $0 }) else {
                // A snapshot that was imported into another log has the commit, but not the journal.
                context.logger.error("the log lacks the rows of a transaction", metadata: ["topic": "\(topic)"])
                return [:]
            }
            var records: TopicRecords = TopicRecords()
            try await forEachBatch(of: Self.journal.topic, at: offsets) { batch, _ in
                for case let part? in ranges.map(batch.slice) { records.append(part.records) }
            }
            writes[topic] = records
        }
        return writes
    }

    func journalOffsets() async throws(CoordinationError) -> Range<Int64> {
        let topics = try await context.once { () async throws(LogError) in try await context.log.topics() }
        guard topics.contains(where: { $0.name == Self.journal.topic }) else { return 0..<0 }
        return try await context.bounds([Self.journal])[Self.journal].map { $0.earliest..<$0.end } ?? 0..<0
    }

    /// On the driver: deletes the journal's records. Returns false if a transaction needs some.
    ///
    /// - Parameter sparesReplays: whether to keep the records while a replay runs that computes a part of a view again.
    ///   The journal also holds the description of such a replay, its ``SliceWork``.
    package func emptyJournal(sparesReplays: Bool = false) async throws(CoordinationError) -> Bool {
        let offsets: Range<Int64> = try await journalOffsets()
        guard !offsets.isEmpty else { return true }
        if sparesReplays, !control.state.catalog.releases.replays.isEmpty { return false }
        guard !lockClient.isTaken(prefix: Self.journal.topic) else { return false }
        // The transactions that wrote these records have lost their locks, but their changes may still be on the way.
        try await close(0)
        guard control.state.catalog.commits.isEmpty else { return false }
        try await context.once { () async throws(LogError) in
            try await context.log.trim(Self.journal, below: offsets.upperBound)
        }
        return true
    }
}

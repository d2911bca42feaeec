package import Actors
internal import Cluster
package import Dataflow
package import Log

/// The temporary worker threads of one replay. A replay computes views again from the log or from a snapshot, for
/// example for a query of the past. It gets workers of its own, with a memory budget, so that it does not disturb the
/// running pipeline.
///
/// ``Replays`` calls ``install()``, restores a snapshot if there is one, runs the steps, and calls ``close()``. Closing
/// frees the operators' state. The shards (each worker's share of the views' rows) remain as the replay's result, and
/// ``rows(_:of:)`` or ``group()`` reads them.
package struct ReplayWorkers: Sendable {
    package let pool: WorkerPool
    /// The shards of each worker.
    package private(set) var shards: [ShardSet] = []
    /// The number under which the shards have the rows of the last step.
    package private(set) var epoch: Epoch = 0
    /// The workers' memory, which counts against the node's budget for as long as this value exists.
    let memory: MemoryBudget.Share
    private(set) var replay: Replay
    private let configuration: RuntimeConfiguration
    private let subject: String
    private let bytesMax: Int
    private let reading: Task<Void, Never>

    /// The most records of a partition in one step. Steps are limited because tables' memory is counted only between
    /// them.
    private static let stepRecordsMax: Int64 = 250_000

    /// - Parameters:
    ///   - snapshot: if it has all state, the keys are divided among the workers as they were when it was written.
    ///   - subject: what is computed, for messages: "the rows of t".
    package init(
        _ replay: Replay, log: any EventLog, _ configuration: RuntimeConfiguration, like snapshot: SnapshotSource?,
        subject: String, bytesMax: Int = .max
    ) {
        let whole: SnapshotSource? = snapshot?.only == nil ? snapshot : nil
        let members = [Placement.Member(name: "", workers: whole?.files.count ?? configuration.workers)]
        let placement: Placement =
            whole.map { Placement(generation: 1, members: members, owners: $0.owners) }
            ?? Placement(generation: 1, members: members)
        let pool = WorkerPool(
            placement, member: 0, log: log, connectors: configuration.connectors,
            edgeBytesMax: configuration.edgeBytesMax,
            memory: ViewMemory(
                limit: min(bytesMax, configuration.memory.others),
                disk: bytesMax < min(configuration.memory.others, StateDisk.shared.memoryMax ?? .max) ? nil : .shared))
        self.pool = pool
        self.replay = replay
        self.configuration = configuration
        self.subject = subject
        self.bytesMax = bytesMax
        memory = configuration.memory.share(.queries)
        reading = Task { await pool.service.run() }
    }

    /// The reports about the records that have been read so far.
    package var reports: [SourceReport] { replay.reports.all }

    package mutating func install() async throws(CoordinationError) {
        await pool.openDataflow(replay.dataflow)
        do throws(GraphError) {
            shards = try await pool.install(replay.setup, into: replay.dataflow)
        } catch {
            throw CoordinationError(.sourceFailed, "\(subject) cannot be computed: \(error)")
        }
    }

    /// Restores a snapshot. Call this between ``install()`` and the first step.
    package mutating func restore(_ snapshot: SnapshotSource, from store: SnapshotStore) async throws(CoordinationError)
    {
        do throws(SnapshotError) {
            try await pool.restore(snapshot, from: store)
        } catch {
            throw CoordinationError(.sourceFailed, error.message)
        }
        guard snapshot.only == nil else { return }
        epoch = snapshot.epoch
        let known: [SourceReport] = replay.setup.sources.flatMap(\.tables).flatMap { ($0.known ?? [:]).values }
        try replay.finishStep([StepReport(worker: 0, sources: known, bytesRead: [:])])
    }

    /// Runs at least one step, and more until `end` is reached. The last step captures a snapshot, if one is ordered.
    ///
    /// - Throws: `tooLarge` beyond the budget, `timeout` if the task is cancelled, or `sourceFailed`.
    package mutating func run(
        until end: Frontier, clock: Int64?, snapshot: SnapshotOrder? = nil, progress: (Progress) -> Void = { _ in }
    ) async throws(CoordinationError) {
        repeat {
            progress(replay.cursor.progress(to: end))
            epoch += 1
            var plan: StepPlan = replay.nextStep(
                until: end, clock: clock, most: min(configuration.epochRecordsMax, Self.stepRecordsMax),
                now: Instant(microseconds: MonotonicClock.nanoseconds / 1_000))
            plan.epoch = epoch
            plan.forgetBefore = epoch
            if replay.cursor.lag(to: end) == 0 { plan.snapshot = snapshot }
            let reports: [StepReport]
            do throws(StepFailure) {
                reports = try await pool.run(plan)
            } catch {
                if Task.isCancelled { throw CoordinationError(.timeout, "\(subject) were not computed in time") }
                throw CoordinationError(.sourceFailed, "\(error)")
            }
            if let fault: String = reports.compactMap(\.faults?.values).joined().min() {
                throw CoordinationError(.refused, "\(subject) were not computed: \(fault)")
            }
            try replay.finishStep(reports)
            try count(await pool.viewBytes(), givenUp: reports.compactMap(\.overgrown?.values).joined().max())
        } while replay.cursor.lag(to: end) > 0
    }

    /// Counts the replay's memory, and throws `tooLarge` if it exceeds the budget.
    ///
    /// - Parameter givenUp: the bytes of a view that the workers gave up within the step.
    private func count(_ kept: Int, givenUp: Int?) throws(CoordinationError) {
        let bytes: Int = kept + (givenUp ?? 0)
        if bytes > bytesMax || givenUp != nil && bytesMax < configuration.memory.others {
            throw CoordinationError(.tooLarge, "\(subject) take more than \(bytesMax) bytes")
        }
        guard memory.set(bytes), givenUp == nil else {
            throw CoordinationError(.tooLarge, memory.refusal("computing \(subject)"))
        }
    }

    /// Ends the work, and frees the operators' state.
    package func close() async {
        await pool.close("the replay is over")
        reading.cancel()
        // A table's rows are its operator's state, so their memory stays counted.
        guard shards.allSatisfy(\.tables.isEmpty) else { return }
        var bytes: Int = 0
        for shard in shards.flatMap(\.views.values) { bytes += await shard.size.bytes }
        memory.set(min(bytes, memory.bytes))
    }

    /// All rows of a view or of a table with a key, after the last step.
    package func rows(_ kind: ShardSet.Kind = .views, of id: RelationID) async -> [Delta] {
        var rows: [Delta] = []
        for shard in shards.compactMap({ $0.shard(kind, of: id) }) {
            rows += await (kind == .sinks ? shard.untaken(upTo: epoch) : shard.rows(asOf: epoch)) ?? []
        }
        return rows
    }

    /// The shards as queries read them, at ``epoch``.
    func group() async -> WorkerGroup {
        let member = LocalMember(pool, memory: configuration.memory)
        await member.merge(shards)
        return WorkerGroup(placement: pool.placement, members: [member])
    }
}

extension GraphNode {
    /// A view that collects the rows of this node, under its owner's ``RelationID/collected``.
    package func collector(id: Int) -> GraphNode {
        GraphNode(
            id: OperatorID(id), kind: .view(.init(id: owner.collected, key: [])), inputs: [self.id], types: types,
            owner: owner)
    }
}

extension RelationID {
    package var collected: RelationID { RelationID("\(SystemTopic.prefix)rows.\(rawValue)") }
}

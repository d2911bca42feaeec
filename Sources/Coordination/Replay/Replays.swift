internal import Actors
internal import Dataflow
internal import Log

/// Runs replays beside the pipeline. A replay computes operators again from the log or from a snapshot, for example to
/// read past rows or to verify a view.
///
/// ``run(_:from:until:only:own:for:progress:)`` runs the operators on temporary workers with a memory budget, and
/// returns their shards. The pipeline's own state is not touched. Each use is an extension of this type, and
/// `Replays+Tables.swift` is a short example.
///
/// This type also holds the snapshots and records that replays, scans and the pipeline's backfills read, so that no
/// retention deletes them before the reader is done.
@NodeActor final class Replays {
    let context: NodeContext
    let snapshots: Snapshots
    private let control: ControlLog
    private let holds: SnapshotHolds
    /// The hold on what each dataflow reads.
    private var held: [DataflowID: SnapshotHold] = [:]
    private var dataflowsMade: Int = 0

    /// Why a replay runs, and which resources it may use.
    struct Use: Sendable {
        /// A description of the reader, such as "a query", for messages to those who want to delete what it reads.
        var reader: String
        /// A description of the result, such as "the rows of t", for error messages.
        var subject: String
        var bytesMax: Int = .max
        /// Whether the replay's memory also counts against the budget of queries.
        var isQuery: Bool = true
        /// The number of workers, or nil for as many as the node has.
        var workers: Int?
        /// Whether the caller already holds the snapshot and the records. The replay then takes no hold, and works even
        /// if the control log no longer keeps them.
        var isHeld: Bool = false
    }

    nonisolated init(_ context: NodeContext, control: ControlLog, holds: SnapshotHolds, snapshots: Snapshots) {
        self.context = context
        self.control = control
        self.holds = holds
        self.snapshots = snapshots
    }

    var state: ControlState { control.state }

    /// Returns a new id under which a replay's holds and file readers are kept. It is negative, so no generation uses
    /// it.
    func newDataflow() -> DataflowID {
        dataflowsMade += 1
        return DataflowID(-dataflowsMade)
    }

    // MARK: Beside the pipeline

    /// Computes operators up to a log position.
    ///
    /// - Throws: `tooLarge` beyond the budget, `timeout` if the task is cancelled, `superseded` if what it would begin
    ///   with was deleted just now, `refused` if that is gone for good, or `sourceFailed`.
    func run(
        _ nodes: [GraphNode], from start: Replay.Start, until end: LogPosition, only slice: Replay.Slice = .whole,
        own: Set<RelationID> = [], for use: Use, progress: (Progress) -> Void = { _ in }
    ) async throws(CoordinationError) -> ReplayWorkers {
        let replay: Replay
        do throws(Replay.Lost) {
            replay = try Replay(
                nodes, from: start, below: end.frontier, only: slice, own: own, avoiding: snapshots.damaged,
                in: newDataflow(), state)
        } catch {
            // All snapshots may be newer than the end by now. A later epoch can be read then.
            let isOutdated: Bool = !state.snapshots(withRowsOf: [error.table]).isEmpty
            throw CoordinationError(isOutdated ? .superseded : .refused, state.cutReason(error.table))
        }
        return try await run(replay, for: use) { workers async throws(CoordinationError) in
            try await workers.run(until: end.frontier, clock: end.clock, progress: progress)
        }
    }

    /// Runs a replay whose caller chooses the end of each step, in `steps`.
    func run(_ given: Replay, for use: Use, _ steps: (inout ReplayWorkers) async throws(CoordinationError) -> Void)
        async throws(CoordinationError) -> ReplayWorkers
    {
        var replay: Replay = given
        defer { release(replay.dataflow) }
        let manifest: SnapshotManifest? =
            if case .snapshot(let manifest) = replay.start { manifest } else { try snapshot(of: replay.setup) }
        if !use.isHeld { try await hold(replay.setup, manifest, in: replay.dataflow, for: use.reader) { _ in true } }
        var start: (source: SnapshotSource, store: SnapshotStore)?
        if let manifest {
            let store: SnapshotStore = try snapshots.storeAside()
            start = (try await begin(&replay.setup, with: manifest, store, in: given.dataflow, owners: nil), store)
        }
        var configuration: RuntimeConfiguration = context.configuration
        configuration.workers = use.workers ?? configuration.workers
        if !use.isQuery { configuration.memory = MemoryBudget() }
        var workers = ReplayWorkers(
            replay, log: context.log, configuration, like: start?.source, subject: use.subject, bytesMax: use.bytesMax)
        var failure: CoordinationError?
        do throws(CoordinationError) {
            try await workers.install()
            if let start { try await workers.restore(start.source, from: start.store) }
            try await steps(&workers)
        } catch {
            failure = error
        }
        await workers.close()
        await context.connectors.close(dataflow: replay.dataflow)
        guard let failure else { return workers }
        workers.memory.set(0)
        throw failure
    }

    // MARK: In the pipeline's workers

    /// Holds what a dataflow of the driver reads, until it is released. Returns what its workers must restore, if
    /// anything.
    ///
    /// - Throws: `sourceFailed`, because only the dataflow's relations are affected.
    func prepare(_ setup: inout DataflowSetup, in dataflow: DataflowID, owners: [Int32], from checkpoint: Checkpoint?)
        async throws(CoordinationError) -> SnapshotSource?
    {
        do throws(CoordinationError) {
            if let checkpoint {
                let content = try await snapshots.content(of: checkpoint.manifest, try snapshots.storeAside())
                let source: SnapshotSource = try setup.resume(from: checkpoint, content, in: dataflow)
                try await hold(setup, nil, in: dataflow, for: "a view that is being built", where: \.losesRecords)
                return source
            }
            let manifest: SnapshotManifest? = try snapshot(of: setup)
            try await hold(setup, manifest, in: dataflow, for: "a view that is being built", where: \.losesRecords)
            guard let manifest else { return nil }
            return try await begin(&setup, with: manifest, try snapshots.storeAside(), in: dataflow, owners: owners)
        } catch {
            let table: String? = setup.rows.flatMap { state.catalog.names(of: $0.tables).first }
            let cause: String? = table.map { "the rows of \"\($0)\" are in snapshots only, and " }
            throw CoordinationError(.sourceFailed, (cause ?? "") + error.message)
        }
    }

    /// Releases the holds of all backfills, because their generation is over.
    func releaseBuilds() { for dataflow in held.keys where dataflow > .main { release(dataflow) } }

    // MARK: Starts and holds

    private func snapshot(of setup: DataflowSetup) throws(CoordinationError) -> SnapshotManifest? {
        guard let epoch: Epoch = setup.baseline?.epoch ?? setup.rows?.epoch else { return nil }
        return try snapshots.manifest(of: epoch)
    }

    /// Prepares a setup to begin from a snapshot, and returns what its workers must restore.
    ///
    /// - Parameter owners: the worker that has each vnode, or nil for the owners that wrote the snapshot.
    private func begin(
        _ setup: inout DataflowSetup, with manifest: SnapshotManifest, _ store: SnapshotStore, in dataflow: DataflowID,
        owners: [Int32]?
    ) async throws(CoordinationError) -> SnapshotSource {
        let content: SnapshotContent = try await snapshots.content(of: manifest, store)
        if let rows: SnapshotRows = setup.rows {
            var source = SnapshotSource(
                epoch: rows.epoch, clock: nil, owners: content.owners, files: manifest.stateFiles, cold: manifest.cold)
            source.only = rows
            source.successors = rows.successors
            return source
        }
        if owners == nil { setup.spread = Set(content.spread).intersection(setup.nodes.map(\.id)) }
        return try setup.begin(with: manifest, content, in: dataflow, owners: owners ?? content.owners)
    }

    /// Keeps a dataflow's snapshot, and its records in the topics that `isHeld` selects, from being deleted until the
    /// dataflow is released.
    ///
    /// - Throws: `superseded` if some of them have just been deleted.
    func hold(
        _ setup: DataflowSetup, _ snapshot: SnapshotManifest?, in dataflow: DataflowID, for reader: String,
        where isHeld: (ControlState.Topic) -> Bool
    ) async throws(CoordinationError) {
        var hold = SnapshotHold(reader: reader, files: snapshot?.allFiles ?? [])
        let behind: Frontier? = setup.baseline == nil ? nil : snapshot.flatMap(state.frontier)
        for (partition, start) in setup.starts {
            guard let topic: ControlState.Topic = state.topics[partition.topic], topic.plan.origin.isStored,
                isHeld(topic)
            else { continue }
            hold.records[partition.topic, default: [:]][partition.partition] = behind?[partition] ?? start
        }
        guard snapshot != nil || !hold.records.isEmpty else { return }
        held[dataflow] = hold
        await holds.take(hold)
        let hasRecords: Bool = hold.records.allSatisfy { topic, starts in
            starts.allSatisfy { $0.value >= state.topics[topic]?.trimmed[$0.key] ?? 0 }
        }
        if hasRecords, snapshot.map({ wanted in state.snapshots.contains { $0.epoch == wanted.epoch } }) != false {
            return
        }
        release(dataflow)
        throw CoordinationError(.superseded, "records or a snapshot that \(reader) needs were deleted meanwhile")
    }

    func release(_ dataflow: DataflowID) {
        if let hold: SnapshotHold = held.removeValue(forKey: dataflow) { holds.release(hold) }
    }
}

extension ControlState.Topic {
    /// Whether the topic's records can be deleted. Scans and builds hold only such topics, because a hold in a cluster
    /// costs a write.
    var losesRecords: Bool { retention != nil || !trimmed.isEmpty }
}

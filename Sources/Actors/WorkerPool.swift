package import Dataflow
package import Log
internal import Synchronization

/// A node computes its views on several threads, the workers, each of which has a share of the keys. This pool lets the
/// node treat its workers as one: each call goes to every worker, and their answers are combined. Through the pool the
/// node installs and runs operators, saves and restores their state, and gathers their statistics.
///
/// A dataflow is a graph of operators, and a step makes it process the next portion of its input. The caller opens a
/// dataflow, installs a ``DataflowSetup``, restores a snapshot if there is one, and calls ``run(_:)`` for each step. A
/// dataflow runs one step at a time, and its graph changes only between steps.
///
/// The ``Placement``, which assigns keys to workers, never changes. When the cluster assigns its work anew (a new
/// generation), the node makes a new pool. After ``close(_:)`` every step fails.
package final class WorkerPool: Sendable {
    package let placement: Placement
    package let connectors: ConnectorRegistry
    /// The workers of this node.
    package let local: Range<Int>
    /// The workers' threads. A later pool may reuse them, and they end with the last pool that does.
    package final class Threads: Sendable {
        fileprivate let executors: [WorkerExecutor]

        fileprivate init(_ workers: Range<Int>) {
            executors = workers.map { WorkerExecutor(index: $0, name: "worker \($0)") }
        }

        deinit { for executor in executors { executor.stop() } }

        /// Watches the workers for `time`. Returns the number of a worker that had work but used no CPU time, if any.
        package func hangingWorker(within time: Duration) async -> Int? {
            let before: [Int64?] = executors.map(\.cpuTimeAtWork)
            guard before.contains(where: { $0 != nil }) else { return nil }
            await AsyncSignal().wait(atMost: time)
            return zip(executors, before).first { $1 != nil && $0.cpuTimeAtWork == $1 }?.0.index
        }
    }

    package let threads: Threads
    private let shared: SharedThread
    private let workerActors: [WorkerActor]
    private let samplers: [WorkerSampler]
    package let fabric: ExchangeFabric
    private let collector: StepCollector
    package let service: ReadService

    /// Starts the threads of the workers that the placement gives to its member number `member`, which is this node. A
    /// pool that takes over the shards (the workers' parts of the views) of a closed pool needs that pool's `threads`.
    package init(
        _ placement: Placement, member: Int, log: any EventLog, connectors: ConnectorRegistry, edgeBytesMax: Int,
        memory: ViewMemory? = nil, former: PreviousWorkers? = nil, threads: Threads? = nil
    ) {
        self.placement = placement
        self.connectors = connectors
        let local = placement.workers(ofMember: member)
        self.local = local
        self.threads = threads ?? Threads(local)
        let executors: [WorkerExecutor] = self.threads.executors
        let fabric = ExchangeFabric(
            placement: placement, local: local, executors: executors, edgeBytesMax: edgeBytesMax)
        let collector = StepCollector(workerCount: local.count)
        let service = ReadService(log: log)
        let shared = SharedThread(executors)
        self.shared = shared
        workerActors = zip(local, executors).map { index, executor in
            WorkerActor(
                index: index, executor: executor, shared: shared, fabric: fabric, collector: collector,
                service: service,
                memory: memory,
                former: former.map { PreviousWorkers.Slot(all: $0, number: index - local.lowerBound) })
        }
        samplers = workerActors.map(WorkerSampler.init)

        self.fabric = fabric
        self.collector = collector
        self.service = service
        for (executor, workerActor) in zip(executors, workerActors) {
            executor.attach { [weak workerActor] in
                workerActor?.onOwnThread(with: ()) { workerActor, _ in workerActor.step() } ?? false
            } onYield: { [weak workerActor] in
                workerActor?.assumeIsolated { $0.yieldTimeSlice() }
            }
        }
    }

    /// Runs one step of a dataflow on this node's workers.
    package func run(_ plan: StepPlan) async throws(StepFailure) -> [StepReport] {
        try await collector.collect(plan.dataflow) {
            if plan.isSmall == true { shared.takeWorkers() } else { shared.releaseWorkers() }
            for worker in local { fabric.mailbox(of: worker).post(.begin(plan)) }
        }
    }

    /// Stops the operators `nodes` of the relations `names`, even within a step. The operators are removed later.
    package func giveUp(_ names: Set<RelationID>, only nodes: Set<OperatorID>) {
        for worker in local { fabric.mailbox(of: worker).post(.giveUp(names, nodes)) }
    }

    package func openDataflow(_ id: DataflowID) async {
        fabric.open(id)
        for workerActor in workerActors { await workerActor.openDataflow(id) }
    }

    package func closeDataflow(_ id: DataflowID) async {
        fabric.close(id)
        for workerActor in workerActors { await workerActor.closeDataflow(id) }
    }

    /// Installs the setup on every worker. Returns each worker's new shards.
    package func install(_ setup: DataflowSetup, into dataflow: DataflowID) async throws(GraphError) -> [ShardSet] {
        var setup = setup
        for (index, source) in setup.sources.enumerated() {
            let origin = source.topic.origin
            guard !origin.isStored, origin.topic == nil, let table = source.tables.first else { continue }
            do throws(OptionError) {
                setup.sources[index].topic = try connectors.plan(of: table.schema, found: origin.found)
            } catch {
                throw GraphError(error.description)
            }
        }
        var shards: [ShardSet] = []
        for workerActor in workerActors { shards.append(try await workerActor.install(setup, into: dataflow)) }
        return shards
    }

    package func remove(_ names: Set<RelationID>, nodes: Set<OperatorID>, from dataflow: DataflowID = .main) async {
        for workerActor in workerActors { await workerActor.remove(names, nodes: nodes, from: dataflow) }
    }

    package func adopt(_ nodes: Set<OperatorID>, tables: Set<RelationID>, from dataflow: DataflowID) async {
        fabric.close(dataflow)
        for workerActor in workerActors { await workerActor.adopt(nodes, tables: tables, from: dataflow) }
    }

    package func mergeSlice(_ partialBackfill: PartialBackfill, from dataflow: DataflowID) async throws(GraphError)
        -> [StepReport]
    {
        var reports: [StepReport] = []
        for workerActor in workerActors {
            reports.append(try await workerActor.mergeSlice(partialBackfill, from: dataflow))
        }
        return reports
    }

    // MARK: Snapshots

    /// Stores the snapshot that the previous step has begun, one file for each worker. Returns once the files are on
    /// disk.
    ///
    /// - Throws: if a file cannot be written. The next snapshot must then be a full one.
    package func writeSnapshot(
        to store: SnapshotStore, run: String, epoch: Epoch
    ) async throws(SnapshotError) -> [SnapshotPart] {
        var results: [Result<SnapshotPart, SnapshotError>] = []
        await withTaskGroup(of: Result<SnapshotPart, SnapshotError>.self) { group in
            for (index, workerActor) in zip(local, workerActors) {
                let owner = SnapshotFile.Owner(run: run, epoch: epoch, worker: index)
                group.addTask { await store.write(workerActor.snapshots, owner) }
                await workerActor.nameSnapshot(SnapshotFile.Owner(run: run, epoch: epoch, worker: 0).file)
            }
            for await result in group { results.append(result) }
        }
        var parts: [SnapshotPart] = []
        for result in results { parts.append(try result.get()) }
        return parts.sorted { $0.worker < $1.worker }
    }

    /// Abandons the snapshot that the previous step has begun.
    package func dropSnapshot() {
        for workerActor in workerActors { workerActor.snapshots.abandon(workerActor.snapshots.number) }
    }

    /// Loads every worker's state from a snapshot. Call it after installing the operators and before the first step.
    package func restore(_ source: SnapshotSource, from store: SnapshotStore) async throws(SnapshotError) {
        let files: SnapshotStore.Fetched = try await store.fetch(source)
        let coldBytes: Int = files.coldBytes / placement.workerCount * local.count
        defer { withExtendedLifetime(files) {} }
        var failures: [SnapshotError] = []
        await withTaskGroup(of: SnapshotError?.self) { group in
            for workerActor in workerActors {
                group.addTask {
                    do throws(SnapshotError) {
                        try await workerActor.restore(source, from: files, coldBytes: coldBytes)
                        return nil
                    } catch {
                        return error
                    }
                }
            }
            for await failure in group { if let failure { failures.append(failure) } }
        }
        if let failure = failures.first {
            if !failure.isTemporary { await store.dropCopies() }
            throw failure
        }
        await store.noteRestore()
    }

    /// Gives every worker the state that a paused dataflow has left in memory. See ``SnapshotSource/isInMemory``.
    package func takeOver(_ source: SnapshotSource) async throws(StateError) {
        for workerActor in workerActors { try await workerActor.takeOver(source) }
    }

    package func sizesOfBuilds() async -> [RelationID: ViewShard.Size] {
        var sizes: [RelationID: ViewShard.Size] = [:]
        for workerActor in workerActors {
            for (id, size) in await workerActor.sizesOfBuilds() { sizes[id, default: ViewShard.Size()] += size }
        }
        return sizes
    }

    /// Has each worker send a chunk of the rows that the node's copy lacks. Returns false if no chunk is due.
    ///
    /// - Parameter room: how many more bytes the copy takes.
    package func copyMore(to outbox: CopyOutbox, room: Int) async -> Bool {
        var hasSent: Bool = false
        for workerActor in workerActors where await workerActor.copyMore(to: outbox, room: room / local.count) {
            hasSent = true
        }
        return hasSent
    }

    /// The state and the work of the vnodes. nil if a step does not end in time.
    package func vnodeLoad(within limit: Duration) async -> VNodeLoad? {
        let deadline = ContinuousClock.now + limit
        var sum = VNodeLoad()
        var missing: [WorkerActor] = workerActors
        while true {
            for workerActor in exchange(&missing, with: []) {
                if let own: VNodeLoad = await workerActor.load() { sum += own } else { missing.append(workerActor) }
            }
            if missing.isEmpty { return sum }
            guard .now < deadline, !Task.isCancelled else { return nil }
            await AsyncSignal().wait(atMost: .milliseconds(20))
        }
    }

    /// Ends all work for good. Waiting steps fail, and the workers release their state. The shards can still answer.
    package func close(_ reason: String) async {
        shared.releaseWorkers()
        collector.close(reason)
        for workerActor in workerActors { workerActor.isEnding.store(true, ordering: .relaxed) }
        let deadline = ContinuousClock.now + Self.haltLimit
        for workerActor in workerActors {
            // A busy worker answers once in each of its time slices.
            while await !workerActor.halt(), .now < deadline {}
            await workerActor.close()
        }
    }

    /// How long workers may take to finish their batches. A worker that is stopped within a batch loses its state.
    private static let haltLimit = Duration.milliseconds(250)

    /// The totals of the sinks, summed over the workers.
    package func sinkTotals() async -> [RelationID: SinkTotals] {
        var totals: [RelationID: SinkTotals] = [:]
        for workerActor in workerActors {
            for (name, part) in await workerActor.sinkTotals() { totals[name, default: SinkTotals()] += part }
        }
        return totals
    }

    /// The bytes that the views of this node keep, including the views that are being built.
    package func viewBytes() async -> Int {
        var sum = 0
        for workerActor in workerActors { sum += await workerActor.viewBytes }
        return sum
    }

    /// What each operator of a dataflow has done and keeps, summed over the workers and in order of id.
    package func statistics(of dataflow: DataflowID = .main) async -> [OperatorStatistics] {
        var sums: [OperatorID: OperatorStatistics] = [:]
        for workerActor in workerActors {
            for part in await workerActor.statistics(of: dataflow) {
                if sums[part.id] == nil { sums[part.id] = part } else { sums[part.id]? += part }
            }
        }
        return sums.values.sorted { $0.id < $1.id }
    }

    /// A sample of each worker. It takes half a second at most. Call it from one task at a time.
    package func samples() async -> [WorkerSample] {
        await withTaskGroup(of: WorkerSample.self) { group in
            for sampler in samplers { group.addTask { await sampler.sample() } }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    /// For each worker, how many nanoseconds its thread has worked, and how many bytes wait on its incoming edges.
    package var load: [WorkerLoad] {
        zip(local, threads.executors).map { index, executor in
            WorkerLoad(
                worker: index, busyNanoseconds: executor.busyNanoseconds, pendingBytes: fabric.pendingBytes(to: index))
        }
    }
}

/// How busy a worker is.
package struct WorkerLoad: Sendable, Hashable, Codable {
    package var worker: Int
    /// How long its thread has worked since it started.
    package var busyNanoseconds: Int64
    package var pendingBytes: Int
}

package import Dataflow
package import Log
internal import Synchronization

/// The workers of one node in one generation, and what they share.
package final class WorkerPool: Sendable {
    package let placement: Placement
    package let connectors: ConnectorRegistry
    /// The workers of this node.
    package let local: Range<Int>
    /// The threads end with the last pool that uses them.
    package final class Threads: Sendable {
        fileprivate let executors: [WorkerExecutor]

        fileprivate init(_ workers: Range<Int>) {
            executors = workers.map { WorkerExecutor(index: $0, name: "worker \($0)") }
        }

        deinit { for executor in executors { executor.stop() } }

        /// Watches the workers for so long. Returns the number of one that has work, and has not run at all meanwhile.
        package func hangingWorker(within time: Duration) async -> Int? {
            let before: [Int64?] = executors.map(\.processorTimeAtWork)
            guard before.contains(where: { $0 != nil }) else { return nil }
            await Doorbell().wait(atMost: time)
            return zip(executors, before).first { $1 != nil && $0.processorTimeAtWork == $1 }?.0.index
        }
    }

    package let threads: Threads
    private let shared: SharedThread
    private let processors: [Processor]
    private let samplers: [WorkerSampler]
    package let fabric: ExchangeFabric
    private let collector: StepCollector
    package let service: ReadService

    /// Starts the threads of the workers of member number `member` in the placement. A pool that goes on with the shards of
    /// a closed one needs its `threads`.
    package init(
        _ placement: Placement, member: Int, log: any EventLog, connectors: ConnectorRegistry, edgeBytesMax: Int,
        memory: ViewMemory? = nil, former: FormerWorkers? = nil, threads: Threads? = nil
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
        processors = zip(local, executors).map { index, executor in
            Processor(
                index: index, executor: executor, shared: shared, fabric: fabric, collector: collector,
                service: service,
                memory: memory,
                former: former.map { FormerWorkers.Place(all: $0, number: index - local.lowerBound) })
        }
        samplers = processors.map(WorkerSampler.init)

        self.fabric = fabric
        self.collector = collector
        self.service = service
        for (executor, processor) in zip(executors, processors) {
            executor.attach { [weak processor] in
                processor?.onOwnThread(with: ()) { processor, _ in processor.step() } ?? false
            } turn: { [weak processor] in
                processor?.assumeIsolated { $0.giveTurn() }
            }
        }
    }

    /// Runs one step of a lane on this node's workers.
    package func run(_ plan: StepPlan) async throws(StepFailure) -> [StepReport] {
        try await collector.collect(plan.lane) {
            if plan.isSmall == true { shared.takeWorkers() } else { shared.releaseWorkers() }
            for worker in local { fabric.mailbox(of: worker).post(.begin(plan)) }
        }
    }

    /// Stops these operators of relations, even within a step. They are removed later.
    package func giveUp(_ names: Set<RelationID>, only nodes: Set<OperatorID>) {
        for worker in local { fabric.mailbox(of: worker).post(.giveUp(names, nodes)) }
    }

    package func openLane(_ id: LaneID) async {
        fabric.open(id)
        for processor in processors { await processor.openLane(id) }
    }

    package func closeLane(_ id: LaneID) async {
        fabric.close(id)
        for processor in processors { await processor.closeLane(id) }
    }

    /// Installs the setup on every worker. Returns each worker's new shards.
    package func install(_ setup: LaneSetup, into lane: LaneID) async throws(GraphError) -> [ShardSet] {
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
        for processor in processors { shards.append(try await processor.install(setup, into: lane)) }
        return shards
    }

    package func remove(_ names: Set<RelationID>, nodes: Set<OperatorID>, from lane: LaneID = .main) async {
        for processor in processors { await processor.remove(names, nodes: nodes, from: lane) }
    }

    package func adopt(_ nodes: Set<OperatorID>, tables: Set<RelationID>, from lane: LaneID) async {
        fabric.close(lane)
        for processor in processors { await processor.adopt(nodes, tables: tables, from: lane) }
    }

    package func splice(_ splice: Splice, from lane: LaneID) async throws(GraphError) -> [StepReport] {
        var reports: [StepReport] = []
        for processor in processors { reports.append(try await processor.splice(splice, from: lane)) }
        return reports
    }

    // MARK: Snapshots

    /// Writes what the workers have begun to write with the step before, a file each; returns once the files are on the
    /// disk.
    ///
    /// - Throws: if one of them cannot be written. Then the next snapshot must be whole.
    package func writeSnapshot(
        to store: SnapshotStore, run: String, epoch: Epoch
    ) async throws(SnapshotError) -> [SnapshotPart] {
        var results: [Result<SnapshotPart, SnapshotError>] = []
        await withTaskGroup(of: Result<SnapshotPart, SnapshotError>.self) { group in
            for (index, processor) in zip(local, processors) {
                let owner = SnapshotFile.Owner(run: run, epoch: epoch, worker: index)
                group.addTask { await store.write(processor.snapshots, owner) }
                await processor.nameSnapshot(SnapshotFile.Owner(run: run, epoch: epoch, worker: 0).file)
            }
            for await result in group { results.append(result) }
        }
        var parts: [SnapshotPart] = []
        for result in results { parts.append(try result.get()) }
        return parts.sorted { $0.worker < $1.worker }
    }

    /// Nobody writes what the workers have begun to put out with the step before.
    package func dropSnapshot() {
        for processor in processors { processor.snapshots.abandon(processor.snapshots.number) }
    }

    /// Before the first step, once everything is installed: gives all workers what former ones kept.
    package func restore(_ source: SnapshotSource, from store: SnapshotStore) async throws(SnapshotError) {
        let files: SnapshotStore.Fetched = try await store.fetch(source)
        let coldBytes: Int = files.coldBytes / placement.workerCount * local.count
        defer { withExtendedLifetime(files) {} }
        var failures: [SnapshotError] = []
        await withTaskGroup(of: SnapshotError?.self) { group in
            for processor in processors {
                group.addTask {
                    do throws(SnapshotError) {
                        try await processor.restore(source, from: files, coldBytes: coldBytes)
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

    /// The same for a source that ``SnapshotSource/isInMemory``.
    package func takeOver(_ source: SnapshotSource) async throws(StateError) {
        for processor in processors { try await processor.takeOver(source) }
    }

    package func sizesOfBuilds() async -> [RelationID: ViewShard.Size] {
        var sizes: [RelationID: ViewShard.Size] = [:]
        for processor in processors {
            for (id, size) in await processor.sizesOfBuilds() { sizes[id, default: ViewShard.Size()] += size }
        }
        return sizes
    }

    /// Has each worker send a piece of the rows that the node's copy lacks. Returns false if no piece is due.
    ///
    /// - Parameter room: how many more bytes the copy takes.
    package func copyMore(to outbox: CopyOutbox, room: Int) async -> Bool {
        var hasSent: Bool = false
        for processor in processors where await processor.copyMore(to: outbox, room: room / local.count) {
            hasSent = true
        }
        return hasSent
    }

    /// The state and the work of the vnodes. nil if a step does not end in time.
    package func vnodeLoad(within limit: Duration) async -> VNodeLoad? {
        let deadline = ContinuousClock.now + limit
        var sum = VNodeLoad()
        var missing: [Processor] = processors
        while true {
            for processor in exchange(&missing, with: []) {
                if let own: VNodeLoad = await processor.load() { sum += own } else { missing.append(processor) }
            }
            if missing.isEmpty { return sum }
            guard .now < deadline, !Task.isCancelled else { return nil }
            await Doorbell().wait(atMost: .milliseconds(20))
        }
    }

    /// Ends all work for good. Waiting steps fail, and the workers release their state. The shards can still answer.
    package func close(_ reason: String) async {
        shared.releaseWorkers()
        collector.close(reason)
        for processor in processors { processor.isEnding.store(true, ordering: .relaxed) }
        let deadline = ContinuousClock.now + Self.haltLimit
        for processor in processors {
            // A busy worker answers once in each of its turns.
            while await !processor.halt(), .now < deadline {}
            await processor.close()
        }
    }

    /// How long workers may take to finish their batches. The state of one that is stopped within a batch is lost.
    private static let haltLimit = Duration.milliseconds(250)

    /// The totals of the sinks, summed over the workers.
    package func sinkTotals() async -> [RelationID: SinkTotals] {
        var totals: [RelationID: SinkTotals] = [:]
        for processor in processors {
            for (name, part) in await processor.sinkTotals() { totals[name, default: SinkTotals()] += part }
        }
        return totals
    }

    /// Bytes that the views of this node keep, those that are being built too.
    package func viewBytes() async -> Int {
        var sum = 0
        for processor in processors { sum += await processor.viewBytes }
        return sum
    }

    /// What each operator of a lane has done and keeps, summed over the workers and in order of id.
    package func statistics(of lane: LaneID = .main) async -> [OperatorStatistics] {
        var sums: [OperatorID: OperatorStatistics] = [:]
        for processor in processors {
            for part in await processor.statistics(of: lane) {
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

internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// Computes views and tables with a key as they were at a moment, on workers of their own: from a snapshot before it, or from the log's start.
struct PastReplay: Sendable {
    struct Baseline: Sendable {
        let manifest: SnapshotManifest
        let content: SnapshotContent
        let store: SnapshotStore
    }

    /// Workers that have stopped. Their shards answer for one epoch.
    struct Result: Sendable {
        let group: WorkerGroup
        let epoch: Epoch
        let memory: MemoryBudget.Share
    }

    /// Tells others how many records are read.
    final class Meter: Sendable {
        fileprivate let current: Mutex<Progress?> = Mutex(nil)

        var progress: Progress? { current.withLock { $0 } }
    }

    /// nil for all vnodes.
    var cut: VNodeCut?
    var meter: Meter?
    let views: Set<RelationID>
    let moment: Moment
    let state: ControlState
    let context: NodeContext
    private let nodes: [GraphNode]
    /// With the tables that the views read.
    private let topics: [ControlState.Topic]

    init(_ views: Set<RelationID>, at moment: Moment, _ state: ControlState, _ context: NodeContext) {
        (self.views, self.moment, self.state, self.context) = (views, moment, state, context)
        let outputs: Set<OperatorID> = Set(views.compactMap { state.catalog[$0]?.node })
        nodes = state.feeders { outputs.contains($0.id) }
        let needed: Set<OperatorID> = Set(nodes.map(\.id))
        topics = state.orderedTopics.compactMap { topic in
            var topic: ControlState.Topic = topic
            topic.tables.removeAll { !needed.contains($0.node) }
            return topic.tables.isEmpty ? nil : topic
        }
    }

    /// Whether it can go on from a snapshot, if the records behind that are there.
    func follows(_ snapshot: SnapshotManifest) -> Bool {
        guard let frontier: Frontier = Frontier(token: snapshot.frontier),
            views.allSatisfy({ state.catalog[$0].map(snapshot.has) == true })
        else { return false }
        // Rows that have expired cannot come back.
        if let clock: Int64 = moment.clock, snapshot.clock ?? .min > clock { return false }
        return topics.flatMap(\.partitions).allSatisfy { frontier[$0] <= moment.frontier[$0] }
    }

    /// A table that has lost records behind a snapshot, or else any. nil if all are whole.
    func cutTable(behind snapshot: SnapshotManifest?) -> RelationID? {
        guard let frontier: Frontier = snapshot.flatMap({ Frontier(token: $0.frontier) }) else {
            return topics.flatMap(\.tables).map(\.schema.id).first(where: state.isCut)
        }
        let cut: ControlState.Topic? = topics.first { topic in
            topic.trimmed.contains { frontier[TopicPartition(topic.frontierName, $0.key)] < $0.value }
        }
        return cut?.tables.first?.schema.id
    }

    /// - Throws: `tooLarge` if the state has no room, `timeout` if the task is cancelled, or `sourceFailed`.
    func run(from baseline: Baseline?, in lane: LaneID) async throws(CoordinationError) -> Result {
        // With the vnodes of those that wrote it, workers can read all of a snapshot.
        let members: [Placement.Member] = [
            Placement.Member(name: "", workers: baseline?.manifest.workers ?? context.configuration.workers)
        ]
        let placement: Placement =
            baseline.map { Placement(generation: 1, members: members, owners: $0.content.owners) }
            ?? Placement(generation: 1, members: members)
        let pool: WorkerPool = WorkerPool(
            placement, member: 0, log: context.log, connectors: context.connectors,
            edgeBytesMax: context.configuration.edgeBytesMax)
        let result: Swift.Result<Result, CoordinationError> = await withTaskGroup(of: Void.self) {
            group -> Swift.Result<Result, CoordinationError> in
            group.addTask { await pool.service.run() }
            let result: Swift.Result<Result, CoordinationError>
            do throws(CoordinationError) {
                result = .success(try await run(from: baseline, in: lane, on: pool))
            } catch {
                result = .failure(error)
            }
            await pool.close("the earlier rows are computed")
            group.cancelAll()
            return result
        }
        await context.connectors.close(lane: lane)
        return try result.get()
    }

    private func run(from baseline: Baseline?, in lane: LaneID, on pool: WorkerPool) async throws(CoordinationError)
        -> Result
    {
        var setup: LaneSetup = LaneSetup(nodes: nodes, sources: [])
        setup.cut = cut
        for var topic in topics {
            // A hold keeps records that the control log has given up.
            topic.trimmed = [:]
            setup.sources.append(LaneSetup.Source(topic, tables: topic.tables, keeping: views))
        }
        var (source, reports): (SnapshotSource?, SourceReports) = (nil, SourceReports())
        if let baseline {
            setup.spread = Set(baseline.content.spread).intersection(nodes.map(\.id))
            source = try setup.begin(with: baseline.manifest, baseline.content, in: lane, owners: pool.placement.owners)
            reports.take([StepReport(worker: 0, sources: baseline.content.reports, bytesRead: [:])])
        }
        await pool.openLane(lane)
        let shards: [ShardSet]
        do throws(GraphError) {
            shards = try await pool.install(setup, into: lane)
        } catch {
            throw CoordinationError(.sourceFailed, "the views cannot be made again: \(error)")
        }
        if let baseline, let source {
            do throws(SnapshotError) {
                try await pool.restore(source, from: baseline.store)
            } catch {
                throw CoordinationError(.sourceFailed, error.message)
            }
        }
        let memory: MemoryBudget.Share = context.configuration.memory.share(.queries)
        var position: [TopicPartition: Int64] = setup.starts
        var (step, epoch): (Int64, Epoch) = (0, baseline?.manifest.epoch ?? 0)
        func left() -> Int64 { position.reduce(0) { $0 + max(0, moment.frontier[$1.key] - $1.value) } }
        let total: Int64 = left()
        repeat {
            meter?.current.withLock { [done = total - left()] in $0 = Progress(done: done, total: total) }
            (step, epoch) = (step + 1, epoch + 1)
            var bounds: [TopicPartition: SourceBound] = [:]
            for (partition, from) in position {
                let whole: Int64 = max(from, moment.frontier[partition])
                let end: Int64 = min(whole, from + min(context.configuration.epochRecordsMax, Self.stepRecords))
                (bounds[partition], position[partition]) = (SourceBound(end: end, readAheadEnd: whole), end)
            }
            let plan: StepPlan = StepPlan(
                lane: lane, step: step, epoch: epoch, bounds: bounds, watermarks: reports.watermarks(state),
                clock: moment.clock, forgetBefore: epoch)
            reports.take(try await run(plan, on: pool))
            guard memory.set(await pool.viewBytes()) else {
                let names: String = state.catalog.names(of: views).joined(separator: ", ")
                throw CoordinationError(.tooLarge, memory.refusal("computing the earlier rows of \(names)"))
            }
        } while position.contains { $0.value < moment.frontier[$0.key] }
        // The rows of a table are its operator's. Without one, only the shards stay.
        if shards.allSatisfy(\.tables.isEmpty) {
            var bytes: Int = 0
            for shard in shards.flatMap(\.views.values) { bytes += await shard.size.bytes }
            memory.set(bytes)
        }
        let member: LocalMember = LocalMember(pool, memory: context.configuration.memory)
        await member.merge(shards)
        return Result(group: WorkerGroup(placement: pool.placement, members: [member]), epoch: epoch, memory: memory)
    }

    /// Of a partition in one step. Memory is counted between the steps.
    private static let stepRecords: Int64 = 250_000

    private func run(_ plan: StepPlan, on pool: WorkerPool) async throws(CoordinationError) -> [StepReport] {
        let reports: [StepReport]
        do throws(StepFailure) {
            reports = try await pool.run(plan)
        } catch {
            if Task.isCancelled { throw CoordinationError(.timeout, "the earlier rows were not computed in time") }
            throw CoordinationError(.sourceFailed, "\(error)")
        }
        if let failure: SourceFailure = reports.flatMap(\.failures.values).first(where: \.isShort) {
            throw CoordinationError(.sourceFailed, failure.message)
        }
        return reports
    }
}

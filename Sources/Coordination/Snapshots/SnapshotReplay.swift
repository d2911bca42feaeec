internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Compares a snapshot with the log: the rows of all its views must be those that a replay up to its frontier gives. Both
/// are made beside the pipeline, by workers of their own.
struct SnapshotReplay: Sendable {
    let start: SnapshotStart
    let store: SnapshotStore
    /// The materialised views that are compared.
    let views: [RelationID]
    private let nodes: [GraphNode]
    private let sources: [LaneSetup.Source]
    private let position: [TopicPartition: Int64]
    private let placement: Placement
    private let state: ControlState
    private let context: NodeContext

    /// - Throws: ``CoordinationError`` if the log no longer has what a replay needs.
    init(
        _ manifest: SnapshotManifest, _ content: SnapshotContent, _ state: ControlState, _ context: NodeContext,
        store: SnapshotStore
    ) throws(CoordinationError) {
        let start = try SnapshotStart(manifest, content, state, owners: content.owners, clock: nil)
        (self.start, self.store, self.state, self.context) = (start, store, state, context)
        views = state.catalog.ordered.filter { relation in
            if case .materializedView = relation.kind { start.relations.contains(relation.id) } else { false }
        }.map(\.id)
        nodes = state.feeders { [views] in
            if case .view(let view) = $0.kind { views.contains(view.id) } else { false }
        }
        let needed = Set(nodes.map(\.id))
        var sources: [LaneSetup.Source] = []
        for topic in state.orderedTopics {
            let tables = topic.tables.filter { needed.contains($0.node) }
            if let table = tables.first(where: { state.isCut($0.schema.id) }) {
                throw CoordinationError(
                    .refused,
                    "the first records of \"\(state.catalog.name(of: table.schema.id))\" were deleted, so nothing can be replayed"
                )
            }
            guard !tables.isEmpty else { continue }
            sources.append(LaneSetup.Source(topic, tables: tables, keeping: []))
        }
        (self.sources, position) = (sources, LaneSetup(nodes: [], sources: sources).starts)
        // With the same vnodes as before, workers can read all that there is.
        placement = Placement(
            generation: 1, members: [Placement.Member(name: "", workers: manifest.workers)], owners: content.owners)
    }

    /// - Throws: ``CoordinationError`` that names the first view with other rows.
    func run(lane: LaneID) async throws(CoordinationError) {
        let kept = try await totals(.main) { (pool, _) throws(CoordinationError) in
            do throws(SnapshotError) {
                try await pool.restore(start.source, from: store)
            } catch {
                throw CoordinationError(.sourceFailed, error.message)
            }
            return start.manifest.epoch
        }
        let replayed = try await totals(lane) { (pool, lane) throws(CoordinationError) in
            try await replay(on: pool, lane)
        }
        for name in views where kept[name] != replayed[name] {
            throw CoordinationError(
                .sourceFailed,
                "view \"\(name.label)\" has other rows in the snapshot than after a replay: \(kept[name]?.rows ?? 0) and \(replayed[name]?.rows ?? 0). If a new snapshot differs too, the view is wrong: drop it, create it again, and please report this"
            )
        }
    }

    /// Has new workers do something, and sums up the rows of each view at the epoch that it returns.
    private func totals(
        _ lane: LaneID, _ work: (WorkerPool, LaneID) async throws(CoordinationError) -> Epoch
    ) async throws(CoordinationError) -> [RelationID: SinkTotals] {
        let pool = WorkerPool(
            placement, member: 0, log: context.log, connectors: context.connectors,
            edgeBytesMax: context.configuration.edgeBytesMax)
        let result = await withTaskGroup(of: Void.self) {
            group -> Result<[RelationID: SinkTotals], CoordinationError> in
            group.addTask { await pool.service.run() }
            let result: Result<[RelationID: SinkTotals], CoordinationError>
            do throws(CoordinationError) {
                await pool.openLane(lane)
                let shards = try await install(on: pool, lane)
                let epoch = try await work(pool, lane)
                var found: [RelationID: SinkTotals] = [:]
                for name in views {
                    let sum = BlackholeOutlet()
                    for set in shards {
                        for delta in await set.views[name]?.rows(asOf: epoch) ?? [] { sum.consume(delta) }
                    }
                    found[name] = SinkTotals(rows: sum.rowCount, checksum: sum.checksum)
                }
                result = .success(found)
            } catch {
                result = .failure(error)
            }
            await pool.close("the comparison is over")
            group.cancelAll()
            return result
        }
        // The pipeline itself reads files in the main lane.
        if lane != .main { await context.connectors.close(lane: lane) }
        return try result.get()
    }

    private func install(on pool: WorkerPool, _ lane: LaneID) async throws(CoordinationError) -> [ShardSet] {
        var setup = LaneSetup(nodes: nodes, sources: lane == .main ? [] : sources)
        if lane == .main, !start.spread.isEmpty { setup.spread = start.spread }
        do throws(GraphError) {
            return try await pool.install(setup, into: lane)
        } catch {
            throw CoordinationError(.refused, "the views cannot be made again: \(error)")
        }
    }

    /// Reads the records up to the snapshot's frontier. Returns the number of the last step.
    private func replay(on pool: WorkerPool, _ lane: LaneID) async throws(CoordinationError) -> Epoch {
        var (position, reports, step) = (position, SourceReports(), Int64(0))
        var isLast = false
        while !isLast {
            step += 1
            var bounds: [TopicPartition: SourceBound] = [:]
            for (partition, from) in position {
                let whole = max(from, start.frontier[partition])
                let end = min(whole, from + context.configuration.epochRecordsMax)
                bounds[partition] = SourceBound(end: end, readAheadEnd: whole)
                position[partition] = end
            }
            isLast = position.allSatisfy { $0.value >= start.frontier[$0.key] }
            let plan = StepPlan(
                lane: lane, step: step, epoch: Epoch(step), bounds: bounds, watermarks: reports.watermarks(state),
                clock: isLast ? start.manifest.clock : nil, forgetBefore: Epoch(step - 1))
            let done: [StepReport]
            do throws(StepFailure) {
                done = try await pool.run(plan)
            } catch {
                if Task.isCancelled { throw CoordinationError(.timeout, "nobody waits for the comparison any more") }
                throw CoordinationError(.sourceFailed, "\(error)")
            }
            if let failure = done.lazy.flatMap(\.failures.values).first(where: \.isShort) {
                throw CoordinationError(.sourceFailed, failure.message)
            }
            reports.take(done)
        }
        return Epoch(step)
    }
}

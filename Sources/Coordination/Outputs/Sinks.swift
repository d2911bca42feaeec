internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Sends the changes of sinks to their targets. The node that drives the epochs does this for all sinks.
@NodeActor final class Sinks {
    let context: NodeContext
    private let control: ControlLog
    private let seat: NodeSeat
    private let generation: CurrentGeneration
    private let served: Served
    /// The logs of all sinks, by number: a later sink may get the same name. They are opened when the generation begins,
    /// so that no earlier driver can continue. Each sink's task takes its own.
    private var logs: [Int64: SinkLog] = [:]
    private var running: [RelationID: SinkTask] = [:]
    /// Why a sink's task cannot start, by its number.
    private var failures: [Int64: String] = [:]
    /// When this node first saw each sink, by its number, in nanoseconds of the monotonic clock. Until its task starts,
    /// the sink is behind since then.
    private var due: [Int64: Int64] = [:]
    /// Sinks that may have written something, by number: the epoch from which the main lane had them then.
    private var begun: [Int64: Int64] = [:]
    /// Sinks for which a snapshot was requested, by number.
    private var waiting: Set<Int64> = []
    var holds: Holds
    /// Rung at each commit, by sink.
    private var bells: [RelationID: Doorbell] = [:]
    /// Rings when other sinks must run.
    private nonisolated let bell = Doorbell()

    nonisolated init(
        _ context: NodeContext, control: ControlLog, seat: NodeSeat, generation: CurrentGeneration, served: Served
    ) {
        self.context = context
        holds = context.configuration.holds
        self.control = control
        self.seat = seat
        self.generation = generation
        self.served = served
        served.relationsChanged.listen(self) { sinks, _ in sinks.update() }
        control.accepted.listen(self) { sinks, accepted in
            if case .snapshot = accepted.record { sinks.update() }
        }
    }

    private var state: ControlState { control.state }

    private var sinks: [SinkDefinition] {
        state.catalog.ordered.compactMap { SinkDefinition($0, state.catalog) }
    }

    var names: [String] { sinks.map { state.catalog.name(of: $0.relation) } }

    func connector(of name: String) -> String? {
        sinks.first { $0.relation == state.catalog[named: name]?.id }?.connector
    }

    /// Takes over all sinks. Returns the last batch of each.
    func open() async throws(CoordinationError) -> [RelationID: SinkRecord] {
        (logs, begun, waiting) = ([:], [:], [])
        var records: [RelationID: SinkRecord] = [:]
        for sink in sinks {
            let log = try await open(sink)
            logs[sink.id] = log
            records[sink.relation] = log.last
            if log.last != nil { begun[sink.id] = 0 }
        }
        return records
    }

    private func open(_ sink: SinkDefinition) async throws(CoordinationError) -> SinkLog {
        try await context.retrying { () async throws(LogError) in try await SinkLog(sink, context.log) }
    }

    /// Whether a sink was built again after it had begun. Then all its rows look new: only a replay or an earlier
    /// snapshot shows what it has written.
    private func isRebuilt(_ sink: SinkDefinition) -> Bool {
        let epochs = generation.progress
        guard let began = begun[sink.id], let since = epochs.activeSince[sink.relation] else { return false }
        return since > max(began, epochs.inherited?.epoch ?? 0)
    }

    /// Those sinks by their places in the order of creation. No snapshot may count them as its own.
    var rebuilt: [Int64] { sinks.filter(isRebuilt).compactMap { state.catalog[$0.relation]?.sequence } }

    /// An epoch was committed.
    func committed() {
        for bell in bells.values { bell.ring() }
    }

    /// Relations came or went, a snapshot was made, or the generation has caught up.
    nonisolated func update() { bell.ring() }

    /// Runs the sinks while this node drives the generation, until the task is cancelled.
    func run(_ part: Part) async {
        due = [:]
        await withDiscardingTaskGroup { group in
            while !Task.isCancelled {
                let epochs = generation.progress
                let sinks = sinks
                due = Dictionary(uniqueKeysWithValues: sinks.map { ($0.id, behindSince($0)) })
                (logs, failures) = (logs.filter { due[$0.key] != nil }, failures.filter { due[$0.key] != nil })
                let wanted = sinks.filter { sink in
                    epochs.isCaughtUp && epochs.activeSince[sink.relation].map { $0 <= epochs.committed.epoch } == true
                }
                for (name, task) in running where !wanted.contains(where: { $0.id == task.sink.id }) {
                    task.stop()
                    running[name] = nil
                    bells[name] = nil
                }
                for sink in wanted where running[sink.relation] == nil {
                    guard let task = await start(sink, part) else { continue }
                    running[sink.relation] = task
                    group.addTask {
                        await task.run()
                        guard await task.isFenced else { return }
                        // A former driver may have woken up. Only a new generation can go on behind what that wrote.
                        self.generation.breakOff(
                            part.generation, "another node has opened sink \"\(sink.name)\"")
                    }
                }
                await bell.wait()
            }
        }
        running = [:]
        bells = [:]
    }

    private func behindSince(_ sink: SinkDefinition) -> Int64 {
        let time = due[sink.id] ?? MonotonicClock.nanoseconds
        due[sink.id] = time
        return time
    }

    private func start(_ sink: SinkDefinition, _ part: Part) async -> SinkTask? {
        do {
            if let reason = holds.allSinks ?? holds.reasons[sink.id] { throw ConnectorError(reason) }
            let target = try context.connectors.target(sink)
            var log = logs.removeValue(forKey: sink.id)
            // Opening it fences whoever writes it now. And what a later driver has written says nothing about this one.
            if log == nil, await drives(part) { log = try await open(sink) }
            guard let log, await drives(part) else { return nil }
            guard let since = generation.progress.activeSince[sink.relation] else { return nil }
            begun[sink.id] = log.last == nil ? nil : begun[sink.id] ?? 0
            if let last = log.last, isRebuilt(sink) { throw ConnectorError(advice(forRebuilt: sink, last)) }
            if log.last == nil, waitsForSnapshot(sink) {
                logs[sink.id] = log
                return nil
            }
            begun[sink.id] = since
            let bell = Doorbell()
            bells[sink.relation] = bell
            failures[sink.id] = nil
            return SinkTask(
                sink, target: target, log: log,
                feed: CommittedChanges(
                    sink: sink.relation, since: since, control: control, generation: generation, served: served,
                    group: part.group, bell: bell),
                interval: context.connectors.interval(of: sink))
        } catch {
            guard failures.updateValue("\(error)", forKey: sink.id) != "\(error)" else { return nil }
            context.logger.error("the sink cannot start", metadata: ["sink": "\(sink.name)", "error": "\(error)"])
            return nil
        }
    }

    /// Whether the control log still lets this node drive the generation.
    private func drives(_ part: Part) async -> Bool {
        guard context.cluster != nil else { return true }
        await control.readNews()
        return seat.adopted?.generation == part.generation
    }

    private func advice(forRebuilt sink: SinkDefinition, _ last: SinkRecord) -> String {
        let now = generation.progress.committed.clock ?? .max
        if state.clockReaders.contains(sink.relation),
            [last.from, last.to].contains(where: { $0?.clock ?? .min > now })
        {
            return "it has written rows by a clock that was ahead; drop the sink and create it again"
        }
        let driver = context.cluster == nil ? "the node" : "the coordinator"
        return state.hasCutTables
            ? "its input was built again, and the log cannot be replayed to show what it has written; drop the sink and create it again"
            : "its input was built again; restart \(driver) to continue where the sink stopped"
    }

    /// Where records were deleted, only a snapshot can show what a sink has written. So it begins once one has it.
    private func waitsForSnapshot(_ sink: SinkDefinition) -> Bool {
        guard state.hasCutTables, context.configuration.snapshots?.interval != nil,
            let relation = state.catalog[sink.relation], state.snapshots.last?.has(relation) != true
        else { return false }
        if waiting.insert(sink.id).inserted { generation.requestSnapshot() }
        return true
    }

    /// Waits until all committed changes are written. Returns false if the node stops first.
    ///
    /// - Throws: `sourceFailed` if a sink cannot start.
    func waitUntilWritten() async throws(CoordinationError) -> Bool {
        while served.phase != .stopped, !Task.isCancelled {
            for sink in sinks {
                guard let reason = failures[sink.id] else { continue }
                throw CoordinationError(.sourceFailed, "sink \"\(sink.name)\" cannot start: \(reason)")
            }
            var isWritten = true
            let epoch = generation.progress.committed.epoch
            for name in sinks.map(\.relation) where isWritten {
                isWritten = await running[name]?.isComplete(upTo: epoch) == true
            }
            if isWritten { return true }
            do {
                try await Task.sleep(for: .milliseconds(20))
            } catch {
                return false
            }
        }
        return false
    }

    // MARK: Status

    /// The status of the sinks that this node runs. A single node also reports sinks that do not run yet.
    func status() async -> [String: ConnectorStatus] {
        guard generation.leads else { return [:] }
        var found: [String: ConnectorStatus] = [:]
        for sink in sinks {
            var status = ConnectorStatus(connector: sink.connector, state: .starting)
            status.lag = (MonotonicClock.nanoseconds - behindSince(sink)) / 1_000
            if let task = running[sink.relation] {
                status = await task.status
            } else if let failure = failures[sink.id] {
                status.state = .stopped
                status.lastError = failure
            } else if let reason = state.suspension(of: sink.relation)
                ?? generation.progress.lostReason(sink.relation, state)
            {
                (status.state, status.lastError) = (.waiting, reason)
            } else if waiting.contains(sink.id) {
                (status.state, status.lastError) = (
                    .waiting, "records were deleted, so it begins once a snapshot has it"
                )
            }
            status.node = seat.own?.name.text
            found[state.catalog.name(of: sink.relation)] = status
        }
        return found
    }
}

/// The committed changes of one sink in one generation.
private struct CommittedChanges: SinkFeed {
    let sink: RelationID
    /// The epoch from which the main lane has the sink.
    let since: Int64
    let control: ControlLog
    let generation: CurrentGeneration
    let served: Served
    let group: WorkerGroup
    /// Rings at each commit.
    let bell: Doorbell

    @NodeActor func newest() throws(ConnectorError) -> SinkPoint {
        let epochs = generation.progress
        guard epochs.activeSince[sink] == since else {
            throw ConnectorError("its input is built again", isFinal: true)
        }
        // Missing rows must not look like deleted ones.
        if let reason = epochs.lostReason(sink, control.state) { throw ConnectorError(reason) }
        let committed = epochs.committed
        return SinkPoint(epoch: committed.epoch, frontier: committed.frontier.token, clock: committed.clock)
    }

    func wait(after epoch: Int64) async {
        while !Task.isCancelled, await generation.progress.committed.epoch <= epoch { await bell.wait() }
    }

    @NodeActor func changes(
        after epoch: Int64, upTo end: SinkPoint?
    ) async throws(ConnectorError) -> (upTo: SinkPoint, changes: [Delta]) {
        let point = if let end { end } else { try newest() }
        // Nothing is awaited before this, so the epoch stays readable until it is released.
        served.pin(point.epoch)
        defer { served.release(point.epoch) }
        let changes: [Delta]
        do throws(CoordinationError) {
            changes = try await group.changes(of: sink, after: epoch, upTo: point.epoch)
        } catch {
            throw ConnectorError(error.message)
        }
        // The input may have been built again meanwhile.
        _ = try newest()
        return (point, changes)
    }
}

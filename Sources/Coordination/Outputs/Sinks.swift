internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Runs the sinks, which write the changes of views to other systems, and reports their status. Sinks run on the
/// driver, the node that begins and commits the epochs (the pipeline's numbered steps), although their writes may be
/// spread over several nodes (``SinkTasks``).
///
/// The ``EpochDriver`` says when to open, run and stop each sink. Each sink records its batches in a `SinkLog`. Opening
/// that log locks earlier drivers out, and tells which batch was written last. A run then feeds a `SinkTask` with
/// ``CommittedChanges``, and follows the sink's "orders", which are a user's instructions such as to pause.
///
/// A sink that fails stops alone, and waits until it is resumed or its connection changes. The rights of the user who
/// owns a sink are checked before each batch with rows is sent.
@NodeActor final class Sinks {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private let sources: SourceTasks
    /// The sink logs that are open and that no task has taken yet. The dictionaries of this class are keyed by
    /// ``SinkDefinition/id``.
    private var logs: [Int64: SinkLog] = [:]
    private var runs: [Int64: Run] = [:]
    /// Since when each sink without a task has been behind, in nanoseconds of the monotonic clock.
    private var due: [Int64: Int64] = [:]
    /// The number of each sink's writer, and the last batch when that was opened.
    private var opened: [Int64: (writer: Int64, last: SinkRecord?)] = [:]
    /// For each sink, the epoch up to which its last task has seen the changes arrive at the target.
    private var arrived: [Int64: Epoch] = [:]
    var holds: Holds { didSet { committed() } }
    /// A cache of the rights in the control state. It is cleared at each control record.
    private var knownPolicy: Policy?
    /// By ``SinkDefinition/id``, why a sink cannot follow the policies that hold for its owner.
    fileprivate var policyObstacles: [Int64: String] = [:]

    private struct Run {
        /// Notified at each commit, and when the run may have to begin or end.
        let committed = AsyncSignal()
        /// Notified when the run has to end, and when the sink's orders may have changed.
        let told = AsyncSignal()
        var isStopping = false
        /// See ``CommittedChanges/isEarly``.
        var isEarly: Bool = false
        /// The sink's task, or nil until the task has begun.
        var task: SinkTask?
        /// The topics that the sink's input reads, by their names in frontiers.
        var topics: [String] = []
        /// Why the sink has stopped. It stays stopped until it gets new orders or its connection changes.
        var failure: String?
        var hasNewOrders: Bool = false
    }

    /// How long a batch may still take when its sink switches to another input. An unfinished batch is sent again.
    private static let endingTime: Duration = .seconds(2)

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        sources: SourceTasks
    ) {
        self.sources = sources
        self.context = context
        holds = context.configuration.holds
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        control.accepted.listen(self) { sinks, accepted in
            sinks.knownPolicy = nil
            if case .access = accepted.record { for run in sinks.runs.values { run.told.notify() } }
            guard case .change(let change) = accepted.record else { return }
            for case .order(let id, _) in change.operations {
                guard let sink: Relation = sinks.state.catalog[id] else { continue }
                sinks.runs[sink.history?.id ?? sink.sequence]?.hasNewOrders = true
            }
            for run in sinks.runs.values { run.told.notify() }
            if case .committed? = change.operations.first { for run in sinks.runs.values { run.committed.notify() } }
        }
    }

    private var state: ControlState { control.state }

    var names: [String] { state.sinks.map { state.catalog.name(of: $0.relation) } }

    func connector(of name: String) -> String? {
        state.catalog[named: name].flatMap { SinkDefinition($0, state.catalog)?.connector }
    }

    // MARK: Effects

    /// Takes over all sinks, so that no earlier driver can continue. Returns the last batch of each, and why it cannot
    /// be read for some.
    func open() async throws(CoordinationError) -> (last: [RelationID: SinkRecord], unreadable: [Int64: String]) {
        (logs, runs, due, opened, arrived) = ([:], [:], [:], [:], [:])
        var records: [RelationID: SinkRecord] = [:]
        var unreadable: [Int64: String] = [:]
        for sink in state.sinks {
            do throws(CoordinationError) {
                records[sink.relation] = try await openLog(of: sink)
            } catch {
                guard [.log, .refused].contains(error.code), !Task.isCancelled else { throw error }
                noteFailure(of: sink, error.message)
                unreadable[sink.id] = "what it has written cannot be read: \(error.message)"
            }
        }
        return (records, unreadable)
    }

    private func openLog(of sink: SinkDefinition) async throws(CoordinationError) -> SinkRecord? {
        _ = behindSince(sink)
        let log = try await context.retrying { () async throws(LogError) in
            try await SinkLog(sink, context.log)
        }
        (logs[sink.id], opened[sink.id]) = (log, (log.number, log.last))
        return log.last
    }

    func open(_ sink: SinkDefinition, _ part: Part) async -> EpochDriver.Event {
        let ids = Set(generation.progress.sinks.sinks.map(\.id))
        (logs, due) = (logs.filter { ids.contains($0.key) }, due.filter { ids.contains($0.key) })
        (opened, arrived) = (opened.filter { ids.contains($0.key) }, arrived.filter { ids.contains($0.key) })
        // A driver that has been replaced must not open the sink's log, because that would fence the later driver.
        if context.cluster != nil {
            await control.readUpdates()
            guard membership.adopted?.generation == part.generation else {
                return .failed(.main, CoordinationError(.superseded, "another generation has begun"))
            }
        }
        do throws(CoordinationError) {
            let before: (writer: Int64, last: SinkRecord?)? = opened[sink.id]
            let last: SinkRecord? = try await openLog(of: sink)
            // Another writer has added a batch: a former driver has woken up, and the workers do not know what it has
            // written.
            if let before, last != before.last, last?.writer != before.writer { return .sinkEnded(sink.id, .fenced) }
            return .sinkOpened(sink.id, .success(last))
        } catch {
            noteFailure(of: sink, error.message)
            return .sinkOpened(sink.id, .failure(error))
        }
    }

    /// Registers a run that is about to begin, so that ``stop(_:)`` can already end it.
    func expectRun(of sink: SinkDefinition) {
        runs[sink.id] = Run()
        runs[sink.id]?.topics = Lineage(of: [sink.relation], state).topics.map(\.frontierName)
    }

    func run(_ sink: SinkDefinition, since: Epoch, _ part: Part) async -> ActiveSinks.Ending {
        defer { runs[sink.id] = nil }

        // A sink that was created while the generation began has no open log yet.
        guard let run = runs[sink.id], let log = logs.removeValue(forKey: sink.id) else { return .stopped }
        if let reason = hold(of: sink) { noteFailure(of: sink, reason) }
        while hold(of: sink) != nil {
            if Task.isCancelled || runs[sink.id]?.isStopping != false { return .stopped }
            await run.committed.wait()
        }
        let target: any SinkTarget
        do {
            let isDivided: Bool = sink.tasks > 1 && !sink.retainsMessages
            let nodes: SinkTasks? = isDivided ? SinkTasks(of: sink, in: part, generation) : nil
            target =
                sink.tasks == 1 && sink.input == nil
                ? try context.connectors.target(sink) : try SinkWriters(sink, context.connectors, nodes: nodes)
        } catch {
            noteFailure(of: sink, "\(error)")
            return await waitForRemedy(run, of: sink, "\(error)")
        }
        let feed = CommittedChanges(
            sink: sink.relation, input: sink.input, topics: run.topics, since: since, control: control,
            generation: generation,
            served: served,
            group: part.group, signal: run.committed, isEarly: target.awaitsRecord,
            pace: sink.isAppendOnly ? nil : context.pace,
            awaitsTick: state.hasClockPolicy(sink),
            checkRights: { [self] () async throws(ConnectorError) in try await checkRights(of: sink) })
        runs[sink.id]?.isEarly = feed.isEarly
        let task = SinkTask(
            sink, target: target, log: log, feed: feed, interval: context.connectors.interval(of: sink),
            netsBefore: since, arrivedUpTo: arrived[sink.id] ?? .min)
        runs[sink.id]?.task = task
        due[sink.id] = nil
        while await !task.hasEnded, goesOn(sink) {
            let orders: SinkOrders? = orders(of: sink)
            if let reason: String = reasonToPause(sink.relation) {
                let name: String = state.catalog.name(of: sink.relation)
                context.logger.warning("the sink pauses", metadata: ["sink": "\(name)", "reason": "\(reason)"])
            }
            await withTaskGroup(of: Void.self) { group in
                if let orders, !orders.isPaused {
                    group.addTask { [eventBus = context.eventBus] in
                        await task.run(skipping: orders.skipped, retries: orders.retriedAt != nil) {
                            eventBus.announce(.status)
                        }
                    }
                }
                group.addTask { await self.wait(run, task, while: orders) }
                await group.next()
                group.cancelAll()
            }
        }
        await (target as? SinkWriters)?.close()
        if await task.isFenced { return .fenced }
        arrived[sink.id] = await task.arrivedUpTo
        let status = await task.status
        due[sink.id] = MonotonicClock.nanoseconds - (status.lag ?? 0) * 1_000
        guard status.state == .stopped else { return .stopped }
        return await waitForRemedy(run, of: sink, status.lastError ?? "it has stopped")
    }

    /// False once the run has to stop, or to begin again because its connection has changed.
    private func goesOn(_ sink: SinkDefinition) -> Bool {
        guard !Task.isCancelled, runs[sink.id]?.isStopping == false else { return false }
        let now: SinkDefinition? = state.catalog[sink.relation].flatMap { SinkDefinition($0, state.catalog) }
        return now?.options ?? sink.options == sink.options
    }

    /// Waits until a sink that has failed for good may begin again: when it is resumed, or when its connection changes.
    private func waitForRemedy(_ run: Run, of sink: SinkDefinition, _ reason: String) async -> ActiveSinks.Ending {
        runs[sink.id]?.failure = reason
        runs[sink.id]?.hasNewOrders = false
        while goesOn(sink), runs[sink.id]?.hasNewOrders == false { await run.told.wait() }
        return .stopped
    }

    /// Returns the sink's orders, or nil if the sink was dropped or has another input. A lack of rights counts as an
    /// order to pause.
    private func orders(of sink: SinkDefinition) -> SinkOrders? {
        guard let relation: Relation = state.catalog[sink.relation] else { return nil }
        var orders: SinkOrders = relation.orders ?? SinkOrders()
        if reasonToPause(sink.relation) != nil { orders.isPaused = true }
        return orders
    }

    /// Why the present rights of its owner do not let a sink write. nil if they do, and for other relations.
    func reasonToPause(_ id: RelationID) -> String? {
        guard let sink: Relation = state.catalog[id], sink.owner != nil || sink.bindings != nil else { return nil }
        let policy: Policy = knownPolicy ?? Policy(state)
        knownPolicy = policy
        switch policy.authorization(ofSink: sink) {
        case .allowed: return nil
        case .refused(let lack): return "\(Rights.pausePrefix), and \(lack)"
        case .outdated:
            return policyObstacles[sink.history?.id ?? sink.sequence].map {
                "\(Rights.pausePrefix), and cannot follow that owner's policies: \($0)"
            } ?? "\(Rights.pausePrefix), and is about to follow that owner's new policies"
        }
    }

    /// Called when a batch has its rows, and before any of them leaves. Another node may have revoked a right before
    /// these rows were written, so the control log is read first.
    private func checkRights(of sink: SinkDefinition) async throws(ConnectorError) {
        guard state.access.hasUsers else { return }
        do throws(CoordinationError) {
            if context.cluster != nil { try await control.readOn() }
        } catch {
            throw ConnectorError("the rights of its owner cannot be read: \(error.message)")
        }
        // The change that has replaced the sink may also have taken a right.
        guard state.catalog[sink.relation] != nil else { throw ConnectorError("it was dropped, or has another input") }
        if let reason: String = reasonToPause(sink.relation) { throw ConnectorError(reason) }
        if let table: RelationID = stoppedPolicyTable(of: sink) {
            throw ConnectorError(
                "\(Rights.pausePrefix), whose policy reads \"\(state.catalog.name(of: table))\", which is loading or has stopped getting its source's changes"
            )
        }
    }

    /// A table that a policy on the sink's input reads, and that may lack a revocation because it has stopped.
    private func stoppedPolicyTable(of sink: SinkDefinition) -> RelationID? {
        guard let relation: Relation = state.catalog[sink.relation], let input = relation.bindings?.values.first
        else { return nil }
        return relation.dependencies.filter { $0 != input }.flatMap { sources.stoppedTables(under: $0) }.first
    }

    /// Waits until the run has to stop or gets other orders. A dropped sink keeps its orders until it is stopped.
    private func wait(_ run: Run, _ task: SinkTask, while given: SinkOrders?) async {
        let sink: SinkDefinition = task.sink
        while goesOn(sink), (orders(of: sink) ?? given) == given { await run.told.wait() }
        guard !goesOn(sink), given?.isPaused == false, state.sinks.contains(where: { $0.id == sink.id }) else { return }
        await task.endSoon()
        let end: ContinuousClock.Instant = .now + Self.endingTime
        while !Task.isCancelled, .now < end, await task.isWriting { await run.told.wait(atMost: .milliseconds(5)) }
    }

    func stop(_ id: Int64) {
        runs[id]?.isStopping = true
        runs[id]?.told.notify()
        runs[id]?.committed.notify()
    }

    /// Why the sink must wait until an administrator releases it, or nil if it need not.
    private func hold(of sink: SinkDefinition) -> String? { holds.reason(for: sink) }

    /// Why the sink does not go on by itself. nil if it does.
    private func failure(of sink: SinkDefinition) -> String? {
        if case .failed(let reason, _) = generation.progress.sinks.states[sink.id] { return reason }
        return runs[sink.id]?.failure ?? hold(of: sink)
    }

    private func expectation(holding sink: SinkDefinition) -> String? {
        generation.progress.holds.oldest(over: [sink.relation])?.reason(for: sink.relation, state.catalog)
    }

    /// Wakes all sinks, because an epoch was committed.
    func committed() {
        for run in runs.values { run.committed.notify() }
    }

    /// Wakes the sinks that may start early, because the workers have finished an epoch whose record is not yet
    /// durable.
    func finished() {
        for run in runs.values where run.isEarly { run.committed.notify() }
    }

    private func noteFailure(of sink: SinkDefinition, _ reason: String) {
        guard !Task.isCancelled, !holds.isDrill else { return }
        context.logger.error(
            "the sink cannot start",
            metadata: ["sink": "\(state.catalog.name(of: sink.relation))", "error": "\(reason)"])
    }

    // MARK: Status

    private func behindSince(_ sink: SinkDefinition) -> Int64 {
        let time = due[sink.id] ?? MonotonicClock.nanoseconds
        due[sink.id] = time
        return time
    }

    /// Waits until all committed changes are written. Returns false if the node stops first.
    ///
    /// - Throws: `sourceFailed` if a sink has failed for good.
    func waitUntilWritten() async throws(CoordinationError) -> Bool {
        while served.phase != .stopped, !Task.isCancelled {
            let (sinks, epochs) = (state.sinks, generation.progress)
            for sink in sinks {
                let pause: String? =
                    orders(of: sink)?.isPaused == true ? reasonToPause(sink.relation) ?? "it is paused" : nil
                guard let reason = failure(of: sink) ?? pause ?? expectation(holding: sink) else { continue }
                throw CoordinationError(
                    .sourceFailed, "sink \"\(state.catalog.name(of: sink.relation))\" cannot start: \(reason)")
            }
            var isWritten = true
            for sink in sinks where isWritten {
                isWritten = await runs[sink.id]?.task?.isComplete(upTo: epochs.committed.epoch) == true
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

    /// The status of the sinks that this node runs. A single node also reports sinks that do not run yet.
    func status() async -> [String: ConnectorStatus] {
        guard generation.leads else { return [:] }
        var found: [String: ConnectorStatus] = [:]
        for sink in state.sinks {
            var status = await runs[sink.id]?.task?.status ?? statusWithoutTask(sink)
            if status.state != .stopped, orders(of: sink)?.isPaused == true {
                status.state = .paused
                status.lastError = reasonToPause(sink.relation) ?? status.lastError
            }
            if [.running, .starting].contains(status.state), let reason: String = expectation(holding: sink) {
                (status.state, status.lastError) = (.waiting, reason)
            }
            status.node = membership.own?.name.text
            found[state.catalog.name(of: sink.relation)] = status
        }
        return found
    }

    /// By name, the epoch up to which the present version of a sink has written all changes.
    func writtenEpochs() async -> [String: Epoch] {
        var found: [String: Epoch] = [:]
        for case let task? in runs.values.map(\.task) {
            let (written, _) = await task.reach
            guard let written, written.input == task.sink.input else { continue }
            if let name: String = state.catalog[task.sink.relation]?.name { found[name] = written.epoch }
        }
        return found
    }

    /// How far the sinks with a task have written.
    func reaches() async -> [RelationID: SinkReach] {
        var found: [RelationID: SinkReach] = [:]
        for case let task? in runs.values.map(\.task) {
            let (written, pace) = await task.reach
            found[task.sink.relation] = SinkReach(
                frontier: written.flatMap { Frontier(token: $0.frontier) }, rows: pace.rows,
                seconds: Double(pace.nanoseconds) / 1e9, delay: pace.last.map { $0 / 1_000 })
        }
        return found
    }

    /// Adds how many changes wait for each sink, as far as these facts of the workers show.
    func adding(_ facts: MemberFacts?, to connectors: [String: ConnectorStatus]) -> [String: ConnectorStatus] {
        guard let facts else { return connectors }
        var connectors: [String: ConnectorStatus] = connectors
        for sink in state.catalog.relations(with: .sink) {
            guard let status: ConnectorStatus = connectors[sink.name], status.behind == nil else { continue }
            let waiting: Int = status.lag == 0 ? 0 : facts.backlogs?[sink.id]?.rows ?? 0
            connectors[sink.name]?.behind = SourceLag(records: Int64(waiting), microseconds: status.lag)
        }
        return connectors
    }

    private func statusWithoutTask(_ sink: SinkDefinition) -> ConnectorStatus {
        let epochs = generation.progress
        var status = ConnectorStatus(connector: sink.connector, state: .starting)
        status.lag = (MonotonicClock.nanoseconds - behindSince(sink)) / 1_000
        if let reason = failure(of: sink) {
            (status.state, status.lastError) = (.stopped, reason)
        } else if let reason = state.suspension(of: sink.relation) ?? epochs.lostReason(sink.relation, state) {
            (status.state, status.lastError) = (.waiting, reason)
        } else if epochs.sinks.awaitingSnapshot.contains(sink.id) {
            status.state = .waiting
            status.lastError =
                "the first records of its input were deleted, so it begins once a snapshot contains its input's rows"
        }
        return status
    }
}

extension NodeRuntime {
    /// Sets the reason, shown in the status, why a sink cannot follow its owner's policies. Pass nil to clear it.
    package func note(obstacle: String?, toPoliciesOfSink id: Int64) {
        sinks.policyObstacles[id] = obstacle
        if obstacle != nil { context.eventBus.announce(.status) }
    }
}

extension ControlState {
    /// Whether a sink is under a policy and reads the clock, so that its owner's right to a row can end with time.
    func hasClockPolicy(_ sink: SinkDefinition) -> Bool {
        sink.options[Restriction.sinkOption] != nil && clockReaders.contains(sink.relation)
    }
}

/// The feed from which a `SinkTask` takes its batches in one generation. It chooses the epoch at which each batch ends,
/// and collects the sink's changes up to that epoch from the workers.
private struct CommittedChanges: SinkFeed {
    let sink: RelationID
    let input: Int64?
    /// The topics that the sink reads, by their names in frontiers. The sink's points name only these topics.
    let topics: [String]
    /// The epoch from which the main dataflow has the sink.
    let since: Epoch
    let control: ControlLog
    let generation: CurrentGeneration
    let served: Served
    let group: WorkerGroup
    /// Notified at each commit.
    let signal: AsyncSignal
    /// Whether the feed also offers the ``EpochDriver/finished`` epoch, which is not committed yet. The target must
    /// then show nothing before the log has the batch.
    let isEarly: Bool
    /// Tells whether sources have a backlog. This is nil for an append-only sink, where a larger batch saves no rows.
    let pace: EpochPace?
    /// Whether the sink is under a policy that reads the clock. Rows may be written between the moment at which the
    /// owner's right ends and the next tick. So a batch ends with an epoch that has a new tick, which is later than all
    /// records of that epoch.
    let awaitsTick: Bool
    /// Throws unless the sink's owner may send rows now.
    let checkRights: @NodeActor @Sendable () async throws(ConnectorError) -> Void

    /// While a source catches up, most rows are outdated at once. So a batch gathers changes for this long.
    private static let backlogInterval: Duration = .seconds(1)

    @NodeActor private func checkInput() throws(ConnectorError) {
        let epochs = generation.progress
        guard epochs.activeSince[sink] == since else {
            throw ConnectorError("its input is built again", isFinal: true)
        }
        // Missing rows must not look like deleted ones.
        if let reason = epochs.lostReason(sink, control.state) { throw ConnectorError(reason) }
    }

    @NodeActor func newest() throws(ConnectorError) -> SinkPoint {
        try checkInput()
        let committed = due ?? EpochDriver.Committed()
        let frontier: Frontier =
            committed.frontier.part(of: topics)
        return SinkPoint(
            epoch: committed.epoch, frontier: frontier.token, clock: committed.clock, input: input)
    }

    /// The epoch up to which the sink may write. This is nil while a commit's rows are missing, or if an expectation
    /// holds the sink at an epoch that is gone.
    @NodeActor private var due: EpochDriver.Committed? {
        let epochs = generation.progress
        guard !control.state.catalog.awaitsCommit(sink) else { return nil }
        guard let hold: ViewHold = epochs.holds.oldest(over: [sink]) else {
            return (isEarly ? generation.finishedEpoch : nil) ?? epochs.committed
        }
        guard hold.isKept, hold.since.epoch >= since else { return nil }
        return EpochDriver.Committed(
            epoch: hold.since.epoch, frontier: hold.logPosition.frontier, clock: hold.since.clock)
    }

    /// Waits until a batch is due, and returns the point at which it ends.
    @NodeActor private func nextEnd() async throws(ConnectorError) -> SinkPoint {
        let end: ContinuousClock.Instant = .now + Self.backlogInterval
        while pace?.hasBacklog(in: topics) == true, .now < end, !Task.isCancelled {
            await signal.wait(atMost: Self.backlogInterval / 10)
        }
        var previous: EpochDriver.Committed?
        while due == nil || awaitsTick && !hasNewTick(after: previous) {
            guard !Task.isCancelled else { throw ConnectorError("the sink has stopped") }
            previous = due
            await signal.wait()
        }
        return try newest()
    }

    /// Whether the epoch that is due directly follows `previous`, and has a tick that `previous` lacks.
    @NodeActor private func hasNewTick(after previous: EpochDriver.Committed?) -> Bool {
        guard let previous, let due, due.epoch == previous.epoch + 1 else { return false }
        return due.frontier[SystemTopic.clock] > previous.frontier[SystemTopic.clock]
    }

    @NodeActor func hasMoved(since epoch: Epoch) -> Bool {
        // A first batch has all changes, also those from before a move in an earlier generation.
        let isOld: Bool =
            epoch < since && control.state.cluster.generation > 1 && since == generation.progress.inherited?.epoch
        return isOld || control.state.move != nil || generation.progress.movedAt.map { $0 > epoch } == true
    }

    func wait(after epoch: Epoch) async {
        while !Task.isCancelled, await due?.epoch ?? .min <= epoch { await signal.wait() }
    }

    @NodeActor func waitForCommit(of epoch: Epoch) async -> Bool {
        while generation.finishedEpoch?.epoch == epoch {
            guard !Task.isCancelled else { return false }
            await signal.wait()
        }
        return true
    }

    @NodeActor func changes(
        after epoch: Epoch, upTo end: SinkPoint?
    ) async throws(ConnectorError) -> (upTo: SinkPoint, changes: [Delta]) {
        let point = if let end { end } else { try await nextEnd() }
        // Nothing is awaited before this, so the epoch stays readable until it is released.
        served.pin(point.epoch)
        defer { served.release(point.epoch) }
        let changes: [Delta]
        do throws(CoordinationError) {
            changes = try await group.changes(of: sink, after: epoch, upTo: point.epoch)
        } catch {
            throw ConnectorError(error.message)
        }
        if changes.contains(where: { $0.count > 0 }) { try await checkRights() }
        // The input may have been built again meanwhile.
        try checkInput()
        return (point, changes)
    }

    @NodeActor func holdingNewest(_ take: @Sendable (SinkPoint) async throws(ConnectorError) -> Int64)
        async throws(ConnectorError) -> (upTo: SinkPoint, count: Int64)
    {
        let point: SinkPoint = try await nextEnd()
        served.pin(point.epoch)
        defer { served.release(point.epoch) }
        let count: Int64 = try await take(point)
        if count > 0 { try await checkRights() }
        try checkInput()
        return (point, count)
    }

    @NodeActor func laterChanges(after epoch: Epoch) async throws(ConnectorError) -> [Delta] {
        try checkInput()
        let end: Epoch = generation.progress.committed.epoch
        served.pin(end)
        defer { served.release(end) }
        do throws(CoordinationError) {
            return try await group.rows(.sinks, of: sink, asOf: end)
        } catch {
            throw ConnectorError(error.message)
        }
    }
}

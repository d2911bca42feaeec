package import Actors
package import Cluster
package import Dataflow
package import Log
package import Logging

/// One running Dataprism node. It applies the control log, runs its share of the views, and answers appends, reads and
/// administrative requests. This type is the interface of the module: servers and SQL sessions call it, and features
/// see it through the protocols in `Services.swift`.
///
/// Create a runtime, and call ``run()`` once, in a task that lasts as long as the node. The node first reads the
/// control log, which holds the catalog and the cluster's members. It then takes part in one generation after another.
/// (A generation is one assignment of the work to nodes. An epoch is one batch of input, whose results become visible
/// together.) ``waitUntilReady(atMost:)`` returns when the node has caught up with its log.
///
/// The runtime itself only connects its components and forwards calls to them. Decisions are made by state machines
/// without I/O (``ControlState``, ``ClusterNode``, ``EpochDriver``), and the components carry them out. Each component
/// owns its state, and refers only to components that were created before it. An earlier component notifies later ones
/// through ``Events``.
@NodeActor package final class NodeRuntime {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    nonisolated let access: AccessControl
    let audit: AuditLog
    let generation: CurrentGeneration
    nonisolated let served: Served
    let ticks: Ticks
    let appends: Appends
    nonisolated let lockClient: LockClient
    let readers: SnapshotHolds
    let snapshots: Snapshots
    nonisolated let replays: Replays
    let sources: Sources
    let sourceTasks: SourceTasks
    nonisolated let sourcePositions: SourcePositions
    nonisolated let reads: Reads
    private let indexes: Indexes
    let pastReads: PastReads
    let verifications: Verifications
    let subscriptions: Subscriptions
    let sinks: Sinks
    let changes: CatalogChanges
    let unread: UnreadTopics
    let deletion: TopicDeletion
    let checks: SnapshotChecks
    let retention: Retention
    let move: MovePreparation
    let generations: Generations
    let reports: Reports

    /// The limits for this node's memory.
    package nonisolated var memory: MemoryBudget { context.configuration.memory }

    /// Topic names with this prefix are reserved for Dataprism's own topics.
    package nonisolated static let reservedPrefix = SystemTopic.prefix

    package nonisolated init(
        log: any EventLog, configuration: RuntimeConfiguration, logger: Logger, cluster: ClusterContext? = nil
    ) {
        let context = NodeContext(log: log, configuration: configuration, logger: logger, cluster: cluster)
        self.context = context
        control = ControlLog(context)
        membership = NodeMembership(context, control: control)
        access = AccessControl(context, control: control, membership: membership)
        audit = AuditLog(context, control: control)
        generation = CurrentGeneration(context, control: control, membership: membership)
        served = Served(context, control: control, membership: membership, generation: generation)
        ticks = Ticks(context, control: control, generation: generation, served: served)
        appends = Appends(context, control: control, served: served, generation: generation)
        lockClient = LockClient(
            context, control: control, membership: membership, served: served, generation: generation)
        readers = SnapshotHolds(context, control: control)
        snapshots = Snapshots(
            context, control: control, membership: membership, generation: generation, served: served, holds: readers)
        replays = Replays(context, control: control, holds: readers, snapshots: snapshots)
        sources = Sources(context, control: control, generation: generation, ticks: ticks)
        sourceTasks = SourceTasks(
            context, control: control, membership: membership, generation: generation, served: served)
        sourcePositions = SourcePositions(
            context, control: control, membership: membership, served: served, tasks: sourceTasks)
        reads = Reads(
            context, control: control, membership: membership, generation: generation, served: served, ticks: ticks,
            connectors: sourceTasks, replays: replays)
        pastReads = PastReads(
            context, control: control, served: served, snapshots: snapshots, replays: replays, reads: reads)
        verifications = Verifications(context, control: control, served: served, replays: replays)
        subscriptions = Subscriptions(
            context, control: control, membership: membership, generation: generation, served: served, past: pastReads)
        indexes = Indexes(context, control: control, served: served)
        sinks = Sinks(
            context, control: control, membership: membership, generation: generation, served: served,
            sources: sourceTasks)
        let outside = ExternalRetention(
            context, control: control, membership: membership, generation: generation, served: served,
            snapshots: snapshots)
        changes = CatalogChanges(
            context, control: control, membership: membership, generation: generation, served: served,
            snapshots: snapshots,
            ticks: ticks, outside: outside)
        unread = UnreadTopics(context, control: control)
        deletion = TopicDeletion(
            context, control: control, membership: membership, served: served, changes: changes, unread: unread)
        checks = SnapshotChecks(context, control: control, snapshots: snapshots, replays: replays, changes: changes)
        retention = Retention(
            context, control: control, membership: membership, generation: generation, served: served, holds: readers,
            snapshots: snapshots, checks: checks, replays: replays, outside: outside)
        move = MovePreparation(
            context, control: control, membership: membership, generation: generation, snapshots: snapshots,
            checks: checks)
        generations = Generations(
            context, control: control, membership: membership, current: generation, served: served, ticks: ticks,
            appends: appends,
            snapshots: snapshots, replays: replays, sources: sources, sinks: sinks, changes: changes,
            retention: retention)
        reports = Reports(
            context, control: control, membership: membership, generation: generation, served: served, appends: appends,
            snapshots: snapshots, sources: sources, connectors: sourceTasks, sinks: sinks, retention: retention,
            move: move,
            generations: generations)
        control.accepted.listen(context.eventBus) { eventBus, _ in eventBus.announce(.catalog) }
        generation.finished.listen(context.eventBus) { eventBus, _ in eventBus.announce(.catalog) }
    }

    // MARK: Running

    /// Runs the node: reads the control log, catches up with the input, and then processes epochs until the task is
    /// cancelled or a failure is permanent. Call this once.
    package func run() async throws(CoordinationError) {
        served.open()
        reports.busyMeter = BusyMeter(began: MonotonicClock.nanoseconds)
        var failure: CoordinationError?
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.watchLog() }
            group.addTask { await self.jobs.run { await self.firstOrders } }
            group.addTask { await self.sourceTasks.run() }

            group.addTask { await self.pastReads.run() }

            do throws(CoordinationError) {
                try await open()
                if context.cluster != nil {
                    let check = SelfCheck(context, control: control, membership: membership, generations: generations)
                    await check.tryBeforeJoining()
                    try await membership.take()
                    let loop = MembershipLoop(control: control, membership: membership, served: served, move: move)
                    group.addTask { await loop.run() }
                    group.addTask { await check.run() }
                    let prefetch = SnapshotPrefetch(
                        context: context, control: control, membership: membership, served: served,
                        store: snapshots.store)
                    group.addTask { await prefetch.run() }
                    group.addTask(priority: .high) { await self.membership.runClock() }
                }
                let phases = PhaseWriter(
                    context: context, control: control, membership: membership, appends: appends, tasks: sourceTasks)
                group.addTask { await phases.run() }
                let floors = Floors(
                    context, control: control, generation: generation, appends: appends, gates: lockClient.gates)
                group.addTask { await self.jobs.run { await self.orders + [JobOrder("watermarks", floors)] } }
                try await generations.run()
                if let failure = membership.failure { throw failure }
            } catch {
                failure = error
            }
            group.cancelAll()
        }
        served.close()
        changes.end(CoordinationError(.stopped, "the node is stopping"))
        snapshots.end(CoordinationError(.stopped, "the node is stopping"))
        // A requested stop is not a failure, even if the cancellation made the last call throw.
        if let failure, !Task.isCancelled { throw failure }
    }

    private func open() async throws(CoordinationError) {
        try await control.open()
        try await appends.open()
    }

    /// The jobs that start at once, so that they run even while the log cannot be opened.
    private var firstOrders: [JobOrder] {
        [
            JobOrder("free space", StatelessJob { await self.context.checkRoom() }),
            JobOrder("clock", after: .seconds(1), ticks),
            JobOrder("rates", StatefulJob(Reports.Sampling()) { await self.reports.sampleIfDue(&$0) }),
        ]
    }

    private var orders: [JobOrder] {
        var orders: [JobOrder] = []
        if let interval: Duration = context.configuration.verifyInterval {
            orders.append(
                JobOrder("verification", after: interval, Verifications.Round(owner: verifications, interval: interval))
            )
        }
        if context.cluster == nil || membership.own != nil && control.state.cluster.lead == membership.own {
            orders.append(JobOrder("control log", ControlLogCompaction(control: control)))
        }
        guard drives else { return orders }
        orders.append(
            JobOrder(
                "dropped sources",
                StatefulJob<SourceTasks.Search>((nil, [])) { try await self.sourceTasks.findLeftSources(&$0) }))
        if context.stored != nil, !canOverwrite {
            orders.append(JobOrder(TopicCheck.job, TopicCheck(context: context, control: control)))
        }
        let comparison = Comparison(node: self)
        return orders + deletion.orders + commitOrders + [JobOrder("comparison", after: comparison.pause, comparison)]
    }

    private func watchLog() async {
        var seen: Int64?
        for await _ in context.log.changes() {
            generation.signal.notify()
            let stamp: Int64? = context.stored?.controlStamp
            if stamp == nil || exchange(&seen, with: stamp) != stamp { control.signal.notify() }
            context.eventBus.announce(.log)
        }
    }

    /// Whether the command that runs this node has yet to deploy its pipeline.
    package var awaitsPipeline: Bool { served.awaitsPipeline }

    package func awaitPipeline(_ isAwaited: Bool) { served.awaitsPipeline = isAwaited }

    /// Whether the node knows the control log. Until then, it cannot say that a relation does not exist.
    package var knowsCatalog: Bool { control.isFollowing }

    /// Waits until the node covers everything that the log held at the start. Returns false if the node stops or
    /// `timeout` passes first.
    package func waitUntilReady(atMost timeout: Duration = .seconds(86_400)) async -> Bool {
        await served.gate.wait(for: Frontier(), atMost: timeout)
    }

    /// Waits until the committed epoch covers all records of the bounded sources (generators with a count, and files
    /// that are read once), and until the sinks have written the results. Returns false if the node stops first.
    ///
    /// - Throws: `sourceFailed` if a bounded source has stopped or is missing.
    package func waitUntilDrained() async throws(CoordinationError) -> Bool {
        let bounded = BoundedSources(
            context: context, control: control, generation: generation, served: served, outside: sources.outside,
            connectors: sourceTasks)
        guard try await bounded.waitUntilDrained() else { return false }
        return try await sinks.waitUntilWritten()
    }

    // MARK: Appends and reads

    /// Appends records to a table's topic, all or none. Returns when they are durable. See ``Appends``.
    package nonisolated func append(
        topic: String, records: RecordSet, requests: [AppendRequest] = [], idempotency: AppendKey? = nil
    ) async throws(CoordinationError) -> AppendReceipt {
        try await append(topic: topic, records: records, requests: requests, idempotency: idempotency, screen: nil)
    }

    /// Appends records after `screen` has validated them. The validation runs inside the topic's gate (``PushGates``),
    /// so that no constraint can be added between the validation and the append.
    package nonisolated func append(
        topic: String, records: RecordSet, requests: [AppendRequest], idempotency: AppendKey?, screen: PushValidator?
    ) async throws(CoordinationError) -> AppendReceipt {
        await lockClient.gates.enter(topic)
        var end: Frontier?
        defer { lockClient.gates.leave(topic, at: end) }
        let receipt: AppendReceipt = try await appends.append(
            topic: topic, records: records, requests: requests, idempotency: idempotency, screen: screen)
        end = receipt.frontier
        return receipt
    }

    package nonisolated var lateForecast: LateForecast { appends.forecast }

    /// The connectors and formats that tables and sinks can use.
    package nonisolated var connectors: ConnectorRegistry { context.connectors }

    /// The rows of relations at one committed epoch. See ``Reads``.
    package func read(
        _ relations: [RelationID], for query: QueryPlan? = nil, after: Frontier = Frontier(), needsClock: Bool = false,
        timeout: Duration = .seconds(30)
    ) async throws(CoordinationError) -> ViewRead {
        let read: ViewRead = try await reads.read(
            relations, for: query, after: after, needsClock: needsClock, timeout: timeout)
        guard let hold: ViewHold = read.hold else { return read }
        return try await pastReads.read(relations, for: query, heldBy: hold, served.catalog, timeout: timeout)
    }

    /// Whether a query could get its rows now. See ``Served/findsRows``.
    package var findsRows: Bool { served.findsRows }

    /// The epoch of the snapshot that this node has downloaded in advance. From it, the node can take over for another
    /// node without asking the bucket for state.
    package var snapshotAhead: Epoch? { snapshots.store?.epochAhead }

    /// Why clients should ask another node, or nil if this node takes their requests. A node still takes requests while
    /// other nodes recover.
    package var unreadiness: CoordinationError? { served.unreadiness }

    /// How long ago the rows that queries see were last updated. This is nil unless the cluster is recovering.
    package nonisolated var ageOfRows: Duration? { served.ageOfRows }

    /// Why the node does not serve requests yet.
    package var catchingUp: CoordinationError { served.catchingUp }

    /// Deletes a topic's records below `offset`, unless a view needs them for a replay.
    package func trim(topic: String, partition: Int, below offset: Int64) async throws(CoordinationError) {
        try await retention.trimAfterReaders(topic, below: [TopicPartition(topic, partition): offset])
    }

    // MARK: The catalog

    /// The relations that statements can name, and the version to expect when changing them.
    package var catalogState: (state: CatalogState, version: Int64) {
        (control.state.catalog, control.state.catalogVersion)
    }

    package var isLogInKafka: Bool { context.stored?.outsideName(of: "") != nil }

    /// Whether the names of relations are being switched to other versions. Only the node that drives the epochs knows
    /// this.
    package var isSwitching: Bool { generation.isSwitching }

    /// Whether this node drives the epochs.
    package var drives: Bool { generation.leads }

    /// The relations that queries can name. While a change builds new ones, their names stand for the former ones.
    package var servedState: CatalogState { served.catalog }

    /// The source that feeds a table. nil if the table has no task.
    package func sourceGroup(of table: RelationID) -> SourceGroup? {
        let topic: String? = control.state.catalog[table]?.schema?.topic
        return control.state.sourceGroups.first { $0.members.contains { $0.schema.topic == topic } }
    }

    /// The tables that read a topic, in order of creation.
    package func tables(of topic: String) -> [TableSchema] {
        control.state.topics[topic].map(control.state.servingTables)?.map(\.schema) ?? []
    }

    /// Makes a change of the catalog with one record. Returns the new version once it has taken effect. Until then the
    /// status shows the progress of new relations. The topics and records of dropped tables stay.
    ///
    /// - Throws: ``CoordinationError``: `conflict` if the catalog version is not `version`, `refused` with the reason
    ///   if the change is not possible, or `notReady` if it creates relations while the node replays.
    @discardableResult
    package func change(_ operations: [CatalogOperation], access: [AccessOperation] = [], after version: Int64)
        async throws(CoordinationError) -> Int64
    {
        try await change(operations, access: access, history: nil, after: version)
    }

    /// Changes the catalog like ``change(_:access:after:)``, and links the change to its record in the history of
    /// definitions.
    @discardableResult
    package func change(
        _ operations: [CatalogOperation], access: [AccessOperation], history: HistoryLink?, after version: Int64
    ) async throws(CoordinationError) -> Int64 {
        try await deletion.finish(before: operations.deployments)
        let before: Policy? = lastPolicy
        var request = ChangeRequest(
            after: version, operations: operations, access: access.isEmpty ? nil : access, history: history,
            askedOf: membership.own?.incarnation)
        request.inputHolder = HeldInput.current?.holder
        let next: Int64 = try await changes.ask(.change(request))
        if !access.isEmpty { try await pauseSinksOnFormerNodes(since: before) }
        return next
    }

    /// How far the build of a relation has read the log, or nil if the relation is not being built.
    package func buildProgress(of id: RelationID) -> Progress? { served.buildProgress(id) }

    /// Whether a view of the catalog has no rows yet.
    ///
    /// - Throws: ``CoordinationError`` if it will get none, or if the node does not serve.
    package func isBeingBuilt(_ id: RelationID) throws(CoordinationError) -> Bool {
        try served.check()
        try generation.progress.checkNotLost(id, control.state)
        if let reason: String = control.state.suspension(of: id) { throw CoordinationError(.refused, reason) }
        return control.state.catalog[id] != nil && served.serving?.isActive(id) != true
    }

    /// Returns a message for each of these relations that does not run. The change that created or switched to such a
    /// relation has still taken effect.
    package func troubles(of ids: [RelationID]) -> [String] {
        ids.compactMap { id in
            let sink: SinkDefinition? = control.state.catalog[id].flatMap { SinkDefinition($0, control.state.catalog) }
            return control.state.suspension(of: id)
                ?? sink.flatMap(sinks.holds.reason).map {
                    "sink \"\(control.state.catalog.name(of: id))\" is still held: \($0)"
                }
                ?? generation.progress.lostReason(id, control.state).map {
                    "\"\(control.state.catalog.name(of: id))\" does not run: \($0)"
                }
        }
    }

    /// Builds a view again that was suspended for lack of memory. Returns once it is active.
    ///
    /// - Throws: ``CoordinationError``: `refused` if the view is not suspended, or `tooLarge` if memory is short again.
    package func resume(_ view: RelationID) async throws(CoordinationError) -> Int64 {
        try await changes.ask(.resume([view], askedOf: membership.own?.incarnation))
    }

    /// Whether this view or sink has itself been suspended, as opposed to reading a suspended view.
    package func isSuspended(_ id: RelationID) -> Bool { control.state.suspended[id] != nil }

    // MARK: Snapshots

    /// The snapshots that are kept, the newest last.
    package func snapshotLines() -> [SnapshotLine] { snapshots.lines }

    /// Whether this node could not write a snapshot, and no node has made one since.
    package var snapshotsFail: Bool { snapshots.isFailing }

    /// Makes a snapshot now. Returns its epoch once it counts.
    ///
    /// - Throws: ``CoordinationError``: `refused` if the cluster has no folder for snapshots, `notReady` while the node
    ///   replays, or what went wrong.
    package func makeSnapshot() async throws(CoordinationError) -> Epoch { Epoch(try await changes.ask(.snapshot)) }

    /// Makes a snapshot before the node stops, if it drives the epochs. It takes a few seconds at most.
    package func makeLastSnapshot() async { await snapshots.makeLast() }

    /// Reads all files of an epoch's snapshot. The error names the first one that is missing or damaged. With
    /// `replays`, also replays the log and compares the rows of all views.
    package func verifySnapshot(
        _ epoch: Epoch, replays: Bool = false
    ) async throws(CoordinationError) -> SnapshotCheck {
        try await checks.verify(epoch, replays: replays)
    }

    /// Deletes an epoch's snapshot. The last snapshot cannot be deleted if it covers records that the log no longer
    /// has.
    package func deleteSnapshot(_ epoch: Epoch) async throws(CoordinationError) { try await snapshots.delete(epoch) }

    /// Begins to export an epoch's snapshot.
    ///
    /// - Throws: ``CoordinationError`` that names the first file that is missing or damaged.
    package func exportSnapshot(_ epoch: Epoch) async throws(CoordinationError) -> SnapshotExport {
        try await snapshots.export(epoch)
    }

    /// Returns the first chunk of a snapshot's export, given the sizes of the files that follow it. The node need not
    /// be running.
    package func exportHead(of manifest: SnapshotManifest, sizes: [Int]) async throws(CoordinationError) -> [UInt8] {
        await control.readUpdates()
        return try await snapshots.exportHead(of: manifest, sizes: sizes)
    }

    /// Replaces the holds on sinks and sources, so that the sinks and sources that are no longer held can run.
    package func release(to holds: Holds) {
        (sinks.holds, sourceTasks.holds) = (holds, holds)
        sourceTasks.update()
    }

    /// During `work`, no node deletes a snapshot's files or a table's records that the control log still has. This node
    /// need not run, so any process that can write to the log can ask for it.
    ///
    /// - Parameter reader: who asks, for messages: "a backup".
    package func holdingSnapshots<Value: Sendable>(for reader: String, _ work: @Sendable () async throws -> Value)
        async throws -> Value
    {
        // The hold uses a writer with a name of its own, so that it does not fence a running node's writer.
        if served.phase == .idle { try await control.open(as: "hold") }
        return try await readers.holdingAll(for: reader, work)
    }

    /// Begins to import a snapshot that was exported.
    package nonisolated func importSnapshot() -> SnapshotImport {
        SnapshotImport(context, control: control, served: served, snapshots: snapshots)
    }

    // MARK: Operators

    /// Returns the pipeline's status from the node that drives the epochs, or from this node if the driver cannot be
    /// reached. A brief status may leave out the views and sinks, because each of them takes time to report.
    package func status(isBrief: Bool = false) async -> PipelineStatus {
        let status: PipelineStatus = await reports.driversPipeline(isBrief: isBrief)
        return isBrief ? status : await unread.adding(to: status)
    }
    /// How long each step of the last start or change of nodes took.
    package func recovery() async throws(CoordinationError) -> [RecoveryStep] { try await reports.recovery() }
    /// This node's own share of the status.
    package func nodeStatus() async -> PipelineStatus { await unread.adding(to: reports.nodeStatus()) }
    package func briefNodeStatus() async -> PipelineStatus { await reports.briefNodeStatus() }
    package func operators(of views: [RelationID]) async -> OperatorFacts { await reports.operators(of: views) }
    package func clusterStatus() -> ClusterStatus { reports.cluster() }
    /// Returns the cluster's metrics, or nil on a node that runs without a cluster.
    package func clusterFigures() -> ClusterFigures? { reports.figures() }
    package func workerLines() async -> [WorkerLine] { await reports.workerLines() }
    package func connectorLines() async -> [ConnectorLine] { await reports.connectorLines() }
    package func epochLines() async -> [EpochLine] { await reports.epochLines() }
    /// Returns how far the committed epoch is behind in each partition.
    ///
    /// - Throws: `notReady` if the node that drives the epochs does not answer.
    package func lagLines() async throws(CoordinationError) -> [LagLine] { try await reports.lagLines() }

    /// Records an administrator's request in the control log. Returns false if there was nothing to do.
    ///
    /// - Throws: ``CoordinationError``: `refused` with the reason if the request is not possible, or `conflict` if it
    ///   was not accepted.
    @discardableResult
    package func perform(_ action: AdminAction, reason: String) async throws(CoordinationError) -> Bool {
        if action == .rebalance, membership.own != nil, await rebalancePlan().moves.isEmpty { return false }
        try await membership.perform(action, reason: reason)
        return true
    }

    /// The history of decisions up to `asOf`, and the state at that point.
    package func history(
        asOf: Int64? = nil
    ) async throws(CoordinationError) -> (entries: [ControlHistory.Entry], state: ControlState) {
        try await control.history(asOf: asOf)
    }

    // MARK: Other nodes

    /// Calls other nodes. nil for a node without a cluster.
    package nonisolated var actors: ClusterActorSystem? { context.cluster?.actors }

    /// Makes the actor that answers the calls of other nodes.
    package nonisolated func memberPort(in system: ClusterActorSystem) -> MemberPort {
        MemberPort(
            current: generation, generations: generations, changes: changes, reports: reports, lockClient: lockClient,
            positions: sourcePositions, actorSystem: system)
    }

    /// The cluster's id. The first node creates it together with the log. Call this before ``run()``.
    package func clusterID() async throws(CoordinationError) -> String {
        try await open()
        return try await membership.clusterID()
    }

    /// Whether the log has had nodes, as far as it was read.
    package var hasHadNodes: Bool {
        !control.state.cluster.registrations.isEmpty || !control.state.cluster.past.isEmpty
    }

    /// Why the cluster refuses this process. nil if it does not.
    package var refusal: String? { membership.refusal }

    /// Hands over this node's work and ends its incarnation. ``run()`` returns when that is done.
    package func leave(_ reason: String) async { membership.leave(reason) }

    /// Takes a membership message from another node.
    package func receiveGossip(_ bytes: [UInt8]) throws(CoordinationError) { try membership.receiveGossip(bytes) }

    package func gossipFailed(sequence: UInt32) { membership.pingFailed(sequence) }

    package func connectionClosed(_ name: NodeName) {
        generations.noteClosing(with: name)
        membership.feed(.closed(name))
    }

    /// Serves a ``RowsRequest``.
    ///
    /// - Throws: ``CoordinationError``: `superseded` if the rows are no longer kept, `refused` if the bytes are no such
    ///   request.
    package nonisolated func serveRows(_ body: [UInt8]) async throws(CoordinationError) -> [UInt8] {
        try await served.rows(body)
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Carries out changes of the catalog, such as `CREATE` and `DROP`, and waits until they have taken effect.
///
/// Any node accepts a change through ``ask(_:)``, but only the driver (the node that drives the epochs) decides it, so
/// other nodes forward the request. The driver checks the change, creates the topics that it needs, and appends one
/// record to the control log. The caller then waits until the ``EpochDriver`` reports that the change is active. A
/// change that only builds in the background returns as soon as it is recorded.
///
/// A change names the catalog version that it was planned for, and fails with `conflict` if the catalog has moved on.
/// The checks come before the record is appended, because every later start would fail on a record that cannot be
/// carried out. The error `indefinite` means that the change may be recorded and may still take effect.
@NodeActor final class CatalogChanges {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    let generation: CurrentGeneration
    let served: Served
    let snapshots: Snapshots
    private let ticks: Ticks
    private let outside: ExternalRetention
    /// The callers that wait until a change has taken effect, by its version.
    private var waiters: [Int64: [CheckedContinuation<Result<Void, CoordinationError>, Never>]] = [:]

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        snapshots: Snapshots, ticks: Ticks, outside: ExternalRetention
    ) {
        self.outside = outside
        self.ticks = ticks
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.snapshots = snapshots
        generation.finished.listen(self) { $0.finish($1.version, $1.error) }
    }

    var state: ControlState { control.state }

    /// Stops waiting for recorded changes when this node no longer drives. The new driver completes the changes.
    func abandon() {
        end(
            CoordinationError(
                .indefinite, "the change is in the control log; another node has become the coordinator"))
    }

    /// Fails all callers that are waiting for a change.
    func end(_ error: CoordinationError) {
        for version in waiters.keys.sorted() { finish(version, error) }
    }

    /// Decides a request that another node has forwarded to this node as the driver.
    func answer(_ request: DriverRequest) async throws(CoordinationError) -> ChangeAnswer {
        guard generation.leads else { throw served.catchingUp }
        let version: Int64 = try await decide(request)
        return ChangeAnswer(
            version: version, notice: generation.leads ? generation.notice : served.notice ?? generation.notice)
    }

    /// How long a change waits for the end of a recovery before it is refused.
    private static let recoveryWaitMax: Duration = .seconds(10)

    /// Decides the request here if this node drives, and otherwise forwards it to the driver. Returns the new catalog
    /// version, or the epoch of a snapshot.
    @discardableResult
    func ask(_ request: DriverRequest) async throws(CoordinationError) -> Int64 {
        try await ask(request, waitingUntil: .now + Self.recoveryWaitMax)
    }

    private func ask(_ given: DriverRequest, waitingUntil end: ContinuousClock.Instant) async throws(CoordinationError)
        -> Int64
    {
        var request: DriverRequest = given
        if case .change(let change) = request, !change.operations.onlyDrop {
            await EventWatch(.epochs, context).wait(atMost: end - .now) { !served.isRecovering }
        }
        // All members must read a table's records alike.
        if case .change(var change) = request, state.member(below: WireVersions.safeDefaults) != nil {
            change.operations = withoutNeedlessStyles(change.operations.withFormerRules)
            request = .change(change)
        }
        guard let cluster = context.cluster, !generation.leads else { return try await decide(request) }
        guard let driver = membership.gate?.driver else { throw served.catchingUp }
        if case .change(let change) = request, !change.operations.onlyDrop {
            // The size is checked here, because the error of a call that is too large would not say what to do.
            _ = try ControlCodec.encode(checking: .change(record(of: change)))
            do throws(CoordinationError) { try await checkReads(driver, record(of: change)) } catch {
                // The driver does not answer, and has not received the change. Another node is about to take its place.
                guard error.code == .notReady, .now < end,
                    await EventWatch(.epochs, context).next(within: .milliseconds(100))
                else { throw error }
                return try await ask(given, waitingUntil: end)
            }
        }
        let answer = try await cluster.actors.callPort(
            of: driver, within: context.configuration.changeLimit, unanswered: .indefinite
        ) { [request] in try await $0.change(request) }
        do throws(CoordinationError) {
            try await served.take(answer.notice)
        } catch {
            // The change is decided. This node will see it with the next generation.
            guard error.code == .superseded else { throw error }
        }
        return answer.version
    }

    /// Nodes before ``WireVersions/safeDefaults`` cannot read ``Relation/passesStyleOn``. A view has the same rows
    /// without it if all plain views and functions have that view's time zone and date style.
    private func withoutNeedlessStyles(_ operations: [CatalogOperation]) -> [CatalogOperation] {
        let inlined: [Relation] = (state.catalog.ordered + operations.deployments.map(\.relation)).filter {
            $0.node == nil
        }
        return operations.map { operation in
            guard case .create(var deployment) = operation, case let view = deployment.relation,
                inlined.allSatisfy({ $0.zone == view.zone && $0.readsDayFirst == view.readsDayFirst })
            else { return operation }
            deployment.relation.passesStyleOn = nil
            return .create(deployment)
        }
    }

    private func decide(_ request: DriverRequest) async throws(CoordinationError) -> Int64 {
        if request == .snapshot { return try await snapshots.make().rawValue }
        guard generation.leads else { throw served.catchingUp }
        switch request {
        case .change(let change):
            return try await keepingInputHolds(of: change) { () async throws(CoordinationError) in
                try await decide(change)
            }
        case .holdInput(let hold):
            try await holdInput(hold)
            return state.version
        case .resume(let views, let askedOf): return try await resume(views, askedOf: askedOf)
        case .snapshot, .replaceSnapshot:
            generation.requestWholeSnapshot()
            // Without input, no snapshot would come by itself and replace the damaged one.
            if generation.progress.isCaughtUp { generation.requestSnapshot() }
            return state.version
        }
    }

    private func decide(_ request: ChangeRequest) async throws(CoordinationError) -> Int64 {
        let deployments: [Deployment] = request.operations.deployments
        // Drops are also accepted during a replay, because the dropped relation may be what makes it long.
        if !deployments.isEmpty { try checkReady() }
        // The old versions of amended relations must stay until the new versions have taken over their state.
        if request.operations.dropped.contains(where: { state.catalog[$0]?.inactive?.role == .previous }) {
            await awaitEpochs { generation.isSwitching }
        }
        try await request.operations.checkArchives(in: state, context)
        for case .setOptions(let id, let options, _) in request.operations where options["retention"] != nil {
            guard let table: TableSchema = state.catalog[id]?.schema, table.options["retention"] == nil,
                state.reads(stored: table.topic)
            else { continue }
            try await context.checkOwnership(of: table.topic)
        }
        try await checkTopics(for: request.operations)
        await outside.noteExpiry(under: deployments)
        try checkVersion(request.after)
        try await keepHistory(through: request.operations)
        var change: ControlRecord.Change = record(of: request)
        try await noteKeyChanges(in: &change)
        try await beginTimeRules(in: &change)
        try await noteBorders(in: &change)
        if !deployments.isEmpty {
            try checkCount(deployments.count - request.operations.dropped.count)
            try await resolveTopics(of: &change)
            try await endSchemaVersions(of: &change)
            keepFormerInputs(in: &change)
            change.leaveOutHistory(in: state)
            try generation.progress.checkReadable(deployments, state)
            if let reason = deployments.lazy.compactMap({ [state] in state.obstacle(toFollowing: $0.relation) }).first {
                throw CoordinationError(.refused, reason)
            }
            for id in deployments.flatMap(\.relation.dependencies) {
                if let reason = state.suspension(of: id) { throw CoordinationError(.refused, reason) }
            }
        }
        let after = try control.trial(.change(change))
        if !request.operations.dropped.isEmpty { try checkFormerInputs(after) }
        if !deployments.isEmpty {
            try tryInstalling(deployments)
            try await checkMembersRead(change)
        } else if request.operations.needSchemas {
            try await checkMembersRead(change)
        }
        // The clock stands still while no view reads it. The first epoch of a view that does must cover a new tick.
        if deployments.contains(where: \.readsClock) { _ = try await ticks.tick() }
        if !deployments.isEmpty, deployments.allSatisfy({ $0.isBackground == true }) {
            defer { generation.signal.notify() }
            return try await control.decide(.change(change))
        }
        let version: Int64 = try await control.decide(.change(change))
        do throws(CoordinationError) { try await activation(of: version) } catch {
            if error.code == .indefinite, !change.operations.switchVersions, try await awaitOtherDriver(deployments) {
                return version
            }
            // The switch has happened, even if some relations cannot run after it. The client finds those relations
            // with `NodeRuntime.troubles`.
            guard change.operations.switchVersions, [.sourceFailed, .tooLarge].contains(error.code) else { throw error }
            await awaitEpochs { generation.isSwitching }
        }
        if case .dismiss? = change.operations.first { await awaitEpochs { generation.hasDismissals } }
        return version
    }

    /// Refuses a change that drops a table which a sink still needs, to recompute the rows that it has written.
    private func checkFormerInputs(_ after: ControlState) throws(CoordinationError) {
        let (newest, active) = (state.snapshots.last, generation.progress.activeSince)
        let makesSnapshots: Bool = context.configuration.snapshots?.interval != nil
        let reason: String? = state.obstacle(toDroppingTablesFor: after) { sink in
            makesSnapshots ? newest?.has(sink) == true : active[sink.id] != nil
        }
        if let reason { throw CoordinationError(.refused, reason) }
    }

    /// Waits until `isUnderway` returns false, but for 30 seconds at most, and only while this node runs epochs.
    private func awaitEpochs(while isUnderway: () -> Bool) async {
        await EventWatch(.epochs, context).wait(atMost: .seconds(30)) { !generation.runsEpochs || !isUnderway() }
    }

    /// How long another node waits for the driver's partial replay.
    private static let replayLimit: Duration = .seconds(86_400)

    /// Runs a partial backfill, which builds a slice of some views again. If this node does not drive, and `forwards`
    /// is true, the request goes to the driver.
    func replay(_ partialBackfill: PartialBackfill, after version: Int64, forwards: Bool = true)
        async throws(CoordinationError)
        -> PartialBackfillReport
    {
        guard generation.runsEpochs else {
            guard forwards, let cluster = context.cluster, let driver = membership.gate?.driver else {
                throw served.catchingUp
            }
            return try await cluster.actors.callPort(of: driver, within: Self.replayLimit, unanswered: .indefinite) {
                try await $0.replay(partialBackfill, after: version)
            }
        }
        try checkReady()
        try checkVersion(version)
        // All callers that ask for the same replay record share one run.
        let views: Set<RelationID> = Set(partialBackfill.rests.keys.compactMap { state.catalog.node($0)?.owner })
        let record: ReplayRecord? = state.catalog.releases.replays.first { !views.isDisjoint(with: $0.ids) }
        guard let ticket: Int64 = record.map(PartialReplays.version(of:)) else { throw PartialReplays.discarded }
        if let report: PartialBackfillReport = generation.report(ofReplay: ticket) { return report }
        let result: Result<Void, CoordinationError> = await withCheckedContinuation { continuation in
            waiters[ticket, default: []].append(continuation)
            if waiters[ticket]?.count == 1 { generation.requestReplay(partialBackfill, version: ticket) }
        }
        if let report: PartialBackfillReport = generation.report(ofReplay: ticket), case .success = result {
            return report
        }
        if case .failure(let error) = result, error.code != .indefinite { throw error }
        throw CoordinationError(.notReady, "the nodes have changed during the replay")
    }

    /// Builds suspended views again.
    private func resume(_ views: [RelationID], askedOf: Incarnation?) async throws(CoordinationError) -> Int64 {
        let record = ControlRecord.resume(
            .init(views: views, author: membership.own?.incarnation, askedOf: other(askedOf)))
        let resumed = try control.trial(record)
        if let table = resumed.cutTable(neededFor: Set(views).subtracting(resumed.resumable(Set(views)))) {
            throw CoordinationError(.refused, resumed.cutReason(table))
        }
        let version: Int64 = try await control.decide(record)
        try await activation(of: version)
        return version
    }

    /// Makes the control record for a request. ``resolveTopics(of:)`` adds the topics later.
    private func record(of request: ChangeRequest) -> ControlRecord.Change {
        var change: ControlRecord.Change = ControlRecord.Change(
            after: request.after, operations: request.operations, author: membership.own?.incarnation,
            askedOf: other(request.askedOf))
        change.access = request.access
        change.history = request.history
        if request.operations.needUnambiguousRules || request.operations.needAlterations || request.history != nil
            || request.operations.deployments.contains(where: { $0.relation.starts != nil })
        {
            change.wire = max(change.wire, WireVersions.safeDefaults)
        }
        for case .sql in request.access ?? [] { change.wire = max(change.wire, WireVersions.safeDefaults) }
        change.addReviews(state)
        for case .connection(let name, let new?) in request.operations
        where new.options != state.catalog.connections[name]?.options
            && !state.catalog.externalTables(ofConnection: name).isEmpty
        {
            change.wire = max(change.wire, WireVersions.topics)
        }
        return change
    }

    /// Returns the node that the client asked, or nil if the client asked this node.
    private func other(_ askedOf: Incarnation?) -> Incarnation? {
        askedOf == membership.own?.incarnation ? nil : askedOf
    }

    /// Checks that changes can be decided here.
    private func checkReady() throws(CoordinationError) {
        try served.check()
        guard generation.progress.isCaughtUp else { throw served.catchingUp }
    }

    private func checkVersion(_ version: Int64) throws(CoordinationError) {
        guard version == state.catalogVersion else {
            throw CoordinationError(.conflict, "the catalog version is \(state.catalogVersion), not \(version)")
        }
    }

    private func checkCount(_ new: Int) throws(CoordinationError) {
        let count = state.catalog.relations.count
        guard count + new > CatalogState.relationsMax else { return }
        throw CoordinationError(
            .refused,
            "a pipeline has \(CatalogState.relationsMax) relations at most, and this one has \(count): drop some, or run another node with its own log"
        )
    }

    /// Finds the topics of new tables, and creates stored ones. Also fixes their partitions and where reading starts.
    private func resolveTopics(of deploy: inout ControlRecord.Change) async throws(CoordinationError) {
        var start = Frontier()
        // The log's topics are listed only once, because a statement may create many tables.
        var existing: [String: Int]?
        let dropped: Set<RelationID> = Set(deploy.operations.dropped)
        for deployment in deploy.operations.deployments {
            guard let schema: TableSchema = deployment.relation.schema else { continue }
            guard !schema.topic.hasPrefix(SystemTopic.prefix) else {
                throw CoordinationError(
                    .refused, "topic names that begin with \(SystemTopic.prefix) are reserved; choose another name")
            }
            if schema.retention != nil, context.configuration.snapshots == nil {
                throw CoordinationError(
                    .refused, "the retention of \"\(schema.name)\" needs snapshots: start the nodes with --snapshots")
            }
            let plan: TopicPlan
            do throws(OptionError) {
                plan = try context.connectors.plan(of: schema)
            } catch {
                throw CoordinationError(.refused, error.description)
            }
            if schema.logRetention != nil, plan.origin.isStored {
                try await context.checkOwnership(of: schema.topic)
            }
            if let topic = state.topics[schema.topic], !dropped.isSuperset(of: topic.tables.map(\.schema.id)) {
                deploy.partitions[schema.topic] = topic.partitionCount
                if topic.plan.origin.isStored { start = try await earliest(topic.partitions, into: start) }
                continue
            }
            guard let virtual = plan.origin.topic else {
                let count = try await makeTopic(
                    schema.topic, partitions: plan.partitions ?? partitions(of: schema), &existing)
                deploy.partitions[schema.topic] = count
                start = try await earliest((0..<count).map { TopicPartition(schema.topic, $0) }, into: start)
                continue
            }
            do throws(ConnectorError) {
                let found = try await virtual.findPartitions()
                deploy.partitions[schema.topic] = plan.origin.computed?.partitionCount ?? found.count
                if !found.isEmpty { deploy.files[schema.topic] = found }
            } catch {
                throw CoordinationError(.refused, error.message)
            }
        }
        for deployment in deploy.operations.deployments where deployment.beginsEmpty == true {
            guard let topic: String = deployment.relation.schema?.topic else { continue }
            let partitions: [TopicPartition] = (0..<deploy.partitions[topic, default: 0]).map {
                TopicPartition(topic, $0)
            }
            let bounds = try await context.once { () async throws(LogError) in
                try await context.log.bounds(partitions)
            }
            for (partition, bounds) in bounds { start[partition] = bounds.end }
        }
        deploy.start = start.token
    }

    /// The number of partitions for a table's new topic: the default, or one for each source task if that is more.
    private func partitions(of table: TableSchema) -> Int {
        max(context.configuration.partitionsDefault, context.connectors.taskCount(of: table))
    }

    /// Creates the topic unless it exists, and returns its number of partitions.
    private func makeTopic(
        _ name: String, partitions count: Int, _ existing: inout [String: Int]?
    ) async throws(CoordinationError) -> Int {
        if let log: any StoredLog = context.stored {
            try await context.once { () async throws(LogError) in try await log.checkUnshared(topic: name) }
        }
        if existing == nil {
            let topics = try await context.once { () async throws(LogError) in try await context.log.topics() }
            existing = Dictionary(topics.map { ($0.name, $0.configuration.partitions) }) { $1 }
        }
        if let count = existing?[name] { return count }
        try await awaitForgetting(name)
        try await context.once { () async throws(LogError) in
            try await context.log.createTopic(name, TopicConfiguration(partitions: count))
        }
        existing?[name] = count
        return count
    }

    /// Waits until no epoch has offsets of a deleted topic with this name. Those offsets would make the first records
    /// of the new topic count as read.
    private func awaitForgetting(_ name: String) async throws(CoordinationError) {
        let epochs: EpochProgress = generation.progress
        if !epochs.begun.frontier.has(topic: name), epochs.committed.frontier.has(topic: name) {
            let next = Frontier(epoch: epochs.committed.epoch + 1)
            _ = await served.gate.wait(for: next, atMost: context.configuration.changeLimit)
        }
        let now: EpochProgress = generation.progress
        guard now.begun.frontier.has(topic: name) || now.committed.frontier.has(topic: name) else { return }
        throw CoordinationError(
            .refused,
            "topic \"\(name)\" was deleted after it was read, and the pipeline still refers to its old records; try again once its last table is gone, or choose another name with topic = '…'"
        )
    }

    private func earliest(_ partitions: [TopicPartition], into start: Frontier) async throws(CoordinationError)
        -> Frontier
    {
        var start = start
        let bounds = try await context.once { () async throws(LogError) in try await context.log.bounds(partitions) }
        for (partition, bounds) in bounds { start[partition] = bounds.earliest }
        if let topic: String = partitions.first?.topic, state.topics[topic] == nil {
            generation.found(topic: topic, ends: bounds.mapValues(\.end))
        }
        return start
    }

    /// Checks that workers can install the graph, before the record is durable. Otherwise every start would fail on it.
    private func tryInstalling(_ deployments: [Deployment]) throws(CoordinationError) {
        if let error = state.installError(of: deployments.flatMap(\.graph.nodes)) {
            throw CoordinationError(.refused, "\(error)")
        }
    }

    /// Waits until an accepted record has taken effect.
    private func activation(of version: Int64) async throws(CoordinationError) {
        guard generation.progress.pending.contains(version) else { return }
        if served.phase == .stopped { throw CoordinationError(.stopped, "the node is stopping") }
        generation.signal.notify()
        let result = await withCheckedContinuation { continuation in
            waiters[version, default: []].append(continuation)
        }
        try result.get()
    }

    /// A build that shows no progress for so long has probably failed. Only its driver knows why.
    private static let silenceMax: Duration = .seconds(15)

    /// Waits for relations whose build another driver has taken over. Returns whether they have their rows.
    private func awaitOtherDriver(_ deployments: [Deployment]) async throws(CoordinationError) -> Bool {
        let ids: [RelationID] = deployments.map(\.relation.id)
        var seen: ContinuousClock.Instant = .now
        while !ids.isEmpty, served.phase == .ready, membership.pause == nil, .now - seen < Self.silenceMax {
            let open: [RelationID] = ids.filter { served.serving?.isActive($0) != true }
            if open.isEmpty { return true }
            guard open.allSatisfy({ state.catalog[$0] != nil && state.suspension(of: $0) == nil }) else { break }
            if open.contains(where: { served.buildProgress($0) != nil }) || state.move != nil { seen = .now }
            try await context.pause(.milliseconds(20))
        }
        return false
    }

    /// Resumes the callers that wait for a change. With an error, the change will never take effect.
    private func finish(_ version: Int64, _ error: CoordinationError?) {
        let result: Result<Void, CoordinationError> = error.map { .failure($0) } ?? .success(())
        for waiter in waiters.removeValue(forKey: version) ?? [] { waiter.resume(returning: result) }
    }
}

extension Deployment {
    fileprivate var readsClock: Bool { graph.nodes.contains { if case .temporal = $0.kind { true } else { false } } }
}

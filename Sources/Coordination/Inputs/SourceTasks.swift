internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Runs this node's source tasks: the connectors that read other systems and append their records to the log.
///
/// The control log says which sources exist and which node runs each task. ``update()`` compares that with the running
/// tasks after each change, and ``run()`` starts the new connectors. A task does not run while its source is paused or
/// held, or while the owner of its tables lacks a right. A new task of a source starts only after the source's stopped
/// tasks on this node have ended.
///
/// Queries also ask this type which tables are incomplete, because their sources are loading or have stopped.
/// ``Sources`` is the other half: it reads the log's topics for the epochs.
@NodeActor final class SourceTasks {
    let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private var tasks: [Key: Placed] = [:]
    /// The tasks that have begun and not ended, by source. New tasks wait for those that were told to stop.
    private var active: [String: [Connector]] = [:]
    /// The sources whose tables were all dropped, and that must still clean up on their servers. The driver runs them.
    private var left: Set<String> = []
    /// The position topics of all sources that have existed since the last search for dropped sources.
    private var recent: Set<String> = []
    /// Tables whose connectors on this node have nothing more to read, with the reason.
    private(set) var idle: [RelationID: String] = [:]
    var holds: Holds
    /// The position logs that this node has opened, by source.
    private var watched: [String: PositionLog] = [:]
    private let auxiliaryTasks: AuxiliaryTasks
    /// The sources that copy tables, and whose tasks run on other nodes.
    private var elsewhere: [SourceGroup] = []
    var newTableProblems: [String] = []
    /// Notified when other connectors must run.
    private nonisolated let signal = AsyncSignal()
    /// Notified when the phases of this node's tasks may differ from those in the control log.
    nonisolated let phasesChanged = AsyncSignal()
    var completeness = Completeness()

    /// The status warns once a server keeps this many bytes of its log for a source. PostgreSQL keeps about this much
    /// anyway.
    private static let heldBytesMax: Int64 = 80 << 20

    private struct Key: Hashable {
        let source: String
        let index: Int
    }

    /// A task that the control log has given to this node.
    private struct Placed {
        var group: SourceGroup
        /// The task's connector, or nil while the task is paused or held.
        var connector: Connector?
        var start: SourceStart?
        /// Why the task must not run, if it is held.
        var hold: String?
        /// Whether the task is held because its owner lacks a right. It then resumes by itself when the right is
        /// granted.
        var lacksRight: Bool = false
        var hasBegun: Bool = false
        var failure: String?
        /// The connector that ran before the pause.
        var former: Connector?
    }

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served
    ) {
        self.context = context
        auxiliaryTasks = AuxiliaryTasks(context)
        holds = context.configuration.holds
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        served.relationsChanged.listen(self) { connectors, _ in connectors.update() }
        membership.events.listen(self) { connectors, event in
            if event == .adopted || event == .read || event == .ended { connectors.update() }
        }
        control.accepted.listen(self) { connectors, accepted in
            connectors.knownPolicy = nil
            switch accepted.record {
            case .change, .access:
                connectors.completeness.noteChange()
                connectors.noteChange()
            case .phases, .state:
                connectors.completeness.noteChange()
                connectors.phasesChanged.notify()
            default: break
            }
        }
    }

    var state: ControlState { control.state }

    /// Whether the catalog has changed since the last update. The update is deferred, because the catalog changes many
    /// times while the control log is read.
    private var isOutdated: Bool = false

    /// A cache of the rights in the control state. It is cleared at each control record.
    private var knownPolicy: Policy?

    /// Why the present rights of its tables' owners do not let a source read. nil if they do.
    private func reasonToPause(_ group: SourceGroup) -> String? {
        guard group.tables.allSatisfy({ state.catalog[$0]?.owner != nil }) else { return nil }
        let policy: Policy = knownPolicy ?? Policy(state)
        knownPolicy = policy
        return policy.lackOfUsage(bySourceOf: group.tables).map { "\(Rights.pausePrefix), and \($0)" }
    }

    private func noteChange() {
        isOutdated = true
        signal.notify()
    }

    /// Why a source is "held", which means that it must not run until an administrator allows it, as after a restore
    /// from a backup. Returns nil if the source is not held.
    func hold(of group: SourceGroup) -> String? {
        if holds.isDrill,
            group.members.contains(where: {
                context.connectors.kind(named: $0.schema.connector) is any ConsumingConnector
            })
        {
            return
                "this log is a test restore, so no source reads a database or a bus; to go on with it, restore without --test"
        }
        let reasons: [String] = group.tables.compactMap { state.catalog[$0].flatMap { holds.reasons[$0.sequence] } }
        return reasons.first ?? holds.captures[group.id]
    }

    /// Starts the tasks that this node is to run, and stops all others.
    func update() {
        (isOutdated, elsewhere) = (false, [])
        var wanted: [Key: Placed] = [:]
        let own: Set<String>? = membership.ownTasks
        for var group in state.sourceGroups {
            for place in group.members.indices {
                group.members[place].schema = state.withUse(group.members[place].schema)
                group.members[place].schema.use?.recordBytesMax = context.log.recordBytesMax
            }
            left.remove(group.id)
            if generation.leads { recent.insert(PositionLog.topic(of: group.id, in: context.log)) }
            guard state.tables(of: group).contains(where: { served.serving?.activeSince[$0.id] != nil }) else {
                continue
            }
            var hold: String? = self.hold(of: group)
            let lack: String? = hold == nil ? reasonToPause(group) : nil
            hold = hold ?? lack
            if hold == nil, !group.isPaused, own?.contains(group.name(ofTask: 0)) == false, copiesTables(group) {
                elsewhere.append(group)
            }
            for index in 0..<group.taskCount where own?.contains(group.name(ofTask: index)) != false {
                wanted[Key(source: group.id, index: index)] = Placed(group: group, hold: hold, lacksRight: lack != nil)
            }
        }
        if !watched.isEmpty {
            let ids: Set<String> = Set(state.sourceGroups.map(\.id))
            watched = watched.filter { ids.contains($0.key) }
        }
        // A test restore never cleans up, because what a source has created on its server belongs to the original log.
        if !generation.leads || holds.isDrill { left = [] }
        for id in left where holds.captures[id] == nil {
            wanted[Key(source: id, index: 0)] = Placed(group: SourceGroup(id: id, members: [], taskCount: 1))
        }
        for (key, old) in tasks {
            if let new: Placed = wanted[key], new.hold == old.hold,
                new.group == old.group || old.failure == nil && old.start?.adopt(new.group) == true
            {
                wanted[key] = old
                wanted[key]?.group = new.group
                continue
            }
            old.connector?.stop()
            if wanted[key]?.group.isPaused == true { wanted[key]?.former = old.connector ?? old.former }
        }
        for (key, task) in wanted where task.connector == nil && task.hold == nil && !task.group.isPaused {
            let start: SourceStart = SourceStart(
                task.group, task: key.index, version: state.catalogVersion, context.connectors)
            wanted[key]?.start = start
            wanted[key]?.connector = connector(key, start)
        }
        tasks = wanted
        noteFailures()
        signal.notify()
        phasesChanged.notify()
    }

    private func connector(_ key: Key, _ start: SourceStart) -> Connector {
        let group: SourceGroup = start.group
        return Connector(
            name: group.members.first?.schema.connector ?? "", log: context.log, start,
            isPlaced: context.cluster != nil, pace: context.pace, phasesChanged: phasesChanged,
            failed: { [weak self] error in await self?.note(error, of: key, group) })
    }

    private func note(_ error: ConnectorError?, of key: Key, _ group: SourceGroup) {
        guard tasks[key]?.start?.group == group else { return }
        tasks[key]?.failure = error?.message
        noteFailures()
        guard let error else { return }
        let names: String = state.catalog.names(of: group.tables).joined(separator: ", ")
        context.logger.error(
            "a source has nothing to read", metadata: ["table": "\(names)", "error": "\(error.message)"])
    }

    private func noteFailures() {
        idle = [:]
        for task in tasks.values where task.failure != nil {
            for table in state.tables(of: task.group) { idle[table.id] = task.failure }
        }
        for release in state.catalog.releases.pending where release.failure != nil {
            for table in state.catalog.relations(with: .topic(release.digest)) { idle[table.id] = release.note }
        }
    }

    // MARK: Phases

    /// What one of this node's tasks says about its tables.
    struct LocalPhases {
        let group: SourceGroup
        let index: Int
        /// The task's connector, or nil while the task is paused or held.
        let connector: Connector?
        let phases: TaskPhases
    }

    func ownPhases() async -> [LocalPhases] {
        var found: [LocalPhases] = []
        for (key, task) in tasks {
            guard let first: SourceGroup.Member = task.group.members.first else { continue }
            let topics: [String] = task.group.members.map(\.schema.topic)
            let loads: Bool = context.connectors.description(of: first.schema.connector)?.source?.hasLoadPhase == true
            var phases = TaskPhases()
            if let connector: Connector = task.connector {
                phases = await connector.phases(of: topics, loads: loads)
            } else {
                for topic in topics { phases.byTopic[topic] = .stopped }
            }
            found.append(LocalPhases(group: task.group, index: key.index, connector: task.connector, phases: phases))
        }
        return found
    }

    /// The phase of a topic that a source fills, at the epoch that queries see.
    func phase(of topic: ControlState.Topic) -> SourcePhase {
        guard let newest: Serving = served.serving else { return topic.phase(at: Frontier()) }
        _ = completeness.areAllComplete(at: newest.epoch, newest: newest, state)
        return completeness.unwritten[topic.plan.name] ?? completeness.phase(of: topic, at: newest.frontier)
    }

    /// The tables under a relation whose sources are loading, copying or stopped at an epoch, by default the newest.
    func incompleteTables(under name: RelationID, at point: (epoch: Epoch, frontier: Frontier)? = nil)
        -> [(table: RelationID, phase: SourcePhase)]
    {
        guard let newest: Serving = served.serving,
            !completeness.areAllComplete(at: point?.epoch ?? newest.epoch, newest: newest, state)
        else { return [] }
        return state.tables(under: name).compactMap { table in
            guard let topic: ControlState.Topic = state.topics[table.topic] else { return nil }
            let phase: SourcePhase =
                completeness.unwritten[table.topic]
                ?? completeness.phase(of: topic, at: point?.frontier ?? newest.frontier)
            return phase.isComplete ? nil : (table.id, phase)
        }
    }

    /// Whether no table under a relation is stale at an epoch whose frontier is not known. In doubt, this returns
    /// false.
    func isCurrent(_ name: RelationID, at epoch: Epoch) -> Bool {
        staleTables(under: name).isEmpty
            && (epoch >= completeness.completeSince
                || !state.tables(under: name).contains { state.topics[$0.topic]?.source != nil })
    }

    /// The names of the tables under a relation that lack records. They make the relation stale, and so do
    /// the views that wait for a correction after an upgrade.
    func staleTables(under name: RelationID, at point: (epoch: Epoch, frontier: Frontier)? = nil) -> [String] {
        let stale: [RelationID] =
            stoppedTables(under: name, at: point) + control.outdated.ids(under: name, state.catalog)
        return stale.isEmpty ? [] : state.catalog.names(of: Set(stale))
    }

    /// The tables under a relation that lack records, because they are loading or have stopped.
    func stoppedTables(under name: RelationID, at point: (epoch: Epoch, frontier: Frontier)? = nil) -> [RelationID] {
        let epochs = generation.progress
        let incomplete: [RelationID] = incompleteTables(under: name, at: point).map(\.table)
        guard !epochs.stoppedSources.isEmpty || !idle.isEmpty else { return incomplete }
        return incomplete + epochs.stoppedTables(under: name, state).map(\.table)
            + state.tables(under: name).map(\.id).filter { idle[$0] != nil }
    }

    /// The names of the tables under these relations that are stale only until a load or a copy is complete.
    func loadingTables(under names: [RelationID], at point: (epoch: Epoch, frontier: Frontier)? = nil) -> [String] {
        let loading: [RelationID] = names.flatMap { incompleteTables(under: $0, at: point) }
            .filter { $0.phase != .stopped && idle[$0.table] == nil }.map(\.table)
        return loading.isEmpty ? [] : state.catalog.names(of: Set(loading)).sorted()
    }

    // MARK: Tasks

    /// This node's tasks that append to a topic.
    func connectors(of topic: String) -> [Connector] {
        tasks.values.filter { $0.group.members.contains { $0.schema.topic == topic } }.compactMap(\.connector)
    }

    /// Returns the connector of one of a source's `count` tasks, or the reason why this node does not run it.
    func connector(ofSource source: String, task index: Int, among count: Int) -> Result<Connector, SourceObstacle> {
        if isOutdated { update() }
        guard let task = tasks[Key(source: source, index: index)], task.group.taskCount == count else {
            return .failure(SourceObstacle(.starting))
        }
        if let connector = task.connector { return .success(connector) }
        return .failure(task.hold.map { SourceObstacle(.stopped, detail: $0) } ?? SourceObstacle(.paused))
    }

    /// The status of this node's tasks, by table. Tasks have their numbers if their source has several.
    func status() async -> [RelationID: [ConnectorStatus]] {
        var found: [RelationID: [ConnectorStatus]] = [:]
        for (key, task) in tasks {
            for table in state.tables(of: task.group) {
                var status: ConnectorStatus =
                    await (task.connector ?? task.former)?.status(of: table.topic)
                    ?? ConnectorStatus(connector: table.connector, state: .starting)
                if let hold: String = task.hold {
                    status.state = !task.lacksRight ? .stopped : active[key.source] == nil ? .paused : .running
                    status.lastError = hold
                } else if task.group.isPaused {
                    status.state = active[key.source] == nil ? .paused : .running
                    status.behind = nil
                    let paused: [RelationID] = task.group.members.filter { $0.orders?.isPaused == true }.map(
                        \.schema.id)
                    if state.catalog[table.id]?.orders?.isPaused != true {
                        let names: String = state.catalog.names(of: paused).joined(separator: ", ")
                        status.notes = (status.notes ?? []) + ["it waits with \(names), whose position it shares"]
                    }
                }
                for release in state.catalog.releases.pending where release.digest == table.topic {
                    status.notes = (status.notes ?? []) + [release.note ?? ""]
                }
                if let bytes: Int64 = auxiliaryTasks.heldBytes[key.source] {
                    status.behind = SourceLag(microseconds: status.behind?.microseconds, heldBytes: bytes)
                }
                status.node = membership.own?.name.text
                status.task = task.group.taskCount > 1 ? key.index : nil
                found[table.id, default: []].append(status)
            }
        }
        return found
    }

    private func copiesTables(_ group: SourceGroup) -> Bool {
        group.members.first.map { context.connectors.copiesTables($0.schema) } == true
    }

    private func jobsOfAuxiliaryTasks() async -> [AuxiliaryTasks.Job] {
        var jobs: [AuxiliaryTasks.Job] = []
        if let name: String = membership.own?.name.text {
            jobs = elsewhere.map { AuxiliaryTasks.Job(group: $0, helper: name) }
        }
        for task in tasks.values where copiesTables(task.group) && !holds.isDrill {
            if await task.connector?.status.isFailing != false {
                jobs.append(AuxiliaryTasks.Job(group: task.group, helper: nil))
            }
        }
        return jobs
    }

    /// The positions of a source, wherever its tasks run.
    func positions(of group: SourceGroup) async throws -> [String: [UInt8]] {
        let topic: String = PositionLog.topic(of: group.id, in: context.log)
        if watched[group.id] == nil, try await context.log.topics().contains(where: { $0.name == topic }) {
            watched[group.id] = PositionLog(topic: topic, log: context.log)
        }
        return try await watched[group.id]?.newest() ?? [:]
    }

    /// Returns how far the source has copied each of these tables, according to its positions, or nil if the log cannot
    /// be read.
    func copyStates(of tables: [TableSchema], in group: SourceGroup) async -> [CopyState]? {
        do {
            let positions: [String: [UInt8]] = try await positions(of: group)
            return try tables.map {
                try context.connectors.kind(named: $0.connector)?.copyState(of: $0, in: positions)
                    ?? CopyState(isComplete: false)
            }
        } catch {
            context.logger.debug("a source's positions were not read", metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// Returns the status warnings about sources: failed clean-ups, new tables without a source, changes that wait for
    /// a user, and sources that fill their server's disk.
    func warnings() async -> [String] {
        var found: [String] = newTableProblems + state.catalog.releases.pending.compactMap(\.note)
        for (source, bytes) in auxiliaryTasks.heldBytes where bytes >= Self.heldBytesMax {
            found.append(
                "the source \"\(state.name(ofTask: source))\" does not read, so its server keeps \(bytes >> 20) MiB of its log, and more with each write: resume or drop the sources of its connection"
            )
        }
        for task in tasks.values where task.group.members.isEmpty {
            guard let status: ConnectorStatus = await task.connector?.status, status.state != .finished,
                let error: String = status.lastError
            else { continue }
            found.append("a source cannot clean up \(error)")
        }
        return found.sorted()
    }

    // MARK: Running

    /// Runs the connectors, each in its own task, until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.auxiliaryTasks.run { await self.jobsOfAuxiliaryTasks() } }
            while !Task.isCancelled {
                if isOutdated { update() }
                for (key, task) in tasks where !task.hasBegun {
                    guard let connector: Connector = task.connector, !isEnding(key.source) else { continue }
                    tasks[key]?.hasBegun = true
                    active[key.source, default: []].append(connector)
                    group.addTask {
                        await connector.run()
                        await self.end(connector, key)
                    }
                }
                context.eventBus.announce(.status)
                await signal.wait()
            }
        }
    }

    private func isEnding(_ source: String) -> Bool {
        active[source]?.contains { old in !tasks.values.contains { $0.connector === old } } == true
    }

    private func end(_ connector: Connector, _ key: Key) {
        active[key.source]?.removeAll { $0 === connector }
        if active[key.source]?.isEmpty == true { active[key.source] = nil }
        if tasks[key]?.connector === connector, tasks[key]?.failure == nil, left.remove(key.source) != nil {
            isOutdated = true
        }
        signal.notify()
    }

    /// What ``findLeftSources(_:)`` remembers: the catalog version of its last search, and the position topics that it
    /// has examined since their source last had tables.
    typealias Search = (version: Int64?, seen: Set<String>)

    /// On the driver, looks for the positions of sources that have no tables any more.
    func findLeftSources(_ search: inout Search) async throws -> Wake {
        let next: Wake = .on(.catalog, after: .milliseconds(500), within: .seconds(1))
        if !generation.progress.isCaughtUp { search = (nil, []) }
        guard generation.progress.isCaughtUp, search.version != state.catalogVersion else { return next }
        let present: Int64 = state.catalogVersion
        let needed: Set<String> = Set(state.sourceGroups.map { PositionLog.topic(of: $0.id, in: context.log) })
        // A source may have been created and dropped between two searches.
        search.seen.subtract(needed.union(recent))
        recent = needed
        let all: [String] = try await context.log.topics().map(\.name)
        search.seen.formIntersection(all)
        for topic in all
        where topic.hasPrefix(PositionLog.topicPrefix) && !needed.contains(topic) && !search.seen.contains(topic) {
            if let group: SourceGroup = try await SourceStart.source(withPositionsIn: topic, context.log) {
                left.insert(group.id)
                noteChange()
            }
            search.seen.insert(topic)
        }
        search.version = present
        return next
    }
}

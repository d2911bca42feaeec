internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Deletes topics that no table reads, for `DROP TOPIC` and `DROP UNREAD TOPICS`.
///
/// A deletion has three steps. A change of the catalog marks the topics as deleted, then the topics are removed from
/// the log, and then a second change frees their names. Because the marks are in the control log, a background job can
/// finish a deletion that a crash interrupted. `ControlState+Topics.swift` has the rules for the marks.
@NodeActor final class TopicDeletion {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let served: Served
    private let changes: CatalogChanges
    private let unread: UnreadTopics

    /// How long a statement waits until tables that were just dropped no longer use their topics.
    private static let timeout: Duration = .seconds(10)
    /// The most topics that one control record marks as deleted.
    private static let namesMax: Int = 1_000

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, served: Served,
        changes: CatalogChanges,
        unread: UnreadTopics
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.served = served
        self.changes = changes
        self.unread = unread
    }

    // MARK: Deciding

    /// See ``NodeRuntime/dropTopics(_:ifExists:)``.
    func drop(_ wanted: [String]?, ifExists: Bool) async throws(CoordinationError) -> [String] {
        guard let log: any StoredLog = context.stored else {
            throw CoordinationError(.refused, "this kind of log does not support deleting topics")
        }
        var notices: [String] = []
        var left: Set<String>?
        var conflicts: Int = 0
        var hasShrunk: Bool = true
        try await awaitFormerVersions()
        while true {
            try served.check()
            try await control.readOn()
            let state: ControlState = control.state
            let found: Set<String> = Set(
                try await context.once { [unread] () async throws(LogError) in try await unread.descriptions(in: state)
                }
                .map(\.name))
            if left == nil { notices = try await check(wanted ?? [], among: found, ifExists: ifExists, state) }
            var names: Set<String> = found.intersection(left ?? wanted.map { Set($0) } ?? found)
            let (busy, positions) = try await awaitRelease(of: names, state, log)
            for (name, reason) in busy.sorted(by: { $0.key < $1.key }) {
                guard wanted == nil else {
                    throw CoordinationError(.refused, "topic \"\(name)\" cannot be deleted: \(reason)")
                }
                notices.append("Topic \"\(name)\" stays: \(reason).")
                names.remove(name)
            }
            let now: [String] = Array(names.sorted().prefix(Self.namesMax))
            let marked: [String] =
                now + (try await belongings(without: Set(now), state, log)).subtracting(positions).sorted()
            do throws(CoordinationError) {
                if !marked.isEmpty { try await change(.deleteTopics(marked), after: state.catalogVersion) }
            } catch {
                conflicts += 1
                guard error.code == .conflict, conflicts < 100 else { throw error }
                continue
            }
            hasShrunk = try await finish() && hasShrunk
            left = names.subtracting(now)
            if left?.isEmpty == true { break }
        }
        let kept: String =
            "The log's file keeps its size, and new records will use the space. `dataprism log compact` makes it smaller."
        return notices + (hasShrunk ? [] : [kept])
    }

    /// Waits for table versions that an amendment has just replaced. Such a version is dropped a moment later, and
    /// reads its topic until then.
    private func awaitFormerVersions() async throws(CoordinationError) {
        let end: ContinuousClock.Instant = .now + Self.timeout
        while true {
            try await control.readOn()
            let times: [Int64] = control.state.catalog.releases.all.compactMap(\.keptUntil)
            guard let first: Int64 = times.min(), first <= WallClock.microseconds, .now < end else { return }
            try await context.pause(.milliseconds(50))
        }
    }

    /// Throws unless each name is an unread topic. With `ifExists`, a missing topic gives a notice instead.
    private func check(_ names: [String], among found: Set<String>, ifExists: Bool, _ state: ControlState)
        async throws(CoordinationError) -> [String]
    {
        let others: [String] = names.filter { !found.contains($0) }
        guard !others.isEmpty else { return [] }
        let all: [TopicDescription] = try await context.once { [context] () async throws(LogError) in
            try await context.log.topics()
        }
        var notices: [String] = []
        for name in others {
            if let table: TableSchema = state.topics[name]?.tables.first?.schema {
                throw CoordinationError(
                    .refused,
                    "table \"\(state.catalog.name(of: table.id))\" reads topic \"\(name)\"; drop the table first")
            }
            if name.hasPrefix(SystemTopic.prefix) {
                throw CoordinationError(.refused, "topic \"\(name)\" is Dataprism's own, and cannot be deleted")
            }
            if all.contains(where: { $0.name == name }) {
                throw CoordinationError(
                    .refused,
                    "a source or sink uses topic \"\(name)\", or another system may have made it; delete it with Kafka's tools if nobody needs it"
                )
            }
            guard ifExists else { throw CoordinationError(.topicUnknown, "topic \"\(name)\" does not exist") }
            notices.append("topic \"\(name)\" does not exist, skipping")
        }
        return notices
    }

    /// Waits for workers and sources that still use dropped tables.
    ///
    /// - Returns: why some of the topics are still needed, and the topics with the positions of sources that clean up.
    private func awaitRelease(of names: Set<String>, _ state: ControlState, _ log: any StoredLog)
        async throws(CoordinationError) -> (busy: [String: String], positions: Set<String>)
    {
        let end: ContinuousClock.Instant = .now + Self.timeout
        let running: Set<String> = Set(state.sourceGroups.map { PositionLog.topic(of: $0.id, in: log) })
        var open: [String] = try await context.once { () async throws(LogError) in try await log.topics() }.map(\.name)
            .filter { $0.hasPrefix(PositionLog.topicPrefix) && !running.contains($0) }
        while true {
            var busy: [String: String] = [:]
            for topic in exchange(&open, with: []) {
                let group: SourceGroup?
                do throws(ConnectorError) {
                    group = try await SourceStart.source(withPositionsIn: topic, log)
                } catch {
                    // Another statement may have deleted it.
                    guard try await identity(of: topic, log) == nil else {
                        throw CoordinationError(.log, error.message)
                    }
                    continue
                }
                guard let group else { continue }
                open.append(topic)
                for name in group.members.map(\.schema.topic) where names.contains(name) {
                    busy[name] =
                        "its dropped source has not yet cleaned up on its server, and `dataprism status` says why"
                }
            }
            let isInEffect: Bool =
                served.serving?.activeSince.keys.allSatisfy { control.state.catalog[$0] != nil } == true
            if isInEffect && busy.isEmpty || .now >= end {
                guard isInEffect else {
                    throw CoordinationError(
                        .notReady,
                        "dropped tables or views are still running; try again when their change has taken effect")
                }
                // An unfinished erasure will overwrite records by their offsets, so its topics must stay.
                for work in state.catalog.releases.erasures.compactMap(\.work) {
                    let former: [String] = state.topics[work.topic]?.tables.compactMap(\.schema.formerTopic) ?? []
                    let unread: [String] = work.unreadRecords?.keys.sorted() ?? []
                    for name in names.intersection(former + unread + [work.topic]) {
                        busy[name] = "an erasure in it is not finished"
                    }
                }
                return (busy, Set(open))
            }
            try await context.pause(.milliseconds(50))
        }
    }

    /// Returns the position topics that will belong to no source and no topic once the topics in `gone` are deleted.
    private func belongings(without gone: Set<String>, _ state: ControlState, _ log: any StoredLog)
        async throws(CoordinationError) -> Set<String>
    {
        let all: [String] = try await context.once { () async throws(LogError) in try await log.topics() }.map(\.name)
        let owners: [String] = all.filter { !gone.contains($0) } + state.sourceGroups.map(\.id)
        let prefixes: [String] = [PositionLog.topicPrefix, ConnectorWriter.positionTopic("")]
        return Set(all.filter { name in prefixes.contains { name.hasPrefix($0) } })
            .subtracting(owners.flatMap { Self.positions(of: $0, in: log) })
    }

    private nonisolated static func positions(of source: String, in log: any EventLog) -> [String] {
        [PositionLog.topic(of: source, in: log), log.ownTopic(ConnectorWriter.positionTopic(source))]
    }

    private func change(_ operation: CatalogOperation, after version: Int64) async throws(CoordinationError) {
        try await changes.ask(
            .change(ChangeRequest(after: version, operations: [operation], askedOf: membership.own?.incarnation)))
    }

    // MARK: Deleting

    /// Deletes the marked topics, and frees their names. Returns false if the log's file cannot shrink.
    private func finish() async throws(CoordinationError) -> Bool {
        guard let log: any StoredLog = context.stored else { return true }
        var hasShrunk: Bool = true
        while true {
            try await control.readOn()
            let names: [String] = control.state.catalog.deletedTopics.sorted()
            guard !names.isEmpty else { return hasShrunk }
            try await context.dropArchives(of: names) { name async throws(CoordinationError) in
                try await context.once { () async throws(LogError) in
                    try await log.confirmEnd(of: SystemTopic.control)
                }
                try await control.readOn()
                return control.state.catalog.deletedTopics.contains(name)
            }
            var identities: [String: String] = [:]
            for name in names { identities[name] = try await identity(of: name, log) }
            let writers: [String] = try await context.once { () async throws(LogError) in try await log.writers() }
            // A name that is still marked after this read cannot have been given to a new topic. So the identities
            // above are those of the old topics, and this node deletes only those, however long it is delayed.
            try await context.once { () async throws(LogError) in try await log.confirmEnd(of: SystemTopic.control) }
            try await control.readOn()
            let version: Int64 = control.state.catalogVersion
            let marked: Set<String> = control.state.catalog.deletedTopics.intersection(names)
            hasShrunk = try await context.once { [identities] () async throws(LogError) -> Bool in
                for (name, identity) in identities where marked.contains(name) {
                    try await log.deleteTopic(name, identity: identity)
                }
                try await log.forget(
                    writers: writers.filter { SourceStart.source(ofWriter: $0).map { marked.contains($0) } == true })
                return try await log.reclaimSpace()
            }
            do throws(CoordinationError) {
                if !marked.isEmpty { try await change(.topicsDeleted(marked.sorted()), after: version) }
            } catch {
                guard error.code == .conflict else { throw error }
            }
        }
    }

    private func identity(of topic: String, _ log: any StoredLog) async throws(CoordinationError) -> String? {
        try await context.once { () async throws(LogError) in try await log.identity(ofTopic: topic) }
    }

    /// Finishes the deletion of marked topics if the new relations need one of their names. That changes the catalog
    /// version, so the caller's change then fails with a conflict.
    func finish(before deployments: [Deployment]) async throws(CoordinationError) {
        let marked: Set<String> = control.state.catalog.deletedTopics
        guard !marked.isEmpty, let log: any StoredLog = context.stored else { return }
        let sources: [String] = deployments.compactMap(\.relation.schema).flatMap { table -> [String] in
            let member: SourceGroup.Member = SourceGroup.Member(
                schema: control.state.catalog.connected(table), partitionCount: 1, createdVersion: 0, createdTime: 0,
                orders: nil)
            return [table.topic] + context.connectors.groups(of: [member]).map(\.id)
        }
        let outside: Set<String> = UnreadTopics.kafkaTopics(
            of: deployments.map(\.relation), deployments.flatMap(\.graph.nodes))
        guard
            !marked.isDisjoint(with: sources + sources.flatMap { Self.positions(of: $0, in: log) })
                || !outside.isDisjoint(with: marked.compactMap { log.outsideName(of: $0) })
        else { return }
        _ = try await finish()
    }

    /// The job that finishes deletions which were interrupted, for example by a crash.
    var orders: [JobOrder] {
        control.state.catalog.deletedTopics.isEmpty
            ? []
            : [
                JobOrder(
                    "topic deletion", after: .seconds(2),
                    StatelessJob {
                        _ = try await self.finish()
                        return .after(.seconds(2))
                    })
            ]
    }
}

extension NodeRuntime {
    /// Deletes the named topics, or all topics that no table reads if `names` is nil. Their positions and idempotency
    /// keys are deleted too. Returns notices for the client.
    ///
    /// - Throws: `topicUnknown`, or `refused` if a named topic is in use. Nothing is deleted then.
    package func dropTopics(_ names: [String]?, ifExists: Bool) async throws(CoordinationError) -> [String] {
        try await deletion.drop(names, ifExists: ifExists)
    }
}

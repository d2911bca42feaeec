internal import Dataflow
internal import FoundationEssentials
package import Log

/// Starts one *task* of a source, which is one of the parallel readers that copy an external system into tables. Before
/// it reads, the task must make sure that no earlier process still appends for it, and that the stored read *positions*
/// fit the source's present definition. ``Connector`` calls ``run(_:)`` for the first start and after each failure.
///
/// A start opens the task's log writer, which *fences* the previous process (the log refuses its appends), and reads
/// the positions. Among them is the *plan*: the tables (the *group*) and the number of tasks for which they were
/// written. If these have changed, or a table was reset, the task carries out the steps that ``SplitMove`` decides on,
/// and writes a new plan. Only then does it run the connector's own code.
package struct SourceStart: Sendable {
    package let group: SourceGroup
    let schemas: LiveSchemas = LiveSchemas()
    let index: Int
    /// The version of the catalog that ``group`` was taken from.
    let version: Int64
    let connectors: ConnectorRegistry

    typealias Plan = SplitMove.Plan

    private static let planName: String = "plan"

    /// If `group` has no tables, the task only cleans up after the dropped ones.
    package init(_ group: SourceGroup, task index: Int, version: Int64, _ connectors: ConnectorRegistry) {
        (self.group, self.index, self.version, self.connectors) = (group, index, version, connectors)
    }

    /// Returns the source whose positions are in this topic, as its stored plan describes it. Returns nil if the plan
    /// lists no tables, so that nothing is left to clean up.
    package static func source(withPositionsIn topic: String, _ log: any EventLog) async throws(ConnectorError)
        -> SourceGroup?
    {
        let stored: PositionLog = PositionLog(topic: topic, log: log)
        try await stored.read()
        return try await plan(in: stored).flatMap { $0.group.members.isEmpty ? nil : $0.group }
    }

    func run(_ host: SourceHost) async throws(ConnectorError) {
        let stored: PositionLog = PositionLog(topic: PositionLog.topic(of: group.id, in: host.log), log: host.log)
        let tables: [FedTable] = try connectors.tables(of: group.members)
        let source: (any SplitSource)? = tables.isEmpty ? nil : try connectors.source(for: tables)
        if let source = source as? any ConnectorSource, try await needsNoPlan(stored, host.log) {
            let table: FedTable = tables[0]
            return try await Self.run(source, topic: table.schema.topic, partitionCount: table.partitionCount, host)
        }
        do throws(LogError) {
            try await host.log.createTopic(stored.partition.topic, TopicConfiguration(partitions: 1))
        } catch {
            throw ConnectorError(error)
        }
        try await stored.read()
        var backoff: Backoff = Backoff(first: .milliseconds(20), most: .milliseconds(500))
        while try await steps(from: Self.plan(in: stored)) == nil {
            try await ConnectorError.sleep(for: backoff.next())
            try await stored.read()
        }
        let writer: any LogWriter = try await writer(ofTask: index, host.log)
        try await catchUp(stored, writer)
        let token: String = try await move(from: Self.plan(in: stored), writer, stored, host)
        try await SourceTask.sumUp(stored, with: writer)
        guard let source else { return }
        let task: SourceTask = SourceTask(
            index: index, count: group.taskCount, token: token, tables: tables, writer: writer, stored: stored,
            host: host, schemas: schemas)
        host.meter.begin()
        try await task.perform { () async throws(ConnectorError) in try await source.run(task) }
    }

    /// Runs a source that has one task and one position.
    static func run(
        _ source: any ConnectorSource, topic: String, partitionCount: Int, _ host: SourceHost
    ) async throws(ConnectorError) {
        let meter: SourceMeter = host.meter
        let writer: ConnectorWriter = try await ConnectorWriter(
            log: host.log, topic: topic, partitionCount: partitionCount,
            appended: { meter.count([topic: SourceMeter.Count(records: $0, bytes: $1)]) }, noted: { meter.note($0) },
            reported: { meter.report($0) }, show: { meter.show($0.map { ($0, false) }, of: topic) }, pace: host.pace,
            progress: meter.progress, caughtUp: meter.noteCaughtUp)
        meter.begin()
        try await DedicatedThread().run { () async throws(ConnectorError) in try await source.run(writer) }
    }

    /// Whether the source runs without a stored plan. A source with one task keeps its single position in the older
    /// format until it is divided or reset.
    private func needsNoPlan(_ stored: PositionLog, _ log: any EventLog) async throws(ConnectorError) -> Bool {
        guard group.taskCount == 1, group.members.allSatisfy({ $0.orders?.resetAt == nil }) else { return false }
        guard SourceHistory(of: group.members[0].schema) == nil else { return false }
        do throws(LogError) {
            return try await !log.topics().contains { $0.name == stored.partition.topic }
        } catch {
            throw ConnectorError(error)
        }
    }

    /// The steps to take before reading. nil while the task must wait for task 0.
    private func steps(from plan: Plan?) throws(ConnectorError) -> [SplitMove.Step]? {
        switch SplitMove.decide(task: index, of: group, at: version, stored: plan) {
        case .wait: return nil
        case .giveUp: throw ConnectorError("the source has changed, and this node does not have its new definition yet")
        case .read(let steps): return steps
        }
    }

    /// Returns the id of the source to which the log writer `id` belongs. nil if the writer is not that of a source's
    /// task.
    package static func source(ofWriter id: String) -> String? {
        let parts: [Substring] = id.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count > 2, parts[0] == "_dataprism", ["connector", "task"].contains(parts[1]) else { return nil }
        return parts.dropFirst(parts[1] == "task" ? 3 : 2).joined(separator: ".")
    }

    private func writer(ofTask index: Int, _ log: any EventLog) async throws(ConnectorError) -> any LogWriter {
        let isFirstOfTopic: Bool = index == 0 && !group.id.contains(" ")
        do throws(LogError) {
            return try await log.openWriter(
                isFirstOfTopic
                    ? "_dataprism.connector." + group.id : log.ownTopic("_dataprism.task.\(index).\(group.id)"))
        } catch {
            throw ConnectorError(error)
        }
    }

    /// Reads all that fenced writers have appended.
    func catchUp(_ stored: PositionLog, _ writer: any LogWriter) async throws(ConnectorError) {
        try await append(PositionLog.barrier(), writer, stored)
    }

    private func append(_ records: RecordSet, _ writer: any LogWriter, _ stored: PositionLog)
        async throws(ConnectorError)
    {
        let result: AppendResult
        do throws(LogError) {
            result = try await writer.append(
                [PartitionAppend(partition: stored.partition, records: records)], idempotency: nil)
        } catch {
            throw ConnectorError(error)
        }
        try await stored.read(beyond: result.lastOffset(of: records))
    }

    // MARK: Plans

    static func plan(in stored: PositionLog) async throws(ConnectorError) -> Plan? {
        guard let bytes: [UInt8] = await stored.own(planName) else { return nil }
        do {
            var plan: Plan = try JSONDecoder().decode(Plan.self, from: Data(bytes))
            for name in await stored.ownNames.sorted() where name.hasPrefix(memberPrefix) {
                let member: Data = Data(await stored.own(name) ?? [])
                plan.group.members.append(try JSONDecoder().decode(SourceGroup.Member.self, from: member))
            }
            return plan
        } catch {
            throw ConnectorError("the source's plan cannot be read: \(error)", isFinal: true)
        }
    }

    /// The prefix of the plan's entries for its tables. Each table has its own entry, because a group may have
    /// hundreds.
    private static let memberPrefix: String = "table "

    private func write(
        _ plan: Plan, removing names: [String] = [], _ writer: any LogWriter, _ stored: PositionLog
    ) async throws(ConnectorError) {
        var entries: [String: [UInt8]?] = [:]
        for name in names + (await stored.ownNames.filter { $0.hasPrefix(Self.memberPrefix) }) {
            entries[PositionLog.ownPrefix + name] = .some(nil)
        }
        do {
            var head: Plan = plan
            head.group.members = []
            entries[PositionLog.ownPrefix + Self.planName] = Array(try JSONEncoder().encode(head))
            for member in plan.group.members {
                entries[PositionLog.ownPrefix + Self.memberPrefix + member.schema.topic] = Array(
                    try JSONEncoder().encode(member))
            }
        } catch {
            throw ConnectorError("the source's plan cannot be written: \(error)", isFinal: true)
        }
        try await append(PositionLog.records(entries), writer, stored)
    }

    /// Carries out the steps that ``SplitMove`` demands. Returns the ``SourceTask/token`` of the plan that is valid
    /// afterwards.
    private func move(
        from old: Plan?, _ writer: any LogWriter, _ stored: PositionLog, _ host: SourceHost
    ) async throws(ConnectorError) -> String {
        guard let steps: [SplitMove.Step] = try steps(from: old) else {
            throw ConnectorError("the source's tasks are changing")
        }
        let (former, formerCount): ([SourceGroup.Member], Int) = (old?.group.members ?? [], old?.group.taskCount ?? 1)
        let staying: [SourceGroup.Member] = group.members.filter { former.contains(where: $0.isSame) }
        let token: String =
            (staying.isEmpty ? nil : old?.token) ?? String(UInt64.random(in: 1 << 60 ... .max), radix: 16)
        func perform(
            _ members: [SourceGroup.Member], count: Int, _ token: String,
            _ step: @escaping @Sendable (SourceTask) async throws(ConnectorError) -> Void
        ) async throws(ConnectorError) {
            let task: SourceTask = SourceTask(
                index: 0, count: count, token: token, tables: try connectors.tables(of: members), writer: writer,
                stored: stored, host: host)
            try await task.perform { () async throws(ConnectorError) in try await step(task) }
            try await catchUp(stored, writer)
        }
        var unannounced: [String] = []
        for step in steps {
            switch step {
            case .revoke:
                guard var revoked: Plan = old else { continue }
                revoked.revokedAt = version
                try await write(revoked, writer, stored)
            case .fence(let others):
                for other in others { _ = try await self.writer(ofTask: other, host.log) }
                try await catchUp(stored, writer)
            case .join:
                guard let source = try source(of: former) as? any DividedSource else { continue }
                try await perform(former, count: formerCount, old?.token ?? token, source.join)
            case .drop(let place):
                let member: SourceGroup.Member = former[place]
                let source: any SplitSource = try source(of: former)
                let table: FedTable = try connectors.tables(of: [member])[0]
                unannounced.append(member.schema.topic)
                do throws(ConnectorError) {
                    try await perform(staying, count: formerCount, old?.token ?? token) {
                        task async throws(ConnectorError) in
                        try await source.drop(table, task)
                    }
                } catch {
                    // A server that is gone for good must not hold up tables that read from another one.
                    guard !Task.isCancelled, !error.isFenced, !group.members.isEmpty, !reads(fromServerOf: member)
                    else {
                        throw ConnectorError("after \"\(member.schema.name)\" was dropped: \(error.message)")
                    }
                    host.meter.note("what the dropped \"\(member.schema.name)\" had on its server stays: \(error)")
                }
            case .claim:
                let connector: [UInt8] = Array(group.members[0].schema.connector.utf8)
                if let earlier: [UInt8] = await stored.own(Self.connectorName), earlier != connector {
                    try await perform(group.members, count: 1, token) { task async throws(ConnectorError) in
                        try await task.removePositions()
                    }
                }
                try await append(
                    PositionLog.records([PositionLog.ownPrefix + Self.connectorName: connector]), writer, stored)
            case .reset(let place):
                let source: any SplitSource = try source(of: group.members)
                unannounced.append(group.members[place].schema.topic)
                try await perform(group.members, count: group.taskCount, token) { task async throws(ConnectorError) in
                    try await source.reset(task.tables[place], task)
                }
            case .divide:
                guard let source = try source(of: group.members) as? any DividedSource else { continue }
                try await perform(group.members, count: group.taskCount, token, source.divide)
            case .writePlan:
                let plan: Plan = .init(group: group, version: version, token: token)
                try await write(plan, removing: unannounced.map(SourceTask.announcement), writer, stored)
            }
        }
        return token
    }

    private func source(of members: [SourceGroup.Member]) throws(ConnectorError) -> any SplitSource {
        try connectors.source(for: connectors.tables(of: members))
    }

    /// The entry that names the connector that wrote the positions, which outlive a dropped table.
    private static let connectorName: String = "connector"

    private func reads(fromServerOf other: SourceGroup.Member) -> Bool {
        let keys: [String] = connectors.description(of: other.schema.connector)?.connection.compactMap(\.key) ?? []
        return group.members.contains { member in
            member.schema.connector == other.schema.connector
                && keys.allSatisfy { member.schema.options[$0] == other.schema.options[$0] }
        }
    }
}

extension AppendResult {
    /// The offset of the last record of the last of the appends, which had these records.
    func lastOffset(of records: RecordSet) -> Int64 {
        (runs.last?.last?.end ?? (firstOffsets.last ?? 0) + Int64(records.count)) - 1
    }
}

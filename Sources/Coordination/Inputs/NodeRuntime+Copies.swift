package import Actors
package import Dataflow
internal import Log
internal import Logging

// A source can mirror the tables of a database: it first copies their rows, and then follows their changes. Statements
// and background jobs need to wait for such a copy, and to follow the database's schema.
//
// This file answers their questions: how far a copy has got, at which position or Kafka offsets a source stands, which
// schema changes it has seen, and why it is kept stopped. It also says whether this node is the one to create sources
// for the database's new tables, and which sinks pass changes of columns on to their targets.

extension NodeRuntime {
    /// Whether an earlier source has left a position for this table's topic.
    package func hasPosition(of table: TableSchema) async throws(CoordinationError) -> Bool {
        let name: String = context.log.ownTopic(ConnectorWriter.positionTopic(table.topic))
        return try await context.once { () async throws(LogError) in
            guard try await context.log.topics().contains(where: { $0.name == name }) else { return false }
            return try await context.log.last(1, of: TopicPartition(name, 0)).last?.records.records.last?.value != nil
        }
    }

    /// Returns how far each of these tables has been copied into the log. Tables that are not copied are left out.
    package func copyStates(of tables: [RelationID]) async -> [RelationID: CopyState] {
        var found: [RelationID: CopyState] = [:]
        let own: [String: [TableSchema]] = Dictionary(
            grouping: tables.compactMap { control.state.catalog[$0]?.schema }.filter(connectors.copiesTables),
            by: \.topic)
        for group in own.isEmpty ? [] : control.state.sourceGroups
        where group.members.contains(where: { own[$0.schema.topic] != nil }) {
            // The schema of a group's member has the columns of all versions of its table.
            let fed: [TableSchema] = group.members.map(\.schema).filter { own[$0.topic] != nil }
            let states: [CopyState]? = await sourceTasks.copyStates(of: fed, in: group)
            for (index, member) in fed.enumerated() {
                for table in own[member.topic] ?? [] {
                    found[table.id] = states?[index] ?? CopyState(isComplete: false)
                }
            }
        }
        return found
    }

    /// The positions of a table's source. nil if they cannot be read.
    package func positions(of table: RelationID) async -> [String: [UInt8]]? {
        guard let group: SourceGroup = sourceGroup(of: table) else { return nil }
        do { return try await sourceTasks.positions(of: group) } catch { return nil }
    }

    /// Returns the schema changes that sources have seen in their systems, by topic. Sources whose positions cannot be
    /// read are left out.
    package func schemaChanges() async -> [String: [SchemaChange]] {
        var found: [String: [SchemaChange]] = [:]
        for group in control.state.sourceGroups where group.members.allSatisfy({ connectors.tellsChanges($0.schema) }) {
            do {
                let positions: [String: [UInt8]] = try await sourceTasks.positions(of: group)
                for topic in group.members.map(\.schema.topic) {
                    found[topic] = try [SchemaChange](of: topic, in: positions)
                }
            } catch { context.logger.debug("a source's positions were not read", metadata: ["error": "\(error)"]) }
        }
        return found
    }

    /// Whether this node creates the sources of new tables.
    package var followsTables: Bool { drives && served.isReady && !sourceTasks.holds.isDrill }

    /// Why a source stays stopped in a restored or copied log. nil if it does not.
    package func hold(of source: SourceGroup) -> String? { sourceTasks.hold(of: source) }

    /// Sets the status warnings that say why new tables have no sources.
    package func show(newTables problems: [String]) { sourceTasks.newTableProblems = problems }

    /// The sinks that alter their tables when their columns change.
    package var sinksThatFollowColumns: Set<RelationID> {
        Set(
            control.state.sinks.filter { isOn("follow_columns", $0.connector, $0.options) }.map(
                \.relation))
    }

    /// Whether the connector's connections have this option, and it is true.
    func isOn(_ option: String, _ connector: String, _ options: [String: String]) -> Bool {
        OptionValues("", options, connectors.description(of: connector)?.connection ?? []).isOn(option)
    }

    /// Returns when this node's queries see the records that these tables have now.
    package func awaitRecords(of tables: [RelationID]) async throws(CoordinationError) {
        let partitions: [TopicPartition] = tables.compactMap { control.state.catalog[$0]?.schema?.topic }
            .flatMap { control.state.topics[$0]?.partitions ?? [] }
        guard !partitions.isEmpty else { return }
        let ends: Frontier = Frontier(try await context.bounds(partitions).mapValues(\.end))
        let isOver: Bool = await watch(of: .epochs).wait {
            served.serving?.frontier.covers(ends) == true
                || tables.contains { control.state.catalog[$0] == nil || served.serving?.stale[$0] != nil }
        }
        guard isOver else { throw CoordinationError(.notReady, "queries do not see the copied rows yet") }
    }
}

extension NodeRuntime {
    /// The next offset that a source reads in each partition of its topic in Kafka. nil for other tables.
    package func offsets(of table: TableSchema) async throws -> [Int64]? {
        if let group: SourceGroup = sourceGroup(of: table.id) {
            return try await context.connectors.offsets(
                of: group, copies: sourceTasks.positions(of: group), in: context.log)
        }
        guard let topic: ControlState.Topic = control.state.topics[table.topic],
            let outside = topic.plan.origin.outside as? any ExpiringTopic
        else { return nil }
        if let stop: StoppedSource = generation.progress.stoppedSources[topic.frontierName], stop.isLost {
            throw CoordinationError(.refused, stop.message)
        }
        guard let frontier: Frontier = served.serving?.frontier else { throw served.catchingUp }
        return zip(outside.starts, topic.partitions).map { $0 + frontier[$1] }
    }
}

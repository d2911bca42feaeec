package import Dataflow
internal import Reading

/// The tables that one source fills from an external system. Most sources fill one table. But a source that follows a
/// database's change log fills many from one stream, and one transaction may span them. Such tables share the source's
/// *tasks* (its parallel readers) and *positions* (how far it has read), and one append may span them.
///
/// Groups are derived from the catalog. The extension below sorts tables into groups, and makes the connector's source
/// for a group.
package struct SourceGroup: Sendable, Equatable, Codable {
    /// The table's topic if it has a source of its own. Otherwise the connector's name, a blank and the group's name.
    package var id: String
    /// The tables, in the order of their topics.
    package var members: [Member]
    package var taskCount: Int

    package struct Member: Sendable, Equatable, Codable {
        /// The table's schema. Its options include those of its connection.
        package var schema: TableSchema
        package var partitionCount: Int
        /// The offset and the time of the record in the cluster's control log that created the first table on this
        /// topic.
        package var createdVersion: Int64
        package var createdTime: Int64
        package var orders: SinkOrders?

        package init(
            schema: TableSchema, partitionCount: Int, createdVersion: Int64, createdTime: Int64, orders: SinkOrders?
        ) {
            (self.schema, self.partitionCount, self.orders) = (schema, partitionCount, orders)
            (self.createdVersion, self.createdTime) = (createdVersion, createdTime)
        }

        /// Whether both stand for one table, or for two versions of it.
        func isSame(as other: Member) -> Bool {
            schema.topic == other.schema.topic && createdVersion == other.createdVersion
        }

        /// Whether the table was reset at this version of the catalog or later.
        func isReset(after version: Int64) -> Bool { orders?.resetAt.map { $0 >= version } == true }
    }

    package init(id: String, members: [Member], taskCount: Int) {
        (self.id, self.members, self.taskCount) = (id, members, taskCount)
    }

    /// Whether any table is paused. The tables share their positions, so that pauses all of them.
    package var isPaused: Bool { members.contains { $0.orders?.isPaused == true } }

    package var tables: [RelationID] { members.map(\.schema.id) }

    /// The name under which the cluster assigns a task to a node: the id of its table and, for all tasks but the first,
    /// a slash and the task's number. A source that several tables share uses its own id instead, so that it is not
    /// assigned anew when one of them gets another version.
    package func name(ofTask index: Int) -> String {
        let own: Member? = members.first { $0.schema.topic == id }
        return (own?.schema.id.rawValue ?? id) + (index == 0 ? "" : "/\(index)")
    }

    /// Whether this group's tasks can continue from positions that were written for the group `earlier`, at this
    /// version of the catalog.
    func goesOn(from earlier: SourceGroup, at version: Int64) -> Bool {
        taskCount == earlier.taskCount
            && members.elementsEqual(earlier.members) { $0.isSame(as: $1) && !$0.isReset(after: version) }
    }
}

extension ConnectorRegistry {
    /// Sorts tables with tasks into groups, in order of their ids.
    package func groups(of members: [SourceGroup.Member]) -> [SourceGroup] {
        var groups: [String: SourceGroup] = [:]
        for member in members.sorted(by: { $0.schema.topic < $1.schema.topic }) {
            let table: TableSchema = member.schema
            guard let kind: any ConnectorKind = kind(named: table.connector) else { continue }
            // No topic has a blank in its name.
            let id: String = kind.group(of: table).map { "\(table.connector) \($0)" } ?? table.topic
            var group: SourceGroup = groups.removeValue(forKey: id) ?? SourceGroup(id: id, members: [], taskCount: 1)
            group.members.append(member)
            group.taskCount = max(group.taskCount, taskCount(of: table))
            groups[id] = group
        }
        return groups.values.sorted { $0.id < $1.id }
    }

    /// How many tasks a table wants.
    package func taskCount(of table: TableSchema) -> Int {
        guard hasTask(table), kind(named: table.connector)?.spreadsTasks(of: table) == true else { return 1 }
        let standard: String? = description(of: table.connector)?.source?.options.first { $0.name == "tasks" }?.standard
        return max(1, (table.options["tasks"] ?? standard).flatMap { Int($0) } ?? 1)
    }

    func tables(of members: [SourceGroup.Member]) throws(ConnectorError) -> [FedTable] {
        try members.map { member throws(ConnectorError) in
            guard let source: ConnectorDescription.Source = description(of: member.schema.connector)?.source else {
                throw ConnectorError("the connector \"\(member.schema.connector)\" is not known", isFinal: true)
            }
            let context: SourceContext = SourceContext(
                options: OptionValues(member.schema, source), format: formats.format(of: member.schema),
                created: member.createdTime)
            return FedTable(schema: member.schema, context: context, partitionCount: member.partitionCount)
        }
    }

    func source(for tables: [FedTable]) throws(ConnectorError) -> any SplitSource {
        let source = try liveSource(for: tables)
        guard let history = SourceHistory(of: tables[0].schema), let live = source as? any DividedSource,
            let histories = kinds.historyLoader
        else { return source }
        return histories.source(loading: history, before: live, tables[0], self)
    }

    /// The source of these tables' live input, without the files of older records that it may have to load first.
    package func liveSource(for tables: [FedTable]) throws(ConnectorError) -> any SplitSource {
        guard let kind: any ConnectorKind = tables.first.flatMap({ kind(named: $0.schema.connector) }) else {
            throw ConnectorError("the source has no table", isFinal: true)
        }
        do throws(OptionError) {
            return try kind.source(for: tables)
        } catch {
            throw ConnectorError(error.description, isFinal: true)
        }
    }
}

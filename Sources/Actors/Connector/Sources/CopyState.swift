package import Dataflow
internal import Synchronization

// Support for sources that mirror the tables of a database, by first copying all rows and then following the changes.
// The file has four parts: how complete such a copy is; how the source stores the schema changes that it finds in the
// database, so that the cluster can react to them; how a running source gets a table's new columns without a restart;
// and the generated key of a table that has none.
//
// A source's *positions* are named values that it stores in the log with its records. The tables that one source fills
// are its *group*.

/// Says how complete the log's copy of an external system's table is.
package struct CopyState: Sendable {
    /// Whether the log has all rows, with all columns that are asked for.
    package var isComplete: Bool
    /// Whether the table gets no changes until a user has accepted a ``SchemaChange``.
    package var isStopped: Bool

    package init(isComplete: Bool, isStopped: Bool = false) {
        self.isComplete = isComplete
        self.isStopped = isStopped
    }
}

extension [SchemaChange] {
    /// Reads the schema changes that a source has stored among its positions for a topic's table.
    package init(of topic: String, in positions: [String: [UInt8]]) throws(ConnectorError) {
        self = try StoredJSON.value(positions[SchemaChange.positionName(topic)]) ?? []
    }
}

extension TaskBatch {
    /// Stores among the positions how the database's table differs from the Dataprism table with this topic. The node
    /// that reacts to schema changes reads them there.
    package mutating func set(_ changes: [SchemaChange], of topic: String) throws(ConnectorError) {
        set(SchemaChange.positionName(topic), to: changes.isEmpty ? nil : try StoredJSON.bytes(changes))
    }
}

/// The newest columns of a group's tables. A task that copies tables takes them while it runs, so that the group's
/// other tables do not pause.
final class LiveSchemas: Sendable {
    private let state: Mutex<(version: Int, byTopic: [String: TableSchema])> = Mutex((0, [:]))

    func set(_ schemas: [TableSchema]) {
        state.withLock { $0 = ($0.version + 1, Dictionary(schemas.map { ($0.topic, $0) }) { $1 }) }
    }

    /// Returns the schemas by topic, and updates `version`. The result is empty if nothing has changed since `version`.
    func take(after version: inout Int) -> [String: TableSchema] {
        let newest: (version: Int, byTopic: [String: TableSchema]) = state.withLock { $0 }
        return exchange(&version, with: newest.version) == newest.version ? [:] : newest.byTopic
    }
}

extension SourceStart {
    /// Gives the running task a later definition of its tables, in which only columns outside the key may differ.
    /// Returns false if more has changed, or if the connector copies no tables, so that the task must be restarted.
    package func adopt(_ later: SourceGroup) -> Bool {
        func rest(_ member: SourceGroup.Member) -> SourceGroup.Member {
            let table: TableSchema = member.schema
            var rest: SourceGroup.Member = member
            rest.schema = TableSchema(
                name: "", topic: table.topic, columns: table.primaryKey.map { table.columns[$0] }, format: table.format,
                connector: table.connector, options: table.options, rules: table.rules)
            return rest
        }
        guard let first: SourceGroup.Member = later.members.first, connectors.copiesTables(first.schema),
            later.members.map(rest) == group.members.map(rest)
        else { return false }
        schemas.set(later.members.map(\.schema))
        return true
    }
}

extension ConnectorRegistry {
    package func copiesTables(_ table: TableSchema) -> Bool {
        description(of: table.connector)?.source?.copiesTables == true
    }

    /// Whether its source keeps ``SchemaChange``s among its positions.
    package func tellsChanges(_ table: TableSchema) -> Bool { copiesTables(table) || table.connector == "iceberg" }
}

extension TableSchema {
    /// The key that a copy gives the rows of a table without one.
    package static let numberColumn: String = "_row"

    /// Whether the table's key is the generated ``numberColumn``.
    package var isNumbered: Bool {
        primaryKey.count == 1 && columns[primaryKey[0]].name == Self.numberColumn
            && columns[primaryKey[0]].type == .uuid
    }
}

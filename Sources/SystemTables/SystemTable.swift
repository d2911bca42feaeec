internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// A built-in, read-only table that describes the system itself, such as `pg_catalog.pg_class`,
/// `information_schema.tables` or `dataprism.views`. It stores nothing: it has a list of columns, and a closure that
/// makes the rows when a query reads the table. Every client may query it, so its rows must hold only what the client's
/// rights allow. This file also lists all such tables.
struct SystemTable: Sendable {
    /// Makes the rows. Columns that are not `needed` may be NULL.
    typealias Rows = @Sendable (SystemContext, _ needed: Set<Int>) async throws(SessionError) -> [[Datum]]

    let relation: SystemRelation
    let rows: Rows
    /// The OID that PostgreSQL has for it, if it is a table there.
    var oid: Int?

    /// All system tables. To add a table, put it into the list for its schema.
    static let all: [SystemTable] =
        ofRelations + ofTypes + ofServer + ofDefaults + empty + ofStandard + InternalSchema.tables

    static let byID: [RelationID: SystemTable] = Dictionary(uniqueKeysWithValues: all.map { ($0.relation.id, $0) })

    /// What the binder must know of all tables and functions.
    static let objects: SystemObjects = SystemObjects(
        relations: all.map(\.relation), functions: SystemFunction.all.map(\.signature))
}

extension SystemTable {
    /// `rows` gives a value of the column's type, or NULL, for each column.
    init(
        _ schema: String, _ name: String, _ columns: KeyValuePairs<String, DataType>,
        rows: @escaping @Sendable (SystemContext) async throws(SessionError) -> [[Datum]]
    ) {
        let columns: [ColumnSchema] = columns.map { ColumnSchema(name: $0.key, type: $0.value) }
        self.init(relation: SystemRelation(schema: schema, name: name, columns: columns)) {
            (context, _) async throws(SessionError) -> [[Datum]] in try await rows(context)
        }
    }
}

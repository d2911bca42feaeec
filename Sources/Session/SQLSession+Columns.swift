internal import Actors
internal import Coordination
internal import Dataflow
package import SQL

// Completes a `CREATE SOURCE` that names no columns, by asking the external system which columns its table or topic
// has. The statement is rewritten with these columns before it is bound.

extension SQLSession {
    /// Returns the statement with the source's columns, if it creates a source and names none. If the same statement
    /// has made a table that still exists, that table's columns are used, so that a pipeline file does not change by
    /// itself.
    package func withColumns(_ statement: ParsedStatement, _ catalog: Catalog) async throws(SessionError)
        -> ParsedStatement
    {
        guard statement.lacksColumns else { return statement }
        let connectors: ConnectorRegistry = backend.runtime.connectors
        let found: TableSchema? = try await compile(bytes: statement.text.utf8.count) { () throws(SQLError) in
            try statement.draft(catalog, connectors.descriptions)
        }
        guard let draft: TableSchema = found else { return statement }
        let declined = DeclinedColumns(draft)
        let text: String
        let existing: Relation? = await backend.catalog().0[named: draft.name]
        if let existing, statement.isCompleted(as: existing.statement) {
            text = existing.statement
        } else if existing != nil, statement.words(3).last == "if" {
            return statement
        } else if let existing, let old: TableSchema = existing.schema, existing.hasFoundColumns,
            connectors.copiesTables(old),
            [Connection.option, "table"].allSatisfy({ old.options[$0] != nil && old.options[$0] == draft.options[$0] })
        {
            // The source's columns follow the database automatically, and their defaults are the values of earlier
            // rows.
            text = statement.completed(
                with: existing.columns.filter { !declined.contains($0.name) },
                key: old.primaryKey.map { old.columns[$0].name }, of: draft)
        } else {
            // Asking the external system needs the same rights as creating the source.
            let caller: Caller = backend.caller
            let rights: Rights? = try await backend.caller.rights()
            try await caller.require(
                caller.reach(draft.connector, draft.options), rights, in: catalog, for: "create \(draft.name)")
            do throws(ConnectorError) {
                let found: FoundColumns = try await connectors.columns(for: draft)
                var columns: [ColumnSchema] = found.columns.filter { !declined.contains($0.name) }
                // Nodes of the previous Dataprism version know no upstream types, and take a column of addresses for
                // too narrow.
                for place in columns.indices
                where catalog.hasFormerNodes && columns[place].modifier?.isFoundInDatabases == true {
                    columns[place].modifier = nil
                }
                text = statement.completed(with: columns, key: found.key, of: draft)
            } catch {
                throw SessionError(
                    .execution, .invalidTableDefinition,
                    "the columns of \"\(draft.name)\" cannot be found: \(error.message)",
                    hint: "Name them in the statement, or see what is missing with dataprism connector check.")
            }
        }
        return try await compile(bytes: text.utf8.count) {
            [own = backend.sessions.features.statements] () throws(SQLError) in
            try statement.rewritten(as: text, own: own)
        }
    }
}

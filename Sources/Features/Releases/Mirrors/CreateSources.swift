internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `CREATE SOURCES`, with which a user mirrors many tables of an external database without writing a
/// `CREATE SOURCE` for each. It creates a source for each table whose name matches the patterns and that has no source
/// yet, in one transaction and with the client's rights. A table that cannot be read is left out, until the background
/// job ``NewTables`` finds that it has become readable.
struct CreateSources: CustomStatement {
    static let form: String =
        "CREATE SOURCES [IN SCHEMA name] FOR 'pattern', … [EXCEPT 'pattern', …] WITH (connection = '…')"
    let family: Family
    private var options: [OptionSyntax] = []

    init(_ parser: inout StatementParser) throws(Failure) { family = try Family(&parser, options: &options) }

    /// Returns a table schema with the options that each source will get, including those of the connection.
    private func draft(_ binder: StatementBinder) throws(Failure) -> TableSchema {
        for option in options where ["table", "topic", TableFamily.option.name].contains(option.name) {
            throw Failure(
                .syntaxError, "each source gets its own option \"\(option.name)\": leave it out", at: option.location)
        }
        var table: OptionSyntax = options[0]
        (table.name, table.value) = ("table", "tables")
        return try binder.draft(options + [table], connection: nil)
    }

    func draft(_ catalog: Catalog, _ connectors: [ConnectorDescription]) async throws(SessionError) -> TableSchema {
        do throws(SQLError) {
            return try await SQLCompiler.binding { () throws(Failure) in
                try draft(StatementBinder(for: catalog, connectors))
            }
        } catch { throw SessionError(error) }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let table: TableSchema = try draft(binder)
        let notice: String? = binder.connectors.first { $0.name == table.connector }?.source?.notice?(table)
        return .action("CREATE SOURCES", needs: [.logIn]) { [catalog = binder.catalog] context in
            var notes: [String] = []
            let (new, listed) = try await context.releaser.newTables(of: self, catalog, besides: [], notes: &notes)
            if new.isEmpty, notes.count == listed.count, let first: String = notes.first {
                throw SessionError(.execution, .invalidTableDefinition, "no sources were created: \(first)")
            }
            try await context.sessions.run(new, as: context.caller.client)
            if let notice { notes.append(notice) }
            let limit: String =
                family.options["cursor"] == nil ? "" : ". Later tables get no source by themselves"
            return StatementResult(
                .session("CREATE SOURCES"),
                notice: (["\(new.count) of \(listed.count) tables are new" + limit] + notes).joined(separator: "; "))
        }
    }
}

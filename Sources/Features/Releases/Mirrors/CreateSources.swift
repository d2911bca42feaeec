internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Creates a source for each table of a database that has none yet. It runs their statements in one transaction, as
/// its client.
struct CreateSources: OwnStatement {
    static let form: String =
        "CREATE SOURCES [IN SCHEMA name] FOR 'pattern', … [EXCEPT 'pattern', …] WITH (connection = '…')"
    private let family: Family
    private var options: [OptionSyntax] = []

    init(_ parser: inout StatementParser) throws(Failure) { family = try Family(&parser, options: &options) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        for option in options where ["table", "topic", TableFamily.option.name].contains(option.name) {
            throw Failure(
                .syntaxError, "each source gets its own option \"\(option.name)\": leave it out", at: option.location)
        }
        var table: OptionSyntax = options[0]
        (table.name, table.value) = ("table", "tables")
        let (draft, catalog): (TableSchema, Catalog) = (
            try binder.draft(options + [table], connection: nil), binder.catalog
        )
        return .action("CREATE SOURCES", needs: [.logIn]) { context in
            try await context.caller.require(
                context.caller.reach(draft.connector, draft.options), context.rights, in: catalog, for: "create sources"
            )
            let listed: [ListedTable]
            do throws(ConnectorError) {
                listed = try await context.services.connectors.tables(
                    like: family.patterns, except: family.except, for: draft)
            } catch {
                throw SessionError(.execution, .invalidTableDefinition, "no sources were created: \(error.message)")
            }
            let new: [ListedTable] = family.unread(listed, in: family.schema, catalog)
            try await context.sessions.run(
                new.map { try family.source(for: $0, in: family.schema) }, as: context.caller.client)
            let limit: String =
                family.options["cursor"] == nil ? "" : ". Later tables get no source by themselves"
            return StatementResult(
                .session("CREATE SOURCES"), notice: "\(new.count) of \(listed.count) tables are new" + limit)
        }
    }
}

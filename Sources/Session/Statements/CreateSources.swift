internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

/// Creates a source for each table of a database that has none yet. It runs their statements in one transaction, as
/// its client.
struct CreateSources: OwnStatement {
    static let form: String =
        "CREATE SOURCES [IN SCHEMA name] FOR 'pattern', … [EXCEPT 'pattern', …] WITH (connection = '…')"
    private let schema: String
    private var patterns: [String] = []
    private var others: [String] = []
    private let options: [OptionSyntax]

    init(_ parser: inout StatementParser) throws(Failure) {
        schema = parser.take("IN SCHEMA") ? try parser.identifier() : "public"
        try parser.expect("FOR")
        repeat { patterns.append(try parser.string()) } while parser.take(",")
        if parser.take("EXCEPT") { repeat { others.append(try parser.string()) } while parser.take(",") }
        try parser.expect("WITH")
        options = try parser.options()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        for option in options where ["table", "topic"].contains(option.name) {
            throw Failure(
                .syntaxError, "each source gets its own option \"\(option.name)\": leave it out", at: option.location)
        }
        guard var table: OptionSyntax = options.first(where: { $0.name == Connection.option }) else {
            throw Failure(.syntaxError, "CREATE SOURCES needs the option \"\(Connection.option)\"")
        }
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
                listed = try await context.coordinator.connectors.tables(like: patterns, except: others, for: draft)
            } catch {
                throw SessionError(.execution, .invalidTableDefinition, "no sources were created: \(error.message)")
            }
            let read: Set<String> = Set(
                catalog.ordered.filter {
                    $0.standby == nil && $0.schemaName == schema
                        && $0.schema?.options[Connection.option] == draft.options[Connection.option]
                }.compactMap { $0.schema?.options["table"] })
            let new: [ListedTable] = listed.filter { read.isDisjoint(with: $0.spellings) }
            let session: SQLSession = context.sessions.open(SessionSettings(), for: context.caller.client)
            do throws(SessionError) {
                for text in ["BEGIN"] + new.map(statement) + ["COMMIT"] { try await session.execute(text) }
            } catch {
                try await session.execute("ROLLBACK")
                throw error
            }
            return StatementResult(.session("CREATE SOURCES"), notice: "\(new.count) of \(listed.count) tables are new")
        }
    }

    private func statement(for table: ListedTable) -> String {
        let pairs: [(String, String)] = options.map { ($0.name, $0.value) } + [("table", table.spellings[0])]
        let list: [String] = pairs.map { "\($0) = \(SQLText.literal($1))" }
        return
            "CREATE SOURCE \(SQLText.identifier(schema)).\(SQLText.identifier(table.name)) WITH (\(list.joined(separator: ", ")))"
    }
}

internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `SHOW CHANGES`, which lists who created, changed, renamed or dropped tables, views and other objects,
/// newest first, with the SQL before and after. Unlike a query of the system table `dataprism.changes`, it reads no
/// more of that history than it needs.
struct ShowChanges: CustomStatement {
    static let form: String = "SHOW CHANGES [OF name] [AT change] [LIMIT n]"
    private let name: String?
    private let change: Int64?
    private let limit: Int?

    init(_ parser: inout StatementParser) throws(Failure) {
        let named: NameSyntax? = parser.take("OF") ? try parser.name(allowsKeywords: true) : nil
        name = named.map { Namespace.fullName($0.name, in: $0.qualifier ?? Namespace.standard) }
        change = parser.take("AT") ? try parser.integer(in: 1...(.max)) : nil
        limit = parser.take("LIMIT") ? Int(try parser.integer(in: 1...Int64(History.linesMax))) : nil
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if name == nil, change == nil, limit == nil, binder.catalog.names.contains("changes") {
            return try binder.show("changes")
        }
        let fields: [Field<HistoryLine>] = HistoryLine.fields
        var action = Action(name: "SHOW CHANGES", needs: [.logIn], isReadOnly: true) { context in
            try await context.services.readControlLog()
            let lines: [HistoryLine] = try await History(context.sessions, context.rights).lines(
                of: name, at: change, atMost: limit ?? (change == nil ? 100 : History.linesMax))
            let rows: [[Datum]] = lines.map { line in fields.map { $0.value(line) ?? .null } }
            return StatementResult(.rows(Rows(fields.map(\.column), rows), of: .show))
        }
        action.columns = fields.map(\.column)
        return .action(action)
    }
}

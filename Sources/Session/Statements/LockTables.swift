internal import Coordination
internal import Dataflow
internal import SQL

/// The statement `LOCK TABLE`. A mode that keeps writers out takes the tables' locks. The weaker modes do nothing,
/// because readers take no locks.
struct LockTables: CustomStatement {
    static let form: String = "LOCK [TABLE] names [IN mode MODE] [NOWAIT]"
    private static let weakModes: [String] = ["ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE"]
    private static let strongModes: [String] = ["SHARE ROW EXCLUSIVE", "SHARE", "EXCLUSIVE", "ACCESS EXCLUSIVE"]

    private var names: [NameSyntax] = []
    private var isStrong: Bool = true
    private let waits: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("TABLE")
        repeat {
            _ = parser.take("ONLY")
            names.append(try parser.name())
            _ = parser.take("*")
        } while parser.take(",")
        if parser.take("IN") {
            guard let mode: String = (Self.weakModes + Self.strongModes).first(where: { parser.sees($0) }) else {
                throw parser.unexpected()
            }
            try parser.expect(mode + " MODE")
            isStrong = Self.strongModes.contains(mode)
        }
        waits = !parser.take("NOWAIT")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var (tables, needs): ([TableSchema], [Demand]) = ([], [])
        for name in names {
            guard isStrong else {
                _ = try binder.readable(name)
                continue
            }
            let relation: Relation = try binder.relation(name, "table", where: { $0.schema != nil })
            if let table: TableSchema = relation.schema { tables.append(table) }
            needs.append(.anyChange(relation.id))
        }
        let tag: String = "LOCK TABLE"
        var action: Action = Action(
            name: tag, needs: needs, isReadOnly: true, body: { _ in StatementResult(.session(tag)) })
        action.onSession = { [tables, waits] (session) async throws(SessionError) in
            let open: Transaction = try session.block(for: tag)
            for table in tables {
                try session.refuseIfReadOnly(tag, in: open)
                try await session.takeLock(on: table, in: open, waits: waits, readsRows: false)
            }
        }
        return .action(action)
    }
}

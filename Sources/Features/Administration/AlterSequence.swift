internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER SEQUENCE`, which restarts a sequence or says which column owns it.
struct AlterSequence: CustomStatement {
    static let form: String = "ALTER SEQUENCE [IF EXISTS] name {RESTART [WITH n] | OWNED BY column}"

    private let ifExists: Bool
    private let name: NameSyntax
    /// Whether OWNED BY names a column, or nil if the statement is a RESTART.
    private var isOwned: Bool?
    private var start: Int64?

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        if parser.take("OWNED BY") {
            isOwned = try parser.sequenceOwner()
        } else {
            try parser.expect("RESTART")
            if parser.take("WITH") || !parser.isAtEnd { start = try parser.integer(in: 0...Int64.max) }
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let tag: String = "ALTER SEQUENCE"
        guard let (relation, column) = binder.catalog.numberedColumn(name) else {
            let missing: String = "sequence \"\(name.text)\" does not exist"
            if ifExists { return .nothing(notice: missing + ", skipping") }
            throw Failure(.undefinedTable, missing, at: name.location)
        }
        if let isOwned {
            guard relation.isSequence else {
                throw .unsupported("changing the owner of a column's own sequence", at: name.location)
            }
            let statement: String = relation.sequenceStatement + (isOwned ? Relation.Kind.ownedMark : "")
            // A relation's stored statement changes only with its name. So the sequence is renamed, and then renamed
            // back.
            return .change(
                [relation.id.rawValue, relation.name].map { .bind(relation.id, name: $0, statement: statement) },
                tag: tag)
        }
        let first: Int64 = start ?? relation.columns[column].identity?.start ?? 1
        // Like setval, RESTART may run in a transaction, and a rollback does not undo it.
        var action: Action = Action(
            name: tag, needs: [.change(relation.id, .update)], isReadOnly: true,
            body: { _ in StatementResult(.session(tag)) })
        action.onSession = { (session) async throws(SessionError) in
            try await session.setNumber(of: column, in: relation, to: first, isUsed: false)
        }
        return .action(action)
    }
}

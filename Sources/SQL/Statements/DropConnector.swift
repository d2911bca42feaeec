// The statements DROP SOURCE and DROP SINK. PostgreSQL's grammar lacks them, so they are parsed here, and are then
// bound like any other DROP.

struct DropSource: CustomStatement {
    static let form = "DROP SOURCE [IF EXISTS] name, … [CASCADE]"
    private let drop: DropSyntax

    init(_ parser: inout StatementParser) throws(Failure) { drop = try DropSyntax(.source, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try binder.drop(drop) }
}

struct DropSink: CustomStatement {
    static let form = "DROP SINK [IF EXISTS] name, …"
    private let drop: DropSyntax

    init(_ parser: inout StatementParser) throws(Failure) { drop = try DropSyntax(.sink, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try binder.drop(drop) }
}

extension DropSyntax {
    init(_ kind: Kind, _ parser: inout StatementParser) throws(Failure) {
        self.init(kind: kind, names: [], ifExists: parser.take("IF EXISTS"), cascade: false)
        repeat { names.append(try parser.name()) } while parser.take(",")
        cascade = !parser.take("RESTRICT") && parser.take("CASCADE")
    }
}

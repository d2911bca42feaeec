/// A statement that changes rows, as written.
enum WriteSyntax: Sendable {
    case insert(InsertSyntax)
    case update(TargetSyntax, [AssignmentSyntax])
    case delete(TargetSyntax)
    case truncate([NameSyntax], restartsNumbers: Bool)
    /// CREATE TABLE AS. The table has no columns yet.
    case create(CreateTableSyntax, columns: [String], QuerySyntax, hasData: Bool)
    /// What `COPY … FROM` does with the rows that a protocol has read.
    case copy(NameSyntax, columns: [String])
}

/// The table of an INSERT, UPDATE or DELETE, and the clauses that they share with a query.
struct TargetSyntax: Sendable {
    var name: NameSyntax
    var alias: AliasSyntax?
    var with: [CommonTableSyntax]
    var recursive: Int?
    /// Its items are those of RETURNING. Its FROM lacks the table.
    var clauses: SelectSyntax
}

struct InsertSyntax: Sendable {
    enum Overriding { case nothing, systemValue, userValue }

    var target: TargetSyntax
    var columns: [(name: String, location: Int)]
    /// nil for DEFAULT VALUES.
    var source: QuerySyntax?
    var overriding: Overriding
    var conflict: ConflictSyntax?
}

struct AssignmentSyntax: Sendable {
    var column: String
    var value: ExpressionSyntax
    var location: Int
}

/// ON CONFLICT.
struct ConflictSyntax: Sendable {
    var columns: [String] = []
    var constraint: String?
    /// Empty for DO NOTHING.
    var assignments: [AssignmentSyntax]
    var condition: ExpressionSyntax?
    var location: Int
}

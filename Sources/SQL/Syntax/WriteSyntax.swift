/// The syntax tree of a statement that changes rows, such as INSERT, UPDATE, DELETE or MERGE. No name in it is resolved
/// yet: `WriteBinder` does that.
indirect enum WriteSyntax: Sendable {
    case insert(InsertSyntax)
    case update(TargetSyntax, [AssignmentSyntax])
    case delete(TargetSyntax)
    case truncate([NameSyntax], restartsNumbers: Bool, cascades: Bool)
    case merge(MergeSyntax)
    /// A query with writes in its WITH.
    case query(QuerySyntax)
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
    /// The statement's clauses in the form of a SELECT. Its items are those of RETURNING, and its FROM lacks the target
    /// table.
    var clauses: SelectSyntax
}

struct InsertSyntax: Sendable {
    enum Overriding { case nothing, systemValue, userValue }

    var target: TargetSyntax
    var columns: [(name: String, location: Int)]
    /// The query that gives the rows, or nil for DEFAULT VALUES.
    var source: QuerySyntax?
    var overriding: Overriding
    var conflict: ConflictSyntax?
}

struct AssignmentSyntax: Sendable {
    var column: String
    var value: ExpressionSyntax
    var location: Int
}

/// The clause ON CONFLICT, as written.
struct ConflictSyntax: Sendable {
    /// The columns or expressions of a unique key, and its WHERE.
    var parts: [ExpressionSyntax] = []
    var predicate: ExpressionSyntax?
    var constraint: String?
    /// The assignments of DO UPDATE. The list is empty for DO NOTHING.
    var assignments: [AssignmentSyntax]
    var condition: ExpressionSyntax?
    var location: Int
}

struct MergeSyntax: Sendable {
    enum Action: Sendable {
        case update([AssignmentSyntax])
        case delete
        case insert(InsertSyntax, values: [ExpressionSyntax])
        case nothing
    }

    var target: TargetSyntax
    var source: FromSyntax
    var condition: ExpressionSyntax
    var clauses: [(isMatched: Bool, condition: ExpressionSyntax?, action: Action)] = []
}

extension WriteSyntax {
    /// The statement with other tables in its WITH.
    func changingTables(_ change: (inout [CommonTableSyntax], _ recursive: inout Int?) throws(Failure) -> Void)
        throws(Failure) -> WriteSyntax
    {
        switch self {
        case .insert(var insert):
            try change(&insert.target.with, &insert.target.recursive)
            return .insert(insert)
        case .update(var target, let assignments):
            try change(&target.with, &target.recursive)
            return .update(target, assignments)
        case .delete(var target):
            try change(&target.with, &target.recursive)
            return .delete(target)
        case .query(var query):
            try change(&query.with, &query.recursive)
            return .query(query)
        case .merge, .truncate, .create, .copy: return self
        }
    }
}

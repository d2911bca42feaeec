internal import Dataflow

/// The syntax tree of a supported SQL statement, as the parser has read it. No name in it is resolved yet:
/// ``StatementBinder`` does that. The rest of the file has the tree's nodes for CREATE TABLE, CREATE VIEW, DROP and
/// queries. A `location` is a byte offset into the statement's text, for error messages.
indirect enum StatementSyntax: Sendable {
    case createTable(CreateTableSyntax)
    case createView(CreateViewSyntax)
    case drop(DropSyntax)
    case write(WriteSyntax)
    case query(QuerySyntax)
    case explain(StatementSyntax, ExplainOptions)
    case show(name: String, location: Int)
    case session(SessionCommand)
    case own(any CustomStatement)
}

/// The name of a relation. Its qualifier is a schema, or in `orders.dead` another relation.
package struct NameSyntax: Sendable {
    package var qualifier: String?
    package var name: String
    package var location: Int

    /// For messages. With a qualifier, it is also the relation's full name. `catalog[name]` finds the relation.
    package var text: String { qualifier.map { $0 == "public" ? name : "\($0).\(name)" } ?? name }
}

package struct OptionSyntax: Sendable {
    package var name: String
    package var value: String
    package var location: Int
}

package struct CreateTableSyntax: Sendable {
    var name: NameSyntax
    package var ifNotExists = false
    var columns: [ColumnSyntax] = []
    var primaryKey: [(name: String, location: Int)] = []
    /// The table's constraints, including the primary key.
    var constraints: [ConstraintSyntax] = []
    var isUnlogged: Bool = false
    var hasNullKeys: Bool = false
    var likes: [LikeSyntax] = []
    var onCommit: Temporary.Ending?
    /// The topic (the table's part of the log) that the table got when this statement was bound before. The statement's
    /// transaction may already have rows for that topic.
    var formerTopic: String?
    package var options: [OptionSyntax] = []
}

struct ColumnSyntax: Sendable {
    var name: String
    var type: TypeSyntax
    var isNotNull: Bool
    var defaultValue: ExpressionSyntax?
    var identity: ColumnSchema.Identity?
    var generated: ExpressionSyntax?
    var location: Int
}

struct CreateViewSyntax: Sendable {
    var name: NameSyntax
    var ifNotExists: Bool
    var columns: [String]
    var query: QuerySyntax
    var isMaterialized: Bool
    var options: [OptionSyntax] = []
    /// The location of `EMIT ON WINDOW CLOSE`. nil without that clause.
    var emitsOnClose: Int?
    /// False for `WITH NO DATA`.
    var waitsForRows: Bool = true
    /// `OR REPLACE`.
    var replaces: Bool = false
    /// Whether it also gets the rows that expectations keep from other readers.
    var seesAllRows: Bool = false
}

struct DropSyntax: Sendable {
    /// The kind of relation that the statement names.
    enum Kind: String {
        case table, source, sink, view, expectation, alert, sequence, type, materializedView = "materialized view"

        var definition: DefinitionKind {
            switch self {
            case .table, .source: .table
            case .sink: .sink
            case .view: .view
            case .materializedView: .materializedView
            case .expectation: .expectation
            case .alert: .alert
            case .sequence: .sequence
            case .type: .type
            }
        }
    }

    var kind: Kind
    var names: [NameSyntax]
    var ifExists: Bool
    var cascade: Bool
}

/// A query with the clauses that apply to all of it.
package struct QuerySyntax: Sendable {
    var with: [CommonTableSyntax]
    /// The location of `WITH RECURSIVE`. The tables of such a WITH may refer to themselves.
    var recursive: Int?
    var body: Body
    var orderBy: [SortSyntax]
    var limit: ExpressionSyntax?
    var offset: ExpressionSyntax?
    /// `FETCH FIRST … ROWS WITH TIES`.
    var hasTies = false
    /// FOR UPDATE or FOR SHARE. The clause locks rows of all tables unless OF names some, and waits unless NOWAIT
    /// follows.
    var locking: (isOfAll: Bool, waits: Bool)?

    indirect enum Body: Sendable {
        case select(SelectSyntax)
        case values([[ExpressionSyntax]])
        /// Two or more queries that are combined from left to right.
        case set(SetOperation, isAll: Bool, [QuerySyntax])
    }
}

extension QuerySyntax {
    /// `SELECT * FROM relation WHERE condition`.
    package init(_ relation: NameSyntax, where condition: ExpressionSyntax?) {
        let all = ExpressionSyntax(kind: .star(qualifier: nil), location: -1)
        let select = SelectSyntax(
            isDistinct: false, items: [(all, nil)], from: [.relation(relation, nil)], condition: condition, groupBy: [])
        self.init(with: [], body: .select(select), orderBy: [])
    }
}

enum SetOperation: String { case union = "UNION", intersect = "INTERSECT", except = "EXCEPT" }

struct CommonTableSyntax: Sendable {
    var name: String
    var columns: [String]
    var query: QuerySyntax
    var location: Int
    /// The statement whose RETURNING gives the rows. The query is empty then.
    var write: WriteSyntax?
    var trails: [TrailSyntax] = []
}

struct SelectSyntax: Sendable {
    var isDistinct: Bool
    /// `DISTINCT ON (…)`. nil without ON.
    var distinctOn: [ExpressionSyntax]?
    var items: [(expression: ExpressionSyntax, alias: String?)]
    var from: [FromSyntax]
    var condition: ExpressionSyntax?
    var groupBy: [ExpressionSyntax]
    /// The sets of GROUPING SETS, CUBE and ROLLUP, as indices into `groupBy`. nil for one set with everything.
    var groupingSets: [[Int]]?
    /// `GROUP BY DISTINCT`: equal sets count once.
    var areSetsDistinct = false
    var having: ExpressionSyntax?
    var windows: [(name: String, window: WindowSyntax)] = []

    /// The condition of QUALIFY, which ``ForeignClauses`` passes through PostgreSQL's parser disguised as a window. A
    /// well-formed clause has exactly one expression.
    var qualify: [ExpressionSyntax]? { windows.first { $0.name == ForeignClauses.mark }?.window.partitionBy }
}

/// An element of FROM.
indirect enum FromSyntax: Sendable {
    case relation(NameSyntax, AliasSyntax?)
    case subquery(QuerySyntax, AliasSyntax?, isLateral: Bool)
    case function(TableFunctionSyntax, AliasSyntax?, location: Int)
    case join(FromSyntax, FromSyntax, JoinKind, JoinCondition, AliasSyntax?)
    case asOf(AsOfSyntax, AliasSyntax?)
    case pattern(FromSyntax, PatternSyntax, AliasSyntax?)
    case sample(FromSyntax, percent: ExpressionSyntax, seed: ExpressionSyntax?)
    /// Rows that the session supplies under this id. After these columns, each row has its position. Only the binder
    /// makes this case.
    case rows(RelationID, [Scope.Column])

    /// Where it begins. −1 if unknown.
    var location: Int {
        switch self {
        case .relation(let name, _): name.location
        case .subquery, .rows: -1
        case .sample(let table, _, _), .pattern(let table, _, _): table.location
        case .function(_, _, let location): location
        case .join(let left, _, _, _, _): left.location
        case .asOf(let join, _): join.left.location
        }
    }

    enum JoinKind { case inner, left, right, full }

    enum JoinCondition {
        case cross
        case on(ExpressionSyntax)
        case using([String])
        case natural
    }
}

/// One function in FROM, or several in ROWS FROM.
struct TableFunctionSyntax: Sendable {
    var calls: [CallSyntax]
    var hasOrdinality: Bool
    /// `AS t(a integer, b text)`: the columns of a function that returns records.
    var definition: [ColumnSyntax] = []
}

struct AliasSyntax: Sendable {
    var name: String
    var columns: [String]
}

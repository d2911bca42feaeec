package import Dataflow

/// The compiled form of a statement that changes rows: how the rows are found or computed, and which tables they go to.
/// ``WriteBinder`` makes it, and the session runs it. It holds no value that depends on when it runs, so a prepared
/// statement can run the same plan many times.
package struct WritePlan: Sendable {
    package enum Verb: String, Sendable {
        case insert = "INSERT", update = "UPDATE", delete = "DELETE", truncate = "TRUNCATE TABLE", copy = "COPY"
        case create = "CREATE TABLE AS"
    }

    /// Marks a statement whose reply to the client differs from the usual one for its `verb`.
    package enum Form: Sendable {
        /// MERGE and a query have no targets, and write only in their steps. A query's rows are those of
        /// ``WritePlan/returning``.
        case merge, query
        /// ALTER TABLE copies a table into a new one.
        case alter
    }

    package struct Query: Sendable {
        package var plan: QueryPlan
        /// The relations that the query scans, except for ``WritePlan/given``.
        package var relations: [RelationID]
    }

    /// Where rows come from, and how they become rows of the table.
    package struct Rewrite: Sendable {
        /// For an UPDATE or DELETE, its columns begin with those of the old row. nil for ``values``, and for COPY.
        package var query: Query?
        /// The rows to write, if there is no query.
        package var values: [[Expression]] = []
        /// For each column of the table, its value for a row of the source.
        package var row: [Expression] = []
        /// The columns that the records have.
        package var written: [Int] = []
        /// The columns to which the statement assigns a value.
        package var assigned: [Int] = []
        /// The columns in which NULL stands for the next number.
        package var numbered: [Int] = []
        /// The source's columns that RETURNING gets after the new row.
        package var carried: Range<Int> = 0..<0
        /// Whether an old row may get another key.
        package var movesKey: Bool = false
        /// Whether the offset of the old row's record comes behind what is carried, in a table with a key.
        package var readsOffset: Bool = false
        /// The policies that new rows must meet, and those that old ones must if ``query`` does not leave them out.
        /// Each is given rows, and answers with the places of those that pass.
        package var newRowTest: Query?
        package var oldRowTest: Query?

        fileprivate var queries: [Query?] { [query, newRowTest, oldRowTest] }
    }

    /// What an INSERT does with a row whose key is there already.
    package enum Conflict: Sendable {
        case nothing
        /// ON CONFLICT DO UPDATE. Its query is given the old row, the new row and the new row's position, and passes
        /// that position on.
        case update(Rewrite)
    }

    /// The name under which the plan's queries scan rows that the session supplies at run time, such as the written
    /// rows for RETURNING.
    package static let given: RelationID = "_dataprism.given"

    package let verb: Verb
    /// The tables that the statement writes. Only TRUNCATE has several or none.
    package var targets: [WriteTarget]
    /// nil if no rows are written.
    package var rewrite: Rewrite?
    /// nil without ON CONFLICT.
    package var conflict: Conflict?
    /// The keys in which ON CONFLICT looks for a row. Empty if that is only the primary key.
    package var arbiters: [TableKey] = []
    /// The query of RETURNING. It is given the written rows, the carried columns, and the place of each row.
    package var returning: Query?
    /// The changes of the catalog that come first, for CREATE TABLE AS, or for TRUNCATE of tables without a key.
    package var operations: [CatalogOperation] = []
    package var restartsNumbers: Bool = false
    /// For COPY, the columns that its rows must have.
    package var input: [ColumnSchema] = []
    /// Whether policies allow the statement only some rows. It then tests each row, and replaces none that it has not
    /// seen.
    package var isUnderPolicies: Bool = false

    /// The parts that run before this one. All parts of a statement see the tables as they were at its beginning.
    package var steps: [WritePlan] = []
    package var form: Form?

    /// What later parts scan for the rows of a step.
    package static func rows(ofStep place: Int) -> RelationID { RelationID("_dataprism.step\(place)") }

    package var queries: [Query] {
        var all: [Query?] = (rewrite?.queries ?? []) + [returning]
        if case .update(let update) = conflict { all += update.queries }
        return all.compactMap { $0 } + steps.flatMap(\.queries)
    }

    /// The columns of RETURNING.
    package var columns: [ColumnSchema]? { returning?.plan.columns }

    /// The plan with other expressions and queries, as when values are filled in.
    package func mapping(expressions: (Expression) -> Expression, plans: (QueryPlan) -> QueryPlan) -> WritePlan {
        func mapped(_ query: Query) -> Query { Query(plan: plans(query.plan), relations: query.relations) }
        func mapped(_ given: Rewrite) -> Rewrite {
            var rewrite: Rewrite = given
            rewrite.query = given.query.map(mapped)
            rewrite.newRowTest = given.newRowTest.map(mapped)
            rewrite.oldRowTest = given.oldRowTest.map(mapped)
            (rewrite.values, rewrite.row) = (given.values.map { $0.map(expressions) }, given.row.map(expressions))
            return rewrite
        }
        var plan: WritePlan = self
        (plan.rewrite, plan.returning) = (rewrite.map(mapped), returning.map(mapped))
        if case .update(let update) = conflict { plan.conflict = .update(mapped(update)) }
        plan.steps = steps.map { $0.mapping(expressions: expressions, plans: plans) }
        return plan
    }
}

/// A table that a statement changes.
package struct WriteTarget: Sendable {
    package let relation: Relation
    package let schema: TableSchema
    /// The table's CHECK constraints, in the order of their names.
    package let checks: [(name: String, condition: Expression)]
    /// All tables of its topic, beginning with this one.
    package let tables: [TableSchema]
    /// Whether it has the option `newest_by`.
    package let keepsNewest: Bool

    /// Its unique keys, but for those that follow from the primary key.
    package var uniques: [TableKey] = []
    /// The table's own foreign keys, and the foreign keys that refer to the table.
    package var references: [ForeignKey] = []
    package var referrers: [ForeignKey] = []
    /// See ``Catalog/rules(of:)``.
    package var rules: Set<TableRule> = []

    /// Returns a query for the table's rows, or for the first `limit` of them.
    package func rows(_ catalog: Catalog, limit: Int32? = nil) throws(SQLError) -> WritePlan.Query {
        try select(schema.columns.indices.map(column), catalog, limit: limit)
    }

    /// The greatest value of a column, as a `bigint`.
    package func greatest(_ index: Int, _ catalog: Catalog) throws(SQLError) -> WritePlan.Query {
        let greatest: ExpressionSyntax = ExpressionSyntax(.call(CallSyntax(name: "max", arguments: [column(index)])))
        return try select([ExpressionSyntax(.assigned(greatest, ColumnSchema(name: "", type: .bigint)))], catalog)
    }

    private func column(_ index: Int) -> ExpressionSyntax {
        ExpressionSyntax(.column(qualifier: nil, name: schema.columns[index].name))
    }

    /// Binds a query over the table. It needs no right, because the client sees none of its rows.
    private func select(_ items: [ExpressionSyntax], _ catalog: Catalog, limit: Int32? = nil) throws(SQLError)
        -> WritePlan.Query
    {
        do throws(Failure) {
            let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
            let (plan, columns): (Plan, [Scope.Column]) = try binder.rows(of: relation, at: -1)
            binder.given = (plan, Scope(columns: columns))
            var query: QuerySyntax = QuerySyntax(items: items.map { ($0, nil) }, from: [.given])
            query.limit = limit.map { ExpressionSyntax(.integer($0)) }
            return try binder.query(query).query
        } catch {
            throw SQLError(code: error.code, message: error.message)
        }
    }
}

extension WriteTarget {
    /// A table or a sequence of which only numbers are drawn.
    package init(numbering relation: Relation) {
        var schema: TableSchema =
            relation.schema ?? TableSchema(name: "", topic: "", columns: relation.columns, format: .json, connector: "")
        (schema.name, schema.id) = (relation.name, relation.id)
        self.init(relation: relation, schema: schema, checks: [], tables: [schema], keepsNewest: false)
    }
}

extension ParsedStatement {
    /// The statement that writes the rows of `COPY table (columns) FROM`.
    package init(copyInto table: NameSyntax, columns: [String]) {
        var table: NameSyntax = table
        table.location = -1
        self.init(
            text: "COPY \(table.text)", position: 1, syntax: .write(.copy(table, columns: columns)),
            map: SourceMap(original: [], charactersBefore: 0))
    }
}

internal import Dataflow

// `WriteBinder` compiles INSERT, UPDATE and DELETE by expressing each part of the write as a query. For example,
// RETURNING becomes a query over the rows that were just written. Such rows are in no table yet: they are *given rows*,
// which the session supplies when the statement runs, each with its position (its *place*). This file lets queries read
// given rows, and has shortcuts for building their syntax. It also converts values to the types of the columns that
// they are assigned to, and notes the tables that FOR UPDATE locks.

extension QueryBinder {
    /// Lets ``FromSyntax/given`` stand for rows that the session gives: these columns, and then each row's place.
    func give(_ columns: [Scope.Column]) {
        let all: [Scope.Column] =
            columns + [
                Scope.Column(
                    name: ExpressionSyntax.placeName, type: .bigint, isNullable: false, isHidden: true,
                    anchor: .written(table: columns.first?.table))
            ]
        let leaf: Plan.Leaf = Plan.Leaf(
            id: WritePlan.given, name: "the written rows", node: nil, names: all.map(\.name), types: all.map(\.type),
            isNullable: all.map(\.isNullable), isAppendOnly: false, key: [], eventTimes: [])
        given = (.leaf(leaf), Scope(columns: all))
    }

    /// See ``FromSyntax/rows(_:_:)``.
    func rows(given id: RelationID, _ columns: [Scope.Column]) -> Source {
        scans.insert(id)
        let leaf: Plan.Leaf = Plan.Leaf(
            id: id, name: "the given rows", node: nil, names: columns.map(\.name) + ["place"],
            types: columns.map(\.type) + [.bigint], isNullable: columns.map(\.isNullable) + [false], isAppendOnly: true,
            key: [], eventTimes: [], arrival: [columns.count])
        return (.selecting(.leaf(leaf), Array(columns.indices)), Scope(columns: columns))
    }

    /// `change` may adjust the bound query before it is planned.
    func query(
        _ syntax: QuerySyntax, _ change: (inout BoundQuery) throws(Failure) -> Void = { _ in }
    ) throws(Failure) -> (query: WritePlan.Query, scope: Scope) {
        // An UPDATE selects the old row, its record's place, the rows of the other tables that it names, and the new
        // values.
        var bound: BoundQuery = try printed(try bind(syntax, isTop: true, columnsMax: 8 * Limits.columnsMax))
        try change(&bound)
        let (plan, relations, _): (QueryPlan, [RelationID], Lowering) = try ViewBinder.plan(bound, of: self)
        return (WritePlan.Query(plan: plan, relations: relations), bound.scope)
    }

    /// Notes a table that is read under FOR UPDATE. The rows of a table without a key never change.
    func lock(_ relation: Relation, at location: Int) throws(Failure) {
        guard let locking, !relation.key.isEmpty else { return }
        // A client must not hold up the writers of a table that it may only read.
        if !locking.isOfAll || !frames.isEmpty, catalog.refusal?(.write, relation.id) != nil { return }
        try catalog.check(.write, relation.id, at: location)
        locks[relation.id] = locking.waits
    }
}

extension ExpressionBinder {
    /// The value that a column gets, with its type and modifier. DEFAULT is NULL for a column that is numbered.
    func assigned(_ syntax: ExpressionSyntax, to column: ColumnSchema) throws(Failure) -> Expression {
        if case .defaultValue = syntax.kind { return column.writtenDefault ?? .literal(.null, type: column.type) }
        return try Self.assigned(try bind(syntax, for: column.type), to: column, at: syntax.start)
    }

    static func assigned(_ bound: Bound, to column: ColumnSchema, at location: Int?) throws(Failure) -> Expression {
        guard
            let value: Expression = try Coercion.coerce(bound, to: column.type, .assignment, modifier: column.modifier)
        else {
            throw Failure(
                .datatypeMismatch,
                "column \"\(column.name)\" is of type \(column.type.name) but expression is of type \(bound.typeName)",
                at: location, hint: "You will need to rewrite or cast the expression.")
        }
        return Coercion.applying(column.modifier, to: value, isExplicit: false)
    }

    /// Binds something that stands in a select list, but is computed from one row alone.
    func ofOneRow(_ syntax: ExpressionSyntax, in clause: String) throws(Failure) -> Expression {
        let before: (String, Bool, Bool, Bool) = (self.clause, allowsAggregates, allowsWindows, allowsSets)
        defer { (self.clause, allowsAggregates, allowsWindows, allowsSets) = before }
        (self.clause, allowsAggregates, allowsWindows, allowsSets) = (clause, false, false, false)
        return try value(syntax)
    }
}

extension ColumnSchema {
    /// The value if a statement gives none.
    var writtenDefault: Expression? { sequence == nil ? drawnDefault ?? defaultValue : nil }
}

extension ExpressionSyntax {
    /// The name of the hidden column with a given row's position. It is empty, so no statement can name it.
    fileprivate static let placeName: String = ""
    /// The place of a row that the session gives.
    static let place: ExpressionSyntax = ExpressionSyntax(.column(qualifier: nil, name: placeName))

    init(_ kind: Kind, at location: Int = -1) { self.init(kind: kind, location: location) }

    var isDefault: Bool { if case .defaultValue = kind { true } else { false } }

    /// The constant in `TIMESTAMP '…'`, because PostgreSQL gives that place.
    fileprivate var start: Int {
        if case .cast(let operand, _) = kind, case .string = operand.kind { return operand.location }
        return location
    }
}

extension FromSyntax {
    /// Stands for ``QueryBinder/given``. No relation has an empty name.
    static let given: FromSyntax = .relation(NameSyntax(qualifier: nil, name: "", location: -1), nil)
}

extension QuerySyntax {
    init(
        items: [(expression: ExpressionSyntax, alias: String?)], from: [FromSyntax],
        where condition: ExpressionSyntax? = nil,
        within target: TargetSyntax? = nil
    ) {
        let select: SelectSyntax = SelectSyntax(
            isDistinct: false, items: items, from: from, condition: condition, groupBy: [])
        self.init(with: target?.with ?? [], recursive: target?.recursive, body: .select(select), orderBy: [])
    }

    /// All rows that the session gives under this id.
    init(given id: RelationID, _ columns: [ColumnSchema]) {
        self.init(
            items: columns.enumerated().map { (ExpressionSyntax(.input($0)), $1.name) },
            from: [.rows(id, columns.map(QueryBinder.scopeColumn))])
    }

    /// Returns the query with the tables of the write's WITH placed before the query's own.
    func within(_ target: TargetSyntax) -> QuerySyntax {
        var query: QuerySyntax = self
        (query.with, query.recursive) = (target.with + with, recursive ?? target.recursive)
        return query
    }

    func ordered(by expression: ExpressionSyntax) -> QuerySyntax {
        var query: QuerySyntax = self
        query.orderBy = [SortSyntax(expression: expression, descending: false)]
        return query
    }
}

internal import Dataflow

// Compiles the statements that consist of several writes: MERGE, and those with INSERT, UPDATE or DELETE in their WITH,
// as in `WITH gone AS (DELETE … RETURNING *) INSERT INTO archive SELECT * FROM gone`. Each part becomes a *step* of the
// `WritePlan`. The session runs the steps in order, and later parts read the rows that earlier steps return. `bind` is
// the entry point for all writes, including those with a single part.

extension WriteBinder {
    /// Each write in WITH becomes a step, and its table stands for the rows that the step returns.
    func bind(_ syntax: WriteSyntax) throws(Failure) -> BoundStatement {
        var steps: [WritePlan] = []
        let rest: WriteSyntax = try syntax.changingTables { tables, recursive throws(Failure) in
            var known: [CommonTableSyntax] = []
            let lastWrite: Int = tables.lastIndex { $0.write != nil } ?? -1
            for case (let place, var table) in tables.enumerated() {
                if let write: WriteSyntax = table.write.take() {
                    if case .merge = write { throw .unsupported("MERGE in WITH", at: table.location) }
                    let step: WritePlan = try plan(
                        try write.changingTables { [known, recursive] own, isRecursive in
                            own = known + own
                            isRecursive = isRecursive ?? recursive
                        })
                    table.query = QuerySyntax(given: WritePlan.rows(ofStep: steps.count), step.columns ?? [])
                    steps.append(step)
                    if step.returning == nil { continue }
                } else if place < lastWrite {
                    // Several parts may read it, and all must get the same rows.
                    var all: QuerySyntax = QuerySyntax(
                        NameSyntax(name: table.name, location: table.location), where: nil)
                    (all.with, all.recursive) = (known + [table], recursive)
                    let step: WritePlan = try keep(all)
                    table.query = QuerySyntax(given: WritePlan.rows(ofStep: steps.count), step.columns ?? [])
                    steps.append(step)
                }
                known.append(table)
            }
            tables = known
        }
        guard !steps.isEmpty else { return try bindAlone(rest) }
        var last: WritePlan = try plan(rest)
        last.steps = steps
        return .write(last)
    }

    func plan(_ syntax: WriteSyntax) throws(Failure) -> WritePlan {
        guard case .write(let plan) = try bindAlone(syntax) else { throw .unsupported("this statement here", at: nil) }
        return plan
    }

    func select(_ query: QuerySyntax) throws(Failure) -> WritePlan {
        WritePlan(
            verb: .insert, targets: [], returning: try QueryBinder(catalog: catalog, mode: .adHoc).query(query).query,
            form: .query)
    }

    /// A query for later steps. Values such as a `ctid` stay as they are, and are not printed.
    private func keep(_ query: QuerySyntax) throws(Failure) -> WritePlan {
        let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
        let (rows, read, _): (QueryPlan, [RelationID], Lowering) = try ViewBinder.plan(
            try binder.bind(query, isTop: true), of: binder)
        return WritePlan(
            verb: .insert, targets: [], returning: WritePlan.Query(plan: rows, relations: read), form: .query)
    }

    /// The first step joins the source with the table. Each clause is then a write of its share of these rows.
    func merge(_ syntax: MergeSyntax) throws(Failure) -> WritePlan {
        let table: TargetSyntax = syntax.target
        let relation: Relation = try target(table.name, for: .update).relation
        try checkReadsColumns(of: relation, at: table.name.location)
        let own: FromSyntax = .relation(
            NameSyntax(relation, at: table.name.location), table.alias(of: relation))
        let from: [FromSyntax] = [.join(syntax.source, own, .left, .on(syntax.condition), nil)]
        var columns: [Scope.Column] = try QueryBinder(catalog: catalog, mode: .adHoc).bind(
            QuerySyntax(items: [], from: from, within: table), isTop: true
        ).scope.columns
        var plan: WritePlan = WritePlan(verb: .insert, targets: [], form: .merge)
        plan.steps = [
            try keep(
                QuerySyntax(
                    items: columns.indices.map { (ExpressionSyntax(.input($0)), nil) }, from: from, within: table))
        ]
        let offset: Int = columns.lastIndex { $0.anchor != nil } ?? 0
        for isMatched in [true, false] {
            for place in columns.indices where !isMatched && columns[place].table == table.tableName {
                columns[place] = Scope.Column(name: "", type: columns[place].type, isNullable: true, isHidden: true)
            }
            let rows: FromSyntax = .rows(WritePlan.rows(ofStep: 0), columns)
            var taken: [ExpressionSyntax] = [
                ExpressionSyntax(.isNull(ExpressionSyntax(.input(offset)), negated: !isMatched))
            ]
            for clause in syntax.clauses where clause.isMatched == isMatched {
                let condition: ExpressionSyntax = clause.condition ?? ExpressionSyntax(.boolean(true))
                var part: TargetSyntax = table
                part.clauses.condition = ExpressionSyntax(
                    .branches(operand: nil, taken.map { ($0, ExpressionSyntax(.boolean(false))) }, otherwise: condition)
                )
                taken.append(condition)
                switch clause.action {
                case .nothing: break
                case .delete: plan.steps.append(try change(.delete, part, [], from: rows))
                case .update(let assignments): plan.steps.append(try change(.update, part, assignments, from: rows))
                case .insert(var syntax, let values):
                    if values.contains(where: \.isDefault) {
                        if syntax.columns.isEmpty {
                            syntax.columns = relation.columns.prefix(values.count).map { ($0.name, -1) }
                        }
                        for place in values.indices.reversed()
                        where values[place].isDefault && place < syntax.columns.count {
                            syntax.columns.remove(at: place)
                        }
                    }
                    syntax.source = QuerySyntax(
                        items: values.filter { !$0.isDefault }.map { ($0, nil) }, from: [rows],
                        where: part.clauses.condition)
                    plan.steps.append(try insert(syntax))
                }
            }
        }
        return plan
    }
}

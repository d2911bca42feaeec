internal import Dataflow

// Compiles INSERT and COPY FROM into a `WritePlan`, which the client's session then runs. It matches the values with
// the table's columns, fills in defaults and identity columns, and plans ON CONFLICT. The result's `Rewrite` says how
// each source row becomes a row of the table. The *arbiters* are the unique keys on which ON CONFLICT detects a
// conflict.

extension WriteBinder {
    func insert(_ syntax: InsertSyntax) throws(Failure) -> WritePlan {
        let target: WriteTarget = try target(syntax.target.name, for: .insert)
        let named: [Int] = try indices(of: syntax.columns, in: target)
        let source: QuerySyntax = (syntax.source ?? QuerySyntax(with: [], body: .values([[]]), orderBy: []))
            .within(syntax.target)
        var rewrite: WritePlan.Rewrite
        var given: [Int]
        if case .values(let rows) = source.body, source.orderBy.isEmpty, source.limit == nil, source.offset == nil {
            (rewrite, given) = try values(rows, source, syntax, named, target)
        } else {
            (rewrite, given) = try select(source, syntax, named, target)
        }
        for column in given.map({ target.schema.columns[$0] }) where column.generated != nil {
            throw Failure(
                .generatedAlways, "cannot insert a non-DEFAULT value into column \"\(column.name)\"",
                detail: Self.alwaysDetail(column))
        }
        for index in given where target.schema.columns[index].identity?.kind ?? .serial != .serial {
            let column: ColumnSchema = target.schema.columns[index]
            if syntax.overriding == .userValue {
                rewrite.row[index] = .literal(.null, type: column.type)
                if !rewrite.numbered.contains(index) { rewrite.numbered.append(index) }
            } else if syntax.overriding == .nothing, column.identity?.kind == .always {
                throw Failure(
                    .generatedAlways, "cannot insert a non-DEFAULT value into column \"\(column.name)\"",
                    hint: "Use OVERRIDING SYSTEM VALUE to override.", detail: Self.alwaysDetail(column))
            }
        }
        let namesKey: Bool = syntax.conflict.map { !$0.parts.isEmpty || $0.constraint != nil } == true
        rewrite.newRowTest = try test(.inserted, of: target, reads: namesKey || !syntax.target.clauses.items.isEmpty)
        var plan: WritePlan = WritePlan(verb: .insert, targets: [target], rewrite: rewrite)
        if let conflict: ConflictSyntax = syntax.conflict {
            let arbiters: [TableKey] = try Self.arbiters(conflict, target.relation, as: syntax.target.tableName)
            if !arbiters.isEmpty { plan.conflict = try self.conflict(conflict, syntax.target, target) }
            if arbiters.contains(where: { $0.values.map(\.columnIndex) != target.relation.key }) {
                plan.arbiters = arbiters
            }
        }
        plan.returning = try returning(syntax.target, target)
        plan.isUnderPolicies = restrictsInserts(into: target, updates: plan.conflict != nil)
        return plan
    }

    /// A new row may replace the one that has its key.
    private func restrictsInserts(into target: WriteTarget, updates: Bool) -> Bool {
        isRestricted(target, in: .inserted)
            || (updates || !target.schema.primaryKey.isEmpty) && isRestricted(target, in: .beforeUpdate, .afterUpdate)
    }

    func copy(into name: NameSyntax, _ names: [String]) throws(Failure) -> WritePlan {
        let target: WriteTarget = try target(name, for: .copy)
        let named: [Int] = try indices(of: names.map { ($0, -1) }, in: target).filter {
            target.schema.columns[$0].generated == nil
        }
        if let name: String = names.first(where: { name in !named.contains { target.schema.columns[$0].name == name } })
        {
            throw Failure(
                .invalidColumnReference, "column \"\(name)\" is a generated column",
                detail: "Generated columns cannot be used in COPY.")
        }
        let input: [ColumnSchema] = named.map { target.schema.columns[$0] }
        let values: [Expression] = input.enumerated().map {
            Coercion.applying($1.modifier, to: .column($0, type: $1.type), isExplicit: false)
        }
        var rewrite: WritePlan.Rewrite = Self.rewrite(named, values, target)
        rewrite.newRowTest = try test(.inserted, of: target, reads: false)
        return WritePlan(
            verb: .copy, targets: [target], rewrite: rewrite, input: input,
            isUnderPolicies: restrictsInserts(into: target, updates: false))
    }

    private func indices(of names: [(name: String, location: Int)], in target: WriteTarget) throws(Failure) -> [Int] {
        if names.isEmpty { return Array(target.schema.columns.indices) }
        var indices: [Int] = []
        for (name, location) in names {
            let index: Int = try index(of: name, in: target, at: location)
            guard !indices.contains(index) else {
                throw Failure(.duplicateColumn, "column \"\(name)\" specified more than once", at: location)
            }
            indices.append(index)
        }
        return indices
    }

    /// The first of the `named` columns get these values, and all others their defaults.
    private static func rewrite(_ named: [Int], _ values: [Expression], _ target: WriteTarget) -> WritePlan.Rewrite {
        let columns: [ColumnSchema] = target.schema.columns
        var rewrite: WritePlan.Rewrite = WritePlan.Rewrite(
            row: columns.map { $0.writtenDefault ?? .literal(.null, type: $0.type) })
        for (index, value) in zip(named, values) { rewrite.row[index] = value }
        let given: Set<Int> = Set(named.prefix(values.count))
        rewrite.assigned = given.sorted()
        rewrite.numbered = columns.indices.filter { !given.contains($0) && columns[$0].isNumbered }
        let defaulted: [Int] = columns.indices.filter {
            columns[$0].writtenDefault != nil || columns[$0].isNumbered
        }
        rewrite.written = named + defaulted.filter { !named.contains($0) }
        return rewrite
    }

    /// Without a list of columns, a short row leaves out the last ones.
    private static func check(_ locations: [Int], fit named: [Int], _ syntax: InsertSyntax) throws(Failure) {
        guard locations.count <= named.count else {
            throw Failure(.syntaxError, "INSERT has more expressions than target columns", at: locations[named.count])
        }
        guard syntax.columns.isEmpty || locations.count == named.count else {
            throw Failure(
                .syntaxError, "INSERT has more target columns than expressions",
                at: syntax.columns[locations.count].location)
        }
    }

    /// Also returns the columns that get another value than DEFAULT.
    private func values(
        _ rows: [[ExpressionSyntax]], _ source: QuerySyntax, _ syntax: InsertSyntax, _ named: [Int],
        _ target: WriteTarget
    ) throws(Failure) -> (WritePlan.Rewrite, given: [Int]) {
        try Self.check(rows[0].map(\.location), fit: named, syntax)
        if let other: [ExpressionSyntax] = rows.first(where: { $0.count != rows[0].count }) {
            throw Failure(.syntaxError, "VALUES lists must all be the same length", at: other.first?.location)
        }
        let columns: [ColumnSchema] = named.prefix(rows[0].count).map { target.schema.columns[$0] }
        var rewrite: WritePlan.Rewrite = Self.rewrite(
            named, columns.enumerated().map { .column($0, type: $1.type) }, target)
        var given: [Int] = []
        for (place, column) in columns.enumerated() where column.isNumbered || column.generated != nil {
            if column.isNumbered, rows.contains(where: { $0[place].isDefault }) {
                rewrite.numbered.append(named[place])
            }
            if rows.contains(where: { !$0[place].isDefault }) { given.append(named[place]) }
        }
        let queries: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
        let binder: ExpressionBinder = ExpressionBinder(scope: Scope(), clause: "VALUES", queries: queries)
        for row in source.with.isEmpty ? rows : [] where binder.subqueries.isEmpty {
            var values: [Expression] = []
            for (item, column) in zip(row, columns) {
                values.append(try Self.checked(try binder.assigned(item, to: column), at: item.location))
            }
            rewrite.values.append(values)
        }
        guard !source.with.isEmpty || !binder.subqueries.isEmpty || queries.readsSystem else { return (rewrite, given) }
        // The values need a query. An extra last column keeps the rows in order.
        var query: QuerySyntax = source
        query.body = .values(
            rows.enumerated().map { place, row in
                zip(row, columns).map { ExpressionSyntax(.assigned($0, $1), at: $0.location) }
                    + [ExpressionSyntax(.integer(Int32(place)))]
            })
        rewrite.values = []
        rewrite.query = try QueryBinder(catalog: catalog, mode: .adHoc)
            .query(query.ordered(by: ExpressionSyntax(.integer(Int32(columns.count + 1))))).query
        return (rewrite, given)
    }

    /// A constant that cannot be computed is reported with its place.
    private static func checked(_ value: Expression, at location: Int) throws(Failure) -> Expression {
        func isFixed(_ part: Expression) -> Bool {
            part.literalValue != nil || !part.children.isEmpty && part.children.allSatisfy(isFixed)
        }
        guard value.literalValue == nil, value.isConstant, isFixed(value), !value.callsSystem else { return value }
        switch ConstantFolding.value(of: value) {
        case .success(let datum): return .literal(datum, type: value.type)
        case .failure(let error): throw Failure(error.code, error.message, at: location)
        }
    }

    private func select(
        _ source: QuerySyntax, _ syntax: InsertSyntax, _ named: [Int], _ target: WriteTarget
    ) throws(Failure) -> (WritePlan.Rewrite, given: [Int]) {
        var values: [Expression] = []
        let query: WritePlan.Query = try QueryBinder(catalog: catalog, mode: .adHoc).query(source) {
            bound throws(Failure) in
            try Self.check(bound.columns.map(\.location), fit: named, syntax)
            var items: [Expression] = bound.plan.types.enumerated().map { .column($0, type: $1) }
            for (place, index) in zip(bound.columns.indices, named) {
                // A quoted literal or a parameter takes the column's type.
                let (column, item): (ColumnSchema, Bound) = (
                    target.schema.columns[index], QueryBinder.open(items[place], in: bound, place)
                )
                let value: Expression = try ExpressionBinder.assigned(item, to: column, at: item.location)
                if item.isUnknown { (items[place], bound.columns[place].type) = (value, column.type) }
                values.append(item.isUnknown ? .column(place, type: column.type) : value)
            }
            if !bound.openColumns.isEmpty { bound.plan = .project(bound.plan, items) }
        }.query
        var rewrite: WritePlan.Rewrite = Self.rewrite(named, values, target)
        rewrite.query = query
        return (rewrite, Array(named.prefix(values.count)))
    }

    /// Returns the unique keys that ON CONFLICT means. The list is empty if the table has none, so that nothing can
    /// conflict.
    private static func arbiters(_ syntax: ConflictSyntax, _ relation: Relation, as alias: String) throws(Failure)
        -> [TableKey]
    {
        let keys: [TableKey] = relation.uniqueKeys.filter { $0.deferral?.hasSuffix("DEFERRED") != true }
        var (parts, known): ([Expression], [Expression]) = ([], [])
        if let name: String = syntax.constraint {
            guard let constraint: Constraint = relation.allConstraints.first(where: { $0.name == name }) else {
                throw Failure(
                    .undefinedObject, "constraint \"\(name)\" for table \"\(relation.localName)\" does not exist")
            }
            parts = TableKey(constraint, constraint.columns, of: relation).expressions
        }
        for part in syntax.parts { parts.append(try relation.value(inKey: part, as: alias)) }
        if let predicate: ExpressionSyntax = syntax.predicate {
            known = try relation.value(inKey: predicate, as: alias).conjuncts
        }
        if parts.isEmpty { return keys }
        let fitting: [TableKey] = keys.filter {
            Set($0.expressions) == Set(parts) && $0.predicate?.condition.conjuncts.allSatisfy(known.contains) != false
        }
        guard let key: TableKey = fitting.first else {
            throw Failure(
                .invalidColumnReference,
                "there is no unique or exclusion constraint matching the ON CONFLICT specification",
                hint: "Name the columns of the primary key, or of a UNIQUE constraint or index with its WHERE.")
        }
        return [key]
    }

    private func conflict(
        _ syntax: ConflictSyntax, _ table: TargetSyntax, _ target: WriteTarget
    ) throws(Failure) -> WritePlan.Conflict {
        let relation: Relation = target.relation
        guard !syntax.assignments.isEmpty else { return .nothing }
        try checkReadsColumns(of: relation, at: table.name.location)
        try checkChangeable(target, by: .update, at: table.name.location)
        let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
        // Without a key, the partition and the offset of the old row come last.
        let record: [ColumnSchema] = relation.key.isEmpty ? Array(TableSchema.metadataColumns.prefix(2)) : []
        binder.give(
            relation.scopeColumns(as: table.tableName) + record.map(QueryBinder.scopeColumn)
                + relation.scopeColumns(as: "excluded"))
        var first: [ExpressionSyntax] = [ExpressionSyntax(.star(qualifier: table.tableName)), .place]
        first += record.indices.map { ExpressionSyntax(.input(relation.columns.count + $0)) }
        var (update, _): (WritePlan.Rewrite, Scope) = try rewrite(target, syntax.assignments, beside: first, binder) {
            QuerySyntax(items: $0, from: [.given], where: syntax.condition, within: table)
        }
        update.carried = update.carried.dropLast(record.count)
        update.oldRowTest = try test(.beforeUpdate, of: target, reads: true)
        update.newRowTest = try test(.afterUpdate, of: target, reads: true)
        return .update(update)
    }
}

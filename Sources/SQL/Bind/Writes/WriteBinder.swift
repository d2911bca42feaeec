package import Dataflow

/// Compiles the statements that change rows into a ``WritePlan``, which the client's session then runs. It finds the
/// target table, checks that the client may write it, and builds queries that find the old rows and compute the new
/// ones. This file has UPDATE, DELETE, TRUNCATE, CREATE TABLE AS and EXPLAIN of writes, and the parts that INSERT and
/// MERGE share with them, such as RETURNING.
///
/// A table is stored as an append-only log of records. With a primary key, a new record replaces its key's row. Without
/// one, rows can be changed only by an *amendment*, a correction that cancels records by their partition and offset.
struct WriteBinder {
    let statement: StatementBinder

    var catalog: Catalog { statement.catalog }

    /// Binds a statement that has no writes in its WITH.
    func bindAlone(_ syntax: WriteSyntax) throws(Failure) -> BoundStatement {
        switch syntax {
        case .insert(let insert): return .write(try self.insert(insert))
        case .copy(let name, let columns): return .write(try copy(into: name, columns))
        case .update(let target, let assignments): return .write(try change(.update, target, assignments))
        case .delete(let target): return .write(try change(.delete, target, []))
        case .create(let table, let columns, let query, let hasData):
            return try create(table, columns, as: query, hasData: hasData)
        case .merge(let merge): return .write(try self.merge(merge))
        case .query(let query): return .write(try select(query))
        case .truncate(let names, let restartsNumbers, let cascades):
            return .write(try truncate(try withReferrers(names, cascades: cascades), restartsNumbers: restartsNumbers))
        }
    }

    /// The lines of EXPLAIN: what is written, and below it how the rows are found.
    func explain(_ syntax: WriteSyntax) throws(Failure) -> [String]? {
        var (verb, source): (String, QuerySyntax?) = ("Insert", nil)
        switch syntax {
        case .insert(let insert):
            if case .values? = insert.source?.body { break }
            source = insert.source.map { $0.within(insert.target) }
        case .update(let target, _): (verb, source) = ("Update", try found(by: target))
        case .delete(let target): (verb, source) = ("Delete", try found(by: target))
        case .copy, .create, .truncate, .merge, .query: return nil
        }
        guard case .write(let plan) = try bind(syntax) else { return nil }
        let head: String = "\(verb) on \(plan.targets[0].relation.name)"
        guard let source, case .explain(let lines) = try statement.query(source) else { return [head] }
        return [head] + lines.map { "  " + $0 }
    }

    /// The query for the rows that an UPDATE or DELETE changes.
    func found(
        by syntax: TargetSyntax, items: [(expression: ExpressionSyntax, alias: String?)]? = nil,
        from rows: FromSyntax? = nil
    ) throws(Failure) -> QuerySyntax {
        let relation: Relation = try statement.relation(syntax.name)
        // A table of WITH does not hide the one that is changed.
        let name: NameSyntax = NameSyntax(
            qualifier: relation.schemaName, name: relation.localName, location: syntax.name.location)
        return QuerySyntax(
            items: items ?? [(ExpressionSyntax(.star(qualifier: syntax.tableName)), nil)],
            from: [rows ?? .relation(name, syntax.alias(of: relation))] + syntax.clauses.from,
            where: syntax.clauses.condition, within: syntax)
    }

    // MARK: The table

    func target(_ name: NameSyntax, for verb: WritePlan.Verb) throws(Failure) -> WriteTarget {
        let relation: Relation = try statement.relation(name)
        let action: String =
            switch verb {
            case .insert, .create: "insert into"
            case .update: "update"
            case .delete: "delete from"
            case .truncate: "truncate"
            case .copy: "copy to"
            }
        switch relation.kind {
        case .table, .alert, .recordedFunction: try catalog.check(.write, relation.id, at: name.location)
        case .materializedView, .expectation:
            throw Failure(.wrongObjectType, "cannot change materialized view \"\(name.text)\"", at: name.location)
        case .view, .function, .type, .sequence:
            let code: SQLState = verb == .truncate || verb == .copy ? .wrongObjectType : .objectNotInPrerequisiteState
            throw Failure(code, "cannot \(action) view \"\(name.text)\"", at: name.location)
        case .sink: throw Failure(.wrongObjectType, "cannot \(action) sink \"\(name.text)\"", at: name.location)
        }
        return try target(relation, action, at: name.location)
    }

    private func target(_ relation: Relation, _ action: String, at location: Int) throws(Failure) -> WriteTarget {
        guard var schema: TableSchema = relation.schema else { preconditionFailure("\(relation.name) is no table") }
        (schema.name, schema.id) = (relation.name, relation.id)
        let pushed: [String] = statement.connectors.filter { $0.source?.isPushed == true }.map(\.name)
        // An amendment can correct the records of any table, even one that a connector fills.
        let amends: Bool = schema.primaryKey.isEmpty && ["update", "delete from"].contains(action)
        guard pushed.contains(schema.connector) || amends else {
            let verb: String = action.prefix { $0 != " " }.uppercased()
            throw .unsupported(
                "\(verb)\(action.dropFirst(verb.count)) table \"\(relation.name)\", whose rows come from connector \"\(schema.connector)\",",
                at: location, hint: "\(verb) goes to tables with connector '\(pushed.joined(separator: "' or '"))'.")
        }
        let checks: [(name: String, condition: Expression)] = (relation.constraints ?? []).compactMap { constraint in
            constraint.check.flatMap(relation.condition(ofCheck:)).map { (constraint.name, $0) }
        }
        let others: [TableSchema] = catalog.relations(with: .topic(schema.topic)).compactMap { other in
            guard let table: TableSchema = other.schema, other.id != relation.id,
                other.inactive == nil, other.inheritance?.from != relation.id
            else {
                return nil
            }
            return table
        }
        var keepsNewest: Bool = false
        if case .upsert(_, _?)? = catalog.state.node(relation.node)?.kind { keepsNewest = true }
        return WriteTarget(
            relation: relation, schema: schema, checks: checks.sorted { $0.name < $1.name }, tables: [schema] + others,
            keepsNewest: keepsNewest, uniques: relation.uniqueKeys.filter { !$0.coversKey },
            references: (relation.constraints ?? []).compactMap { ForeignKey($0, of: relation, catalog) },
            referrers: catalog.foreignKeys(to: relation.id), rules: catalog.rules(of: relation.id))
    }

    /// Checks that rows of the table can be replaced or removed.
    func checkChangeable(_ target: WriteTarget, by verb: WritePlan.Verb, at location: Int) throws(Failure) {
        func key(_ table: TableSchema) -> [String] { table.primaryKey.map { table.columns[$0].name } }
        let (schema, word): (TableSchema, String) = (target.schema, verb == .truncate ? "TRUNCATE" : verb.rawValue)
        guard !schema.primaryKey.isEmpty else { return }
        let names: Set<String> = Set(schema.columns.map(\.name))
        for other in target.tables.dropFirst()
        where key(other) != key(schema) || verb == .update && !other.columns.allSatisfy({ names.contains($0.name) }) {
            throw .unsupported(
                "\(word) of table \"\(schema.name)\", whose records \"\(catalog.name(of: other.id))\" reads with another key or more columns,",
                at: location, hint: "Push whole records to topic \"\(schema.topic)\", or drop the other table.")
        }
    }

    func index(of name: String, in target: WriteTarget, at location: Int?) throws(Failure) -> Int {
        if let index: Int = target.schema.columns.firstIndex(where: { $0.name == name }) { return index }
        throw Failure(
            .undefinedColumn, "column \"\(name)\" of relation \"\(target.relation.localName)\" does not exist",
            at: location, hint: Suggestion.hint(for: name, among: target.schema.columns.map(\.name)))
    }

    // MARK: UPDATE and DELETE

    /// `rows` stand in the place of the table, and have its columns.
    func change(
        _ verb: WritePlan.Verb, _ syntax: TargetSyntax, _ assignments: [AssignmentSyntax], from rows: FromSyntax? = nil
    ) throws(Failure) -> WritePlan {
        let target: WriteTarget = try target(syntax.name, for: verb)
        try checkChangeable(target, by: verb, at: syntax.name.location)
        let carries: Bool = !syntax.clauses.items.isEmpty && !syntax.clauses.from.isEmpty
        let all: ExpressionSyntax = ExpressionSyntax(.star(qualifier: carries ? nil : syntax.tableName))
        // An amendment names records, and COMMIT checks that a changed row is still the one that was read.
        let readsOffset: Bool = !target.schema.primaryKey.isEmpty && target.relation.inactive == nil
        let names: [String] =
            target.schema.primaryKey.isEmpty ? ["_partition", "_offset"] : readsOffset ? ["_offset"] : []
        let place: [ExpressionSyntax] = names.map { ExpressionSyntax(.column(qualifier: syntax.tableName, name: $0)) }
        let write: Restriction.Write = verb == .update ? .beforeUpdate : .deleted
        let (binder, reads): (QueryBinder, Bool) =
            rows == nil
            ? try finder(write, of: target, syntax, assignments)
            : (QueryBinder(catalog: catalog, mode: .adHoc), true)
        var (rewrite, scope): (WritePlan.Rewrite, Scope) = try rewrite(
            target, assignments, beside: [all] + place, binder
        ) { items throws(Failure) in try found(by: syntax, items: items, from: rows) }
        if rows != nil { rewrite.oldRowTest = try test(write, of: target, reads: false) }
        if verb == .update { rewrite.newRowTest = try test(.afterUpdate, of: target, reads: reads) }
        rewrite.carried = rewrite.carried.dropLast(place.count)
        rewrite.readsOffset = readsOffset
        let carried: [Scope.Column] =
            carries ? try scope.star(nil, at: -1)[rewrite.carried].map { scope.columns[$0] } : []
        return WritePlan(
            verb: verb, targets: [target], rewrite: rewrite, returning: try returning(syntax, target, carried),
            isUnderPolicies: isRestricted(target, in: write, verb == .update ? .afterUpdate : write))
    }

    /// How old rows become new ones. `query` selects the `first` items, which begin with the old row, and the new
    /// values.
    func rewrite(
        _ target: WriteTarget, _ assignments: [AssignmentSyntax], beside first: [ExpressionSyntax],
        _ binder: QueryBinder,
        _ query: ([(expression: ExpressionSyntax, alias: String?)]) throws(Failure) -> QuerySyntax
    ) throws(Failure) -> (WritePlan.Rewrite, Scope) {
        let columns: [ColumnSchema] = target.schema.columns
        var rewrite: WritePlan.Rewrite = WritePlan.Rewrite(
            row: columns.enumerated().map { .column($0, type: $1.type) }, written: Array(columns.indices))
        var (assigned, items): ([Int], [ExpressionSyntax]) = ([], first)
        for assignment in assignments {
            let index: Int = try index(of: assignment.column, in: target, at: assignment.location)
            guard !assigned.contains(index) else {
                throw Failure(.syntaxError, "multiple assignments to same column \"\(assignment.column)\"")
            }
            if columns[index].identity?.kind == .always || columns[index].generated != nil, !assignment.value.isDefault
            {
                throw Failure(
                    .generatedAlways, "column \"\(assignment.column)\" can only be updated to DEFAULT",
                    detail: Self.alwaysDetail(columns[index]))
            }
            if columns[index].isNumbered, assignment.value.isDefault { rewrite.numbered.append(index) }
            assigned.append(index)
            let value: ExpressionSyntax = ExpressionSyntax(.assigned(assignment.value, columns[index]))
            items.append(ExpressionSyntax(.ofOneRow(value, clause: "UPDATE"), at: assignment.value.location))
        }
        let (source, scope): (WritePlan.Query, Scope) = try binder.query(try query(items.map { ($0, nil) }))
        let start: Int = source.plan.columns.count - assigned.count
        for (place, index) in assigned.enumerated() {
            rewrite.row[index] = .column(start + place, type: columns[index].type)
        }
        (rewrite.query, rewrite.carried) = (source, columns.count..<start)
        rewrite.assigned = assigned
        let key: [Int] = target.schema.primaryKey
        rewrite.movesKey = assigned.contains(where: target.schema.inputs(of: key).union(key).contains)
        return (rewrite, scope)
    }

    static func alwaysDetail(_ column: ColumnSchema) -> String {
        "Column \"\(column.name)\" is "
            + (column.generated == nil ? "an identity column defined as GENERATED ALWAYS." : "a generated column.")
    }

    func returning(
        _ syntax: TargetSyntax, _ target: WriteTarget, _ carried: [Scope.Column] = []
    ) throws(Failure) -> WritePlan.Query? {
        guard !syntax.clauses.items.isEmpty else { return nil }
        try checkReadsColumns(of: target.relation, at: syntax.name.location)
        let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
        binder.give(target.relation.scopeColumns(as: syntax.tableName) + carried)
        let query: QuerySyntax = QuerySyntax(items: syntax.clauses.items, from: [.given], within: syntax)
        do throws(Failure) {
            return try binder.query(query.ordered(by: .place)).query
        } catch  where error.code == .groupingError {
            throw Failure(.groupingError, "aggregate functions are not allowed in RETURNING")
        }
    }

    // MARK: TRUNCATE

    /// The tables, and with CASCADE all that refer to them.
    private func withReferrers(_ names: [NameSyntax], cascades: Bool) throws(Failure) -> [NameSyntax] {
        var all: [NameSyntax] = names
        var open: [RelationID] = names.compactMap { catalog[$0]?.id }
        var seen: Set<RelationID> = Set(open)
        while let id: RelationID = open.popLast() {
            for table in catalog.foreignKeys(to: id).map(\.child.table) where seen.insert(table.id).inserted {
                guard cascades else {
                    throw Failure(
                        .featureNotSupported, "cannot truncate a table referenced in a foreign key constraint",
                        hint:
                            "Truncate table \"\(catalog.name(of: table.id))\" at the same time, or use TRUNCATE ... CASCADE."
                    )
                }
                all.append(NameSyntax(table))
                open.append(table.id)
            }
        }
        return all
    }

    /// Plans TRUNCATE. Plans rely on a table without a key never losing a row, so such a table is replaced by an empty
    /// one if nothing else uses it.
    private func truncate(_ names: [NameSyntax], restartsNumbers: Bool) throws(Failure) -> WritePlan {
        var plan: WritePlan = WritePlan(verb: .truncate, targets: [], restartsNumbers: restartsNumbers)
        var after: Catalog = catalog
        for name in names {
            let target: WriteTarget = try target(name, for: .truncate)
            guard target.schema.primaryKey.isEmpty else {
                try checkChangeable(target, by: .truncate, at: name.location)
                plan.targets.append(target)
                continue
            }
            let id: RelationID = target.relation.id
            let user: Relation? = catalog.ordered.first { other in
                other.id != id
                    && (other.dependencies.contains(id) || other.schema?.topic == target.schema.topic
                        || other.constraints?.contains { $0.target == id } == true)
            }
            // A table that others use, or a temporary one, is not replaced. It is truncated by an amendment.
            guard user == nil, !target.relation.isTemporary else {
                plan.targets.append(target)
                continue
            }
            guard let empty: Deployment = after[id]?.emptied(in: after.state) else { continue }
            for operation in [CatalogOperation.drop([id]), .create(empty)] {
                after.apply(operation)
                plan.operations.append(operation)
            }
        }
        return plan
    }

    // MARK: CREATE TABLE AS

    private func create(
        _ table: CreateTableSyntax, _ names: [String], as query: QuerySyntax, hasData: Bool
    ) throws(Failure) -> BoundStatement {
        let source: WritePlan.Query = try QueryBinder(catalog: catalog, mode: .adHoc).query(query).query
        guard names.count <= source.plan.columns.count else {
            throw Failure(.syntaxError, "too many column names were specified")
        }
        // The table is kept as if it had been created by itself, so that its statement shows its columns.
        let columns: [String] = source.plan.columns.enumerated().map { place, column in
            let isOpen: Bool = (column.type.element ?? column.type) == .character && column.modifier == nil
            let type: String = isOpen ? "bpchar" + (column.type.element == nil ? "" : "[]") : column.declaredType
            return "\(SQLText.typed(place < names.count ? names[place] : column.name)) \(type)"
        }
        let options: [String] = table.options.map {
            "\($0.name) = '\(String(decoding: $0.value.utf8.flatMap { $0 == 0x27 ? [$0, $0] : [$0] }, as: UTF8.self))'"
        }
        let name: String = SQLText.typed(
            table.name.name, in: try catalog.placed(table.name).qualifier ?? Namespace.standard)
        let text: String =
            "CREATE TABLE \(name) (\(columns.joined(separator: ", ")))"
            + (options.isEmpty ? "" : " WITH (\(options.joined(separator: ", ")))")
        let created: BoundStatement
        do throws(Failure) {
            guard case .createTable(var own) = try StatementParser.stored(text) else {
                throw Failure(.internalError, "\(text) creates no table")
            }
            (own.name, own.ifNotExists) = (table.name, table.ifNotExists)
            (own.onCommit, own.formerTopic) = (table.onCommit, table.formerTopic)
            created = try StatementBinder(catalog: catalog, connectors: statement.connectors, text: text).create(own)
        } catch {
            throw Failure(error.code, error.message, hint: error.hint, detail: error.detail)
        }
        guard case .create(let deployment, _) = created else { return created }
        let target: WriteTarget = try target(deployment.relation, "insert into", at: table.name.location)
        let all: [Int] = Array(target.schema.columns.indices)
        let rewrite: WritePlan.Rewrite = WritePlan.Rewrite(
            query: source, row: all.map { .column($0, type: target.schema.columns[$0].type) }, written: all)
        return .write(
            WritePlan(
                verb: .create, targets: [target], rewrite: hasData ? rewrite : nil, operations: [.create(deployment)]))
    }
}

extension TargetSyntax {
    /// What expressions call the table.
    var tableName: String { alias?.name ?? name.name }

    /// nil if it keeps its own name, before which its schema may stand.
    func alias(of table: Relation) -> AliasSyntax? {
        tableName == table.localName ? nil : AliasSyntax(name: tableName, columns: [])
    }
}

extension Relation {
    func scopeColumns(as table: String) -> [Scope.Column] {
        columns.map {
            Scope.Column(
                table: table, name: $0.name, type: $0.type, isNullable: $0.isNullable, label: TypeLabel($0),
                schema: schemaName)
        }
    }

    /// The condition of a CHECK constraint over its columns. nil if that cannot be computed here, and so is not
    /// enforced.
    package func condition(ofCheck text: String) -> Expression? {
        do throws(Failure) {
            guard case .query(let query) = try StatementParser.stored("SELECT (\(text)\n)"),
                case .select(let select) = query.body, let item = select.items.first
            else { return nil }
            let scope: Scope = Scope(columns: scopeColumns(as: localName))
            // A constraint means the same for all writers, whatever their time zones are.
            return try TextStyle.standard.apply { () throws(Failure) in
                try ExpressionBinder(scope: scope, clause: "check constraints").condition(item.expression, "CHECK")
            }
        } catch {
            return nil
        }
    }
}

package import Dataflow

// A user may be allowed to read only some columns of a table (column privileges) or only some rows (row-level security
// policies). A `Restriction` describes that part. This file enforces it while a query is compiled: a one-time query
// gets a filter for the policies' conditions, and NULL in place of forbidden columns. A sink leaves out the rows that
// its owner may not read (see `SinkPolicies`), and creating a view requires the right to read the whole relation.
//
// The file also handles a policy's condition (`RowCondition`), which is stored as text: it parses and checks a new
// condition, compiles a stored one, and shows it with the present column names.

extension QueryBinder {
    /// The restrictions on the client's reads of a relation. The list is empty if the client may read the whole
    /// relation.
    func restrictions(on relation: Relation, at location: Int) throws(Failure) -> [Restriction] {
        if let changed, innermostView == nil, changed.id == relation.id, changed.location == location {
            return changed.parts
        }
        guard catalog.refusal?(.read, relation.id) != nil else { return [] }
        if mode == .adHoc || !guarded.isEmpty, let part: Restriction = catalog.restriction?(relation.id) {
            if mode == .maintained { try part.checkKept(on: relation) }
            return [part]
        }
        try catalog.check(.read, relation.id, at: location)
        return []
    }

    fileprivate func forPolicy(on relation: Relation, _ reader: Restriction) throws(Failure) -> QueryBinder {
        guard !guarded.contains(relation.id) else {
            throw Failure(.invalidRecursion, "infinite recursion detected in policy for relation \"\(relation.name)\"")
        }
        // In a read of the past, the sub-query would grant access by the rows of that time, such as former memberships.
        guard !catalog.readsPast else {
            throw Failure(
                .insufficientPrivilege,
                "permission denied: a policy on \(relation.name) has a sub-query, so you can read only its present rows"
            )
        }
        var own: Catalog = catalog
        own.searchPath = [relation.schemaName, Namespace.standard]
        if let refusal = catalog.refusal {
            own.refusal = { use, id in
                guard let reason: String = refusal(use, id) else { return nil }
                return refusal(.see, id) == nil
                    ? reason : "a policy on \(relation.name) reads a relation that you may not see"
            }
        }
        let inner = QueryBinder(catalog: own, mode: mode)
        inner.reader = reader
        inner.guarded = guarded + [relation.id]
        return inner
    }
}

extension Restriction {
    /// Applies the restriction to a relation's plan. The result has no value of a forbidden column, so not even a fault
    /// in the binder can show one.
    func apply(to given: Plan, _ scope: inout [Scope.Column], of relation: Relation, _ queries: QueryBinder)
        throws(Failure) -> Plan
    {
        var plan: Plan = try filter(given, scope, of: relation, queries)
        if let columns, !relation.columns.allSatisfy({ columns.contains($0.name) }) {
            var values: [Expression] = plan.columns
            for place in scope.indices where place >= relation.columns.count || !columns.contains(scope[place].name) {
                let name: String = SQLText.typed(scope[place].name)
                scope[place].refusal = "\"\(user)\" lacks SELECT (\(name)) ON \(relation.name)"
                values[place] = .literal(.null, type: values[place].type)
            }
            if scope.contains(where: { $0.isKey && $0.refusal != nil }) {
                for place in scope.indices { scope[place].isKey = false }
            }
            plan = .project(plan, values)
        }
        // An error in the client's own conditions would show a value of a hidden row.
        return rows == nil ? plan : .shared(plan, isFence: true)
    }

    private func filter(_ given: Plan, _ scope: [Scope.Column], of relation: Relation, _ outer: QueryBinder)
        throws(Failure) -> Plan
    {
        guard let rows else { return given }
        var plan: Plan = given
        for group in [rows.any] + rows.all.map({ [$0] }) {
            var tests: [Expression] = []
            for condition in group {
                let (test, binder) = try bind(condition, scope, of: relation, outer)
                let placement = SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in expression
                }
                if group.count == 1 {
                    plan = try placement.filter(plan, test)
                } else {
                    let (wider, values) = try placement.place(plan, [test])
                    plan = wider
                    tests += values
                }
            }
            if group.count != 1 { plan = .filter(plan, Self.any(tests)) }
            if plan.types.count > given.types.count { plan = .selecting(plan, Array(given.types.indices)) }
        }
        return plan
    }

    /// Builds a query that is given rows of the relation, and returns the positions of the rows that all `parts` allow.
    package static func test(_ parts: [Restriction], of relation: Relation, _ catalog: Catalog) throws(Failure)
        -> WritePlan.Query
    {
        let binder = QueryBinder(catalog: catalog, mode: .adHoc)
        var columns: [Scope.Column] = relation.columns.map(QueryBinder.scopeColumn)
        // Constraints are checked later.
        for place in columns.indices { columns[place].isNullable = true }
        binder.give(columns)
        for part in parts {
            guard let (plan, scope) = binder.given else { break }
            binder.given = (try part.filter(plan, scope.columns, of: relation, binder), scope)
        }
        return try binder.query(QuerySyntax(items: [(.place, nil)], from: [.given])).query
    }

    private static func any(_ tests: [Expression]) -> Expression {
        tests.count > 1 ? .or(tests) : tests.first ?? .literal(.boolean(false), type: .boolean)
    }

    private func bind(_ condition: RowCondition, _ scope: [Scope.Column], of relation: Relation, _ outer: QueryBinder)
        throws(Failure) -> (Expression, ExpressionBinder)
    {
        func refusal(_ reason: String) -> Failure {
            Failure(
                .insufficientPrivilege, "permission denied: a policy on \(relation.name) \(reason)",
                hint: "Its owner can fix that with ALTER POLICY.")
        }
        guard Set(condition.columns.values).isSubset(of: relation.columns.map(\.name)) else {
            throw refusal("needs a column that is gone")
        }
        do throws(Failure) { return try condition.bind(over: scope, of: relation, for: self, outer) } catch {
            // These come from the client's settings and rights.
            guard error.code.isDataException || [.undefinedObject, .insufficientPrivilege].contains(error.code) else {
                throw refusal("no longer fits it: \(error.message)")
            }
            throw Failure(error.code, error.message, detail: "in a policy on \(relation.name)")
        }
    }

    /// In a policy, the functions about the session are known before the query runs. nil for other functions.
    func value(of call: CallSyntax, _ binder: ExpressionBinder) throws(Failure) -> Expression? {
        func text(_ value: String?) -> Expression { .literal(value.map(Datum.text) ?? .null, type: .text) }
        func text(_ value: String?, as argument: SessionArgument) -> Expression {
            Parameters.current?.parameter(for: argument, value: value.map(Datum.text) ?? .null) ?? text(value)
        }
        var given: [Expression] {
            get throws(Failure) { try call.arguments.map { argument throws(Failure) in try binder.value(argument) } }
        }
        switch (call.name, call.arguments.count) {
        case ("current_user", _), ("user", _), ("current_role", _): return text(user, as: .user)
        case ("session_user", _): return text(login, as: .login)
        case ("current_setting", 1...2):
            guard case .text(let name)? = try given[0].literalValue, name.contains(".") else {
                throw .unsupported(
                    "this setting in a policy", at: nil, hint: "Name one of your own, such as 'app.tenant'.")
            }
            let value: String? = settings?[name.lowercased()]
            let isOptional: Bool = try given.last?.literalValue == .boolean(true)
            let found: Expression = text(value, as: .setting(name.lowercased(), isOptional: isOptional))
            // A parameter's value is checked for each run.
            guard isOptional || found.literalValue != .null || settings == nil else {
                throw Failure(.undefinedObject, "unrecognized configuration parameter \"\(name)\"")
            }
            return found
        case ("pg_has_role", 2...3):
            let values: [Expression] = try given
            guard values.count == 2 || values[0] == text(user, as: .user),
                values[values.count - 2].type == .text,
                case .text(let word)? = values.last?.literalValue, ["member", "usage"].contains(word.lowercased())
            else { throw .unsupported("this call in a policy", at: nil, hint: "Write pg_has_role(role, 'MEMBER').") }
            Parameters.current?.noteRoles()
            return Self.any(
                try roles.subtracting(["public"]).sorted().map { role throws(Failure) in
                    try .formula("a = b", values[values.count - 2], text(role))
                })
        default: return nil
        }
    }
}

extension RowCondition {
    /// The settings under which it is read.
    var style: TextStyle {
        zone == nil && readsDayFirst == nil
            ? .standard : TextStyle(zone: zone.flatMap(TimeZones.setting), readsDayFirst: readsDayFirst == true)
    }

    /// Binds the condition. The client's search path, time zone and tables of WITH do not affect it.
    ///
    /// - Parameter recorder: gets the references. Those to the relation's own row have the read
    ///   ``ColumnOrigin/ownRow``.
    func bind(
        over given: [Scope.Column], of relation: Relation, for reader: Restriction, _ outer: QueryBinder,
        checksOwners: Bool = true, recorder: ReferenceRecorder? = nil
    )
        throws(Failure) -> (Expression, ExpressionBinder)
    {
        let syntax = try ExpressionSyntax(stored: text)
        var scope: Scope = try QueryBinder.scope(given, nil, default: table, at: nil)
        let writtenNames = Dictionary(columns.map { ($1, $0) }, uniquingKeysWith: min)
        for index in given.indices {
            scope.columns[index].name = writtenNames[given[index].name] ?? ""
            scope.columns[index].origin = ColumnOrigin(read: ColumnOrigin.ownRow, index: index)
        }
        let inner: QueryBinder? = syntax.subquery == nil ? nil : try outer.forPolicy(on: relation, reader)
        inner?.recorder = recorder
        let binder = ExpressionBinder(scope: scope, clause: "a policy", queries: inner)
        binder.reader = reader
        binder.recorder = recorder
        // A function that reads the relation has settings of its own, which must not reach the policy's constants.
        var test: Expression = try Coercion.$literalStyle.withValue(nil) {
            Result { () throws(Failure) in
                try style.apply { () throws(Failure) in try binder.condition(syntax, "POLICY") }
            }
        }.get()
        if outer.mode == .adHoc { test = test.rewriting { $0 == .now ? .nowInPolicy : nil } }
        // In a read of the past, the policy would grant access by the clock of that time.
        guard !outer.catalog.readsPast || !test.readsClock else {
            throw Failure(
                .insufficientPrivilege,
                "permission denied: a policy on \(relation.name) reads the clock, so you can read only its present rows"
            )
        }
        guard let inner else { return (test, binder) }
        guard inner.recursions.isEmpty, !inner.readsSystem else {
            throw .unsupported(
                "recursion or the node's own state in a policy", at: nil, hint: "Read a materialized view.")
        }
        // The policy knows these relations by name, and anybody may take a name that has become free.
        for id in inner.dependencies where checksOwners && ![nil, relation.owner].contains(inner.catalog[id]?.owner) {
            throw Failure(
                .insufficientPrivilege,
                "permission denied: a policy on \(relation.name) cannot read \(inner.catalog.name(of: id)), which has another owner"
            )
        }
        outer.scans.formUnion(inner.scans)
        outer.directScans.formUnion(inner.scans)
        if outer.mode == .maintained { for id in inner.dependencies { outer.note(id, as: id.rawValue) } }
        return (test, binder)
    }

    /// Checks the text of a new condition, which is read under the settings of its author's session.
    package init(_ text: String, on relation: Relation, _ catalog: Catalog, style: TextStyle) throws(Failure) {
        // The map may have more columns than the condition uses. It must equal the map that earlier software versions
        // stored for this text, because deploying a file of SQL compares the file's policies with the stored ones.
        let source = SourceText(text)
        let words = Set(source.words)
        let named: [String] = relation.columns.map(\.name).filter {
            words.contains($0) || words.contains(SQLText.typed($0))
        }
        self.init(text: text, table: relation.localName, columns: Dictionary(named.map { ($0, $0) }) { $1 })
        func meaning(of condition: RowCondition) throws(Failure) -> (test: Expression, subqueries: [Plan]) {
            let (test, binder) = try condition.bind(
                over: relation.columns.map(QueryBinder.scopeColumn), of: relation,
                for: Restriction(user: "", columns: nil, rows: nil), QueryBinder(catalog: catalog, mode: .adHoc))
            return (test, binder.subqueries.map(\.plan))
        }
        var styled: RowCondition = self
        styled.zone = style.zone?.name
        styled.readsDayFirst = style.readsDayFirst ? true : nil
        if style != .standard {
            styled.text = source.applying(
                ConstantRecorder.edits(in: source, under: style) { _ = Result { try meaning(of: styled) } })
            self.text = styled.text
        }
        let wanted: (test: Expression, subqueries: [Plan])
        do throws(Failure) { wanted = try meaning(of: styled) } catch { throw error.withoutLocation }
        if wanted.test.isVolatile {
            throw .unsupported(
                "a volatile function in a policy", at: nil,
                hint:
                    "Its result can change without a change of the rows, so subscriptions could not be kept up to date."
            )
        }
        // With its constants written out, a condition seldom needs the settings.
        let plain: RowCondition = self
        if case .success(let found) = Result(catching: { try meaning(of: plain) }), found == wanted { return }
        self = styled
    }

    /// The condition's text with the present names of its columns.
    package var presentText: String {
        guard columns.contains(where: { $0.key != $0.value }) else { return text }
        let expression = RowExpression(text)
        guard expression.hasSubqueries else { return expression.renamingColumns(columns) }
        // In a sub-query, the same word may be a column of another relation.
        let list: String = columns.sorted(by: <).map { "\(SQLText.typed($0.value)) AS \(SQLText.typed($0.key))" }
            .joined(separator: ", ")
        return "EXISTS (SELECT FROM (SELECT \(list)) AS \(SQLText.typed(table)) WHERE \(text))"
    }
}

extension SQLCompiler {
    /// Binds stored conditions on one of the compiler's threads.
    package static func binding<Value: Sendable>(_ body: @escaping @Sendable () throws(Failure) -> Value)
        async throws(SQLError) -> Value
    {
        try await inBackground(bytes: 0) { () throws(SQLError) -> Value in
            do throws(Failure) { return try body() } catch {
                throw SQLError(code: error.code, message: error.message, hint: error.hint)
            }
        }
    }
}

extension StatementParser {
    /// The text of `(condition)`, which is to be stored.
    package mutating func storedCondition() throws(Failure) -> String {
        guard sees("(") else { throw unexpected() }
        let tokens: ArraySlice<Token> = rest.bracketed
        if let mark: Token = tokens.first(where: { $0.isSymbol("$") }) {
            throw .unsupported("a parameter in a policy", at: mark.range.lowerBound)
        }
        try expect("(")
        _ = try expression()
        try expect(")")
        return SQLText.text(of: tokens, in: text)
    }
}

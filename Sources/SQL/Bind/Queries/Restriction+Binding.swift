package import Dataflow

/// Rights on columns, and row policies. Only a query can leave out what its client may not read. All that is kept, such
/// as a view or a sink, needs the whole relation.
extension QueryBinder {
    /// nil if the client may read the whole relation.
    func restriction(on relation: Relation, at location: Int) throws(Failure) -> Restriction? {
        guard catalog.refusal?(.read, relation.id) != nil else { return nil }
        if mode == .adHoc, let part: Restriction = catalog.restriction?(relation.id) { return part }
        try catalog.check(.read, relation.id, at: location)
        return nil
    }
}

extension Restriction {
    /// The plan has no value of a closed column, so not even a fault in the binder can show one.
    func apply(to given: Plan, _ scope: inout [Scope.Column], of relation: Relation) throws(Failure) -> Plan {
        var plan: Plan = given
        if let condition: Expression = try condition(over: scope, of: relation) {
            plan = .filtered(plan, condition.conjuncts)
        }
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

    /// What a row of the relation must meet. nil if all rows are shown.
    package func condition(on relation: Relation) throws(Failure) -> Expression? {
        try condition(over: relation.columns.map(QueryBinder.scopeColumn), of: relation)
    }

    private func condition(over scope: [Scope.Column], of relation: Relation) throws(Failure) -> Expression? {
        guard let rows else { return nil }
        func bound(_ conditions: [RowCondition]) throws(Failure) -> [Expression] {
            try conditions.map { condition throws(Failure) in
                guard Set(condition.columns.values).isSubset(of: relation.columns.map(\.name)) else {
                    throw Failure(
                        .insufficientPrivilege,
                        "permission denied: a policy on \(relation.name) needs a column that is gone",
                        hint: "Its owner can fix that with ALTER POLICY.")
                }
                do throws(Failure) { return try condition.bind(over: scope, user: user) } catch {
                    throw Failure(
                        .insufficientPrivilege,
                        "permission denied: a policy on \(relation.name) no longer fits it: \(error.message)",
                        hint: "Its owner can fix that with ALTER POLICY.")
                }
            }
        }
        let any: [Expression] = try bound(rows.any)
        let one: Expression = any.count > 1 ? .or(any) : any.first ?? .literal(.boolean(false), type: .boolean)
        return Plan.conjunction([one] + (try bound(rows.all)))
    }
}

extension RowCondition {
    /// It depends only on the row and the user, and not on the reader's settings.
    fileprivate func bind(over given: [Scope.Column], user: String) throws(Failure) -> Expression {
        guard case .query(let query) = try StatementParser.stored("SELECT WHERE \(text)"),
            case .select(let select) = query.body, let syntax: ExpressionSyntax = select.condition
        else { throw Failure(.internalError, "the stored condition of a policy is not one") }
        var scope: Scope = try QueryBinder.scope(given, nil, default: table, at: nil)
        for place in given.indices {
            scope.columns[place].name = columns.first { $0.value == given[place].name }?.key ?? ""
        }
        let binder: ExpressionBinder = ExpressionBinder(scope: scope, clause: "a policy")
        binder.user = user
        return try TextStyle.standard.apply { () throws(Failure) in try binder.condition(syntax, "POLICY") }
    }

    /// Checks the text of a new condition.
    package init(_ text: String, on relation: Relation) throws(Failure) {
        let named: [String] = ReadingView.identifiers(text)
        let used: [String] = relation.columns.map(\.name).filter(named.contains)
        self.init(text: text, table: relation.localName, columns: Dictionary(used.map { ($0, $0) }) { $1 })
        let condition: Expression
        do throws(Failure) {
            condition = try bind(over: relation.columns.map(QueryBinder.scopeColumn), user: "")
        } catch {
            var failure: Failure = error
            failure.location = nil
            throw failure
        }
        guard condition.isVolatile || condition.readsClock else { return }
        throw .unsupported(
            "the time or a volatile function in a policy", at: nil,
            hint: "Subscribers could not follow it. Put it into a materialized view, and the policy on that.")
    }

    /// With the present names of its columns.
    package var presentText: String { ReadingView.renaming(text, columns) }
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

internal import Dataflow

/// Clients run a named query by calling a SQL function: `SELECT * FROM top_orders(10)`. Bound like any function in
/// FROM, the function's query would become a sub-query. This extension recognises a statement that consists of such a
/// call alone, and binds the function's query in its stead. The plan is then the same as if the client had sent that
/// query itself.
extension QueryBinder {
    /// Binds the function's own query in the statement's place, so that both have the same plan.
    ///
    /// - Returns: nil if the statement must be bound as any other query.
    /// - Throws: if the client may not call the function.
    func wholeCall(_ query: QuerySyntax) throws(Failure) -> BoundQuery? {
        guard let (call, location) = query.onlyCall else { return nil }
        let overloads: [Relation] = functions(for: call)
        guard overloads.contains(where: { $0.function?.returnsSet == true }) else {
            for function in overloads { try catalog.check(.call, function.id, at: location) }
            return nil
        }
        let binder = ExpressionBinder(scope: Scope(), clause: "functions in FROM", queries: self)
        try binder.checkPlain(call, location)
        let (function, given): (Relation, [Expression?]) = try binder.choose(
            among: overloads, call, try binder.bindAll(call.arguments), location)
        try catalog.check(.call, function.id, at: location)
        guard let head: FunctionHead = function.function, head.returnsSet, head.returnsRow, !head.isStrict,
            binder.subqueries.isEmpty
        else { return nil }
        return try calling(function, given, at: location) { body, arguments throws(Failure) in
            try presented(body, arguments)
        }
    }
}

extension QuerySyntax {
    /// The call, if the query is `SELECT * FROM call` and no more.
    fileprivate var onlyCall: (call: CallSyntax, location: Int)? {
        guard with.isEmpty, orderBy.isEmpty, limit == nil, offset == nil, locking == nil,
            case .select(let select) = body, !select.isDistinct, select.distinctOn == nil, select.condition == nil,
            select.groupBy.isEmpty, select.groupingSets == nil, select.having == nil, select.windows.isEmpty,
            select.items.count == 1, case .star(qualifier: nil) = select.items[0].expression.kind,
            select.from.count == 1, case .function(let function, nil, let location) = select.from[0],
            function.calls.count == 1, !function.hasOrdinality, function.definition.isEmpty
        else { return nil }
        return (function.calls[0], location)
    }
}

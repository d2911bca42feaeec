internal import Dataflow

// Compiles a query's FROM clause. Each element (a table or view, a sub-query, a function or a join) becomes a `Source`:
// a plan for its rows, and a `Scope`, which lists the columns that the rest of the query can name. This file passes
// each kind of element to the code for it, combines the elements, and applies aliases. It also turns LATERAL elements,
// which use columns of earlier elements, into joins.

extension QueryBinder {
    /// The elements of FROM as one plan with its join conditions, and the scope of all of them.
    func from(_ elements: [FromSyntax]) throws(Failure) -> (plan: Plan, scope: Scope) {
        guard let first = elements.first else { return (.values([[]], types: []), Scope()) }
        var (plan, scope) = try source(first)
        for element in elements.dropFirst() {
            (plan, scope) = try product((plan, scope), element)
        }
        return (plan, scope)
    }

    /// Combines the earlier elements with the next one, which may refer to them.
    private func product(_ left: Source, _ element: FromSyntax) throws(Failure) -> Source {
        if case .subquery(let query, let alias, true) = element {
            return try lateral(left, query, alias, .inner, .cross)
        }
        if case .function(let function, let alias, let location) = element, !Self.isWindow(function) {
            return try expand(left, function, alias, location, .inner, .cross)
        }
        if Self.hasLateralPart(element) { return try nested(left, element, .inner, .cross, before: []) }
        let (right, rightScope) = try source(element)
        let plan = Plan.selecting(left.plan, Array(left.scope.columns.indices))
        return (
            .cross(plan, right, location: element.location), try Self.combine(left.scope, rightScope)
        )
    }

    /// The elements to the left of a join. Its lateral parts see them, and its other parts do not.
    struct Earlier {
        let frame: OuterFrame
        let visible: ExpressionBinder
    }

    private static func hasLateralPart(_ syntax: FromSyntax) -> Bool {
        switch syntax {
        case .subquery(_, _, let isLateral): isLateral
        case .function(let function, _, _): !isWindow(function)
        case .join(let left, let right, _, _, _): hasLateralPart(left) || hasLateralPart(right)
        case .relation, .asOf, .sample, .rows, .pattern: false
        }
    }

    /// Combines `left` with a join that has a lateral part.
    private func nested(
        _ left: Source, _ join: FromSyntax, _ kind: FromSyntax.JoinKind, _ condition: FromSyntax.JoinCondition,
        before: [Earlier]
    ) throws(Failure) -> Source {
        let blind = ExpressionBinder(scope: Scope(), clause: "FROM clause of their own query level", queries: self)
        return try lateral(left, kind, condition, at: join.location) { () throws(Failure) in
            let frame: OuterFrame = frames[frames.count - 1]
            return try source(
                join, before: before + [Earlier(frame: frame, visible: exchange(&frame.binder, with: blind))])
        }
    }

    func seeing(_ before: [Earlier], _ bind: () throws(Failure) -> Source) throws(Failure) -> Source {
        let blind: [ExpressionBinder] = before.map { exchange(&$0.frame.binder, with: $0.visible) }
        defer { for (earlier, binder) in zip(before, blind) { earlier.frame.binder = binder } }
        return try bind()
    }

    private func source(_ syntax: FromSyntax, before: [Earlier] = []) throws(Failure) -> Source {
        switch syntax {
        case .subquery(_, _, isLateral: true) where !before.isEmpty, .function where !before.isEmpty:
            return try seeing(before) { () throws(Failure) in try source(syntax) }
        case .relation(let name, let alias):
            if name.name.isEmpty, let given { return given }
            let (plan, columns) = try relation(name)
            recorder?.note(.item(alias), ofReadAt: name.location)
            var scope: Scope = try Self.scope(columns, alias, default: name.name, at: name.location)
            if alias == nil, name.qualifier != nil || commonTable(name.name) == nil {
                let schema: String? = name.qualifier ?? (viewDepth > 0 ? Scope.anySchema : catalog[name]?.schemaName)
                for index in scope.columns.indices { scope.columns[index].schema = schema }
            }
            return (plan, scope)
        case .subquery(let query, let alias, _):
            let (plan, columns) = try subquery(query)
            return (plan, try Self.scope(columns, alias, default: nil, at: nil))
        case .function(let function, let alias, let location):
            if Self.isWindow(function) {
                let rows: Source = try window(function, alias, location)
                recorder?.note(
                    .argument(callLocation: location, alias), ofReadAt: function.calls[0].arguments[0].location)
                return rows
            }
            return try expand((.values([[]], types: []), Scope()), function, alias, location, .inner, .cross)
        case .rows(let id, let columns): return rows(given: id, columns)
        case .pattern(let table, let pattern, let alias):
            return try PatternBinder(pattern, over: try source(table), self).bind(as: alias)
        case .sample(let table, let percent, let seed): return try sample(try source(table), percent, seed)
        case .asOf(let join, let alias):
            return try aliased(try asOf(try source(join.left), try source(join.right), join), alias)
        case .join(let left, .function(let function, let inner, let location), let kind, let condition, let alias)
        where !Self.isWindow(function):
            let first: Source = try source(left, before: before)
            return try aliased(try expand(first, function, inner, location, kind, condition, seeing: before), alias)
        case .join(let left, .subquery(let query, let inner, isLateral: true), let kind, let condition, let alias):
            let first: Source = try source(left, before: before)
            return try aliased(try lateral(first, query, inner, kind, condition, before: before), alias)
        case .join(let left, let right, let kind, let condition, let alias)
        where Self.hasLateralPart(right) && (kind == .inner || kind == .left):
            return try aliased(
                try nested(try source(left, before: before), right, kind, condition, before: before), alias)
        case .join(let left, let right, let kind, let condition, let alias):
            return try aliased(
                try join(
                    try source(left, before: before), try source(right, before: before), kind, condition,
                    at: right.location), alias)
        }
    }

    /// If a join has its own alias, the names inside are hidden, and the second columns of USING cannot be used any
    /// more.
    private func aliased(_ joined: Source, _ alias: AliasSyntax?) throws(Failure) -> Source {
        guard let alias else { return joined }
        let shown = joined.scope.columns.indices.filter { !joined.scope.columns[$0].isMerged }
        return (
            .selecting(joined.plan, shown),
            try Self.scope(shown.map { joined.scope.columns[$0] }, alias, default: nil, at: nil)
        )
    }

    /// A sub-query that uses columns of earlier elements. It has its own rows for each of their rows.
    private func lateral(
        _ left: Source, _ query: QuerySyntax, _ alias: AliasSyntax?, _ kind: FromSyntax.JoinKind,
        _ condition: FromSyntax.JoinCondition, before: [Earlier] = []
    ) throws(Failure) -> Source {
        try lateral(left, kind, condition, at: -1) { () throws(Failure) in
            try self.source(.subquery(query, alias, isLateral: true), before: before)
        }
    }

    /// Combines each row on the left with the rows of `bind`'s result, which may use the left columns.
    func lateral(
        _ left: Source, _ kind: FromSyntax.JoinKind, _ condition: FromSyntax.JoinCondition, at location: Int,
        _ bind: () throws(Failure) -> Source
    ) throws(Failure) -> Source {
        let frame = OuterFrame(
            ExpressionBinder(scope: left.scope, clause: "FROM clause of their own query level", queries: self))
        let right = try inside(frame, bind)
        guard !frame.correlations.isEmpty else { return try join(left, right, kind, condition, at: location) }
        guard kind == .inner || kind == .left else {
            throw Failure(
                .invalidColumnReference, "invalid reference to FROM-clause entry: LATERAL with a RIGHT or FULL join",
                at: location,
                hint: "The combining JOIN type must be INNER or LEFT for a LATERAL reference.")
        }
        var scope = try Self.combine(left.scope, right.scope)
        let plan = Plan.selecting(left.plan, Array(left.scope.columns.indices))
        let width = left.scope.columns.count
        let all = Array(scope.columns.indices)
        let binder = ExpressionBinder(scope: scope, clause: "JOIN conditions", queries: self)
        var own: Expression?
        var merged: [(left: Int, right: Int)] = []
        switch condition {
        case .cross: break
        case .on(let syntax): own = try binder.condition(syntax, "JOIN/ON")
        case .using, .natural:
            var names = Self.commonNames(left.scope, right.scope)
            if case .using(let written) = condition { names = written }
            let equal = try equalities(names, left.scope, right.scope, scope)
            own = Plan.conjunction(equal.conditions)
            merged = equal.pairs
        }
        if kind == .left {
            for index in width..<scope.columns.count {
                scope.columns[index].isNullable = true
                scope.columns[index].isOptional = true
            }
        }
        let correlations = Unnesting.identified(frame.correlations)
        let unnesting = Unnesting(outer: plan, correlations: correlations)
        let inner = Self.shown(right)
        let isAlwaysPaired = inner.isOneRow && (own == nil || own?.literalValue == .boolean(true))
        if kind == .inner || isAlwaysPaired, let rows = unnesting.beside(inner) {
            let pairs = try own.map { (test) throws(Failure) in try filtered(rows, test, binder) } ?? rows
            return try self.merged(pairs, scope, merged, kind)
        }
        let unnested = try unnesting.whole(inner)
        if inner.mayFailOfOuterValues {
            laterals.append(Lateral(unnesting: unnesting, inner: inner, unnested: unnested.plan))
        }
        var tests = unnested.conditions(correlations, shift: width)
        guard kind == .left, own?.subqueries.isEmpty ?? true else {
            let joined = Plan.selecting(.filtered(.cross(plan, unnested.plan, location: location), tests), all)
            let pairs = try own.map { (test) throws(Failure) in try filtered(joined, test, binder) } ?? joined
            let result =
                kind == .inner
                ? pairs : Self.outer(.left, plan, inner, pairs: pairs, at: location)
            return try self.merged(result, scope, merged, kind)
        }
        tests += own?.conjuncts ?? []
        let join = Plan.Join(
            kind: .left, condition: Plan.conjunction(tests) ?? .literal(.boolean(true), type: .boolean),
            location: location)
        return try self.merged(.selecting(.join(plan, unnested.plan, join), all), scope, merged, kind)
    }

    func subquery(_ query: QuerySyntax) throws(Failure) -> (plan: Plan, columns: [Scope.Column]) {
        let bound = try bind(query, isTop: false)
        return (
            bound.visiblePlan,
            bound.columns.map { Scope.Column(name: $0.name, type: $0.type, isNullable: $0.isNullable, label: $0.label) }
        )
    }

    static func scope(
        _ columns: [Scope.Column], _ alias: AliasSyntax?, default name: String?, at location: Int?
    ) throws(Failure) -> Scope {
        var columns = columns
        let table = alias?.name ?? name
        for index in columns.indices {
            (columns[index].table, columns[index].isWhole, columns[index].isOptional) = (table, false, false)
            (columns[index].isFirm, columns[index].schema) = (!columns[index].isNullable, nil)
            columns[index].rank = index
        }
        if let names = alias?.columns, !names.isEmpty {
            let visible = columns.indices.filter { !columns[$0].isHidden }
            guard names.count <= visible.count else {
                throw Failure(
                    .invalidColumnReference,
                    "table \"\(table ?? "")\" has \(visible.count) columns available but \(names.count) columns specified",
                    at: location)
            }
            for (index, name) in zip(visible, names) { columns[index].name = name }
        }
        return Scope(columns: columns)
    }

    static func combine(_ left: Scope, _ right: Scope) throws(Failure) -> Scope {
        var columns: [Scope.Column] = left.columns + right.columns
        for twice in right.tables where left.tables.contains(twice) {
            let schemas: [String] = [left, right].compactMap { $0.columns.first { $0.table == twice }?.schema }
            guard Set(schemas).count == 2 else {
                throw Failure(.duplicateAlias, "table name \"\(twice)\" specified more than once")
            }
            // Relations of two schemas may have one name. Then only their full names tell them apart.
            for index in columns.indices where columns[index].table == twice {
                guard let schema: String = columns[index].schema, schema != Scope.anySchema else { continue }
                (columns[index].table, columns[index].schema) = ("\(schema).\(twice)", nil)
            }
        }
        return Scope(columns: columns)
    }
}

internal import Dataflow

// Compiles the tables of WITH RECURSIVE that use themselves: `base UNION [ALL] step`, where the step reads the rows
// that the previous round has produced. For a one-time (*ad-hoc*) query, the base and the step are kept as separate
// plans, which are run in a loop. A materialized view must update the result as its inputs change, so there
// `RecursionLevels` turns the two into operators.

extension QueryBinder {
    struct Recursion {
        /// The name under which plans scan it.
        var name: String
        var base: BoundQuery
        var step: BoundQuery
        var isDistinct: Bool
    }

    /// Binds a recursive table. Returns nil if the table does not use itself. `location` is the place of WITH.
    func recursive(_ table: CommonTableSyntax, at location: Int) throws(Failure) -> BoundQuery? {
        let query = table.query
        guard case .set(.union, let isAll, let parts) = query.body, let last = parts.last else { return nil }
        return try recursive(table, query, isAll, parts.dropLast(), last, at: location)
    }

    /// Prepares the base or the step of a recursive table that reads values of the query around it (`outers`). Each
    /// such value becomes an extra column. The table is computed once for all outer values, so the part may only
    /// compare them with its own columns.
    private func carrying(_ outers: [Int], _ part: BoundQuery, at location: Int) throws(Failure) -> BoundQuery {
        if part.plan.outerColumns.isEmpty { return part }
        let around: Plan = rows("", []).plan
        let correlations: [Expression] = Unnesting.identified(frames.last?.outerValues ?? [])
        let unnested: Unnested = try Unnesting(outer: around, correlations: correlations).whole(part.plan)
        let carried: [Int] = outers.compactMap { unnested.column(of: $0)?.column }
        guard mode == .adHoc, carried.count == outers.count, carried.count == unnested.carried.count,
            !unnested.plan.scans("")
        else {
            throw .unsupported(
                "WITH RECURSIVE over columns of the query around it", at: location,
                hint:
                    "Select the values as columns of the recursive query, and compare them with the outer columns in the query that reads it."
            )
        }
        var result: BoundQuery = part
        result.plan = .selecting(unnested.plan, Array(part.columns.indices) + carried)
        result.columns += result.plan.types.suffix(carried.count).map {
            BoundQuery.Column(name: "", type: $0, isNullable: true, location: location)
        }
        return result
    }

    private func recursive(
        _ table: CommonTableSyntax, _ query: QuerySyntax, _ isAll: Bool, _ first: ArraySlice<QuerySyntax>,
        _ last: QuerySyntax, at location: Int
    ) throws(Failure) -> BoundQuery? {
        commonTables.append([:])
        defer { commonTables.removeLast() }
        let known = recursions.count
        let body = first.count == 1 ? nil : QuerySyntax.Body.set(.union, isAll: isAll, Array(first))
        let baseSyntax =
            (body.map { QuerySyntax(with: [], body: $0, orderBy: []) } ?? first[0]).adding(tablesOf: query)
        var base = try bind(baseSyntax, isTop: false)
        var stepSyntax: QuerySyntax = last.adding(tablesOf: query)
        if !table.trails.isEmpty {
            try Self.rename(&base.columns, table.columns, of: table.name, at: table.location)
            let names: [String] = base.columns.map(\.name)
            recursions.removeSubrange(known...)
            base = try bind(try TrailSyntax.adding(to: baseSyntax, of: table, names, isFirst: true), isTop: false)
            stepSyntax = try TrailSyntax.adding(to: stepSyntax, of: table, names, isFirst: false)
        }
        base.plan = base.visiblePlan
        var shown = base.columns
        try Self.rename(&shown, table.columns, of: table.name, at: table.location)
        let name = "\(table.name) (recursive\(recursions.isEmpty ? "" : " \(recursions.count + 1)"))"
        for index in shown.indices {
            (shown[index].isNullable, shown[index].isOpen) = (true, false)
            shown[index].label = TypeLabel(alias: shown[index].label.alias, modifier: shown[index].label.ownType)
        }
        let outers: [Int] = base.plan.outerColumns.sorted()
        let own = rows(name, shown, for: outers)
        commonTables[commonTables.count - 1][table.name] = own
        commonTables[commonTables.count - 1][table.name]?.hiddenNames = table.trails.flatMap(\.names)
        let before = recursions.count
        recursionUses[name] = []
        let step = try bind(stepSyntax, isTop: false)
        let uses = recursionUses[name] ?? []
        guard !uses.isEmpty else {
            // The table does not use itself, so the caller binds it again like any other table.
            recursions.removeSubrange(known...)
            return nil
        }
        let inner: ArraySlice<Recursion> = recursions[before...]
        guard !inner.contains(where: { $0.name == name || $0.base.plan.scans(name) || $0.step.plan.scans(name) }) else {
            throw .unsupported(
                "WITH RECURSIVE in the recursive part of another one", at: location,
                hint: "Define the inner recursive query separately, earlier in the WITH clause.")
        }
        if uses.count > 1 {
            throw Failure(
                .invalidRecursion, "recursive reference to query \"\(table.name)\" must not appear more than once",
                at: uses[1])
        }
        if !query.orderBy.isEmpty {
            throw .unsupported(
                "ORDER BY in a recursive query", at: query.orderBy[0].expression.location, hint: Self.outside)
        }
        if query.limit != nil || query.offset != nil {
            throw .unsupported(
                "LIMIT in a recursive query", at: (query.limit ?? query.offset)?.location, hint: Self.outside)
        }
        var (first, second) = try sameTypes(.union, isAll: isAll, base, step)
        for (index, column) in shown.enumerated() where column.type != first.columns[index].type {
            throw Failure(
                .datatypeMismatch,
                "recursive query \"\(table.name)\" column \(index + 1) has type \(column.type.name) in non-recursive term but type \(first.columns[index].type.name) overall",
                at: column.location, hint: "Cast the output of the non-recursive term to the correct type.")
        }
        first = try carrying(outers, first, at: location)
        second = try carrying(outers, second, at: location)
        if mode == .maintained {
            return BoundQuery(
                plan: try inView(first.plan, second.plan, own, isAll, at: location), columns: shown)
        }
        (first.orderBy, second.orderBy) = ([], [])
        recursions.append(Recursion(name: name, base: first, step: second, isDistinct: !isAll))
        return own
    }

    private func inView(_ base: Plan, _ step: Plan, _ table: BoundQuery, _ isAll: Bool, at location: Int)
        throws(Failure) -> Plan
    {
        let own: Plan = table.plan
        let isReadOnce: Bool = RecursionLevels.reads(.shared(own), in: step) == 1
        if isReadOnce, let plan = try RecursionLevels.unrolled(base, step, own: .shared(own), isDistinct: !isAll) {
            return plan
        }
        if isReadOnce, let plan: Plan = RecursionLevels.looped(base, step, own: table, isDistinct: !isAll) {
            return plan
        }
        // A plain view needs only the columns now. Each of its readers binds it again.
        if allowsSystem { return .unionAll([base, .values([base.types.map { _ in .null }], types: base.types)]) }
        guard isReadOnce else {
            throw .unsupported(
                "a sub-query of each row in the recursive part of WITH RECURSIVE in a view", at: location,
                hint: "Join what it reads, or compute it in the query that reads the table.")
        }
        throw .unsupported(
            "in a view without a bound on its levels, a recursive part that groups, ranks or pads its own rows",
            at: location,
            hint:
                "Count the levels, and bound them: SELECT …, 1 AS level … UNION ALL SELECT …, level + 1 … WHERE level < 20. There can be \(RecursionLevels.levelsMax)."
        )
    }

    private static let outside = "Write it in the query that reads the table."

    /// A query that scans the rows of the recursive table `name`, ordered by their number in an extra last column. It
    /// keeps only the rows that belong to the present values of `outers`.
    private func rows(_ name: String, _ columns: [BoundQuery.Column], for outers: [Int] = []) -> BoundQuery {
        let values: [Expression] = outers.compactMap { outer in
            frames.last.map { .slot(.outer, outer, type: $0.outerValues[outer].type) }
        }
        let types: [DataType] = columns.map(\.type) + values.map(\.type)
        let leaf = Plan.Leaf(
            id: RelationID(name), name: name, node: nil,
            names: columns.map(\.name) + values.map { _ in "outer" } + ["place"], types: types + [.bigint],
            isNullable: types.map { _ in true } + [false], isAppendOnly: false, key: [], eventTimes: [],
            arrival: [types.count])
        let tests: [Expression] = values.enumerated().map { place, value in
            Unnested.equal(.column(columns.count + place, type: value.type), value, isStrict: true)
        }
        return BoundQuery(
            plan: .selecting(.filtered(.leaf(leaf), tests), Array(columns.indices)), columns: columns, recursion: name,
            depth: frames.count)
    }
}

extension Plan {
    fileprivate func scans(_ name: String) -> Bool {
        if case .leaf(let leaf) = self { return leaf.id == RelationID(name) }
        return inputs.contains { $0.scans(name) }
    }
}

extension QuerySyntax {
    /// The query with more tables of WITH that it can use.
    fileprivate func adding(tablesOf outer: QuerySyntax) -> QuerySyntax {
        var query = self
        query.with = outer.with + with
        query.recursive = recursive ?? outer.recursive
        return query
    }
}

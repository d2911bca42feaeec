internal import Dataflow

/// Tables of WITH RECURSIVE that use themselves: `base UNION [ALL] step`. The step reads the rows that came last.
extension QueryBinder {
    struct Recursion {
        /// The name under which plans scan it.
        var name: String
        var base: BoundQuery
        var step: BoundQuery
        var isDistinct: Bool
    }

    /// The table. nil if it does not use itself. `location` is the place of WITH.
    func recursive(_ table: CommonTableSyntax, at location: Int) throws(Failure) -> BoundQuery? {
        let query = table.query
        guard case .set(.union, let isAll, let parts) = query.body, let last = parts.last else { return nil }
        let outer = frames
        frames = []
        defer { frames = outer }
        do throws(Failure) {
            return try recursive(table, query, isAll, parts.dropLast(), last, at: location)
        } catch {
            guard !outer.isEmpty, error.code == .undefinedColumn || error.code == .undefinedTable else { throw error }
            throw .unsupported(
                "WITH RECURSIVE over columns of the query around it", at: location,
                hint: "Take them into the table's own columns, and compare these outside.")
        }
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
            body.map { QuerySyntax(with: query.with, body: $0, orderBy: []) } ?? first[0].adding(query.with)
        var base = try bind(baseSyntax, isTop: false)
        base.plan = base.visiblePlan
        var shown = base.columns
        try Self.rename(&shown, table.columns, of: table.name, at: table.location)
        let name = "\(table.name) (recursive\(recursions.isEmpty ? "" : " \(recursions.count + 1)"))"
        for index in shown.indices { (shown[index].isNullable, shown[index].isOpen) = (true, false) }
        let own = rows(name, shown)
        commonTables[commonTables.count - 1][table.name] = own
        let before = recursions.count
        recursionUses[name] = []
        let step = try bind(last.adding(query.with), isTop: false)
        let uses = recursionUses[name] ?? []
        guard !uses.isEmpty else {
            // It is bound again like any other table.
            recursions.removeSubrange(known...)
            return nil
        }
        guard recursions.count == before else {
            throw .unsupported(
                "WITH RECURSIVE in the recursive part of another one", at: location,
                hint: "Make the inner one a table of its own before it.")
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
        if mode == .maintained {
            guard RecursionLevels.reads(.shared(own.plan), in: second.plan) == 1 else {
                throw .unsupported(
                    "a sub-query of each row in the recursive part of WITH RECURSIVE in a view", at: location,
                    hint: "Join what it reads, or compute it in the query that reads the table.")
            }
            guard
                let plan = try RecursionLevels.unrolled(
                    first.plan, second.plan, own: .shared(own.plan), isDistinct: !isAll)
            else {
                throw .unsupported(
                    "WITH RECURSIVE without a bound on its levels in a view", at: location,
                    hint:
                        "Count the levels, and bound them: SELECT …, 1 AS level … UNION ALL SELECT …, level + 1 … WHERE level < 20. There can be \(RecursionLevels.levelsMax)."
                )
            }
            return BoundQuery(plan: plan, columns: shown)
        }
        (first.orderBy, second.orderBy) = ([], [])
        recursions.append(Recursion(name: name, base: first, step: second, isDistinct: !isAll))
        return own
    }

    private static let outside = "Write it in the query that reads the table."

    /// The rows scanned under a name, ordered by their number in an extra last column.
    private func rows(_ name: String, _ columns: [BoundQuery.Column]) -> BoundQuery {
        let leaf = Plan.Leaf(
            id: RelationID(name), name: name, node: nil, names: columns.map(\.name) + ["place"],
            types: columns.map(\.type) + [.bigint],
            isNullable: columns.map { _ in true } + [false], isAppendOnly: false, key: [], eventTimes: [],
            arrival: [columns.count])
        return BoundQuery(
            plan: .selecting(.leaf(leaf), Array(columns.indices)), columns: columns, recursion: name)
    }
}

extension QuerySyntax {
    /// The query with more tables of WITH that it can use.
    fileprivate func adding(_ tables: [CommonTableSyntax]) -> QuerySyntax {
        var query = self
        query.with = tables + with
        return query
    }
}

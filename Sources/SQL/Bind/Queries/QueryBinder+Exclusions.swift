package import Dataflow

// A user can declare a data-quality rule (an *expectation*) on a table or view, and ask that rows which violate it be
// kept from everything downstream. Such a rule is an *exclusion*. When a materialized view or a sink reads the
// relation, this file adds each exclusion's check to the plan as a filter. A one-time query that names the relation
// itself sees all rows. The same filter keeps an alert's pending rows from its readers.
//
// The `Catalog` extension tells schema changes which readers an added or dropped exclusion affects.

extension QueryBinder {
    /// Filters a relation's plan by the exclusions that apply to it. `view` is the inlined view that names the
    /// relation, if one does.
    func excluding(
        from plan: Plan, _ columns: [Scope.Column], of relation: Relation, in view: Relation?
    ) throws(Failure) -> Plan {
        var rules: [Relation] = (view?.exclusions ?? []).compactMap {
            // Inside the transaction that creates an expectation, the catalog shows it as a plain view.
            catalog.relations(among: [$0]).first ?? catalog[$0]
        }.filter {
            $0.expectation?.targets == [relation.id]
        }
        if view == nil, mode == .maintained, !seesAllRows {
            rules = catalog.state.exclusions(on: relation.id)
            exclusions.formUnion(rules.map(\.id))
        }
        var conditions: [Expression] = []
        for rule in rules {
            guard let check: String = rule.expectation?.check else { continue }
            conditions.append(
                try rule.style.apply { () throws(Failure) in try condition("(\(check)) IS NOT FALSE", over: columns) })
        }
        // Nobody is told of an alert before it fires.
        if relation.alert != nil, mode == .maintained {
            conditions.append(try condition("status <> 'pending'", over: columns))
        }
        return .filtered(plan, conditions)
    }

    func readsClock(_ check: String, on relation: Relation) throws(Failure) -> Bool {
        try condition(check, over: try rows(of: relation, at: -1).columns).readsClock
    }

    private func condition(_ text: String, over columns: [Scope.Column]) throws(Failure) -> Expression {
        guard case .query(let query) = try StatementParser.stored("SELECT WHERE \(text)"),
            case .select(let select) = query.body, let syntax: ExpressionSyntax = select.condition
        else { throw Failure(.internalError, "the stored condition \(text) is not valid") }
        let scope: Scope = try Self.scope(columns, nil, default: nil, at: nil)
        return try ExpressionBinder(scope: scope, clause: "CHECK", queries: self).condition(syntax, "CHECK")
    }
}

extension Relation {
    /// Whether expectations can keep rows from it.
    package var takesExclusions: Bool { expectation?.check == nil }
}

extension Catalog {
    /// Whether a new exclusion on these relations would change any other one.
    func hasReaders(_ ids: [RelationID]) -> Bool {
        entries.contains { $0.takesExclusions && $0.dependencies.contains(where: ids.contains) }
    }

    /// Returns an exclusion among `ids` that still filters the rows of a reader outside `ids`, if there is one.
    func usedExclusion(among ids: [RelationID]) -> RelationID? {
        guard ids.contains(where: { self[$0]?.expectation != nil }) else { return nil }
        return entries.filter { $0.exclusions != nil && !ids.contains($0.id) }
            .flatMap { $0.exclusions ?? [] }.first(where: ids.contains)
    }

    /// Returns an active relation that was compiled with other exclusions than those now in force on its inputs, if
    /// there is one.
    package var readerWithOtherExclusions: Relation? {
        let rules: [Relation] = entries.filter { $0.expectation?.action == .exclude }
        return ordered.first { reader in
            guard reader.inactive == nil, reader.takesExclusions else { return false }
            if case .sink(let sink)? = reader.kind == .sink ? nodes.last(where: { $0.id == reader.node })?.kind : nil,
                sink.deadLetters != nil
            {
                return false
            }
            let due: [Relation] = rules.filter { $0.dependencies.contains(where: reader.dependencies.contains) }
            return Set(due.map(\.id)) != Set(reader.exclusions?.filter { self[$0] != nil } ?? [])
        }
    }
}

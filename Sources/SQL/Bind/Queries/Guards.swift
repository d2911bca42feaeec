package import Dataflow

// In `CASE WHEN x <> 0 THEN (SELECT 1 / x) END`, the user expects no division by zero. But a query plan computes a
// sub-query apart from its outer rows, and a join's key apart from its condition, so the CASE or AND around them no
// longer protects them. This file derives *guards* from the surrounding conditions: tests that keep a row away from a
// computation whose result the row does not need. Guards are applied to sub-queries in expressions, to LATERAL
// sub-queries, and to calls with side effects.

extension Expression {
    /// Whether a row's columns are all that it reads.
    var readsRowAlone: Bool {
        if case .slot = self { return false }
        return children.isEmpty ? !readsClock : !isVolatile && children.allSatisfy(\.readsRowAlone)
    }

    /// The value where the tests are true. If it may fail, it is NULL elsewhere.
    func guarded(by tests: [Expression]) -> Expression {
        guard mayFail, let test = Plan.conjunction(tests) else { return self }
        return .branches([Branch(condition: test, value: self)], otherwise: .literal(.null, type: type), type: type)
    }

    /// For each occurrence of the sub-query, the tests that are true of the rows that need its value there.
    fileprivate func guards(of subquery: Int) -> [[Expression]] {
        if case .slot(.subquery, subquery, _) = self { return [[]] }
        let parts = children
        var passed: [Expression] = []
        var found: [[Expression]] = []
        for (index, part) in parts.enumerated() {
            found += part.guards(of: subquery).map { passed.filter(\.readsRowAlone) + $0 }
            pass(parts, at: index, &passed)
        }
        return found
    }

    /// Updates `passed` after the operand at `index`, so that it holds the tests that a row must meet to need the next
    /// operand.
    private func pass(_ parts: [Expression], at index: Int, _ passed: inout [Expression]) {
        func isNotTrue(_ test: Expression) -> Expression {
            .not(.coalesce([test, .literal(.boolean(false), type: .boolean)], type: .boolean))
        }
        let part: Expression = parts[index]
        switch self {
        case .and: passed.append(isNotTrue(.not(part)))
        case .or: passed.append(isNotTrue(part))
        case .coalesce: passed.append(.isNull(part))
        case .branches where index.isMultiple(of: 2): passed.append(part)
        case .branches: passed[passed.count - 1] = isNotTrue(parts[index - 1])
        default: break
        }
    }

    /// All branches of CASE, COALESCE, AND and OR are computed for all rows. So a call with an effect gets NULL as its
    /// first operand in the rows that do not need it. Tests are repeated for that, but equal ones are computed once.
    ///
    /// `room` counts down for each call whose tests have effects themselves, because these double the size.
    package func guardingEffects(by tests: [Expression] = [], room: inout Int) -> Expression {
        guard hasEffect, room >= 0 else { return self }
        // Shared values are referred to by number, and inside this call the numbers mean other values. So a test cannot
        // be moved in there, and guarding fails.
        if case .call(Self.sharingKey, let operands, _) = self, operands.last?.hasEffect == true { room = -1 }
        var (parts, passed): ([Expression], [Expression]) = (children, [])
        for index in parts.indices {
            parts[index] = parts[index].guardingEffects(by: tests + passed, room: &room)
            pass(parts, at: index, &passed)
        }
        if isEffect, let first: Expression = parts.first, let test: Expression = Plan.conjunction(tests) {
            if test.hasEffect { room -= 1 }
            parts[0] = .branches(
                [Branch(condition: test, value: first)], otherwise: .literal(.null, type: first.type), type: first.type)
        }
        return with(children: parts)
    }
}

extension [Expression] {
    /// Tests that never fail, and are true of each row for which one of the expressions needs a sub-query's value.
    func guards(of subquery: Int) -> [Expression] {
        let places: [[Expression]] = flatMap { $0.guards(of: subquery) }
        let tests = places.compactMap(Plan.conjunction).map(Expression.attempt)
        if tests.count < places.count { return [] }
        return tests.count > 1 ? [.or(tests)] : tests
    }
}

extension Plan {
    /// Whether a value of an outer query may make a part of this plan fail.
    var mayFailOfOuterValues: Bool {
        if outerColumns.isEmpty { return false }
        if case .analytic(_, .expand) = self { return true }
        return expressions.contains(where: \.mayFail) || inputs.contains(where: \.mayFailOfOuterValues)
    }
}

extension QueryBinder {
    /// A LATERAL sub-query that may fail, before and after its correlations were removed.
    struct Lateral {
        var unnesting: Unnesting
        var inner: Plan
        var unnested: Plan
    }

    /// A plan whose LATERAL sub-queries leave out the outer rows that fail the tests. The caller applies the tests.
    func guardingLaterals(_ plan: Plan, by tests: [Expression]) throws(Failure) -> Plan {
        guard !laterals.isEmpty, !tests.isEmpty else { return plan }
        var tests = tests
        switch plan {
        case .project(_, let expressions): tests = tests.map { $0.substituting(expressions) }
        case .filter, .cross, .analytic(_, .expand): break
        case .join(_, _, let join) where join.kind != .full: break
        default: return plan
        }
        var inputs = plan.inputs
        let width = inputs[0].types.count
        tests = tests.filter { test in test.readsRowAlone && test.columnsUsed.allSatisfy { $0 < width } }
        let lateral = laterals.first { inputs == [$0.unnesting.outer, $0.unnested] }
        inputs[0] = try guardingLaterals(inputs[0], by: tests)
        if let lateral {
            let outer = Plan.filtered(inputs[0], tests.map { $0.mayFail ? .attempt($0) : $0 })
            let unnesting = Unnesting(outer: outer, correlations: lateral.unnesting.correlations)
            inputs[1] = try unnesting.whole(lateral.inner).plan
        }
        return plan.with(inputs: inputs)
    }
}

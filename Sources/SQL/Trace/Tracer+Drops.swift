internal import Dataflow

/// The part of the statement TRACE that explains why a row is missing from a view. The ``Tracer`` has already run the
/// view's operators again over the relevant rows. This file walks from the view towards its tables, and at each step,
/// such as a filter, a join or a ranking, notes the rows that went in but did not come out, with the reason.
///
/// The user's condition is carried along as *terms*, which are tests on the columns of the step at hand. The replayed
/// rows also include those that merely affect the wanted rows, such as their rivals in a ranking. The terms here leave
/// such rows out.
extension Tracer {
    /// How many different errors of one operator are told apart.
    private static let errorsMax: Int = 20

    /// - Parameter isMissing: whether no row meets the condition.
    func findDrops(in step: TraceStep, _ terms: Terms, isMissing: Bool) throws {
        let below: [Terms]
        switch step.node.kind {
        case .source(let table), .records(let table):
            if plan.catalog[table]?.recorded == nil { findings.searches[table, default: []].append(slice(terms)) }
            return
        case .view, .values, .watermark: return
        case .join(let join):
            below = try findDrops(in: step, join, terms)
            let left: Terms = terms.filter { $0.columns.allSatisfy(step.inputs[0].node.types.indices.contains) }
            if isMissing, join.kind == .left, !left.isEmpty {
                try findOtherValues(in: step, terms, kept: Set(left.map(\.root)))
            }
        case .asOf(let join): below = try findDrops(in: step, join.onKeys, terms)
        default:
            let width: Int = step.inputs[0].node.types.count
            switch step.node.kind {
            case .topN, .over, .session, .upsert: below = [terms.filter { $0.columns.allSatisfy { $0 < width } }]
            case .versions(let spec): below = [SliceNeeds.terms(terms, on: spec.key, as: spec.key)]
            default: below = needs.inputs(of: step.node, terms)
            }
            try findDrops(of: try slice(below[0]).rows(of: step.inputs[0].rows), in: step, terms)
            if isMissing { try findOtherValues(in: step, terms, kept: Set(below[0].map(\.root))) }
        }
        if step.inputs.count > 1 || step.node.kind.expressions.isEmpty { noteErrors(of: step) }
        for (input, own) in zip(step.inputs, below) where !step.addsUnknownRows(input) {
            try findDrops(in: input, own, isMissing: isMissing)
        }
    }

    private func note(
        _ kind: TraceFindings.Step, _ detail: String, _ rows: [Delta], of from: TraceStep, in step: TraceStep
    )
        throws
    {
        guard !rows.isEmpty else { return }
        let found: TraceFindings.Records = try records(behind: rows, of: from)
        let known: Int? = findings.drops.firstIndex {
            ($0.step, $0.relation, $0.detail) == (kind, step.relation, detail)
        }
        guard let known else { return findings.drops.append(.init(kind, in: step.relation, detail, found)) }
        findings.drops[known].records.merge(found, uniquingKeysWith: +)
    }

    // MARK: One input

    private func findDrops(of candidates: [Delta], in step: TraceStep, _ terms: Terms) throws {
        let from: TraceStep = step.inputs[0]
        let all: Range<Int> = from.node.types.indices
        var rows: [Delta] = try withoutErrors(candidates, in: step)
        let sql: String = text.sql(of: step.node.id) ?? ""
        func noteLost(_ kind: TraceFindings.Step, _ detail: String) throws {
            try note(kind, detail, rows.having(all, in: RowValueSet(step.made, all), false), of: from, in: step)
        }
        switch step.node.kind {
        case .filter(let condition):
            let names: [String] = text.names(of: step.node.inputs[0])
            let marks: Set<Int> = from.marks
            for test in condition.conjuncts {
                let fails: Expression = .not(
                    .coalesce([test, .literal(.boolean(false), type: .boolean)], type: .boolean))
                let lost: [Delta] = try self.rows(rows, where: fails)
                let detail: String = "\(ExpressionText.describe(test, names)) is not true"
                // Some filters only split rows between two branches of the plan, and drop nothing. They test for NULL
                // in a helper column (a mark), or in a value that was computed with its errors suppressed.
                let isFork: Bool = test.testsOnlyForNull
                if !test.columns.isDisjoint(with: marks) {
                    if !isFork { try note(.waiting, TraceStep.heldBack, lost, of: from, in: step) }
                } else if !isFork || !detail.contains("attempt(") {
                    try note(.filtered, detail + Self.values(test.columns, of: lost, names), lost, of: from, in: step)
                }
                rows = try self.rows(rows, where: test)
            }
        case .upsert(let key, _):
            let meeting: RowValueSet = RowValueSet(try slice(terms).rows(of: step.made), key, equality: .sql)
            let present: RowValueSet = RowValueSet(step.made, key, equality: .sql)
            let lost: [Delta] = rows.having(weight: { $0 > 0 }).having(key, in: meeting, false)
            try note(.replaced, "its key has a newer row", lost.having(key, in: present), of: from, in: step)
            try note(
                .deleted, "a later record deleted its key", lost.having(key, in: present, false), of: from, in: step)
        case .topN(let top):
            try noteLost(.outranked, "not among the first \(top.limit)\(sql.isEmpty ? "" : " of ")\(sql)")
        case .expand: try noteLost(.filtered, "\(sql) gives no rows")
        case .temporal(let temporal):
            let lost: [Delta] = rows.having(all, in: RowValueSet(step.made, all), false)
            let values: String = Self.values(
                Set(temporal.bounds.map(\.column)), of: lost, text.names(of: step.node.inputs[0]))
            try note(.filtered, "the comparison with the current time is not true" + values, lost, of: from, in: step)
        case .gate(let gate) where gate.kind == .keeps: try noteLost(.expired, "older than the view keeps its rows")
        case .gate: try noteLost(.waiting, "the watermark has not passed its time")
        default: break
        }
    }

    private func rows(_ rows: [Delta], where test: Expression) throws -> [Delta] {
        try slice([SliceNeeds.Term(term: RowSlice.Term(test, .isTrue), root: 0)]).rows(of: rows, keepsFailures: false)
    }

    /// Notes the rows that meet the condition on the operator's input columns, but whose computed results do not meet
    /// it.
    private func findOtherValues(in step: TraceStep, _ terms: Terms, kept: Set<Int>) throws {
        let own: Terms = terms.filter { !kept.contains($0.root) && $0.root >= 0 }
        guard !own.isEmpty, try slice(terms).rows(of: step.made).isEmpty else { return }
        let rows: [Delta] = try slice(terms.filter { !own.contains($0) }).rows(of: step.made)
        let values: String = Self.values(slice(own).columns, of: rows, text.names(of: step.node.id))
        try note(.differs, "the result does not meet the condition" + values, rows, of: step, in: step)
    }

    /// Describes the values of a row, as in ": a is 1, b is 2". Empty unless there is just one row.
    private static func values(_ columns: Set<Int>, of rows: [Delta], _ names: [String]) -> String {
        guard rows.rowCount == 1, !columns.isEmpty else { return "" }
        let parts: [String] = columns.sorted().map { place in
            let column: Column = rows[0].columns[place]
            let value: String = ExpressionText.describe(.literal(column.datum(at: 0), type: column.type), [])
            return "\(names[place]) is \(value.prefix(100))"
        }
        return ": " + parts.joined(separator: ", ")
    }

    // MARK: Errors

    private static func reason(_ code: String, _ message: String) -> (step: TraceFindings.Step, detail: String) {
        code == RecordedFunction.waiting.text
            ? (.waiting, "a recorded function has not answered yet") : (.error, "\(message) [\(code)]")
    }

    /// Notes the rows on which the operator's expressions fail, and returns the others.
    private func withoutErrors(_ rows: [Delta], in step: TraceStep) throws -> [Delta] {
        guard !step.errors.isEmpty else { return rows }
        let values: [CompiledExpression] = try step.node.kind.expressions.map { try $0.compiled() }
        var groups: [(step: TraceFindings.Step, detail: String, rows: [Delta])] = []
        var rest: [Delta] = []
        for batch in rows {
            var failures: [RowError] = []
            DecimalScratch.scoped {
                for value in values { _ = value.evaluate(batch.columns, count: batch.count, errors: &failures) }
            }
            var places: [Int?] = Array(repeating: nil, count: batch.count)
            for failure in failures where places[failure.row] == nil {
                var reason = Self.reason(failure.code.text, failure.message)
                if groups.count >= Self.errorsMax, !groups.contains(where: { $0.detail == reason.detail }) {
                    reason = Self.reason(failure.code.text, "other errors")
                }
                let place: Int = groups.firstIndex { $0.detail == reason.detail } ?? groups.count
                if place == groups.count { groups.append((reason.step, reason.detail, [])) }
                places[failure.row] = place
            }
            for case let place? in Set(places) { groups[place].rows.append(batch.kept { places[$0] == place }) }
            rest.append(batch.kept { places[$0] == nil })
        }
        for group in groups { try note(group.step, group.detail, group.rows, of: step.inputs[0], in: step) }
        return rest.filter { $0.count > 0 }
    }

    /// Notes the errors of groups and of joined pairs. These errors name no records.
    private func noteErrors(of step: TraceStep) {
        guard let errors: Delta = step.errors.first else { return }
        for row in 0..<min(errors.count, Self.errorsMax) {
            let texts: [String] = errors.columns.map { TextFormat.string($0.datum(at: row)) }
            let (kind, detail) = Self.reason(texts[0], texts[1])
            findings.drops.append(.init(kind, in: step.relation, "\(detail), for \(texts[2].prefix(300))", [:]))
        }
    }

    // MARK: Joins

    /// Returns the terms for the sides whose drops matter.
    private func findDrops(in step: TraceStep, _ join: OperatorKind.Join, _ terms: Terms) throws -> [Terms] {
        let types: [[DataType]] = step.inputs.map(\.node.types)
        let width: Int = types[0].count
        // A term that NULLs meet says nothing about a side that may be missing.
        let nulls: Delta = Delta(columns: step.node.types.map { Column(nulls: 1, of: $0) }, count: 1)
        let telling: Terms = try terms.filter { term in
            let isOptional: Bool = join.kind == .full || join.kind == .left && term.columns.contains { $0 >= width }
            return try !isOptional || slice([term]).rows(of: [nulls]).isEmpty
        }
        var inner: OperatorKind.Join = join
        inner.kind = .inner
        var sides: [Terms] = SliceNeeds.sides(of: inner, telling, width)
        if let first: Int = join.leader(sides) {
            let rows: [Delta] = try slice(sides[first]).rows(of: step.inputs[first].rows)
            sides[1 - first] += try self.terms(
                join.keys[1 - first], types[1 - first], among: join.keys[first], of: rows)
        }
        let keys: [[String]] = zip(join.keys, step.node.inputs).map { key, input in
            key.map { text.names(of: input)[$0] }
        }
        let isUsing: Bool =
            keys[0] == keys[1] && !keys[0].isEmpty && join.condition == nil && step.node.kind == .join(join)
        let on: String =
            isUsing ? " USING (\(keys[0].joined(separator: ", ")))" : text.sql(of: step.node.id).map { " \($0)" } ?? ""
        for side in join.kind == .inner ? [0, 1] : [0] where side != step.follower {
            let passed: RowValueSet = RowValueSet(step.made, side * width..<side * width + types[side].count)
            let lost: [Delta] = try slice(sides[side]).rows(of: step.inputs[side].rows)
                .having(types[side].indices, in: passed, false)
            if join.kind == .anti, step.inputs[1].givesUnknownRows {
                try note(.waiting, TraceStep.heldBack, lost, of: step.inputs[side], in: step)
                continue
            }
            let others: String = plan.catalog.names(of: Self.relations(step.inputs[1 - side], under: step.relation))
                .joined(separator: ", ")
            if case .or(let tests)? = join.condition, join.keys[0].isEmpty, on.contains("> 0 THEN 1 ELSE 0 END"),
                tests.count > 1
            {
                // The planner has rewritten NOT IN as a join with one row of counts. That row is not a record, so only
                // the left side is reported.
                let reason: String =
                    "the comparison with the sub-query over \(others) is not true. For NOT IN and ALL, a NULL on either side is enough"
                if side == 0 { try note(.filtered, reason, lost, of: step.inputs[side], in: step) }
                continue
            }
            let detail: String =
                "\(join.kind == .anti ? "a" : "no") row of \(others.isEmpty ? "the other side" : others) matches\(on)"
                + Self.values(Set(join.keys[side]), of: lost, text.names(of: step.node.inputs[side]))
            try note(join.kind == .anti ? .excluded : .noPartner, detail, lost, of: step.inputs[side], in: step)
        }
        return join.kind == .anti ? [sides[0]] : sides
    }

    /// Returns the relations that the operators of a view read, up to this step.
    private static func relations(_ step: TraceStep, under view: RelationID) -> Set<RelationID> {
        if step.relation != view { return [step.relation] }
        switch step.node.kind {
        case .view(let input): return [input.id]
        case .records(let table): return [table]
        default: return Set(step.inputs.flatMap { relations($0, under: view) })
        }
    }
}

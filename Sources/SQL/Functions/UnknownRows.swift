internal import Dataflow

/// Finds the rows of an optimised plan that lack the answer of a recorded function, and holds back what they could refute.
struct UnknownRows {
    /// Rows that may still come. Columns that are not `known` may have any value.
    private struct Part {
        var rows: Plan
        var known: Set<Int>

        init(_ rows: Plan, known: some Sequence<Int>) {
            self.rows = rows
            self.known = Set(known)
        }

        func knows(_ value: Expression) -> Bool { value.waits.isEmpty && value.columnsUsed.isSubset(of: known) }

        /// nil is a column that is not known.
        func projected(_ types: [DataType], _ value: (Int) -> Expression?) -> Part {
            let values: [Expression?] = types.indices.map { value($0).flatMap { knows($0) ? $0.quiet : nil } }
            return Part(
                .project(rows, zip(values, types).map { $0 ?? .literal(.null, type: $1) }),
                known: values.indices.filter { values[$0] != nil })
        }

        func padded(to types: [DataType], at first: Int = 0) -> Part {
            projected(types) { known.contains($0 - first) ? .column($0 - first, type: types[$0]) : nil }
        }
    }

    /// Rows of a join's right side that may still match, and how.
    private typealias Match = (part: Part, join: Plan.Join)

    private let catalog: Catalog
    /// The views that call a recorded function, or read one that does.
    private let callers: Set<RelationID>
    /// Whether a row whose call has failed is unknown too.
    private var includesFailed: Bool = true
    /// Whether the plan is that of another view, whose errors are not ours.
    private var isForeign: Bool = false

    /// nil if there is no recorded function.
    init?(_ catalog: Catalog) {
        let functions: [RelationID] = catalog.relations(with: .recorded).map(\.id)
        guard !functions.isEmpty else { return nil }
        self.catalog = catalog
        callers = catalog.state.dependents(of: Set(functions))
    }

    /// The plan without the rows that are there only because an unknown row is not.
    func guarded(_ plan: Plan) throws(Failure) -> Plan {
        let result: Plan = plan.with(inputs: try plan.inputs.map(guarded))
        guard !plan.readsRecursion else { return result }
        var rows: Plan = try guarded(result, as: plan)
        // A sub-query without outer columns is one row of aggregates. That is unknown until it has a first row.
        guard case .join = plan else { return rows }
        for case let counted? in plan.inputs.map(\.aggregatedRows) {
            for part in try parts(of: counted) {
                let any = Plan.Join(kind: .anti)
                rows = rows.joined(
                    .anti, try part.rows.count(is: "> 0").joined(.semi, counted.count(is: "= 0"), any), any)
            }
        }
        return rows
    }

    /// `result` is the plan over its guarded inputs.
    private func guarded(_ result: Plan, as plan: Plan) throws(Failure) -> Plan {
        switch plan {
        case .join(_, let right, let join) where join.kind == .anti:
            return try matches(of: right, join, width: plan.types.count).reduce(result) {
                $0.joined(.anti, $1.part.rows, $1.join)
            }
        case .join(let left, let right, let join) where join.kind == .left || join.kind == .full:
            return try outer(result, left, right, join)
        // EXCEPT counts the rows of each side.
        case .aggregate(.unionAll(let sides), let groupBy, let calls)
        where sides.count == 2 && calls.count == 2 && calls.allSatisfy({ $0.function == .count && $0.filter != nil }):
            return try parts(of: .selecting(sides[1], groupBy)).reduce(result) { $0.without($1.rows, by: $1.known) }
        default: return result
        }
    }

    /// Only rows without a partner are held back. So each side gets a mark.
    private func outer(_ result: Plan, _ left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> Plan {
        let width: Int = left.types.count
        let count: Int = right.types.count
        var mirrored: Plan.Join = join
        swap(&mirrored.leftKeys, &mirrored.rightKeys)
        mirrored.condition = join.condition?.mappingColumns { $0 < width ? $0 + count : $0 - width }
        let sides: [(matches: [Match], first: Int, width: Int, mark: Int)] = [
            (try matches(of: right, join, width: width), 0, width, width + count + 1),
            (join.kind == .full ? try matches(of: left, mirrored, width: count) : [], width + 1, count, width),
        ]
        guard sides.contains(where: { !$0.matches.isEmpty }) else { return result }
        let marked: [Plan] = result.inputs.map { .project($0, $0.columns + [.literal(.boolean(true), type: .boolean)]) }
        var rows: Plan = .join(
            marked[0], marked[1], join.mappingColumns(width: width, to: width + 1, left: { $0 }, right: { $0 }))
        for side in sides {
            for (part, own) in side.matches {
                var moved: Plan.Join = own.mappingColumns(
                    width: side.width, to: width + count + 2, left: { $0 + side.first }, right: { $0 })
                moved.condition = Plan.conjunction(
                    [.isNull(.column(side.mark, type: .boolean))] + (moved.condition?.conjuncts ?? []))
                rows = rows.joined(.anti, part.rows, moved)
            }
        }
        return .selecting(rows, (0...width + count).filter { $0 != width })
    }

    /// The rows of those windows in which no row waits. `times` are the columns that name a window.
    func complete(_ rows: Plan, of plan: Plan, times: [Int]) throws(Failure) -> Plan {
        var waiting: UnknownRows = self
        waiting.includesFailed = false
        let all: [Part] = try waiting.parts(of: plan)
        guard all.allSatisfy({ !$0.known.isDisjoint(with: times) }) else {
            throw .unsupported(
                "EMIT ON WINDOW CLOSE of windows whose bounds depend on a recorded function", at: nil,
                hint: "Use tumble or hop, or call the function on top of the closed windows.")
        }
        return all.reduce(rows) { $0.without($1.rows, by: $1.known.intersection(times)) }
    }

    /// The plan as if answers never changed. It shows when windows close.
    func withoutAnswers(_ plan: Plan) throws(Failure) -> Plan {
        if let own: Plan = try definition(of: plan) { return try withoutAnswers(own) }
        guard case .join(let left, let right, let join) = plan, join.kind == .left, right.isAnswers else {
            return plan.with(inputs: try plan.inputs.map(withoutAnswers))
        }
        return .project(try withoutAnswers(left), left.columns + right.types.map { .literal(.null, type: $0) })
    }

    // MARK: Finding them

    /// The plan of a materialized view among the ``callers``.
    private func definition(of plan: Plan) throws(Failure) -> Plan? {
        guard case .leaf(let leaf) = plan, callers.contains(leaf.id), let view: Relation = catalog[leaf.id],
            view.kind == .materializedView
        else { return nil }
        var own: Catalog = catalog
        own.refusal = nil
        own.statistics = nil
        own.replaced = view.id
        let rows: Plan = try QueryBinder(catalog: own, mode: .maintained).inlined(view, at: -1).plan
        return try Planning(.maintained, own).optimise(ArrivalOrder(mode: .maintained).apply(rows))
    }

    /// True where one of these lacks an answer. nil if they call nothing.
    private func lack(in values: [Expression]) -> Expression? {
        let tests: [Expression] = values.filter { !$0.waits.isEmpty }.map { value in
            let waits: [Expression] = value.waits
            let answered: Expression = value.rewriting {
                waits.contains($0) ? .literal(.boolean(true), type: .boolean) : nil
            }
            return includesFailed ? value.fails : .and([value.fails, .not(answered.fails)])
        }
        return tests.count > 1 ? .or(tests) : tests.first
    }

    /// The rows that are there.
    private func present(_ plan: Plan) -> Plan {
        guard isForeign else { return plan }
        let inputs: [Plan] = plan.inputs.map(present)
        guard case .project(_, let values) = plan else { return plan.with(inputs: inputs).mappingExpressions(\.quiet) }
        return .project(.filtered(inputs[0], values.filter(\.mayFail).map { .not($0.fails) }), values.map(\.quiet))
    }

    private func parts(of plan: Plan) throws(Failure) -> [Part] {
        try DeepStack.checkWanted()
        let types: [DataType] = plan.types
        switch plan {
        case .leaf:
            var other: UnknownRows = self
            other.isForeign = true
            return try definition(of: plan).map(other.parts) ?? []
        case .join(let left, let right, let join): return try parts(of: left, right, join, types)
        case .asOf(let left, let right, _), .cross(let left, let right, _):
            return try parts(of: left).map { $0.padded(to: types) }
                + parts(of: right).map { $0.padded(to: types, at: left.types.count) }
        case .analytic(.unionAll(let sides), .recursion): return try parts(of: sides[0])
        default: break
        }
        var below: [Part] = Array(try plan.inputs.map(parts).joined())
        if let test: Expression = lack(in: plan.expressions) {
            below.append(Part(.filter(present(plan.inputs[0]), test), known: plan.inputs[0].types.indices))
        }
        return below.map { part in
            switch plan {
            case .filter(_, let condition):
                Part(.filtered(part.rows, condition.conjuncts.filter(part.knows).map(\.quiet)), known: part.known)
            case .project(_, let values): part.projected(types) { values[$0] }
            case .aggregate(_, let groupBy, _):
                part.projected(types) { $0 < groupBy.count ? .column(groupBy[$0], type: types[$0]) : nil }
            case .analytic(let input, .expand) where plan.expressions.allSatisfy(part.knows):
                Part(plan.with(inputs: [part.rows]), known: part.known.union(input.types.count..<types.count))
            default: part.padded(to: types)
            }
        }
    }

    private func parts(of left: Plan, _ right: Plan, _ join: Plan.Join, _ types: [DataType]) throws(Failure) -> [Part] {
        let width: Int = left.types.count
        let others: [Match] = try matches(of: right, join, width: width)
        let fromLeft: [Part] = try parts(of: left).map { part in
            let own: Plan.Join = join.weakened(width: width) { $0 >= width || part.known.contains($0) }
            guard join.kind.isWide, !own.leftKeys.isEmpty, others.isEmpty, !right.isAnswers else {
                return part.padded(to: types)
            }
            return Part(
                part.rows.joined(join.kind == .inner ? .inner : .left, present(right), own),
                known: part.known.union(width..<types.count))
        }
        return fromLeft
            + others.map { part, own in
                guard join.kind.isWide else {
                    return Part(present(left).joined(.semi, part.rows, own), known: 0..<width)
                }
                if join.kind == .full || own.leftKeys.isEmpty && own.condition == nil {
                    return part.padded(to: types, at: width)
                }
                return Part(
                    present(left).joined(.inner, part.rows, own), known: (0..<width) + part.known.map { $0 + width })
            }
    }

    private func matches(of right: Plan, _ join: Plan.Join, width: Int) throws(Failure) -> [Match] {
        var all: [Match] = try parts(of: right).map { part in
            (part, join.weakened(width: width) { $0 < width || part.known.contains($0 - width) })
        }
        if let test: Expression = lack(in: join.condition.map { [$0] } ?? []) {
            var own: Plan.Join = join.weakened(width: width) { _ in true }
            own.condition = test
            all.append((Part(present(right), known: right.types.indices), own))
        }
        return all
    }
}

extension Expression {
    fileprivate var quiet: Expression { mayFail ? .attempt(self) : self }
    fileprivate var fails: Expression { .isNull(.attempt(.isNull(self))) }
}

extension Plan.Join {
    /// With only those keys and conditions whose columns are known.
    fileprivate func weakened(width: Int, _ isKnown: (Int) -> Bool) -> Plan.Join {
        let kept: [Int] = leftKeys.indices.filter { isKnown(leftKeys[$0]) && isKnown(width + rightKeys[$0]) }
        let tests: [Expression] = (condition?.conjuncts ?? []).filter {
            $0.waits.isEmpty && $0.columnsUsed.allSatisfy(isKnown)
        }
        return Plan.Join(
            kind: kind, leftKeys: kept.map { leftKeys[$0] }, rightKeys: kept.map { rightKeys[$0] },
            nullSafe: kept.indices.filter { nullSafe.contains(kept[$0]) },
            condition: Plan.conjunction(tests.map(\.quiet)))
    }
}

extension Plan {
    /// Whether it is the answers of a recorded function.
    var isAnswers: Bool {
        switch self {
        case .leaf(let leaf): leaf.isAnswers
        case .filter(let input, _), .project(let input, _): input.isAnswers
        default: false
        }
    }

    /// What its one row is an aggregate of.
    fileprivate var aggregatedRows: Plan? {
        switch self {
        case .aggregate(let input, [], _): input
        case .filter(let input, _), .project(let input, _), .shared(let input, _): input.aggregatedRows
        default: nil
        }
    }

    /// One constant row if the number of its rows passes the test.
    fileprivate func count(is test: String) throws(Failure) -> Plan {
        let all: Plan = .aggregate(
            self, groupBy: [], calls: [AggregateCall(function: .count, argument: nil, type: .bigint)])
        return .project(
            .filter(all, try .formula("a " + test, all.columns[0])), [.literal(.boolean(true), type: .boolean)])
    }

    fileprivate func joined(_ kind: OperatorKind.Join.Kind, _ right: Plan, _ like: Join) -> Plan {
        var join: Join = like
        join.kind = kind
        if join.leftKeys.isEmpty { join.condition = join.condition ?? .literal(.boolean(true), type: .boolean) }
        return .join(self, right, join)
    }

    fileprivate func without(_ others: Plan, by columns: Set<Int>) -> Plan {
        let keys: [Int] = columns.sorted()
        return joined(.anti, others, Join(kind: .anti, leftKeys: keys, rightKeys: keys, nullSafe: Array(keys.indices)))
    }
}

internal import Dataflow

/// A view must not show a wrong result, such as a sum that lacks a row, just because a row is *unknown*: the row has
/// failed, as by a division by zero, or it waits for the answer of a recorded function, which is a call of an external
/// model or service. This file adds the steps to a view's plan, mostly anti joins, that hold back the results of joins,
/// aggregates and windows which an unknown row could still change. A plan with these steps is called *guarded*. A
/// ``Part`` is a sub-plan that yields unknown rows.
///
/// There is one exception. Some results depend on every waiting row, such as a grand total, or groups by the answer.
/// These *running results* are shown over the rows that have their answers, and only conditions on them wait. The
/// exception never applies to failed rows.
extension UnknownRows {
    /// While `rows` has any, these columns have running results.
    private typealias Uncertainty = (rows: Plan, columns: Set<Int>)

    func guarded(_ plan: Plan) throws(Failure) -> Plan {
        if let known: Plan = findings.guarded[isForeign]?[plan] { return known }
        let rows: Plan = try guarded(plan, shown: nil, test: nil)
        findings.guarded[isForeign, default: [:]][plan] = rows
        return rows
    }

    /// - Parameter shown: the plan's columns that later steps read; nil for all.
    /// - Parameter test: the condition of the filter that directly follows the plan, if there is one.
    private func guarded(_ plan: Plan, shown: Set<Int>?, test: Expression?) throws(Failure) -> Plan {
        guard plan.mayWait || plan.mayFail else { return plan }
        let inputs: [Plan] =
            switch plan {
            case .project(let input, let values):
                [try guarded(input, shown: values.reduce([]) { $0.union($1.columnsUsed) }, test: nil)]
            case .filter(let input, let condition): [try guarded(input, shown: shown, test: condition)]
            default: try plan.inputs.map(guarded)
            }
        let result: Plan = step(plan, over: inputs)
        guard !plan.readsRecursion else { return result }
        switch plan {
        case .filter(.aggregate(let input, let groupBy, let calls), let condition):
            let inherited: [Uncertainty] = moved(
                try doubts(of: input), by: groupBy.map { [$0] } + calls.map(\.columnsRead))
            return without(inherited, in: condition.columnsUsed, result)
        case .filter(let input, let condition): return without(try doubts(of: input), in: condition.columnsUsed, result)
        case .join(let left, let right, let join):
            var rows: Plan = result
            if join.kind == .left || join.kind == .full { rows = try outer(result, left, right, join) }
            if join.kind == .anti { rows = try anti(result, left, right, join) }
            let read: (left: Set<Int>, right: Set<Int>) = join.columnsRead(width: left.types.count)
            return without(try doubts(of: right), in: read.right, without(try doubts(of: left), in: read.left, rows))
        case .aggregate(let input, let groupBy, let calls) where !calls.isEmpty:
            return try groups(result, of: input, groupBy, calls, shown: shown ?? Set(plan.types.indices), test: test)
        case .analytic(let input, .process(let process)) where process.stopsFailedKeys == true:
            return try markedProcessor(result, of: input, process)
        default:
            guard !isPartial, let order = OrderedStep(plan) else { return result }
            return try ordered(result, order)
        }
    }

    // MARK: Joins

    /// Whether the failed rows of a match can be added to the join's right side, because they have all that the join reads.
    private static func joinsItself(_ match: Match, _ right: Plan, _ join: Plan.Join, width: Int) -> Bool {
        match.part.hasFailed && (!join.leftKeys.isEmpty || right.isAtMostOneRow)
            && join.condition?.dependsOnGoodValues != true
            && match.part.known.isSuperset(of: join.columnsRead(width: width).right)
    }

    /// The matches that leave open whether a left row has a partner.
    private func doubtfulPartners(of left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> [Match] {
        try matches(of: right, join, width: left.types.count) + [failingRows(of: left, right, join)].compactMap(\.self)
    }

    private func anti(_ result: Plan, _ left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> Plan {
        let width: Int = result.types.count
        var all: [Match] = try doubtfulPartners(of: left, right, join)
        var rows: Plan = result
        let own: [Plan] = all.filter { Self.joinsItself($0, right, join, width: width) }.map(\.part.rows)
        if !own.isEmpty, !join.leftKeys.isEmpty, case let partners = try standIn(.unionAll([result.inputs[1]] + own)),
            let joined: Plan = try keepingPromises(of: result, result.with(inputs: [result.inputs[0], partners]))
        {
            rows = joined
            all.removeAll { Self.joinsItself($0, right, join, width: width) }
        }
        for match in all { rows = try without(match.part, on: match.join, rows) }
        return rows
    }

    /// Guards an outer join. Only rows without a partner are held back, because an unknown row might be their partner.
    /// To recognise them, each side gets an extra column, a mark, which is NULL where that side is missing.
    private func outer(_ result: Plan, _ left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> Plan {
        guard case .join(let first, let second, let written) = result else { return result }
        let width: Int = left.types.count
        let count: Int = right.types.count
        let mirrored: Plan.Join = join.mirrored(width: width, count)
        var sides: [(matches: [Match], first: Int, width: Int, mark: Int)] = [
            (try doubtfulPartners(of: left, right, join), 0, width, width + count + 1),
            (join.kind == .full ? try matches(of: left, mirrored, width: count) : [], width + 1, count, width),
        ]
        guard sides.contains(where: { !$0.matches.isEmpty }) else { return result }
        let inputs: [Plan] = [first, second].map {
            .project($0, $0.columns + [.literal(.boolean(false), type: .boolean)])
        }
        let moved: Plan.Join = written.mappingColumns(width: width, to: width + 1, left: { $0 }, right: { $0 })
        var rows: Plan = .join(inputs[0], inputs[1], moved)
        // A row whose only partners have failed gets no NULLs, and its pairs with these partners are left out.
        let own: [Part] = sides[0].matches.filter { Self.joinsItself($0, right, join, width: width) }.map(\.part)
        if join.kind == .left, !own.isEmpty {
            let isGood: Expression = try .formula("a IS NOT TRUE", .column(sides[0].mark, type: .boolean))
            var withFailed: Plan.Join = moved
            if join.leftKeys.isEmpty { withFailed.failedSide = .right }
            let all: Plan = .join(inputs[0], try marked(second, with: own), withFailed)
            if let joined: Plan = try keepingPromises(of: rows, .filter(all, isGood)) {
                rows = joined
                sides[0].matches.removeAll { Self.joinsItself($0, right, join, width: width) }
            }
        }
        for side in sides where !side.matches.isEmpty {
            let isAlone: Expression = .isNull(.column(side.mark, type: .boolean))
            // Each further join keeps its left rows. The rows with a partner, which are usually most, can go past them.
            let splits: Bool = side.matches.allSatisfy(\.part.hasFailed) && !rows.isAtMostOneRow
            if splits { rows = try standIn(rows) }
            var known: Plan = splits ? .filter(rows, isAlone) : rows
            for match in side.matches {
                var own: Plan.Join = match.join.mappingColumns(
                    width: side.width, to: width + count + 2, left: { $0 + side.first }, right: { $0 })
                if !splits { own.condition = Plan.conjunction([isAlone] + (own.condition?.conjuncts ?? [])) }
                known = try without(match.part, on: own, known)
            }
            rows = splits ? .unionAll([.filter(rows, .not(isAlone)), known]) : known
        }
        return .selecting(rows, (0...width + count).filter { $0 != width })
    }

    /// The rows of those windows in which no row waits. `times` are the columns that name a window.
    func complete(_ rows: Plan, of plan: Plan, times: [Int]) throws(Failure) -> Plan {
        var waiting: UnknownRows = self
        waiting.includesFailedCalls = false
        let all: [Part] = try waiting.parts(of: plan).waiting
        guard all.allSatisfy({ !$0.known.isDisjoint(with: times) }) else {
            throw .unsupported(
                "EMIT ON WINDOW CLOSE of windows whose bounds depend on a recorded function", at: nil,
                hint: "Use tumble or hop, or call the function on top of the closed windows.")
        }
        return all.reduce(rows) { $0.without($1.rows, by: $1.known.intersection(times)) }
    }

    // MARK: Groups

    private func groups(
        _ result: Plan, of input: Plan, _ groupBy: [Int], _ calls: [AggregateCall], shown: Set<Int>, test: Expression?
    ) throws(Failure) -> Plan {
        let results: [Expression] = Array(result.columns[groupBy.count...])
        let deciding: [Expression] = (test?.conjuncts ?? []).filter { own in
            !zip(calls, results).contains { $0.staysTrue(own, of: $1) }
        }
        guard !isPartial || !deciding.isEmpty else { return result }
        var (rows, failed): (Plan, [Part]) =
            isPartial
            ? (result, try parts(of: input).failed(knowing: groupBy))
            : try markedGroups(result, of: input, groupBy, calls)
        for part in try failed + parts(of: input).waiting {
            let keys: [Int] = groupBy.indices.filter { part.known.contains(groupBy[$0]) }
            // A running result must at least be right for some answers. It is not if it lacks a row that counts in any case.
            let held: Set<Int> = shown.filter {
                guard keys.isEmpty, part.kind != .held, !part.hasFailed else { return true }
                return groupBy.isEmpty && part.kind == .sure && calls[$0].columnsRead.isSubset(of: part.known)
            }
            let isRunning: Bool = part.hasFailed ? isPartial : ignoresWaitingRows
            let read: Set<Int> = deciding.reduce(isRunning ? [] : held) { $0.union($1.columnsUsed) }
            let changes: [Expression] = try calls.indices.filter { read.contains(groupBy.count + $0) }.map {
                place throws(Failure) in try calls[place].mayChange(results[place], by: part, at: result.types.count)
            }
            guard !changes.isEmpty else { continue }
            if !isRunning, !part.hasFailed, shown.contains(where: { $0 >= groupBy.count }) {
                findings.holdsResults = true
            }
            let isSure: Bool = changes.contains { $0.literalValue == .boolean(true) }
            let join = Plan.Join(
                kind: .anti, leftKeys: keys, rightKeys: keys.map { groupBy[$0] }, nullSafe: Array(keys.indices),
                condition: isSure ? nil : .any(changes))
            rows = try without(part, on: join, rows)
        }
        return rows
    }

    // MARK: Running results

    private func doubts(of plan: Plan) throws(Failure) -> [Uncertainty] {
        guard plan.mayWait, !ignoresWaitingRows, !plan.readsRecursion else { return [] }
        switch plan {
        case .leaf: return try definition(of: plan).map(foreign.doubts) ?? []
        case .project(let input, let values): return moved(try doubts(of: input), by: values.map(\.columnsUsed))
        case .aggregate(let input, let groupBy, let calls):
            return moved(try doubts(of: input), by: groupBy.map { [$0] } + calls.map(\.columnsRead))
                + (try parts(of: input)).waiting.filter { $0.known.isDisjoint(with: groupBy) }.map {
                    ($0.rows, Set(groupBy.count..<plan.types.count))
                }
        case .unionAll(let inputs): return Array(try inputs.map(doubts).joined())
        default:
            var all: [Uncertainty] = try plan.inputs.first.map(doubts) ?? []
            let added: Range<Int> = min(plan.inputs[0].types.count, plan.types.count)..<plan.types.count
            if plan.inputs.count == 2, !added.isEmpty {
                all += try doubts(of: plan.inputs[1]).map { ($0.rows, Set($0.columns.map { $0 + added.lowerBound })) }
            } else if let order = OrderedStep(plan) {
                all = all.map { ($0.rows, $0.columns.union(added)) }
                all += try parts(of: order.input).waiting.filter(order.changesAll).map { ($0.rows, Set(added)) }
            }
            return all
        }
    }

    /// - Parameter sources: for each new column, those that it is made of.
    private func moved(_ doubts: [Uncertainty], by sources: [Set<Int>]) -> [Uncertainty] {
        doubts.map { own in (own.rows, Set(sources.indices.filter { !sources[$0].isDisjoint(with: own.columns) })) }
    }

    private func without(_ doubts: [Uncertainty], in read: Set<Int>, _ rows: Plan) -> Plan {
        let own: [Uncertainty] = doubts.filter { !$0.columns.isDisjoint(with: read) }
        if !own.isEmpty { findings.holdsResults = true }
        return own.reduce(rows) { $0.without($1.rows, by: []) }
    }
}

extension AggregateCall {
    /// Whether a condition on the call's result, once it is true, stays true when more rows come.
    fileprivate func staysTrue(_ condition: Expression, of result: Expression) -> Bool {
        if function == .boolOr || function == .boolAnd {
            return condition == (function == .boolOr ? result : .not(result))
        }
        guard let (less, more, _) = condition.inequality else { return false }
        return function == .min
            ? less == result && more.isConstant
            : [.count, .max].contains(function) && more == result && less.isConstant
    }

    /// Whether a row of the part may change its result. The part's columns begin at `shift`.
    fileprivate func mayChange(_ result: Expression, by part: UnknownRows.Part, at shift: Int) throws(Failure)
        -> Expression
    {
        func known(_ column: Int?) -> Expression? {
            column.flatMap { part.known.contains($0) ? .column(shift + $0, type: part.rows.types[$0]) : nil }
        }
        var tests: [Expression] = [known(filter)].compactMap(\.self)
        if function == .boolOr || function == .boolAnd {
            tests.append(try .formula("a IS NOT \(function == .boolOr ? "TRUE" : "FALSE")", result))
        } else if let value: Expression = known(argument), function.argumentsChecked > 0 {
            tests.append(.not(.isNull(value)))
            if function == .min || function == .max {
                tests.append(try .formula("(a \(function == .min ? "<" : ">") b) IS NOT FALSE", value, result))
            }
        }
        return Plan.conjunction(tests) ?? .literal(.boolean(true), type: .boolean)
    }
}

internal import Dataflow

/// Rule: windows that overlap share the work of `count(DISTINCT …)`.
///
/// Time is cut into blocks as long as a window. A window is the end of one block and the start of the next. So it has a
/// value if its last pane in the first block, or its first pane in the second, lies inside. Each row updates these two
/// panes, in two pairs of blocks. The values are counted by them, and only the counts are copied to their windows.
private struct DistinctHops {
    let input: Plan
    /// Over the input's columns.
    let time: Expression
    let slide: Int64
    let size: Int64
    /// The aggregate's columns, over those of the input and the two bounds of a window.
    let columns: [Expression]

    /// With fewer windows for each row, it costs less to count in each.
    private static var windowsMin: Int64 { 4 }

    init?(_ plan: Plan) {
        var rows: Plan = plan
        if case .project(let below, _) = plan { rows = below }
        guard case .analytic(let input, .expand(let expand)) = rows, expand.functions.count == 1, !expand.keepsEmpty,
            !expand.hasOrdinality, expand.functions[0].key.functionName == "hop_windows",
            let slide: Int64 = TimeRange.span(expand.functions[0].arguments[1]),
            let size: Int64 = TimeRange.span(expand.functions[0].arguments[2]), slide > 0, size % slide == 0,
            size / slide >= Self.windowsMin, size < 1 << 55
        else { return nil }
        self.input = input
        self.slide = slide
        self.size = size
        time = expand.functions[0].arguments[0]
        columns = plan.inputs == [rows] ? plan.expressions : plan.columns
    }

    /// Whether a column is the same in all windows of a row.
    func isOfRow(_ column: Int) -> Bool {
        columns[column].columnsUsed.allSatisfy { $0 < input.types.count } && !columns[column].isVolatile
    }

    /// 0 for a window's start, 1 for its end, nil for any other column.
    func bound(_ column: Int) -> Int? {
        columns[column].columnIndex.map { $0 - input.types.count }.flatMap { $0 >= 0 ? $0 : nil }
    }

    /// The rows have `keys` group columns, a value and a time. Gives the groups, a window's bounds, and its count.
    func counts(of rows: Plan, keys: Int) -> Plan {
        let groups: [Int] = Array(0..<keys)
        let when: Expression = rows.columns[keys + 1]
        let placed: Plan = .project(
            rows, rows.columns + [call("tumble_pane", when, slide), call("tumble_pane", when, size)])
        let halves: Plan = hop(placed, when, slide: size, size: 2 * size)
        var own: [Expression] = halves.columns
        let isFirst: Expression = compare("=", own[keys + 3], own[keys + 4])
        let edges: Plan = .aggregate(
            .project(halves, own[...keys] + [own[keys + 4], own[keys + 2], isFirst, .not(isFirst)]),
            groupBy: Array(0...keys + 1),
            calls: [
                AggregateCall(function: .max, argument: keys + 2, filter: keys + 3, type: time.type),
                AggregateCall(function: .min, argument: keys + 2, filter: keys + 4, type: time.type),
            ])
        own = edges.columns
        let counted: Plan = .aggregate(
            .project(edges, own[..<keys] + own[(keys + 1)...] + [.not(.isNull(own[keys]))]),
            groupBy: Array(0...keys + 2),
            calls: [AggregateCall(function: .count, argument: nil, filter: keys + 3, type: .bigint)])
        let windows: Plan = hop(counted, later(counted.columns[keys], by: size - slide), slide: slide, size: size)
        own = windows.columns
        let isInside: Expression = .or([
            compare(">=", own[keys + 1], own[keys + 4]), compare("<", own[keys + 2], own[keys + 5]),
        ])
        let sums: Plan = .aggregate(
            .filter(windows, isInside), groupBy: groups + [keys + 4, keys + 5],
            calls: [AggregateCall(function: .sum, argument: keys + 3, type: .numeric)])
        let count: Expression = .call(
            Cast.functionName(to: .bigint) + "(numeric)", [sums.columns[keys + 2]], type: .bigint)
        return .project(sums, sums.columns.dropLast() + [count])
    }

    private func hop(_ rows: Plan, _ time: Expression, slide: Int64, size: Int64) -> Plan {
        let windows = OperatorKind.Expand.Call(
            key: "hop_windows(\(time.type.name),interval,interval)", arguments: [time, length(slide), length(size)],
            types: [time.type, time.type])
        return .analytic(rows, .expand(OperatorKind.Expand(functions: [windows])))
    }

    private func length(_ span: Int64) -> Expression {
        .literal(.interval(Interval(microseconds: span)), type: .interval)
    }

    private func call(_ name: String, _ value: Expression, _ span: Int64) -> Expression {
        .call("\(name)(\(time.type.name),interval)", [value, length(span)], type: time.type)
    }

    private func later(_ value: Expression, by span: Int64) -> Expression { call("+", value, span) }

    private func compare(_ symbol: String, _ first: Expression, _ second: Expression) -> Expression {
        .call("\(symbol)(\(time.type.name),\(time.type.name))", [first, second], type: .boolean)
    }
}

extension Lowering {
    /// An aggregate that counts distinct values in windows that hop. nil if the plan has another form.
    func distinctHops(_ plan: Plan, _ groupBy: [Int], _ calls: [AggregateCall]) throws(Failure) -> Lowered? {
        guard mode == .maintained, calls.contains(where: \.isDistinct),
            let hops = DistinctHops(plan),
            groupBy.contains(where: { hops.bound($0) != nil }),
            case let keys = groupBy.filter({ hops.bound($0) == nil }),
            keys.allSatisfy(hops.isOfRow),
            // A row that fails must be missing from all results.
            !hops.columns.contains(where: \.mayFail)
        else { return nil }
        let shared: [Int] = calls.indices.filter { place in
            let call: AggregateCall = calls[place]
            return call.function == .count && call.isDistinct && call.arguments.count == 1
                && call.columnsRead.allSatisfy(hops.isOfRow)
        }
        guard !shared.isEmpty else { return nil }
        // The other calls give the groups.
        let others: [Int] = calls.indices.filter { !shared.contains($0) }
        let rest: [AggregateCall] =
            others.isEmpty ? [AggregateCall(function: .count, argument: nil, type: .bigint)] : others.map { calls[$0] }
        let groups: Lowered = aggregate(try paned(plan, groupBy, rest), groupBy, rest)
        let input: Lowered = try lower(hops.input)
        let places: [Int] = Array(groupBy.indices)
        let join = Plan.Join(
            kind: .inner, leftKeys: places,
            rightKeys: groupBy.map { column in
                hops.bound(column).map { keys.count + $0 } ?? keys.firstIndex(of: column) ?? 0
            },
            nullSafe: places)
        var all: Plan = standIn(groups)
        var results: [Int: Int] = Dictionary(uniqueKeysWithValues: zip(others, groupBy.count...))
        for place in shared {
            var value: Expression = hops.columns[calls[place].arguments[0]]
            if let filter: Int = calls[place].filter {
                let branch = Expression.Branch(condition: hops.columns[filter], value: value)
                value = .branches([branch], otherwise: .literal(.null, type: value.type), type: value.type)
            }
            let rows: Lowered = project(input, keys.map { hops.columns[$0] } + [value, hops.time])
            all = .join(all, hops.counts(of: standIn(placed(rows, by: Array(0...keys.count))), keys: keys.count), join)
            results[place] = all.types.count - 1
        }
        var result: Lowered = try lower(rewritten: .selecting(all, places + calls.indices.compactMap { results[$0] }))
        // The counts keep their state for longer, but they do not change once their window has ended.
        result.eventTimes = groups.eventTimes
        result.windowBounds = groups.windowBounds
        result.keys = groups.keys
        result.isNullable = groups.isNullable.prefix(places.count) + calls.map { $0.function != .count }
        return result
    }
}

internal import Dataflow

/// Makes aggregates over overlapping time windows cheap. With windows of an hour that begin every minute, each row is
/// in 60 windows, and would be aggregated 60 times. A *pane* is the time between two consecutive window bounds, here a
/// minute, so all rows of a pane are in the same windows. Rows are first reduced by pane, and only the results are
/// copied to their windows.
///
/// This type recognises such a plan, and the extension of ``Lowering`` below builds its operators. Counts, sums,
/// averages, minima and maxima are computed per pane in each batch of rows. For other aggregates, equal rows are
/// combined. `count(DISTINCT …)` has a method of its own: see ``counts(of:keys:)``.
struct OverlappingWindows {
    var input: Plan
    /// The time that assigns a row to its windows, as an expression over the input's columns.
    var time: Expression
    /// The columns that the aggregate reads. Each is an expression over either the input's columns or the two bounds of
    /// a window, never over both.
    var columns: [Expression]
    private let slide: Int64
    private let size: Int64
    private let cumulates: Bool

    /// With fewer windows for each row, it costs less to count distinct values in each.
    private static let windowsMin: Int64 = 4

    /// Recognises a plan that gives rows their overlapping windows. Returns nil if the plan has another form.
    init?(_ plan: Plan) {
        switch plan {
        case .shared(let input, _): self.init(input)
        case .project(let input, let values):
            guard var own = OverlappingWindows(input),
                own.columns.indices.allSatisfy({ own.columns[$0].columnIndex != nil || !own.isOfRow($0) })
            else { return nil }
            own.columns = values.map { $0.substituting(own.columns) }
            let width: Int = own.input.types.count
            guard own.columns.allSatisfy({ !$0.isVolatile && Set($0.columnsUsed.map { $0 < width }).count < 2 }) else {
                return nil
            }
            self = own
        case .analytic(let input, .expand(let expand)):
            guard expand.functions.count == 1, !expand.keepsEmpty, !expand.hasOrdinality else { return nil }
            self.init(expand.functions[0], over: input, columns: plan.columns)
        default: return nil
        }
    }

    private init?(_ call: OperatorKind.Expand.Call, over input: Plan, columns: [Expression]) {
        guard ["hop_windows", "hop_ends"].contains(call.key.functionName),
            let slide: Int64 = TimeRange.span(call.arguments[1]), let size: Int64 = TimeRange.span(call.arguments[2]),
            slide > 0, size >= slide, size < 1 << 55, !call.arguments[0].isVolatile
        else { return nil }
        self.input = input
        self.columns = columns
        self.slide = slide
        self.size = size
        time = call.arguments[0]
        cumulates = call.key.functionName == "hop_ends"
    }

    /// The greatest common divisor of slide and size.
    var pane: Int64 {
        var divisor: Int64 = slide
        var rest: Int64 = size % slide
        while rest != 0 { rest = exchange(&divisor, with: rest) % rest }
        return divisor
    }

    /// Whether a column is the same in all windows of a row.
    func isOfRow(_ column: Int) -> Bool { columns[column].columnsUsed.allSatisfy { $0 < input.types.count } }

    /// Returns the value of a column that depends on the window, over rows in which the window's bounds begin at column
    /// `start`.
    func value(_ column: Int, boundsAt start: Int) -> Expression {
        columns[column].mappingColumns { $0 - input.types.count + start }
    }

    /// Whether ``counts(of:keys:)`` can stand for a call. Each group must be of one window.
    func counts(_ call: AggregateCall, by groupBy: [Int]) -> Bool {
        call.function == .count && call.isDistinct && call.arguments.count == 1 && call.columnsRead.allSatisfy(isOfRow)
            && size / slide >= Self.windowsMin
            && groupBy.contains { column in
                guard let sum = TimeSum(value(column, boundsAt: 0)), sum.low == sum.high else { return false }
                return !isOfRow(column) && (sum.factors == [1: 1] || !cumulates && sum.factors == [0: 1])
            }
    }

    func expand(_ time: Expression) -> OperatorKind.Expand { expand(time, slide, size, cumulates: cumulates) }

    /// Counts distinct values. The rows have `keys` group columns, a value and a time. Gives the groups, a window's bounds,
    /// and its count.
    ///
    /// Time is cut into blocks as long as a window. A window that cumulates is the start of a block, so it has a value if the
    /// value's first pane in that block lies inside. A window that hops has the end of the block before, too, where the last
    /// pane decides. The values are counted by these panes.
    func counts(of rows: Plan, keys: Int) -> Plan {
        let when: Expression = rows.columns[keys + 1]
        var blocks: Plan = .project(
            rows, rows.columns[...keys] + [call("tumble_pane", when, pane), call("tumble_pane", when, size)])
        var extremes: [AggregateCall] = [AggregateCall(function: .min, argument: keys + 1, type: time.type)]
        if !cumulates {
            // Each row is in two pairs of blocks.
            let pairs: Plan = .analytic(blocks, .expand(expand(blocks.columns[keys + 2], size, 2 * size)))
            let own: [Expression] = pairs.columns
            let isFirst: Expression = compare("=", own[keys + 2], own[keys + 3])
            blocks = .project(pairs, own[...(keys + 1)] + [own[keys + 3], isFirst, .not(isFirst)])
            extremes[0].filter = keys + 4
            extremes.append(AggregateCall(function: .max, argument: keys + 1, filter: keys + 3, type: time.type))
        }
        let edges: Plan = .aggregate(blocks, groupBy: Array(0...keys) + [keys + 2], calls: extremes)
        var own: [Expression] = edges.columns
        let count: Int = keys + 1 + extremes.count
        let counted: Plan = .aggregate(
            .project(edges, own[..<keys] + own[(keys + 1)...] + [.not(.isNull(own[keys]))]), groupBy: Array(0..<count),
            calls: [AggregateCall(function: .count, argument: nil, filter: count, type: .bigint)])
        // The windows that begin in the block.
        let start: Expression = counted.columns[keys]
        let windows: Plan = .analytic(counted, .expand(expand(cumulates ? start : call("+", start, size - 1))))
        own = windows.columns
        var isInside: Expression = compare("<", own[keys + 1], own[count + 2])
        if !cumulates { isInside = .or([isInside, compare(">=", own[keys + 2], own[count + 1])]) }
        let sums: Plan = .aggregate(
            .filter(windows, isInside), groupBy: Array(0..<keys) + [count + 1, count + 2],
            calls: [AggregateCall(function: .sum, argument: count, type: .numeric)])
        let total: Expression = .call(
            Cast.functionName(to: .bigint) + "(numeric)", [sums.columns[keys + 2]], type: .bigint)
        return .project(sums, sums.columns.dropLast() + [total])
    }

    private func expand(_ time: Expression, _ slide: Int64, _ size: Int64, cumulates: Bool = false)
        -> OperatorKind.Expand
    {
        let windows = OperatorKind.Expand.Call(
            key: "hop_\(cumulates ? "ends" : "windows")(\(time.type.name),interval,interval)",
            arguments: [time, length(slide), length(size)], types: [time.type, time.type])
        return OperatorKind.Expand(functions: [windows])
    }

    private func length(_ span: Int64) -> Expression {
        .literal(.interval(Interval(microseconds: span)), type: .interval)
    }

    private func call(_ name: String, _ value: Expression, _ span: Int64) -> Expression {
        .call("\(name)(\(time.type.name),interval)", [value, length(span)], type: time.type)
    }

    private func compare(_ symbol: String, _ first: Expression, _ second: Expression) -> Expression {
        .call("\(symbol)(\(time.type.name),\(time.type.name))", [first, second], type: .boolean)
    }
}

extension Lowering {
    func aggregate(over given: OverlappingWindows, _ groupBy: [Int], _ calls: [AggregateCall]) throws(Failure)
        -> Lowered
    {
        let windows: OverlappingWindows = try computingOnce(given)
        let shared: [Int] = calls.indices.filter { mode == .maintained && windows.counts(calls[$0], by: groupBy) }
        guard !shared.isEmpty else { return try combined(windows, groupBy, calls) }
        // The other calls give the groups.
        let others: [Int] = calls.indices.filter { !shared.contains($0) }
        let rest: [AggregateCall] =
            others.isEmpty ? [AggregateCall(function: .count, argument: nil, type: .bigint)] : others.map { calls[$0] }
        let groups: Lowered = try combined(windows, groupBy, rest)
        let input: Lowered = try lower(windows.input)
        let keys: [Int] = groupBy.filter(windows.isOfRow)
        let places: [Int] = Array(groupBy.indices)
        var all: Plan = standIn(groups)
        var results: [Int: Int] = Dictionary(uniqueKeysWithValues: zip(others, groupBy.count...))
        for place in shared {
            var value: Expression = windows.columns[calls[place].arguments[0]]
            if let filter: Int = calls[place].filter {
                let branch = Expression.Branch(condition: windows.columns[filter], value: value)
                value = .branches([branch], otherwise: .literal(.null, type: value.type), type: value.type)
            }
            let rows: Lowered = project(input, keys.map { windows.columns[$0] } + [value, windows.time])
            let counts: Plan = windows.counts(of: standIn(placed(rows, by: Array(0...keys.count))), keys: keys.count)
            let shown: [Expression] = groupBy.map { column in
                keys.firstIndex(of: column).map { counts.columns[$0] } ?? windows.value(column, boundsAt: keys.count)
            }
            all = .join(
                all, ProjectMerge.apply(.project(counts, shown + counts.columns.suffix(1))),
                Plan.Join(kind: .inner, leftKeys: places, rightKeys: places, nullSafe: places))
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

    /// Computes what may fail before all else. So a row that fails is missing from all results, and has one error.
    private func computingOnce(_ given: OverlappingWindows) throws(Failure) -> OverlappingWindows {
        let own: [Int] = given.columns.indices.filter(given.isOfRow)
        var input: Lowered = try lower(given.input)
        var windows: OverlappingWindows = given
        let mayFail: Bool = own.contains { given.columns[$0].mayFail }
        if mayFail || given.time.mayFail {
            // Nothing reads the rows that are in no window.
            if mayFail { input = filter(input, try .formula("isfinite(a)", given.time)) }
            input = project(input, own.map { given.columns[$0] } + [given.time])
            windows.time = input.columns[own.count]
            windows.columns = given.columns.indices.map { column in
                own.firstIndex(of: column).map { input.columns[$0] } ?? given.value(column, boundsAt: own.count + 1)
            }
        }
        windows.input = standIn(input)
        return windows
    }

    /// Aggregates over the windows with rows that are combined by pane. A column gets a copy for each way in which it
    /// is read, so that each copy can be combined in its own way.
    private func combined(_ windows: OverlappingWindows, _ groupBy: [Int], _ calls: [AggregateCall]) throws(Failure)
        -> Lowered
    {
        let input: Lowered = try lower(windows.input)
        var uses: [(column: Int, role: OperatorKind.Combine.Role)] = []
        func place(_ column: Int, _ role: OperatorKind.Combine.Role = .kept) -> Int {
            if let known: Int = uses.firstIndex(where: { $0 == (column, role) }) { return known }
            uses.append((column, role))
            return uses.count - 1
        }
        let keys: [Int] = groupBy.map { place($0) }
        let moved: [AggregateCall] = calls.map { call in
            guard let argument: Int = call.argument,
                let role = RowCombining.role(of: call, windows.columns[argument].type, isAppendOnly: input.isAppendOnly)
            else { return call.mappingColumns { place($0) } }
            var own: AggregateCall = call
            own.argument = place(argument, role)
            own.filter = call.filter.map { place($0) }
            return own
        }
        let own: [Int] = uses.indices.filter { windows.isOfRow(uses[$0].column) }
        var rows: Lowered = projected(input, own.map { windows.columns[uses[$0].column] } + [windows.time])
        // Only these columns keep their values.
        let kept = rows.moved { $0 < own.count && uses[own[$0]].role == .kept ? $0 : nil }
        if rows.placement != .oneWorker { rows.placement = kept.placement }
        var expand: OperatorKind.Expand = windows.expand(rows.columns[own.count])
        expand.panes = OperatorKind.Expand.Panes(
            time: own.count, step: windows.pane,
            combine: OperatorKind.Combine(roles: own.map { uses[$0].role } + [.kept], types: rows.types))
        var copies: Lowered = self.expand(rows, expand)
        copies.eventTimes = kept.eventTimes + copies.eventTimes.filter { $0.column > own.count }
        let shown: [Expression] = uses.indices.map { use in
            own.firstIndex(of: use).map { copies.columns[$0] }
                ?? windows.value(uses[use].column, boundsAt: own.count + 1)
        }
        return aggregate(projected(copies, shown), keys, moved)
    }
}

internal import Dataflow

/// When a row fails in a view, as by a division by zero, ``UnknownRows`` holds back the results that the row could
/// change, such as the sum of its group. It could find them by joining a step's results with the failed rows, but that
/// join would store a second copy of the results.
///
/// This file has the cheaper way, for aggregates, window functions, sessions and `FOR SYSTEM_TIME AS OF` joins. The
/// failed rows, given as sub-plans called ``Part``s, pass through the step beside the good rows, with a *mark*: a last
/// column that is true for them. An aggregate, for example, counts the marks of each group, and groups with a mark are
/// filtered out. The file also checks that such a rewrite keeps the rows' *promises*: that they stay append-only, and
/// that their windows still close.
extension UnknownRows {
    /// The rows together with those of the parts, and the mark.
    func marked(_ rows: Plan, with parts: [Part]) throws(Failure) -> Plan {
        func adding(_ mark: Bool, to rows: Plan) -> Plan {
            .project(rows, rows.columns + [.literal(.boolean(mark), type: .boolean)])
        }
        return try standIn(.unionAll([adding(false, to: rows)] + parts.map { adding(true, to: $0.rows) }))
    }

    /// Adds the unknown rows of `parts` with a mark, for a step that needs rows which are final at the time in column
    /// `time`. Returns nil if there are no parts, or if the rows would no longer be final with them.
    func marked(_ rows: Plan, with parts: [Part], keepingTime time: Int) throws(Failure) -> Plan? {
        guard !parts.isEmpty, let all: Plan = try keepingPromises(of: rows, try marked(rows, with: parts)) else {
            return nil
        }
        return try lowering.lower(all).eventTime(time) == nil ? nil : all
    }

    /// Returns `guarded`, which has a subset of `rows`, or nil if it would not close the same windows as `rows`, or
    /// would not stay append-only.
    func keepingPromises(of rows: Plan, _ guarded: Plan) throws(Failure) -> Plan? {
        let before: Lowered = try lowering.lower(rows)
        guard before.isAppendOnly || !before.eventTimes.isEmpty else { return guarded }
        let after: Lowered = try lowering.lower(guarded)
        let times: Set<Int> = before.windowBounds.isEmpty ? Set(before.eventTimes.map(\.column)) : before.windowBounds
        let isKept: Bool = times.isSubset(of: after.eventTimes.map(\.column))
        return isKept && (after.isAppendOnly || !before.isAppendOnly) ? guarded : nil
    }

    /// Returns the rows that have no partner among the part's rows. If removing the others would stop the rows from
    /// being append-only or their windows from closing, it returns all rows, and notes that a failure must hold back
    /// the whole view.
    func without(_ part: Part, on join: Plan.Join, _ rows: Plan) throws(Failure) -> Plan {
        guard part.hasFailed else { return rows.joined(.anti, part.rows, join) }
        var own: Plan.Join = join
        own.failedSide = .right
        // Each change of the rows meets all failed rows of its key, so these should be few.
        let isByKeys: Bool = join.columnsRead(width: rows.types.count).right == Set(join.rightKeys)
        let failed: Plan = isByKeys ? part.distinct(Set(join.rightKeys)).rows : part.rows
        if let guarded: Plan = try keepingPromises(of: rows, rows.joined(.anti, failed, own)) { return guarded }
        if !isForeign { findings.passesOverFailures = true }
        return rows
    }

    // MARK: Groups

    /// An aggregate without the groups that have a failed row, and the parts whose groups cannot be found in this way.
    ///
    /// - Parameter result: the aggregate over its guarded input.
    func markedGroups(_ result: Plan, of input: Plan, _ groupBy: [Int], _ calls: [AggregateCall]) throws(Failure)
        -> (rows: Plan, left: [Part])
    {
        if let windows: (rows: Plan, left: [Part]) = try markedWindows(result, of: input, groupBy, calls) {
            return windows
        }
        let all: [Part] = try parts(of: input).failed(knowing: groupBy)
        let own: [Part] = all.filter { $0.known.isSuperset(of: groupBy) }
        guard !own.isEmpty else { return (result, all) }
        let rows: Plan = try marked(result.inputs[0], with: own)
        guard
            let guarded: Plan = try keepingPromises(of: result, try unmarkedGroups(rows, rows.columns, groupBy, calls))
        else { return (result, all) }
        return (guarded, all.filter { !$0.known.isSuperset(of: groupBy) })
    }

    /// Marks failed rows for groups that are whole sessions or overlapping windows. The failed rows join the others
    /// before the windows are made, so the lowering can still combine the rows of a pane. Returns nil for other groups.
    private func markedWindows(_ result: Plan, of input: Plan, _ groupBy: [Int], _ calls: [AggregateCall])
        throws(Failure) -> (rows: Plan, left: [Part])?
    {
        var windows: Plan = input
        if case .project(let below, _) = input { windows = below }
        guard let time: Expression = windows.windowTime, !input.mayWait, !input.failsOwnRows, !windows.failsOwnRows
        else { return nil }
        let values: [Expression] = windows == input ? input.columns : input.expressions
        let source: Plan = windows.inputs[0]
        let width: Int = source.types.count
        let keys: [Expression] = groupBy.map { values[$0] }
        if case .analytic(_, .session(let session)) = windows,
            !Set(keys.compactMap(\.columnIndex)).isSuperset(of: session.partitionBy + [width])
        {
            return nil
        }
        let needed: Set<Int> = keys.reduce(time.columnsUsed) { $0.union($1.columnsUsed) }.filter { $0 < width }
        let all: [Part] = try parts(of: source).failed(knowing: needed)
        let own: [Part] = all.filter { $0.known.isSuperset(of: needed) }
        guard !own.isEmpty else { return nil }
        let rows: Plan = windows.with(inputs: [try marked(try guarded(source), with: own)])
        let moved: [Expression] = values.map { $0.mappingColumns { $0 < width ? $0 : $0 + 1 } }
        let groups: Plan = try unmarkedGroups(rows, moved + [.column(width, type: .boolean)], groupBy, calls)
        guard let guarded: Plan = try keepingPromises(of: .aggregate(input, groupBy: groupBy, calls: calls), groups)
        else { return nil }
        let left: [Part] = all.filter { !$0.known.isSuperset(of: needed) }.flatMap { passed($0, through: windows) }
        return (guarded, left.map { part in part.projected(input.types) { values[$0] } })
    }

    /// The groups that have no marked row.
    ///
    /// - Parameter values: the aggregate's columns over the rows, and then the mark.
    private func unmarkedGroups(_ rows: Plan, _ values: [Expression], _ groupBy: [Int], _ calls: [AggregateCall])
        throws(Failure) -> Plan
    {
        var columns: [Expression] = values
        let mark: Int = values.count - 1
        var all: [AggregateCall] = calls
        // Other functions could fail over the NULLs of a marked row.
        for index in all.indices where all[index].function.argumentsChecked == 0 {
            let tests: [Expression] = [.not(values[mark])] + (all[index].filter.map { [values[$0]] } ?? [])
            all[index].filter = Plan.conjunction(tests).map { columns.place(of: $0) }
        }
        all.append(AggregateCall(function: .count, argument: nil, filter: mark, type: .bigint))
        let groups: Plan = .aggregate(
            columns == rows.columns ? rows : .project(rows, columns), groupBy: groupBy, calls: all)
        let width: Int = groupBy.count + calls.count
        return .selecting(.filter(groups, try .formula("a = 0", groups.columns[width])), Array(0..<width))
    }

    // MARK: Window functions and sessions

    /// The step over its input and the failed rows: the good rows that no failed row could change, and the other good rows.
    /// nil for steps that take no marks, and if the parts do not know enough.
    ///
    /// - Parameter result: the step over its guarded input.
    func markedNeighbours(_ result: Plan, _ parts: [Part]) throws(Failure) -> (rows: Plan, held: Plan)? {
        if case .asOf(let left, let right, let join) = result { return try markedVersions(left, right, join, parts) }
        guard case .analytic(let input, let analytic) = result, let known: Set<Int> = parts.merged?.known else {
            return nil
        }
        let width: Int = input.types.count
        let isGood: Expression = .not(.column(width, type: .boolean))
        let shown: [Int] = (0...result.types.count).filter { $0 != width }
        switch analytic {
        case .over(let over) where known.isSuperset(of: over.partitionBy):
            let all: Plan = .analytic(
                try marked(input, with: parts), .over(over.findingMarks(over: input, known: known)))
            guard let isTouched: Expression = .any(Array(all.columns[(result.types.count + 1)...])) else { return nil }
            return (
                .selecting(.filtered(all, [isGood, .not(isTouched)]), shown),
                .selecting(.filtered(all, [isGood, isTouched]), shown)
            )
        case .session(let session) where known.isSuperset(of: session.partitionBy + [session.time]):
            let all: Plan = .analytic(try marked(input, with: parts), analytic)
            let good: Plan = .selecting(.filter(all, isGood), shown)
            let failed: Plan = .selecting(.filter(all, .not(isGood)), shown)
            let keys: [Int] = session.partitionBy + result.types.indices.dropFirst(width)
            let join = Plan.Join(
                kind: .anti, leftKeys: keys, rightKeys: keys, nullSafe: Array(keys.indices), failedSide: .right)
            return (good.joined(.anti, failed, join), good.joined(.semi, failed, join))
        default: return nil
        }
    }

    /// Marks failed rows for `FOR SYSTEM_TIME AS OF`: a failed row is a version too, and holds back the rows whose
    /// partner it is.
    private func markedVersions(_ left: Plan, _ right: Plan, _ join: OperatorKind.AsOf, _ parts: [Part])
        throws(Failure) -> (rows: Plan, held: Plan)?
    {
        guard join.waits, parts.allSatisfy({ $0.known.contains(join.rightTime) }),
            let versions: Plan = try marked(right, with: parts, keepingTime: join.rightTime)
        else { return nil }
        var own: OperatorKind.AsOf = join
        // Of versions with the same time, the failed one may be the last.
        own.tieBy = [SortKey(column: right.types.count, descending: false, nullsFirst: false)] + join.tieBy
        let all: Plan = .asOf(left, versions, own)
        let mark: Int = all.types.count - 1
        let isGood: Expression = try .formula("a IS NOT TRUE", all.columns[mark])
        return (
            .selecting(.filter(all, isGood), Array(0..<mark)),
            .selecting(.filter(all, all.columns[mark]), Array(0..<mark))
        )
    }
}

extension OperatorKind.Over {
    /// Returns the window functions over marked rows, with further calls. One of these calls is true if a marked row is
    /// among the rows that a result reads.
    ///
    /// - Parameter known: the columns that the marked rows have.
    fileprivate func findingMarks(over input: Plan, known: Set<Int>) -> OperatorKind.Over {
        let width: Int = input.types.count
        var own: OperatorKind.Over = self
        // The lowering cannot see constants through the union.
        for (index, call) in calls.enumerated() where [.lag, .lead].contains(call.function) && call.arguments.count > 1
        {
            guard case .integer(let rows)? = input.constant(call.arguments[1]), rows >= 0 else { continue }
            own.calls[index].distance = Int(rows)
        }
        var frames: [WindowFrame] = known.isSuperset(of: orderBy.map(\.column)) ? own.calls.map(\.rowsRead) : [.whole]
        let ties: [SortKey] = tieBy ?? (0..<width).map { SortKey(column: $0, descending: false, nullsFirst: false) }
        let counting: [Int] = frames.indices.filter { frames[$0].unit == .rows && frames[$0] != .whole }
        // A marked row whose position among its peers is not known may be before or behind each of them.
        if !counting.isEmpty, !known.isSuperset(of: ties.map(\.column)) {
            if counting.allSatisfy({ frames[$0].end == .currentRow }) {
                own.tieBy = [SortKey(column: width, descending: false, nullsFirst: false)] + ties
                frames.append(WindowFrame(unit: .range, start: .currentRow, end: .currentRow))
            } else if orderBy.isEmpty {
                frames = [.whole]
            } else {
                for index in counting { frames[index].unit = .groups }
            }
        }
        let isMarked = AggregateCall(function: .boolOr, argument: width, type: .boolean)
        for (index, frame) in frames.enumerated() where !frames[..<index].contains(frame) {
            own.calls.append(OverCall(function: .aggregate(isMarked), arguments: [], frame: frame, type: .boolean))
        }
        return own
    }
}

extension OverCall {
    /// The frame of the rows that can change its result by coming or going. It always has the row itself.
    fileprivate var rowsRead: WindowFrame {
        switch function {
        case .rowNumber: return WindowFrame(unit: .rows, start: .unboundedPreceding, end: .currentRow)
        case .rank, .denseRank: return .standard
        case .percentRank, .cumeDist, .ntile: return .whole
        case .lag, .lead:
            guard let rows: Int = arguments.count == 1 ? 1 : distance else { return .whole }
            let offset: Datum = .bigint(Int64(rows))
            let skipsNulls: Bool = ignoresNulls == true
            return function == .lag
                ? WindowFrame(
                    unit: .rows, start: skipsNulls ? .unboundedPreceding : .preceding(offset), end: .currentRow)
                : WindowFrame(
                    unit: .rows, start: .currentRow, end: skipsNulls ? .unboundedFollowing : .following(offset))
        case .aggregate, .firstValue, .lastValue, .nthValue:
            var own: WindowFrame = frame
            own.exclusion = .none
            if case .following = own.start { own.start = .currentRow }
            if case .preceding = own.end { own.end = .currentRow }
            return own
        }
    }
}

extension WindowFrame {
    fileprivate static let whole = WindowFrame(unit: .rows, start: .unboundedPreceding, end: .unboundedFollowing)
}

extension Plan {
    /// For a step that gives each row its session or its overlapping windows: the row's time. nil for other steps.
    var windowTime: Expression? {
        switch self {
        case .analytic(let input, .session(let session)): input.columns[session.time]
        case .analytic(_, .expand(let expand))
        where expand.functions.count == 1 && expand.functions[0].key.hasPrefix("hop_"):
            expand.functions[0].arguments[0]
        default: nil
        }
    }

    /// The value of a column that has the same literal in all rows.
    fileprivate func constant(_ column: Int) -> Datum? {
        switch self {
        case .project(let input, let values):
            values[column].literalValue ?? values[column].columnIndex.flatMap(input.constant)
        case .filter(let input, _), .analytic(let input, .over):
            column < input.types.count ? input.constant(column) : nil
        case .unionAll(let inputs):
            Set(inputs.map { $0.constant(column) }).count == 1 ? inputs[0].constant(column) : nil
        default: nil
        }
    }
}

internal import Dataflow

/// A user can change a materialized view *from now on*: earlier records keep the old query's results, and later records
/// get the new query. ``PlanMerge`` combines the queries (the *versions*) into one plan, and this file does so for
/// their aggregates.
///
/// If the versions group by the same keys, one aggregate serves them all. When `sum(price)` becomes `sum(price * 2)`,
/// for example, each group keeps the total of its earlier records, and later records add to it by the new formula.
extension PlanMerge {
    /// A call with expressions in the place of its columns.
    struct Call: Equatable {
        /// The call without its filter. Its columns are indexes into ``operands``.
        var shape: AggregateCall
        var operands: [Expression] = []
        var filter: Expression

        init(_ call: AggregateCall, over columns: [Expression]) {
            var unfiltered: AggregateCall = call
            unfiltered.filter = nil
            var read: [Expression] = []
            shape = unfiltered.mappingColumns { column in
                read.append(columns[column])
                return read.count - 1
            }
            operands = read
            filter = call.filter.map { columns[$0] } ?? .boolean(true)
        }

        /// Whether both calls keep the same kind of state.
        func hasState(of other: Call) -> Bool {
            shape == other.shape && operands.map(\.type) == other.operands.map(\.type)
        }
    }

    /// One call of the merged aggregate, which consecutive versions feed.
    private struct Series {
        /// The call in each version, or nil for a version that does not have the call.
        var calls: [Call?]
        /// An ended series whose result is the start of this one's, because the two have states of different types.
        var predecessor: Int?

        var birth: Int { calls.firstIndex { $0 != nil } ?? 0 }
    }

    func groups(of plans: [Plan], _ hints: Hints) throws(Failure) -> Rows? {
        var aggregates: [(input: Plan, groupBy: [Int], calls: [AggregateCall])] = []
        for case .aggregate(let input, let groupBy, let calls) in plans { aggregates.append((input, groupBy, calls)) }
        let width: Int = aggregates[0].groupBy.count
        guard aggregates.count == plans.count, aggregates.allSatisfy({ $0.groupBy.count == width }) else { return nil }
        let below: Hints = Self.hints(hints) { version, column in
            let own = aggregates[version]
            return column < width ? [own.groupBy[column]] : own.calls[column - width].columnsRead.sorted()
        }
        guard let input: Rows = try rows(of: aggregates.map(\.input), below) else { return nil }
        var keyRows: Rows = input
        keyRows.columns = zip(aggregates, input.columns).map { own, columns in own.groupBy.map { columns[$0] } }
        let keys = try StoredColumns([keyRows], Self.hints(hints) { $1 < width ? [$1] : [] }) {
            continuing.contains(versions.lowerBound + $0)
        }
        guard keys.places.allSatisfy({ Set($0) == Set(0..<width) }) else { return nil }

        let written: [[Call]] = zip(aggregates, input.columns).map { own, columns in
            own.calls.map { Call($0, over: columns) }
        }
        let (series, places) = self.series(of: written, Self.hints(hints) { $1 < width ? [] : [$1 - width] })
        var merged = MergedAggregate(input: input, values: Array(keys.plans[0].expressions[..<width]))
        var results: [Expression] = []
        var births: [Int: Int] = [:]
        var restricted: [Int: [Int: Expression]] = [:]
        for own in series {
            let result: Expression = try merged.add(own.calls)
            if let earlier: Expression = own.predecessor.map({ results[$0] }) {
                results.append(try Self.continued(earlier, by: result, own.calls[own.birth]?.shape.function))
                continue
            }
            results.append(result)
            guard let column: Int = result.columnIndex else { continue }
            births[column] = own.birth
            for birth in Set(series.map(\.birth)).sorted() where birth > own.birth && own.calls[birth] != nil {
                let later: Expression = try merged.add(own.calls.enumerated().map { $0 < birth ? nil : $1 })
                restricted[column, default: [:]][birth] = later
                if let index: Int = later.columnIndex { births[index] = birth }
            }
        }
        var since: [Expression] = [.boolean(true)]
        for flag in input.since.dropFirst() { since.append(merged.hasRow(where: flag)) }
        let plan: Plan = merged.plan
        let columns: [[Expression]] = zip(keys.rows(over: plan).columns, places).map { keys, calls in
            keys + calls.map { results[$0] }
        }
        return Rows(plan: plan, columns: columns, since: since, births: births, restricted: restricted)
    }

    /// Links each version's calls to those of the version before. Returns the series, and for each version the series of its calls.
    private func series(of written: [[Call]], _ hints: Hints) -> (series: [Series], places: [[Int]]) {
        var series: [Series] = []
        var places: [[Int]] = []
        for (version, calls) in written.enumerated() {
            let former: [Call] = version == 0 ? [] : written[version - 1]
            func isEqual(_ old: Int, _ new: Int) -> Bool { former[old] == calls[new] }
            let unchanged = Set(
                hints[version].flatMap { hint in hint.new.filter { new in hint.old.contains { isEqual($0, new) } } })
            var changed: [Int: Int] = [:]
            for (old, new) in hints[version].flatMap({ $0.pairs(isEqual: isEqual) })
            where !unchanged.contains(new) && changed[new] == nil && Self.goesOn(former[old], as: calls[new]) {
                changed[new] = old
            }
            if hasNewest, version == written.count - 1, !changed.isEmpty { findings.changesArguments = true }
            let before: [Series] = series
            var own: [Int] = Array(repeating: 0, count: calls.count)
            // Unchanged calls are handled first, so that they keep their series. A changed call then gets a copy.
            for new in calls.indices.filter({ changed[$0] == nil }) + changed.keys.sorted() {
                var next = Series(calls: Array(repeating: nil, count: written.count))
                own[new] = series.count
                if let old: Int = changed[new] ?? former.firstIndex(of: calls[new]) {
                    let place: Int = places[version - 1][old]
                    if !former[old].hasState(of: calls[new]) {
                        series.append(before[place])
                        next.predecessor = series.count - 1
                        own[new] = series.count
                    } else {
                        next = before[place]
                        if series[place].calls[version] == nil { own[new] = place }
                    }
                }
                next.calls[version] = calls[new]
                if own[new] == series.count { series.append(next) } else { series[own[new]] = next }
            }
            places.append(own)
        }
        return (series, places)
    }

    /// Whether a call with other operands can go on from what the former call has aggregated.
    private static func goesOn(_ former: Call, as call: Call) -> Bool {
        guard !former.hasState(of: call) else { return true }
        let old: AggregateCall = former.shape
        let new: AggregateCall = call.shape
        return old.function == new.function && [.sum, .count, .min, .max].contains(new.function) && !old.isDistinct
            && !new.isDistinct && Expression.column(0, type: old.type).widened(to: new.type) != nil
    }

    /// The result over all records, from the results over the earlier and the later ones.
    private static func continued(_ earlier: Expression, by later: Expression, _ function: AggregateCall.Function?)
        throws(Failure) -> Expression
    {
        let formula: String =
            switch function {
            case .min: "least(a, b)"
            case .max: "greatest(a, b)"
            default: "coalesce(a + b, a, b)"
            }
        return try .formula(formula, earlier.widened(to: later.type) ?? earlier, later)
    }
}

/// Collects the calls of the aggregate that serves all versions. Calls that nothing reads are pruned later.
private struct MergedAggregate {
    let input: PlanMerge.Rows
    /// The columns of the aggregate's input. The keys come first.
    var values: [Expression]
    private let keyCount: Int
    private var calls: [AggregateCall] = []

    init(input: PlanMerge.Rows, values: [Expression]) {
        self.input = input
        self.values = values
        keyCount = values.count
    }

    /// Adds a call that each row feeds as its own version says, and returns its result.
    mutating func add(_ versions: [PlanMerge.Call?]) throws(Failure) -> Expression {
        let first: PlanMerge.Call = versions.compactMap(\.self)[0]
        var columns: [Int] = []
        for index in first.operands.indices {
            let operands: [Expression?] = versions.map { $0?.operands[index] }
            // The filter keeps other versions' rows out. Distinct calls of one column would share their values, though.
            let isPlain: Bool =
                !first.shape.isDistinct && first.operands[index].columnIndex != nil
                && operands.allSatisfy { $0 == nil || $0 == first.operands[index] }
            columns.append(values.place(of: isPlain ? first.operands[index] : try input.choice(operands.completed)))
        }
        var call: AggregateCall = first.shape.mappingColumns { columns[$0] }
        let filter: Expression = try input.choice(versions.map { $0?.filter ?? .boolean(false) })
        if filter != .boolean(true) { call.filter = values.place(of: filter) }
        return result(of: call)
    }

    /// Whether a group has a row for which the condition holds.
    mutating func hasRow(where condition: Expression) -> Expression {
        guard condition != .boolean(false) else { return condition }
        let count = AggregateCall(function: .count, argument: nil, filter: values.place(of: condition), type: .bigint)
        return .call(">(bigint,bigint)", [result(of: count), .literal(.bigint(0), type: .bigint)], type: .boolean)
    }

    private mutating func result(of call: AggregateCall) -> Expression {
        if !calls.contains(call) { calls.append(call) }
        return .column(keyCount + (calls.firstIndex(of: call) ?? 0), type: call.type)
    }

    var plan: Plan { .aggregate(.project(input.plan, values), groupBy: Array(0..<keyCount), calls: calls) }
}

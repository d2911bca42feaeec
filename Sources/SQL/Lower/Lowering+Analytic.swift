internal import Dataflow

/// A part of lowering, the compiler stage that turns a query plan into dataflow operators. It handles the ``Analytic``
/// steps: functions that return sets (such as `unnest`), session windows, window functions (`OVER`) and filters that
/// compare a column with `now()`. For each step it adds the operator and its line of EXPLAIN, works out which unique
/// keys and event-time columns the result still has, and decides when the operator's state can be deleted.
extension Lowering {
    func analytic(_ input: Lowered, _ analytic: Analytic) throws(Failure) -> Lowered {
        switch analytic {
        case .expand(let expand): self.expand(input, expand)
        case .session(let session): self.session(input, session)
        case .process(let process): try self.process(input, process)
        case .over(let over): self.over(input, over)
        case .recursion: throw PlanCheck.defect("a recursion without its step", after: "all rules")
        case .temporal(let temporal): self.temporal(input, temporal)
        case .top(let top):
            topN(input, top.partitionBy, top.orderBy, top.limit, top.emitsRowNumber, ranking: top.ranking)
        }
    }

    // MARK: sets

    func expand(_ input: Lowered, _ expand: OperatorKind.Expand) -> Lowered {
        var result = input
        result.types = Analytic.expand(expand).types(input.types)
        // One row becomes several, so keys are no longer unique. The clock functions are an exception, because the
        // filter after them shows only one of a row's spans at a time.
        if !expand.functions.allSatisfy({ $0.key.hasPrefix("clock_") }) { result.keys = [] }
        var titles: [String] = []
        for call in expand.functions {
            let name = call.key.functionName.replacing(PluginSignature.keyPrefix, with: "")
            let shown = call.arguments.map { ExpressionText.describe($0, input.names) }.joined(separator: ", ")
            titles.append("\(name)(\(shown))")
            if name == "hop_windows" || name == "hop_ends" { hopProofs(call, input, &result) }
            let outputs = TableFunctionRegistry.function(key: call.key)?.columns.map(\.name) ?? []
            result.names += outputs.count == call.types.count ? outputs : call.types.map { _ in name }
            result.isNullable += call.types.map { _ in true }
        }
        if expand.hasOrdinality {
            result.names.append("ordinality")
            result.isNullable.append(expand.keepsEmpty)
        }
        result.id = node(
            .expand(expand), [input.id], result.types,
            "Expand: \(titles.joined(separator: ", "))" + (expand.panes == nil ? "" : ", equal rows of a pane combined")
        )
        return result
    }

    /// Notes that the bounds of hopping windows carry event time if the windows' time does. The last time of the window
    /// that starts at *s* is *s* + size − 1 µs.
    private func hopProofs(_ call: OperatorKind.Expand.Call, _ input: Lowered, _ result: inout Lowered) {
        guard case .literal(.interval(let size), _) = call.arguments[2],
            let (proof, _) = EventTimeProof.derive(call.arguments[0], from: input)
        else { return }
        let start = result.names.count
        let length = Int64(size.span)
        result.eventTimes.append(
            EventTimeColumn(column: start, offset: proof.offset + length - 1, sources: proof.sources))
        result.eventTimes.append(EventTimeColumn(column: start + 1, offset: proof.offset - 1, sources: proof.sources))
        result.windowBounds.formUnion([start, start + 1])
    }

    // MARK: sessions

    func session(_ unplaced: Lowered, _ session: OperatorKind.Session) -> Lowered {
        let input = placed(unplaced, by: session.partitionBy)
        var session = session
        let proof = input.eventTime(session.time)
        session.expiry = proof.flatMap { proof in
            let (offset, overflow) = proof.offset.addingReportingOverflow(session.gap)
            return overflow ? nil : Expiry(column: session.time, offset: offset, sources: proof.sources)
        }
        var result = input
        result.types = Analytic.session(session).types(input.types)
        result.names += ["window_start"] + (session.emitsEnd ? ["window_end"] : [])
        result.isNullable += result.types.dropFirst(input.types.count).map { _ in input.isNullable[session.time] }
        // Rows of any time may be sent again while their session is open. Only the session's end limits that.
        result.eventTimes = []
        result.windowBounds = []
        result.isAppendOnly = false
        if let proof, session.emitsEnd {
            result.eventTimes = [
                EventTimeColumn(column: input.types.count + 1, offset: proof.offset, sources: proof.sources)
            ]
        }
        result.sessions = session.expiry.map {
            Lowered.Sessions(
                partitionBy: session.partitionBy, start: input.types.count, time: session.until ?? session.time,
                expiry: $0)
        }
        let gap = TextFormat.string(.interval(Interval(microseconds: session.gap)))
        let by = session.partitionBy.map { input.names[$0] }.joined(separator: ", ")
        result.id = node(
            .session(session), [input.id], result.types,
            "Sessions\(by.isEmpty ? "" : " per (\(by))") of \(input.names[session.time]) with gap \(gap); \(expiryText(session.expiry, input.names))"
        )
        return result
    }

    // MARK: window functions

    private func over(_ unplaced: Lowered, _ over: OperatorKind.Over) -> Lowered {
        let input = placed(unplaced, by: over.partitionBy)
        var over = over
        // The distance of a lag or lead is of use only if the input has an event time.
        for (place, call) in over.calls.enumerated()
        where [.lag, .lead].contains(call.function) && call.arguments.count > 1 && !input.eventTimes.isEmpty {
            guard case .integer(let rows)? = constant(call.arguments[1], of: input.id), rows >= 0 else { continue }
            over.calls[place].distance = Int(rows)
        }
        over.expiry = input.expiry(of: over.partitionBy)
        if over.expiry == nil, over.reach != nil, input.eventTime(over.orderBy[0].column) != nil {
            over.rowExpiry = input.expiry(of: [over.orderBy[0].column])
        }
        var result = input
        let aheads: [Int64] = over.calls.compactMap(\.ahead)
        (result.eventTimes, result.windowBounds) = input.times(
            per: over.partitionBy, lookingBackBy: aheads.count == over.calls.count ? over.orderBy : [])
        for place in result.eventTimes.indices where !over.partitionBy.contains(result.eventTimes[place].column) {
            result.eventTimes[place].offset += aheads.max() ?? 0
        }
        result.types = Analytic.over(over).types(input.types)
        let calls = over.calls.map { callText($0, input.names) }
        result.names += calls
        result.isNullable += over.calls.map { call in
            switch call.function {
            case .rowNumber, .rank, .denseRank, .percentRank, .cumeDist: false
            case .aggregate(let aggregate): aggregate.function != .count
            default: true
            }
        }
        result.isAppendOnly = false
        result.sessions = nil
        for (index, call) in over.calls.enumerated() where call.function == .rowNumber {
            result.keys.append(over.partitionBy + [input.types.count + index])
        }
        let by = over.partitionBy.map { input.names[$0] }.joined(separator: ", ")
        let order = over.orderBy.map { sortText($0, input.names) }.joined(separator: ", ")
        result.id = node(
            .over(over), [input.id], result.types,
            "Window\(by.isEmpty ? "" : " per (\(by))")\(order.isEmpty ? "" : " by \(order)"): \(calls.joined(separator: ", ")); \(expiryText(over.anyExpiry, input.names))\(over.rowExpiry == nil ? "" : " and its frames")"
        )
        if over.calls.contains(where: { $0.dependsOnAllRows(isSorted: !over.orderBy.isEmpty) }) {
            note(cost: "each change computes a window's whole partition again", of: result.id)
        }
        return result
    }

    /// The value of a column that has a literal in all rows.
    private func constant(_ column: Int, of id: OperatorID) -> Datum? {
        guard let node: GraphNode = self[id] else { return nil }
        switch node.kind {
        case .project(let values):
            return values[column].literalValue
                ?? values[column].columnIndex.flatMap { constant($0, of: node.inputs[0]) }
        case .filter, .exchange, .over:
            return column < self[node.inputs[0]]?.types.count ?? 0 ? constant(column, of: node.inputs[0]) : nil
        default: return nil
        }
    }

    private func callText(_ call: OverCall, _ names: [String]) -> String {
        let name: String =
            switch call.function {
            case .rowNumber: "row_number"
            case .rank: "rank"
            case .denseRank: "dense_rank"
            case .percentRank: "percent_rank"
            case .cumeDist: "cume_dist"
            case .ntile: "ntile"
            case .lag: "lag"
            case .lead: "lead"
            case .firstValue: "first_value"
            case .lastValue: "last_value"
            case .nthValue: "nth_value"
            case .aggregate(let aggregate): callText(aggregate, names)
            }
        if case .aggregate = call.function { return name }
        return "\(name)(\(call.arguments.map { names[$0] }.joined(separator: ", ")))"
            + (call.ignoresNulls == true ? " IGNORE NULLS" : "")
    }

    // MARK: the clock

    private func temporal(_ input: Lowered, _ temporal: OperatorKind.Temporal) -> Lowered {
        var result = input
        // A row leaves when the clock says so, whatever the event time is.
        result.eventTimes = []
        result.sessions = nil
        if temporal.bounds.contains(where: { $0.kind == .before || $0.kind == .until }) { result.isAppendOnly = false }
        let shown = temporal.bounds.map { bound in
            let symbol =
                switch bound.kind {
                case .from: ">="
                case .after: ">"
                case .before: "<"
                case .until: "<="
                }
            let offset = TextFormat.string(.interval(Interval(microseconds: abs(bound.offset))))
            let moved = bound.offset == 0 ? "" : " \(bound.offset < 0 ? "-" : "+") \(offset)"
            return "now() \(symbol) \(input.names[bound.column])\(moved)"
        }
        result.id = node(
            .temporal(temporal), [input.id], result.types,
            "Temporal filter: \(shown.joined(separator: " AND ")); state until then")
        return result
    }
}

extension OverCall {
    /// How many microseconds later a row may be that changes the result of another. nil if there is no limit.
    var ahead: Int64? {
        switch function {
        case .rowNumber, .rank, .denseRank: return 0
        case .lag: return arguments.count == 1 || distance != nil ? 0 : nil
        case .aggregate, .firstValue, .lastValue, .nthValue:
            switch frame.end {
            case .preceding, .currentRow: return 0
            // A day in a zone is at most twice as long.
            case .following(.interval(let length)) where length.months == 0 && length.span < 1 << 55:
                return Int64(length.span) + (length.days == 0 ? 0 : Timestamp.microsecondsPerDay)
            default: return nil
            }
        default: return nil
        }
    }

    /// Whether a row at the end of a partition can change the result of every other.
    fileprivate func dependsOnAllRows(isSorted: Bool) -> Bool {
        switch function {
        case .percentRank, .cumeDist, .ntile: true
        case .aggregate(let call)
        where [.min, .max, .boolAnd, .boolOr].contains(call.function) && frame.exclusion == .none: hasMonths
        case .aggregate, .lastValue: frame.end == .unboundedFollowing || !isSorted && frame.unit != .rows || hasMonths
        case .firstValue, .nthValue: hasMonths
        default: false
        }
    }

    /// Months have different lengths, so each frame depends on those before it.
    private var hasMonths: Bool {
        [frame.start, frame.end].contains { bound in
            switch bound {
            case .preceding(.interval(let offset)), .following(.interval(let offset)): offset.months != 0
            default: false
            }
        }
    }
}

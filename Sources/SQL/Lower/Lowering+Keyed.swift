internal import Dataflow

/// A part of lowering, the compiler stage that turns a query plan into dataflow operators. It builds aggregates
/// (`GROUP BY`, `DISTINCT`) and top-n steps, and the text that describes each of them in the output of EXPLAIN.
///
/// Both kinds of operator keep state for each key, so this code brings all rows of a key to one worker thread. It also
/// works out when that state can be deleted. A key that contains an event time gets no more rows after the watermark
/// (the event time that the input has reached) has passed that time.
extension Lowering {
    // MARK: aggregate

    func aggregate(_ input: Lowered, _ groupBy: [Int], _ given: [AggregateCall]) -> Lowered {
        var calls: [AggregateCall] = given
        // An approximate distinct count uses a sketch, which only notes the hash cells that were hit, and cannot undo a
        // hit. If rows can be retracted, an exact count of the distinct cells takes its place, which tracks the number
        // of rows in each cell.
        for index in calls.indices where calls[index].function == .sketchCells && !input.isAppendOnly {
            calls[index].function = .count
            calls[index].isDistinct = true
        }
        if input.isPlaced(by: groupBy) || mode == .adHoc { return aggregated(input, groupBy, calls) }
        // With few groups, a few workers would do all the work. So in *two phases*, each worker first aggregates its
        // own rows, and a final aggregate combines these partial results.
        if TwoPhaseAggregation.applies(to: input, groupBy, calls) {
            if input.isAppendOnly { return twoPhase(input, groupBy, calls) }
            if let (rows, place) = withPlace(input) { return twoPhase(rows, groupBy, calls, apart: place) }
        }
        let combine = RowCombining.combine(input.types, isAppendOnly: input.isAppendOnly, groupBy, calls)
        return aggregated(exchange(input, groupBy, combine: combine), groupBy, calls)
    }

    /// Returns the rows together with their *place*: the columns whose hash has determined which worker has each row.
    /// If a projection has dropped these columns, `unplaced.keep()` gives the same rows with them. Returns nil if there
    /// are no such columns.
    private func withPlace(_ input: Lowered) -> (rows: Lowered, place: [Int])? {
        if case .keyed(let lists) = input.placement { return lists.first.map { (input, $0) } }
        return input.unplaced.flatMap { $0.id == input.id ? $0.keep() : nil }
    }

    /// Aggregates the input without moving its rows between workers.
    ///
    /// - Parameters:
    ///   - phase: "partial" or "final" for the two halves of a two-phase aggregate, and otherwise empty.
    ///   - apart: for a partial phase whose rows can be retracted, the columns from ``withPlace(_:)``. Partial results
    ///     are kept apart by the hash of these columns, so that they can follow their rows to another worker.
    func aggregated(
        _ input: Lowered, _ groupBy: [Int], _ calls: [AggregateCall], phase: String = "", apart: [Int]? = nil
    ) -> Lowered {
        // The final phase uses the names of the partial phase's columns.
        let isFinal = phase == "final"
        let expiry = input.expiry(of: groupBy)
        let types = groupBy.map { input.types[$0] } + calls.map(\.type)
        let callNames = calls.map { callText($0, input.names) }
        let names = isFinal ? input.names : groupBy.map { input.names[$0] } + callNames
        let places = Dictionary(groupBy.enumerated().map { ($0.element, $0.offset) }) { first, _ in first }
        var (placement, _, times, bounds) = input.moved { places[$0] }
        let resultExpiry = expiry == nil ? sessionExpiry(input, groupBy, calls) : nil
        if let last: Expiry = resultExpiry {
            times.append(
                EventTimeColumn(column: groupBy.count + last.column, offset: last.offset, sources: last.sources))
        }
        let end = expiry == nil ? expiryText(resultExpiry, callNames) : expiryText(expiry, input.names)
        let id = node(
            .aggregate(
                OperatorKind.Aggregate(
                    groupBy: groupBy, calls: calls, inputIsAppendOnly: input.isAppendOnly, expiry: expiry,
                    resultExpiry: resultExpiry, apart: apart)),
            [input.id], types, aggregateTitle(input, groupBy, callNames, end, phase))
        return Lowered(
            id: id, types: types, names: names,
            isNullable: groupBy.map { input.isNullable[$0] } + calls.map { $0.function != .count },
            placement: placement,
            isAppendOnly: calls.isEmpty && input.isAppendOnly, eventTimes: times, windowBounds: bounds,
            keys: phase == "partial" ? [] : [Array(groupBy.indices)])
    }

    /// Returns the expiry of groups that are whole sessions: a group can be deleted once its greatest time has expired.
    private func sessionExpiry(_ input: Lowered, _ groupBy: [Int], _ calls: [AggregateCall]) -> Expiry? {
        // The group must be exactly one session. A smaller group can get rows for as long as its session is open, so
        // the group's own greatest time does not say when it is complete.
        guard let sessions = input.sessions, Set(groupBy) == Set(sessions.partitionBy + [sessions.start]),
            let last = calls.firstIndex(where: {
                $0.function == .max && $0.argument == sessions.time && $0.filter == nil
            })
        else { return nil }
        return Expiry(column: last, offset: sessions.expiry.offset, sources: sessions.expiry.sources)
    }

    private func aggregateTitle(
        _ input: Lowered, _ groupBy: [Int], _ callNames: [String], _ end: String, _ phase: String
    ) -> String {
        let by = groupBy.map { input.names[$0] }.joined(separator: ", ")
        var title = callNames.isEmpty ? "Distinct (\(by))" : groupBy.isEmpty ? "Aggregate" : "Aggregate by (\(by))"
        if !phase.isEmpty { title = "\(phase.capitalizedFirst) \(title.loweredFirst)" }
        if !callNames.isEmpty { title += ": \(callNames.joined(separator: ", "))" }
        return "\(title); \(end)"
    }

    func callText(_ call: AggregateCall, _ names: [String]) -> String {
        let list = call.arguments.map { names[$0] }.joined(separator: ", ")
        var argument = list.isEmpty ? "*" : (call.isDistinct ? "DISTINCT " : "") + list
        if let order = call.orderBy, !order.isEmpty {
            argument += " ORDER BY \(order.map { sortText($0, names) }.joined(separator: ", "))"
        }
        let filter = call.filter.map { " FILTER (\(names[$0]))" } ?? ""
        return
            "\(call.key.flatMap(PluginSignature.init).map { "\($0.name)@\($0.version)" } ?? call.function.rawValue)(\(argument))\(filter)"
    }

    // MARK: top-n

    func topN(
        _ input: Lowered, _ partitionBy: [Int], _ orderBy: [SortKey], _ limit: Int, _ emitsRowNumber: Bool,
        ranking: OperatorKind.TopN.Ranking = .rowNumber
    ) -> Lowered {
        let input = placed(input, by: partitionBy)
        let expiry = input.expiry(of: partitionBy)
        let types = input.types + (emitsRowNumber ? [.bigint] : [])
        let (times, bounds) = input.times(per: partitionBy, lookingBackBy: orderBy)
        let by = partitionBy.map { input.names[$0] }.joined(separator: ", ")
        let order = orderBy.map { sortText($0, input.names) }.joined(separator: ", ")
        let (number, ties) =
            switch ranking {
            case .rowNumber: ("row_number", "")
            case .rank: ("rank", " with ties")
            case .denseRank: ("dense_rank", " different")
            }
        let id = node(
            .topN(
                OperatorKind.TopN(
                    partitionBy: partitionBy, orderBy: orderBy, limit: limit, ranking: ranking,
                    emitsRowNumber: emitsRowNumber, inputIsAppendOnly: input.isAppendOnly, expiry: expiry)),
            [input.id], types,
            "Top \(limit)\(ties)\(by.isEmpty ? "" : " per (\(by))")\(order.isEmpty ? "" : " by \(order)"); \(expiryText(expiry, input.names))"
        )
        var keys = input.keys
        if ranking == .rowNumber {
            if emitsRowNumber { keys.append(partitionBy + [input.types.count]) }
            if limit == 1 { keys.append(partitionBy) }
        }
        return Lowered(
            id: id, types: types, names: input.names + (emitsRowNumber ? [number] : []),
            isNullable: input.isNullable + (emitsRowNumber ? [false] : []), placement: input.placement,
            isAppendOnly: false,
            eventTimes: times, windowBounds: bounds, keys: keys)
    }

    func sortText(_ key: SortKey, _ names: [String]) -> String {
        names[key.column] + (key.descending ? " DESC" : "")
            + (key.nullsFirst == key.descending ? "" : key.nullsFirst ? " NULLS FIRST" : " NULLS LAST")
    }

    // MARK: expiry

    func expiryText(_ expiry: Expiry?, _ names: [String]) -> String {
        guard let expiry else { return "state kept" }
        let offset = TextFormat.string(.interval(Interval(microseconds: abs(expiry.offset))))
        let sign = expiry.offset < 0 ? "-" : "+"
        return
            "state until \(catalog.names(of: expiry.sources).joined(separator: ", ")) pass \(names[expiry.column]) \(sign) \(offset)"
    }
}

extension String {
    fileprivate var capitalizedFirst: String { prefix(1).uppercased() + dropFirst() }
    fileprivate var loweredFirst: String { prefix(1).lowercased() + dropFirst() }
}

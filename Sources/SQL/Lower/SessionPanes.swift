internal import Dataflow

/// A session window groups a key's rows until a pause longer than the *gap*. All rows of a key must go to one worker
/// thread, which a busy key can overload. This file makes fewer rows travel, by combining them before they are sent
/// (``RowCombining``).
///
/// A *pane* is a fixed span of time as long as the gap, so a key's rows in one pane are all in one session, and can be
/// replaced by one row that has the first and the last of their times. ``Lowering`` does this if the rows are never
/// removed, and only aggregates over whole sessions read them.
enum SessionPanes {
    /// The parts of an aggregate over sessions.
    struct Parts {
        var input: Plan
        var session: OperatorKind.Session
        /// For each column that the aggregate reads, its index among the session operator's output columns.
        var columns: [Int]
    }

    /// Returns the parts of a plan that gives rows their sessions, or nil if the plan has another form.
    static func parts(of plan: Plan) -> Parts? {
        guard case (.analytic(let input, .session(let session)), let expressions)? = SessionGroups.parts(plan),
            !session.emitsEnd
        else { return nil }
        // If a computation fails, its error names the row. That would be a different row after combining.
        let columns = expressions.compactMap(\.columnIndex)
        return columns.count == expressions.count ? Parts(input: input, session: session, columns: columns) : nil
    }

    /// Returns how the rows of a pane may be combined, over the input's columns, or nil if they may not. The combined
    /// row has the lowest of their times.
    static func combine(_ parts: Parts, _ groupBy: [Int], _ calls: [AggregateCall]) -> OperatorKind.Combine? {
        let inputTypes = parts.input.types
        let types = parts.columns.map { $0 < inputTypes.count ? inputTypes[$0] : inputTypes[parts.session.time] }
        let others = calls.filter { !isLastTime($0, parts) }
        guard let above = RowCombining.combine(types, isAppendOnly: true, groupBy, others) else { return nil }
        var roles = [OperatorKind.Combine.Role](repeating: .ignored, count: inputTypes.count)
        for column in parts.session.partitionBy { roles[column] = .kept }
        roles[parts.session.time] = .least
        for (column, role) in zip(parts.columns, above.roles) where column < inputTypes.count && role != .ignored {
            guard let both = RowCombining.merged(roles[column], role) else { return nil }
            roles[column] = both
        }
        return roles[parts.session.time] == .least ? OperatorKind.Combine(roles: roles) : nil
    }

    /// Whether the call computes the highest of the rows' times.
    static func isLastTime(_ call: AggregateCall, _ parts: Parts) -> Bool {
        call.function == .max && call.filter == nil && call.argument.map { parts.columns[$0] } == parts.session.time
    }
}

extension Lowering {
    /// An aggregate over sessions with combined rows. nil if they may not be combined.
    func combinedSessions(_ plan: Plan, _ groupBy: [Int], _ calls: [AggregateCall]) throws(Failure) -> Lowered? {
        guard mode == .maintained, let parts = SessionPanes.parts(of: plan),
            var combine = SessionPanes.combine(parts, groupBy, calls)
        else { return nil }
        let input = try lower(parts.input)
        guard input.isAppendOnly, !input.isPlaced(by: parts.session.partitionBy) else { return nil }
        let width = input.types.count
        let columns = input.types.enumerated().map { Expression.column($0.offset, type: $0.element) }
        let time = columns[parts.session.time]
        let length = Expression.literal(.interval(Interval(microseconds: parts.session.gap)), type: .interval)
        let pane = Expression.call("tumble_pane(\(time.type.name),interval)", [time, length], type: time.type)
        combine.roles += [.greatest, .kept]
        let sent = exchange(project(input, columns + [time, pane]), parts.session.partitionBy, combine: combine)

        var session = parts.session
        session.until = width
        let sessions = self.session(project(sent, columns + [.column(width, type: time.type)]), session)
        let places = parts.columns.map { $0 < width ? $0 : width + 1 } + [width]
        let rows = project(sessions, places.map { .column($0, type: sessions.types[$0]) })
        return aggregate(
            rows, groupBy,
            calls.map { call in
                var call = call
                if SessionPanes.isLastTime(call, parts) { call.argument = places.count - 1 }
                return call
            })
    }
}

/// For a `GROUP BY`, all rows of a key are sent to one worker thread (by an *exchange*), so a very frequent key would
/// overload that worker. Many aggregates allow the sender to combine such rows first: counts, sums and averages of
/// integers, and min and max of rows that are never retracted. The worker then gets only a few rows per batch.
///
/// The SQL compiler asks this type whether a query's aggregates allow that, and how each column is combined (its
/// *role*). Numerics and doubles can be combined too, but that pays only before rows are copied into overlapping time
/// windows.
package enum RowCombining {
    /// Returns how rows can be combined for these aggregate calls, or nil if a call needs every single row.
    package static func combine(
        _ types: [DataType], isAppendOnly: Bool, _ groupBy: [Int], _ calls: [AggregateCall]
    ) -> OperatorKind.Combine? {
        var roles = [OperatorKind.Combine.Role](repeating: .ignored, count: types.count)
        for call in calls {
            guard !call.isDistinct, call.arguments.count <= 1, call.orderBy?.isEmpty ?? true else { return nil }
            if let filter = call.filter { roles[filter] = .kept }
            guard let argument = call.arguments.first else { continue }
            guard ![.numeric, .double].contains(types[argument]) || call.function == .count,
                let role = role(of: call, types[argument], isAppendOnly: isAppendOnly),
                let both = merged(roles[argument], role)
            else { return nil }
            roles[argument] = both
        }
        for column in groupBy { roles[column] = .kept }
        return OperatorKind.Combine(roles: roles)
    }

    /// Returns the role of a call's argument when rows are combined, or nil if the call needs every value.
    package static func role(of call: AggregateCall, _ type: DataType, isAppendOnly: Bool) -> OperatorKind.Combine.Role?
    {
        guard !call.isDistinct, call.arguments.count == 1, call.orderBy?.isEmpty ?? true else { return nil }
        let isNumber: Bool = [.smallint, .integer, .bigint, .numeric, .double].contains(type)
        switch call.function {
        case .count: return .presence
        case .sum, .avg: return isNumber ? .sum : nil
        case .min, .max:
            guard isAppendOnly, isNumber || [.date, .time, .timestamp, .timestamptz].contains(type) else { return nil }
            return call.function == .min ? .least : .greatest
        default: return nil
        }
    }

    /// The role that serves both uses of a column; nil if none does.
    package static func merged(_ first: OperatorKind.Combine.Role, _ second: OperatorKind.Combine.Role)
        -> OperatorKind.Combine.Role?
    {
        switch (first, second) {
        case (.ignored, let other), (.presence, let other), (let other, .presence): other
        case (.kept, _): .kept
        default: first == second ? first : nil
        }
    }
}

/// Combines rows of frequent keys before an exchange, where the aggregates allow it: counts, sums and averages of
/// integers, and min and max of append-only input. Even if half of all rows have one key, the worker of that key then
/// gets only a few rows per batch.
///
/// Other aggregates need every row. Sums of doubles are rounded once. Those of numerics can be combined, but that pays
/// only before rows are copied to their windows.
package enum RowCombining {
    /// nil if a call needs every row.
    package static func combine(
        _ types: [DataType], isAppendOnly: Bool, _ groupBy: [Int], _ calls: [AggregateCall], withNumerics: Bool = false
    ) -> OperatorKind.Combine? {
        var roles = [OperatorKind.Combine.Role](repeating: .ignored, count: types.count)
        for call in calls {
            guard !call.isDistinct, call.arguments.count <= 1, call.orderBy?.isEmpty ?? true else { return nil }
            if let filter = call.filter { roles[filter] = .kept }
            guard let argument = call.arguments.first else { continue }
            guard withNumerics || types[argument] != .numeric || call.function == .count,
                let role = role(of: call, types[argument], isAppendOnly: isAppendOnly),
                let both = merged(roles[argument], role)
            else { return nil }
            roles[argument] = both
        }
        for column in groupBy { roles[column] = .kept }
        return OperatorKind.Combine(roles: roles, types: types)
    }

    private static func role(
        of call: AggregateCall, _ type: DataType, isAppendOnly: Bool
    ) -> OperatorKind.Combine.Role? {
        switch (call.function, type) {
        case (.count, _): .presence
        case (.sum, .smallint), (.sum, .integer), (.sum, .bigint), (.avg, .smallint), (.avg, .integer), (.avg, .bigint),
            (.sum, .numeric), (.avg, .numeric):
            .sum
        case (.min, .smallint), (.min, .integer), (.min, .bigint), (.min, .date), (.min, .time), (.min, .timestamp),
            (.min, .timestamptz):
            isAppendOnly ? .least : nil
        case (.max, .smallint), (.max, .integer), (.max, .bigint), (.max, .date), (.max, .time), (.max, .timestamp),
            (.max, .timestamptz):
            isAppendOnly ? .greatest : nil
        default: nil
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

// Works out how far window functions look back and ahead from a row. If that distance is bounded, the operator can
// delete the old rows that no result can depend on any more.

extension OperatorKind.Over {
    /// How far the calls look from a row: in rows, and in microseconds of the first sort key.
    package struct Reach: Sendable {
        package var rowsBefore: Int = 0
        package var rowsAfter: Int = 0
        package var timeBefore: Int64 = 0
        package var timeAfter: Int64 = 0
    }

    /// nil unless the order is ascending, and each call looks only a fixed way back and ahead.
    package var reach: Reach? {
        guard let key: SortKey = orderBy.first, !key.descending, !key.nullsFirst else { return nil }
        var reach = Reach()
        for call in calls {
            switch call.function {
            case .lag where call.ignoresNulls == true, .lead where call.ignoresNulls == true: return nil
            case .lag, .lead:
                guard let rows: Int = call.arguments.count == 1 ? 1 : call.distance else { return nil }
                reach.rowsBefore = max(reach.rowsBefore, call.function == .lag ? rows : 0)
                reach.rowsAfter = max(reach.rowsAfter, call.function == .lead ? rows : 0)
            case .aggregate, .firstValue, .lastValue, .nthValue:
                guard call.frame.unit != .groups, let start: Int64 = Self.distance(to: call.frame.start),
                    let end: Int64 = Self.distance(to: call.frame.end)
                else { return nil }
                if call.frame.unit == .rows {
                    reach.rowsBefore = max(reach.rowsBefore, -Int(min(start, end)))
                    reach.rowsAfter = max(reach.rowsAfter, Int(max(start, end)))
                } else {
                    // A change of the clocks moves an edge, and makes it depend on the rows just before.
                    let spread: Int64 = call.frame.zone.flatMap(TimeZones.setting)?.spread ?? 0
                    let before: Int64 = -min(start, end, 0)
                    reach.timeBefore = max(reach.timeBefore, before + 2 * spread)
                    reach.timeAfter = max(reach.timeAfter, max(start, end) + spread)
                }
            default: return nil
            }
        }
        return reach
    }

    private static func distance(to bound: WindowFrame.Bound) -> Int64? {
        switch bound {
        case .currentRow: 0
        case .preceding(let offset): length(of: offset).map { -$0 }
        case .following(let offset): length(of: offset)
        case .unboundedPreceding, .unboundedFollowing: nil
        }
    }

    private static func length(of offset: Datum) -> Int64? {
        let length: Int128? =
            switch offset {
            case .smallint(let value): Int128(value)
            case .integer(let value): Int128(value)
            case .bigint(let value): Int128(value)
            case .interval(let value) where value.months == 0: value.span
            default: nil
            }
        return length.flatMap { (0..<1 << 55).contains($0) ? Int64($0) : nil }
    }
}

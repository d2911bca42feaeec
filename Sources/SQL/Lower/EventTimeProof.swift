internal import Dataflow

/// Finds out which computed columns still carry event time.
enum EventTimeProof {
    /// The offset of a table's event-time column. Once the watermark is at *w*, a record with time *t* is accepted only
    /// if *t* ≥ *w* − lateness. So no more records with time *t* come once *w* ≥ *t* + lateness + 1 µs.
    static func offset(lateness: Int64) -> Int64 { lateness + 1 }

    /// The units of `date_trunc` that always have the same length, in seconds.
    private static let units: [String: Int64] = [
        "second": 1, "minute": 60, "hour": 3_600, "day": 86_400, "week": 7 * 86_400,
    ]

    /// The proof for `date_trunc` in UTC, or for `date_bin`, as the start of a window.
    static func truncation(_ expression: Expression, from input: Lowered) -> (proof: EventTimeColumn, isWindow: Bool)? {
        guard case .call(let key, let operands, _) = expression, let size: Int64 = size(key, operands),
            var proof: EventTimeColumn = derive(operands[1], from: input)?.proof, proof.offset < 1 << 62
        else { return nil }
        proof.offset += size - 1
        return (proof, true)
    }

    /// The length of the windows that a call makes, in microseconds.
    private static func size(_ key: String, _ operands: [Expression]) -> Int64? {
        switch operands.first?.literalValue {
        case .text(let unit) where key.hasPrefix("date_trunc(") && operands.count == 2:
            return units[unit.lowercased()].map { $0 * 1_000_000 }
        case .interval(let step) where key.hasPrefix("date_bin(") && step.months == 0 && operands[2].isConstant:
            let size: Int128 = Int128(step.days) * Int128(Timestamp.microsecondsPerDay) + Int128(step.microseconds)
            return size > 0 && size < 1 << 61 ? Int64(size) : nil
        default: return nil
        }
    }

    /// The proof for an expression over `input`. Ignore the column number in the result.
    ///
    /// - The start *s* of a window of size *n*: its last time is *s* + *n* − 1 µs.
    /// - A column that is moved by a constant.
    static func derive(_ expression: Expression, from input: Lowered) -> (proof: EventTimeColumn, isWindow: Bool)? {
        if let column = expression.columnIndex {
            guard let proof = input.eventTime(column) else { return nil }
            return (proof, input.windowBounds.contains(column))
        }
        guard case .call(let key, let operands, let type) = expression, operands.count == 2,
            ClockTypes.all.contains(type),
            case .literal(.interval(let interval), _) = operands[1], interval.months == 0,
            let (proof, isWindow) = derive(operands[0], from: input)
        else { return nil }
        let days = Int64(interval.days).multipliedReportingOverflow(by: Timestamp.microsecondsPerDay)
        let size = days.partialValue.addingReportingOverflow(interval.microseconds)
        guard !days.overflow, !size.overflow else { return nil }
        var moved = proof
        let shift: Int64
        // In a time zone, a day may have 23 hours.
        if type == .timestamptz, interval.days != 0, !key.hasPrefix("tumble_") { return nil }
        switch key.functionName {
        case "tumble_start", "tumble_pane": shift = size.partialValue - 1
        case "tumble_end": shift = -1
        case "+": shift = -size.partialValue
        case "-": shift = size.partialValue
        default: return nil
        }
        let (offset, overflow) = proof.offset.addingReportingOverflow(shift)
        if overflow { return nil }
        moved.offset = offset
        return (moved, isWindow || key.hasPrefix("tumble_"))
    }
}

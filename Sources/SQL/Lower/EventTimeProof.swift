internal import Dataflow

/// Finds out which computed columns still carry event time.
enum EventTimeProof {
    /// The offset of a table's event-time column. Once the watermark is at *w*, a record with time *t* is accepted only
    /// if *t* ≥ *w* − lateness. So no more records with time *t* come once *w* ≥ *t* + lateness + 1 µs.
    static func offset(lateness: Int64) -> Int64 { lateness + 1 }

    /// The most seconds of the units of `date_trunc`.
    private static let units: [String: Int64] = [
        "second": 1, "minute": 60, "hour": 3_600, "day": 86_400, "week": 7 * 86_400, "month": 31 * 86_400,
        "quarter": 92 * 86_400, "year": 366 * 86_400,
    ]

    /// The greatest length of the windows whose starts a call gives, in microseconds.
    private static func size(_ whole: String, _ operands: [Expression]) -> Int64? {
        let zoned: (zone: TimeZone, key: String)? = ZonedFunctions.split(whole)
        let name: String = (zoned?.key ?? whole).functionName
        switch operands.first?.literalValue {
        case .text(let unit) where name == "date_trunc":
            guard let size: Int64 = units[unit.lowercased()].map({ $0 * 1_000_000 }) else { return nil }
            // A change of the clocks makes a day longer. It leaves hours alone, unless it is by a part of one.
            let zone: TimeZone? = operands.count == 3 ? operands[2].namedZone : zoned?.zone
            guard operands.count == 2 || zone != nil else { return nil }
            let spread = Int64(zone?.spread ?? 0)
            return size <= 60_000_000 || spread % size == 0 ? size : size + spread
        case .interval(let step) where name == "date_bin" && step.months == 0 && operands[2].isConstant:
            return step.span > 0 && step.span < 1 << 61 ? Int64(step.span) : nil
        default: return nil
        }
    }

    /// The operands, if the value is always one of them.
    private static func choices(of expression: Expression) -> [Expression]? {
        switch expression {
        case .coalesce(let operands, _): operands
        case .branches(let branches, let otherwise, _): branches.map(\.value) + [otherwise]
        default: nil
        }
    }

    /// The proof for an expression over `input`. Ignore the column number in the result.
    ///
    /// - The start *s* of a window of size *n*: its last time is *s* + *n* − 1 µs.
    /// - A column that is moved by at least some distance: see ``TimeSum``.
    static func derive(_ expression: Expression, from input: Lowered) -> (proof: EventTimeColumn, isWindow: Bool)? {
        if let column = expression.columnIndex {
            guard let proof = input.eventTime(column) else { return nil }
            return (proof, input.windowBounds.contains(column))
        }
        if let choices: [Expression] = choices(of: expression) {
            let proofs: [EventTimeColumn] = choices.compactMap { derive($0, from: input)?.proof }
            return proofs.count == choices.count ? (proofs.reduce(proofs[0]) { $0.joined(with: $1) }, false) : nil
        }
        guard case .call(let key, let operands, let type) = expression, ClockTypes.all.contains(type),
            let place: Int = operands.firstIndex(where: { ClockTypes.all.contains($0.type) }),
            var (proof, isWindow) = derive(operands[place], from: input)
        else { return nil }
        let shift: Int128
        if key.hasPrefix("tumble_") {
            guard operands.count == 2, let length: Int64 = TimeRange.span(operands[1]) else { return nil }
            shift = key.hasPrefix("tumble_end") ? -1 : Int128(length) - 1
            isWindow = true
        } else if let length: Int64 = size(key, operands) {
            shift = Int128(length) - 1
            isWindow = true
        } else {
            let time: Expression = .column(-1, type: operands[place].type)
            let alone: Expression = expression.with(
                children: operands.indices.map { $0 == place ? time : operands[$0] })
            guard let sum = TimeSum(alone), sum.factors == [-1: 1] else { return nil }
            shift = -sum.low
        }
        guard let offset = Int64(exactly: Int128(proof.offset) + shift) else { return nil }
        proof.offset = offset
        return (proof, isWindow)
    }
}

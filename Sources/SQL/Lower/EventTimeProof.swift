internal import Dataflow

/// A view that groups by hour can delete an hour's state once no more rows of that hour can come. For a table's
/// event-time column, the watermark (the event time that the table's input has reached) says when that is. This type
/// carries that guarantee over to computed columns, such as the start of a window or `at + INTERVAL '1 hour'`.
///
/// The guarantee is called a *proof*, and is an ``EventTimeColumn``: rows with the value *t* no longer change once the
/// watermark reaches *t* plus the proof's offset. ``Lowering`` derives proofs for the columns that it computes.
enum EventTimeProof {
    /// The offset of a table's event-time column. Once the watermark is at *w*, a record with time *t* is accepted only
    /// if *t* ≥ *w* − lateness. So no more records with time *t* come once *w* ≥ *t* + lateness + 1 µs.
    static func offset(lateness: Int64) -> Int64 { lateness + 1 }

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
            guard let proof = input.proof(of: column) else { return nil }
            return (proof, input.windowBounds.contains(column))
        }
        if let choices: [Expression] = choices(of: expression) {
            let proofs: [EventTimeColumn] = choices.compactMap { derive($0, from: input)?.proof }
            return proofs.count == choices.count ? (proofs.reduce(proofs[0]) { $0.joined(with: $1) }, false) : nil
        }
        guard case .call(let key, let operands, let type) = expression, TimeSum.types.contains(type),
            let place: Int = operands.firstIndex(where: { TimeSum.types.contains($0.type) }),
            var (proof, isWindow) = derive(operands[place], from: input)
        else { return nil }
        let shift: Int128
        if key.hasPrefix("tumble_") {
            guard operands.count == 2, let length: Int64 = TimeRange.span(operands[1]) else { return nil }
            shift = key.hasPrefix("tumble_end") ? -1 : Int128(length) - 1
            isWindow = true
        } else {
            let time: Expression = .column(-1, type: operands[place].type)
            let alone: Expression = expression.with(
                children: operands.indices.map { $0 == place ? time : operands[$0] })
            guard let sum = TimeSum(alone), sum.factors == [-1: 1] else { return nil }
            shift = -sum.low
            isWindow = isWindow || TimeSum.windowSize(key, operands) != nil
        }
        guard let offset = Int64(exactly: Int128(proof.offset) + shift) else { return nil }
        proof.offset = offset
        return (proof, isWindow)
    }
}

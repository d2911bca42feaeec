/// Suppose that orders are joined with a table of customers that is still being copied from a database. The orders must
/// wait until the copy is complete, or they would find no customer. Joins wait by means of *watermarks*, which normally
/// say what event time a table has reached. But a table like the customers has a key and no event time.
///
/// So such a table reports the artificial watermarks defined here: none during its first load, ``complete`` afterwards,
/// and a value from ``holdOffset`` on while it must be copied again. See docs/decisions/0132-phases-of-sources.md.
package enum LoadWatermark {
    /// The table is complete. `Int64.max` would mean that nobody reads the table.
    package static let complete: Int64 = .max - 1

    /// A table that has become incomplete again has this watermark, plus the append time at which that happened. The
    /// sum is later than all event times. So only a gate (the operator that makes rows wait for a watermark) notices
    /// it, and only if the gate adds the same offset to the times of its rows.
    package static let holdOffset: Int64 = 1 << 62

    /// The append time from which a table is incomplete again. nil for any other watermark.
    package static func holdTime(in watermark: Int64) -> Int64? {
        (holdOffset..<complete).contains(watermark) ? watermark - holdOffset : nil
    }
}

extension OperatorKind.Gate {
    /// Whether it closes again while the table that it waits for is incomplete.
    package var closesAgain: Bool { kind == .waits && moments.allSatisfy { $0.offset == LoadWatermark.holdOffset } }
}

/// Special watermarks for a table that has a key and no event time. They tell joins whether the table's source has
/// loaded it completely, so that events can wait for the rows that they look up. During the first load, such a table
/// has no watermark. See docs/decisions/0132-phases-of-sources.md.
package enum LoadWatermark {
    /// The table is complete. `Int64.max` would mean that nobody reads the table.
    package static let complete: Int64 = .max - 1

    /// A table that has become incomplete again has this watermark, plus the append time at which that happened. The
    /// sum lies behind all event times, so only a gate whose moments have the same offset notices it.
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

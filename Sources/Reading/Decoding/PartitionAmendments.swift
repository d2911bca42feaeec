/// Users can correct a table's past, but the log is append-only. So a correction (an ``Amendment``) only lists the
/// offsets of records that no longer count (*void*), and of records that count even if they are late (*admitted*).
///
/// ``SourceDecoder`` uses this type to apply those lists while it reads one partition: to drop the rows of void
/// records, to let admitted records pass, and to keep the watermark from passing admitted records that are still to
/// come. ``Replacement``, below, encodes the corrected row that is appended for a void record.
package struct PartitionAmendments: Sendable {
    private let void: [Range<Int64>]
    /// The void records without those that were only dismissed. A sink of dead letters may have written a dismissed
    /// record, and a replay must give the sink the same rows.
    private let untold: [Range<Int64>]
    private let admitted: [Range<Int64>]
    /// Until the records below `end` are read, one of this event time may come.
    private let holds: [(end: Int64, time: Int64)]

    /// Returns nil if no amendment concerns the partition.
    init?(of table: TableSchema, partition: Int) {
        guard let all: [Amendment] = table.amendments else { return nil }
        func ranges(_ sets: [OffsetSet]) -> [Range<Int64>] {
            OffsetSet([partition: sets.flatMap { $0.ranges[partition] ?? [] }]).ranges[partition] ?? []
        }
        (void, admitted) = (ranges(all.map(\.void)), ranges(all.map(\.admitted)))
        untold = ranges(all.filter { $0.kind != .dismiss }.map(\.void))
        holds = all.compactMap { amendment in
            guard let time: Int64 = amendment.earliest else { return nil }
            return amendment.admitted.ranges[partition]?.last.map { ($0.upperBound, time) }
        }
        if void.isEmpty, admitted.isEmpty { return nil }
    }

    func admits(_ offset: Int64) -> Bool { admits(anyOf: offset..<offset + 1) }

    func admits(anyOf offsets: Range<Int64>) -> Bool { !admitted.overlapping(offsets).isEmpty }

    /// For each record of a batch by its number, whether it is admitted. Empty if none is.
    func admitted(_ numbers: [Int32], from first: Int64) -> [Bool] {
        guard let last: Int32 = numbers.last, !admitted.overlapping(first..<first + Int64(last) + 1).isEmpty else {
            return []
        }
        return numbers.map { admits(first + Int64($0)) }
    }

    /// The rows of a batch that are not void. `column` has their offsets.
    package func counting(_ rows: Delta, at column: Int) -> Delta { Self.rows(rows, at: column, without: void) }

    /// The dead letters of a batch that sinks get.
    func told(_ dead: Delta) -> Delta { Self.rows(dead, at: 1, without: untold) }

    private static func rows(_ rows: Delta, at column: Int, without ranges: [Range<Int64>]) -> Delta {
        guard rows.count > 0 else { return rows }
        return rows.columns[column].withValues(as: Int64.self) { offsets in
            let span: Range<Int64> = (offsets.min() ?? 0)..<(offsets.max() ?? 0) + 1
            let near: [Range<Int64>] = Array(ranges.overlapping(span))
            return near.isEmpty ? rows : rows.kept { near.overlapping(offsets[$0]..<offsets[$0] + 1).isEmpty }
        }
    }

    /// Operators drop state behind the watermark. So it must wait for the admitted records from `position` on. nil if
    /// there are none.
    package func watermarkMax(at position: Int64) -> Int64? {
        holds.lazy.filter { $0.end > position }.map(\.time).min()
    }
}

/// A record that takes the place of a void one. It counts only for a table whose amendment admits it.
///
/// The record has no value. Its key is `0xFF`, `M`, `a`, and the row as the log holds it. That is the prefix of a
/// ``RecordMarker``, so all other tables take the record for a control entry and make no row of it.
package enum Replacement {
    private static let prefix: [UInt8] = [0xFF, UInt8(ascii: "M"), UInt8(ascii: "a")]

    package static func key(of row: [UInt8]) -> [UInt8] { prefix + row }

    /// nil for any other key.
    package static func row(in key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        RecordMarker.isMarked(key) && key[2] == UInt8(ascii: "a") ? UnsafeRawBufferPointer(rebasing: key[3...]) : nil
    }
}

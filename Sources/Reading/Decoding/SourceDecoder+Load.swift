internal import Dataflow

// Events that are joined with a table from a database must wait while that table is still being copied, or they would
// miss their partners. The source writes control entries (*marks*) into the log: `loaded` when the copy is complete,
// `hold` when the table must be copied again, and `copy` before the rows of that new copy.
//
// This file turns the marks into *watermarks*, the times by which joins decide whether to wait. A table with a key has
// no watermark until it is loaded. Afterwards it has an artificial `LoadWatermark` if it has no event time.

extension SourceDecoder {
    /// A record that is ``RecordMarker/loaded``, ``RecordMarker/hold`` or ``RecordMarker/copy``, with its number in its
    /// batch.
    typealias LoadMarker = (number: Int, mark: RecordMarker)

    /// Whether the table waits for a mark that the records below `position` do not have.
    package func isLoading(at position: Int64) -> Bool {
        schema.waitsForLoad && !origins.isLoaded && position < loadedFrom ?? .max
    }

    /// Whether the table has a ``LoadWatermark`` after the records below `position`.
    package func isLoaded(at position: Int64) -> Bool {
        schema.waitsForLoad && schema.eventTime == nil && !isLoading(at: position)
    }

    /// nil unless the key of a record with marks begins with a ``LoadMarker``.
    static func loadMark(in key: UnsafeRawBufferPointer) -> RecordMarker? {
        switch Unicode.Scalar(key[2]) {
        case "L": .loaded
        case "H": .hold
        case "C": .copy
        default: nil
        }
    }

    /// Follows the marks of a batch that was just judged, and sets the watermarks of its rows by them.
    ///
    /// - Parameter truncations: the numbers of the records that truncate the table.
    func followLoad(_ records: RawRecords, marks: [LoadMarker], truncations: [Int]) {
        var firstLoaded: Int = origins.isLoaded ? 0 : marks.first { $0.mark == .loaded }.map { $0.number + 1 } ?? .max
        if let loadedFrom { firstLoaded = min(firstLoaded, Int(loadedFrom - records.firstOffset)) }
        origins.isLoaded = firstLoaded <= records.count
        let spans: [(start: Int, watermark: Int64)] = schema.eventTime == nil ? followHolds(marks, records) : []
        guard addsWatermarks, firstLoaded > 0 || schema.eventTime == nil else { return }
        func watermark(ofRecord number: Int, byTime: Int64) -> Int64 {
            number < firstLoaded ? .min : spans.last { $0.start <= number }?.watermark ?? byTime
        }
        for row in watermarks.rows.indices {
            watermarks.rows[row] = watermark(ofRecord: Int(numbers[row]), byTime: watermarks.rows[row])
        }
        for number in truncations {
            watermarks.marks[number] = watermark(ofRecord: number, byTime: watermarks.marks[number] ?? .min)
        }
    }

    /// Returns the watermarks of the batch, each with the number of the first record that has it. Only the rows of the
    /// new copy get the time of the hold, because a change that the database has committed meanwhile counts from its
    /// own time.
    private func followHolds(_ marks: [LoadMarker], _ records: RawRecords) -> [(start: Int, watermark: Int64)] {
        var current: Int64 {
            (origins.copyTime == records.appendTime ? origins.heldWatermark : nil) ?? LoadWatermark.complete
        }
        var spans: [(start: Int, watermark: Int64)] = [(0, current)]
        for (number, mark) in marks {
            switch mark {
            case .hold: origins.heldWatermark = origins.heldWatermark ?? LoadWatermark.holdOffset + records.appendTime
            case .copy: origins.copyTime = records.appendTime
            default:
                origins.heldWatermark = nil
                origins.copyTime = nil
            }
            spans.append((number, current))
        }
        return spans
    }

    /// Follows a ``LoadMarker`` at this offset in a table of events.
    func followHold(_ mark: RecordMarker, at offset: Int64) {
        guard schema.primaryKey.isEmpty else { return }
        origins.heldWatermark = mark == .loaded ? nil : watermark(at: offset) ?? .min
    }
}

internal import Dataflow
internal import Log
package import Reading

/// A view can be computed again from the archive, the Parquet files with a table's old records. Those files already
/// have the values in columns, so the records need not be parsed again. This type holds one group of records in that
/// form, as ``SegmentFile`` has read it, and ``decode(_:with:)`` turns it into batches of rows.
///
/// The table's checks are still applied to each record, so the rows are the same as from the log. *Plain* records,
/// which their row describes fully, come from the columns. The others are parsed from their original bytes, which the
/// group's ``Frame`` holds.
package struct ParsedRecords: Sendable {
    package let offsets: Range<Int64>
    /// The mean size of a record.
    package let recordBytes: Int
    let wanted: WantedColumns
    let frame: Frame
    /// The columns. Those that were not asked for are nil.
    let columns: [Column?]

    package struct Decoded {
        /// In order. Their rows may lack what the decoder does not need.
        package var batches: [SourceBatch] = []
        /// The offset up to which records were decoded. If it is before the end of the range, the next records must be
        /// decoded from their original bytes.
        package var end: Int64
        /// The range of the records' times, as in ``SourceDecoder/times``.
        package var times: (least: Int64, most: Int64) = (.max, .min)
    }

    /// Plain records of one run.
    private struct Part {
        let offset, time: Int64
        let record: Int
        let rows: Range<Int>
    }

    /// NULLs for all columns that nobody reads. Zeros are right for every type.
    private static let zeros: Column = Column(nulls: Delta.rowsMax, of: .numeric)

    package var byteCount: Int { columns.reduce(frame.bytes.count) { $0 + ($1?.byteCount ?? 0) } }

    /// Whether these columns include everything that `other` asks for.
    package func has(_ other: WantedColumns) -> Bool { wanted.union(other)?.needs == wanted.needs }

    /// The runs that have records from an offset on.
    private func runs(from offset: Int64) -> ArraySlice<Frame.Run> {
        var (low, high): (Int, Int) = (0, frame.runs.count)
        while low < high {
            if frame.runs[(low + high) / 2].end <= offset {
                low = (low + high) / 2 + 1
            } else {
                high = (low + high) / 2
            }
        }
        return frame.runs[low...]
    }

    /// Returns the append time of the first record at or after the offset.
    package func appendTime(from offset: Int64) -> Int64? { runs(from: offset).first?.time }

    /// - Parameter range: at most ``Delta/rowsMax`` offsets of one schema version.
    package func decode(_ range: Range<Int64>, with decoder: SourceDecoder) -> Decoded {
        var (made, parts): (Decoded, [Part]) = (Decoded(end: range.upperBound), [])
        let times: Column? = decoder.schema.eventTime.flatMap { columns[$0.column] }
        func flush() { if !parts.isEmpty { made.batches.append(batch(of: exchange(&parts, with: []), decoder)) } }
        for run in runs(from: range.lowerBound) {
            let own: Range<Int64> = (run.offset..<run.end).clamped(to: range)
            guard !own.isEmpty else { break }
            let skipped: Int = Int(own.lowerBound - run.offset)
            if run.kind == .plain {
                let rows: Range<Int> = run.before.rows + skipped..<run.before.rows + skipped + own.count
                guard !decoder.admits(anyOf: own),
                    frame.bytes[run.bytes].withUnsafeBytes({
                        decoder.accept(rows, of: times, at: own.lowerBound, key: $0, appendTime: run.time)
                    })
                else {
                    made.end = own.lowerBound
                    break
                }
                parts.append(
                    Part(offset: own.lowerBound, time: run.time, record: run.before.records + skipped, rows: rows))
            } else if let batch: SourceBatch = decode(whole: own, of: run, decoder) {
                if run.kind == .shown || batch.applied > 0 { flush() }
                made.batches.append(batch)
            }
            made.times = (min(made.times.least, decoder.times.least), max(made.times.most, decoder.times.most))
        }
        flush()
        return made
    }

    private func decode(whole own: Range<Int64>, of run: Frame.Run, _ decoder: SourceDecoder) -> SourceBatch? {
        let skipped: Int = Int(own.lowerBound - run.offset)
        let start: Int = frame.lengths[run.before.whole..<run.before.whole + skipped].reduce(run.bytes.lowerBound) {
            $0 + $1.total
        }
        return frame.lengths[(run.before.whole + skipped)...].withUnsafeBytes { lengths in
            frame.bytes.withUnsafeBytes { bytes in
                frame.places.dropFirst(run.before.records + skipped).withUnsafeBufferPointer { places in
                    guard let base: UnsafeRawPointer = bytes.baseAddress,
                        let sizes: UnsafeRawPointer = lengths.baseAddress
                    else { return nil }
                    return decoder.decode(
                        RawRecords(
                            bytes: base + start, lengths: sizes, places: places.isEmpty ? nil : places.baseAddress,
                            count: own.count, firstOffset: own.lowerBound, appendTime: run.time))
                }
            }
        }
    }

    /// - Parameter parts: their rows follow each other.
    private func batch(of parts: [Part], _ decoder: SourceDecoder) -> SourceBatch {
        let rows: Range<Int> = parts[0].rows.lowerBound..<parts[parts.count - 1].rows.upperBound
        var all: [Column] = zip(columns, wanted.types).map { column, type in
            column?.copy(rows)
                ?? Column(
                    type: type, count: rows.count, validity: Validity(words: Self.zeros.values, count: rows.count),
                    values: Self.zeros.values, bytes: type.storage == .bytes ? Self.zeros.values : nil)
        }
        @inline(__always) func add<Value: FixedWidthValue>(_ type: DataType, _ value: (Part, Int) -> Value) {
            all.append(
                Column(type: type, count: rows.count) { (out: UnsafeMutableBufferPointer<Value>) in
                    for part in parts {
                        let first: Int = part.rows.lowerBound - rows.lowerBound
                        for index in 0..<part.rows.count { out[first &+ index] = value(part, index) }
                    }
                })
        }
        let partition: Int32 = Int32(decoder.partition)
        add(.integer) { _, _ in partition }
        add(.bigint) { $0.offset &+ Int64($1) }
        add(.timestamp) { part, _ in part.time }
        if decoder.schema.hasPlaces == true {
            add(.integer) { frame.places.isEmpty ? 0 : frame.places[$0.record + $1] }
        }
        return decoder.batch(ofAccepted: Delta(columns: all, count: rows.count))
    }
}

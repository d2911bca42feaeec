internal import Dataflow
internal import Lake
internal import Log
internal import Reading

/// Turns the records of one partition into rows for one table. Several tables may read the same records with different
/// columns and rules, so the partition's reader (``StoredFeed``) has one instance for each. It decodes and validates
/// the records, pushes the rows into the worker's operators, stores the refused records (*dead letters*), and keeps the
/// table's counters. To *judge* records means to decide which are accepted, which for late records depends on all
/// earlier ones.
final class TableInput {
    /// Now and then a batch is decoded with all columns, to count their NULLs. The pause until the next such batch is
    /// this many times the time that the last one took.
    private static let sampleShare: Int64 = 400

    private(set) var table: SourceTable
    /// The feed skips records below this offset.
    var start: Int64
    let decoder: SourceDecoder
    var counters: SourceCounters
    /// Where the event times lie in the partition. nil unless records can be late.
    var map: TimeMap?
    /// The ranges of records that a partial backfill has still to skip, in order.
    var gaps: ArraySlice<TimeMap.Gap> = []
    /// How many records have been decoded.
    var decoded: Int64 = 0
    /// The counters and dead letters of records below this offset were taken from the table's previous version.
    var inheritedBelow: Int64 = 0
    /// When a batch is decoded with all columns again, to count their NULLs. In nanoseconds.
    private var samplesAt: Int64 = 0
    lazy var form: UInt64 = table.schema.form
    /// Set when rows that came from the archive with only some columns have caused errors, whose messages need all
    /// columns. This decoder reads their records once more, up to ``start``.
    var reporter: SourceDecoder?
    /// Counts of fields that match no column. Added to the decoder's own counts, they give those of the whole
    /// partition.
    private var otherFields: [String: Int64]

    private static let fieldsMax: Int = 32

    init(_ table: SourceTable, partition: Int) {
        self.table = table
        start = table.start
        otherFields = table.known?.unknownFields ?? [:]
        counters = table.known?.counters ?? SourceCounters()
        decoder = SourceDecoder(
            schema: table.schema, partition: partition, origins: table.known?.times ?? Origins(), isAmended: true)
        decoder.loadedFrom = table.loadedFrom
        if table.schema.lateTime != nil { map = table.known?.map ?? TimeMap(knowsStart: table.known == nil) }
    }

    func follow(timeRules: [TimeRule]) {
        guard timeRules != table.schema.timeRules else { return }
        table.schema.timeRules = timeRules
        decoder.follow(timeRules: timeRules)
    }

    var unknownFields: [String: Int64] { decoder.unknownFields.merging(otherFields, uniquingKeysWith: +) }

    /// See ``StepPlan/borders``.
    func catchUp(withBorders borders: [[Int: Int64]]) {
        guard borders.count > table.schema.borders.count else { return }
        table.schema.catchUp(withBorders: borders)
        decoder.catchUp(withBorders: borders)
        form = table.schema.form
    }

    /// Rows that are ready for the operators.
    struct ValidatedRows {
        let batch: SourceBatch
        /// The event times of the origins before this batch.
        let origins: Origins
        let isWhole: Bool
    }

    func decode(_ records: RawRecords, parsed: ParsedPush?, into worker: Worker) {
        let began: Int64 = MonotonicClock.nanoseconds
        let isSample: Bool = began >= samplesAt
        ask(worker, forAll: isSample)
        let judged: ValidatedRows = judge(records, isWhole: decoder.needs == nil) {
            decoder.decode(records, values: parsed.flatMap { $0.form == form ? $0.values : nil })
        }
        let took: Int64 = MonotonicClock.nanoseconds - began
        // A thread that was held up must not stop the samples for long.
        if isSample { samplesAt = began + min(took * Self.sampleShare, 2_000_000_000) }
        worker.noteDecoding(
            of: table.node, nanoseconds: took, whole: isSample ? judged.batch.rows : nil,
            width: table.schema.columns.count)
        push(judged, of: records, into: worker)
    }

    /// Parses the records, which does not depend on earlier ones. Returns a closure that validates the same records, to
    /// be called once all earlier records are validated.
    func parse(_ records: RawRecords, for worker: Worker) -> (RawRecords) -> ValidatedRows {
        let began: Int64 = MonotonicClock.nanoseconds
        ask(worker)
        let parsed: SourceDecoder.Parsed = decoder.parse(records)
        worker.noteDecoding(
            of: table.node, nanoseconds: MonotonicClock.nanoseconds - began, whole: nil,
            width: table.schema.columns.count)
        return { [self, isWhole = decoder.needs == nil] records in
            judge(records, isWhole: isWhole) { decoder.judge(parsed, of: records) }
        }
    }

    /// Tells the decoder what the operators read.
    private func ask(_ worker: Worker, forAll: Bool = false) {
        decoder.needs = forAll ? nil : worker.needs(of: table.node)
        decoder.addsWatermarks = !decoder.schema.primaryKey.isEmpty && worker.readsRecords(of: table.node)
    }

    private func judge(_ records: RawRecords, isWhole: Bool, _ decode: () -> SourceBatch) -> ValidatedRows {
        let before: Origins = decoder.origins
        map?.begin(at: records.firstOffset, before)
        let batch: SourceBatch = decode()
        map?.note(decoder.times, of: records.firstOffset..<records.firstOffset + Int64(records.count))
        decoded += Int64(records.count)
        count(batch, from: records.firstOffset)
        return ValidatedRows(batch: batch, origins: before, isWhole: isWhole)
    }

    func push(_ judged: ValidatedRows, of records: RawRecords, into worker: Worker) {
        push(judged.batch, from: records.firstOffset, isWhole: judged.isWhole, into: worker) {
            decoder.wholeRows(records, after: judged.origins)
        }
    }

    /// Decodes records from the archive's columns, and moves ``start`` past those that could be decoded.
    func decode(_ offsets: Range<Int64>, of records: ParsedRecords, into worker: Worker) {
        let (began, before): (Int64, Origins) = (MonotonicClock.nanoseconds, decoder.origins)
        map?.begin(at: offsets.lowerBound, before)
        let made: ParsedRecords.Decoded = records.decode(offsets, with: decoder)
        worker.noteDecoding(
            of: table.node, nanoseconds: MonotonicClock.nanoseconds - began, whole: nil,
            width: table.schema.columns.count)
        map?.note(made.times, of: offsets)
        otherFields[SourceReport.uncountedMark] = 1
        (start, decoded) = (made.end, decoded + made.end - offsets.lowerBound)
        for batch in made.batches {
            count(batch, from: offsets.lowerBound)
            push(batch, from: offsets.lowerBound, isWhole: decoder.needs == nil, into: worker) {
                reporter =
                    reporter
                    ?? SourceDecoder(
                        schema: table.schema, partition: decoder.partition, origins: before, isAmended: true)
                return batch.rows.slice(0..<0)
            }
        }
    }

    /// The columns that the table needs of the next records. nil if it needs them in their original form.
    func columns(for worker: Worker) -> WantedColumns? {
        ask(worker)
        return decoder.addsWatermarks ? nil : WantedColumns(table.schema, form: form, needs: decoder.needs)
    }

    private func count(_ batch: SourceBatch, from offset: Int64) {
        guard offset >= inheritedBelow else { return }
        counters.read += Int64(batch.read)
        counters.applied += Int64(batch.applied)
        counters.late += Int64(batch.late)
        counters.skewed += Int64(batch.skewed)
        counters.malformed += Int64(batch.malformed)
        counters.skipped += Int64(batch.skipped)
    }

    private func push(_ batch: SourceBatch, from offset: Int64, isWhole: Bool, into worker: Worker, whole: () -> Delta)
    {
        if decoder.addsWatermarks {
            for part in batch.parts ?? [batch.rows] { worker.push(records: part, source: table.node) }
        } else if let parts = batch.parts {
            for part in parts { worker.push(part, source: table.node) }
        } else if isWhole {
            worker.push(batch.rows, source: table.node)
        } else {
            worker.push(batch.rows, source: table.node, whole: whole)
        }
        guard batch.dead.count > 0, offset >= inheritedBelow else { return }
        let open: Delta = decoder.amendments?.counting(batch.dead, at: 1) ?? batch.dead
        table.dead?.assumeIsolated { $0.apply(open) }
        worker.push(deadLetters: batch.dead, source: table.node)
    }

    // MARK: Shared reads

    /// The counters and event times of the records so far. In a ``SharedRead``, they travel with the token.
    struct Totals: Codable {
        let counters: SourceCounters
        let decoded: Int64
        let unknownFields: [String: Int64]
        let origins: Origins
        let map: TimeMap?
    }

    func giveTotals() -> Totals {
        let fields: [(String, Int64)] = unknownFields.filter { $0.value > 0 }.sorted { $0.value > $1.value }
        otherFields = decoder.unknownFields.mapValues { -$0 }
        return Totals(
            counters: exchange(&counters, with: SourceCounters()), decoded: exchange(&decoded, with: 0),
            unknownFields: Dictionary(uniqueKeysWithValues: fields.prefix(Self.fieldsMax)), origins: decoder.origins,
            map: map)
    }

    func take(_ totals: Totals) {
        counters += totals.counters
        decoded += totals.decoded
        otherFields.merge(totals.unknownFields, uniquingKeysWith: +)
        decoder.resume(with: totals.origins)
        map = totals.map
    }
}

internal import Dataflow
internal import Log
internal import Reading

/// Reads a partition of a stored topic, or of an ``OutsideTopic``. It requests batches ahead of time from the ``ReadService`` and
/// decodes them.
final class StoredFeed: SourceFeed {
    /// How many payload bytes one request asks for. This is small enough for the first rows to come soon, and large
    /// enough for a small cost per request.
    private static let fetchBytes = 2 << 20
    /// The most payload bytes that are held before requests pause. This is twice a request, so one request is always
    /// pending.
    private static let heldBytesMax = 4 << 20

    /// Between two batches whose NULLs are counted lies so many times what the last one took.
    private static let sampleShare: Int64 = 400

    private final class Input {
        let table: SourceTable
        /// The feed skips records below this offset.
        var start: Int64
        let decoder: SourceDecoder
        var counters: SourceCounters
        /// nil unless records can be late.
        var map: TimeMap?
        /// The records that it has still to pass over, in order, and what came of them.
        var gaps: ArraySlice<TimeMap.Gap> = []
        /// How many it has decoded.
        var decoded: Int64 = 0
        /// It has taken the counters and the dead letters of the records below this offset from its former version.
        var inheritedBelow: Int64 = 0
        /// When a batch is decoded with all columns again, to count their NULLs. In nanoseconds.
        private var samplesAt: Int64 = 0

        init(_ table: SourceTable, partition: Int) {
            self.table = table
            start = table.start
            counters = table.known?.counters ?? SourceCounters()
            decoder = SourceDecoder(
                schema: table.schema, partition: partition, origins: table.known?.times ?? Origins(), isAmended: true)
            if table.schema.lateTime != nil { map = table.known?.map ?? TimeMap(knowsStart: table.known == nil) }
        }

        func decode(_ records: RawRecords, into worker: Worker) {
            let began: Int64 = MonotonicClock.nanoseconds
            let isSample: Bool = began >= samplesAt
            decoder.needs = isSample ? nil : worker.needs(of: table.node)
            decoder.addsWatermarks = !decoder.schema.primaryKey.isEmpty && worker.readsRecords(of: table.node)
            map?.begin(at: records.firstOffset, decoder.origins)
            let batch = decoder.decode(records)
            let took: Int64 = MonotonicClock.nanoseconds - began
            // A thread that was held up must not stop the samples for long.
            if isSample { samplesAt = began + min(took * StoredFeed.sampleShare, 2_000_000_000) }
            worker.noteDecoding(
                of: table.node, nanoseconds: took, whole: isSample ? batch.rows : nil, width: table.schema.columns.count
            )
            map?.note(decoder.times, of: records.firstOffset..<records.firstOffset + Int64(records.count))
            decoded += Int64(records.count)
            let isNew: Bool = records.firstOffset >= inheritedBelow
            if isNew {
                counters.read += Int64(batch.read)
                counters.applied += Int64(batch.applied)
                counters.late += Int64(batch.late)
                counters.skewed += Int64(batch.skewed)
                counters.malformed += Int64(batch.malformed)
                counters.skipped += Int64(batch.skipped)
            }
            if decoder.addsWatermarks {
                for part in batch.parts ?? [batch.rows] { worker.push(records: part, source: table.node) }
            } else if let parts = batch.parts {
                for part in parts { worker.push(part, source: table.node) }
            } else if decoder.needs == nil {
                worker.push(batch.rows, source: table.node)
            } else {
                worker.push(batch.rows, source: table.node) { decoder.wholeRows(records) }
            }
            guard batch.dead.count > 0, isNew else { return }
            let open: Delta = decoder.amendments?.counting(batch.dead, at: 1) ?? batch.dead
            table.dead?.assumeIsolated { $0.apply(open) }
            worker.push(deadLetters: batch.dead, source: table.node)
        }
    }

    private var lane: LaneID
    let partition: TopicPartition
    private let mailbox: Mailbox
    private let service: ReadService
    /// nil for a topic of the log.
    private let outside: (any OutsideTopic)?
    private var inputs: [Input]

    private(set) var position: Int64
    private(set) var bytesRead = 0
    /// Batches that are not finished, oldest first. In the first one, records below `position` are done.
    private var held: [RecordBatch] = []
    private var heldBytes = 0
    /// How many bytes of the first held batch are done.
    private var headBytes = 0
    /// All records below this offset are held or done.
    private var fetchOffset: Int64
    private var hasGaps: Bool = false
    private var isFetching = false
    private(set) var failure: String?
    private var failsAlone = false
    /// The records that are being decoded and pushed.
    private(set) var decoding: Range<Int64> = 0..<0
    /// These records are pushed one by one, so that another ``Trap`` names the one that causes it.
    var suspects: [Range<Int64>] = []
    /// The first record of the running step.
    var firstRead: ReadRecord?

    init(
        lane: LaneID, partition: TopicPartition, start: Int64, tables: [SourceTable], mailbox: Mailbox,
        service: ReadService, outside: (any OutsideTopic)?
    ) {
        self.lane = lane
        self.partition = partition
        self.mailbox = mailbox
        self.service = service
        self.outside = outside
        position = start
        fetchOffset = start
        inputs = tables.map { Input($0, partition: partition.partition) }
    }

    func advance(to bound: SourceBound, into worker: Worker) -> FeedProgress {
        if hasGaps { passGaps() }
        guard position < bound.end else { return .done }
        fetch(below: bound.readAheadEnd)
        // There may be no records before the next one.
        let next = min(held.first?.firstOffset ?? fetchOffset, bound.end)
        if next > position {
            position = next
            guard position < bound.end else { return .done }
        }
        guard let batch = held.first else {
            if let failure { return .failed(failure, alone: failsAlone) }
            return .waiting
        }
        let first = Int(position - batch.firstOffset)
        var count = min(batch.records.count - first, Delta.rowsMax, Int(bound.end - position))
        for input in inputs where input.start > position { count = min(count, Int(input.start - position)) }
        for input in inputs where hasGaps {
            if input.inheritedBelow > position { count = min(count, Int(input.inheritedBelow - position)) }
            if let gap = input.gaps.first { count = min(count, Int(max(gap.offsets.lowerBound - position, 1))) }
        }
        for input in inputs where input.table.schema.lineage != nil {
            count = min(count, Int(input.table.schema.endOfEra(at: position, in: partition.partition) - position))
        }
        for range in suspects where position < range.upperBound {
            count = min(count, max(1, Int(range.lowerBound - position)))
        }
        if firstRead == nil { firstRead = ReadRecord(offset: position, appendTime: batch.appendTime) }
        decoding = position..<position + Int64(count)
        let bytes = decode(batch, first: first, count: count, into: worker)
        position += Int64(count)
        headBytes += bytes
        bytesRead += bytes
        if first + count == batch.records.count {
            heldBytes -= batch.records.bytes.count
            headBytes = 0
            held.removeFirst()
            fetch(below: bound.readAheadEnd)
        }
        return .advanced
    }

    /// Decodes a batch's records for every table. Their packed bytes begin at `headBytes`. Returns how many bytes they
    /// take.
    private func decode(
        _ batch: RecordBatch, first: Int, count: Int, into worker: Worker
    ) -> Int {
        var length = 0
        batch.records.lengths.withUnsafeBytes { lengths in
            let lengths = UnsafeRawBufferPointer(rebasing: lengths[(first * 8)...])
            for index in 0..<2 * count {
                length += Int(max(0, lengths.load(fromByteOffset: index * 4, as: Int32.self)))
            }
            batch.records.bytes.withUnsafeBytes { bytes in
                batch.records.places.withUnsafeBufferPointer { places in
                    guard let base = bytes.baseAddress, let lengthBase = lengths.baseAddress else { return }
                    let records = RawRecords(
                        bytes: base + headBytes, lengths: lengthBase,
                        places: places.isEmpty ? nil : places.baseAddress.map { $0 + first }, count: count,
                        firstOffset: batch.firstOffset + Int64(first), appendTime: batch.appendTime)
                    for input in inputs where input.start <= position { input.decode(records, into: worker) }
                }
            }
        }
        return length
    }

    private func fetch(below end: Int64) {
        guard !isFetching, failure == nil, fetchOffset < end, heldBytes < Self.heldBytesMax else { return }
        isFetching = true
        service.request(
            ReadService.Request(
                lane: lane, partition: partition, offset: fetchOffset, bytesMax: Self.fetchBytes, mailbox: mailbox,
                outside: outside))
    }

    func receive(_ result: FetchResult) {
        isFetching = false
        switch result {
        case .failed(let message, let alone):
            failure = message
            failsAlone = alone
        case .batches(let batches):
            for batch in batches {
                guard batch.end > fetchOffset else { continue }
                fetchOffset = batch.end
                guard batch.records.count > 0 else { continue }
                if held.isEmpty { skip(to: position, in: batch) }
                held.append(batch)
                heldBytes += batch.records.bytes.count
            }
        }
    }

    /// Reading may begin inside a batch. Its records before `offset` then count as done.
    private func skip(to offset: Int64, in batch: RecordBatch) {
        headBytes = 0
        guard offset > batch.firstOffset else { return }
        for index in 0..<Int(offset - batch.firstOffset) {
            let lengths = batch.records.lengths[index]
            headBytes += Int(max(lengths.key, 0)) + Int(max(lengths.value, 0))
        }
    }

    var reports: [SourceReport] {
        inputs.map { input in
            var report = SourceReport(
                table: input.table.schema.id, partition: partition, position: position, counters: input.counters,
                highestEventTime: input.decoder.highestEventTime)
            if input.decoder.origins.hasMarks { report.origins = input.decoder.origins }
            if let held: Int64 = input.decoder.amendments?.watermarkMax(at: position) {
                (report.origins, report.highestEventTime) = (
                    input.decoder.origins, report.highestEventTime.map { min($0, held) }
                )
            }
            let fields = input.decoder.unknownFields.merging(
                input.table.known?.unknownFields ?? [:], uniquingKeysWith: +)
            if !fields.isEmpty { report.unknownFields = fields }
            return report
        }
    }

    // MARK: Ranges of event time

    func map(of table: RelationID) -> TimeMap? { inputs.first { $0.table.schema.id == table }?.map }

    /// The table that has come last, if it is an amended version of another one.
    var amendedTable: RelationID? {
        inputs.count > 1 && inputs.last?.table.schema.amendments != nil ? inputs.last?.table.schema.id : nil
    }

    /// How many records these tables have decoded, and how many they have.
    func count(_ counts: (RelationID) -> Bool, in report: inout SpliceReport) {
        for input in inputs where counts(input.table.schema.id) {
            report.recordsRead += input.decoded
            report.records += max(position - input.table.start, 0)
        }
    }

    /// Passes over the records of which `main` knows that they have none of the splice's times.
    ///
    /// - Parameter heir: a new version of the one table that the splice has times for.
    func narrow(to splice: Splice, beside main: StoredFeed?, heir: RelationID?) throws(GraphError) {
        for input in inputs {
            let isHeir: Bool = input.table.schema.id == heir
            let id: RelationID = (isHeir ? splice.times.keys.first : nil) ?? input.table.schema.id
            var gaps: [TimeMap.Gap] = []
            if let times: Range<Int64> = splice.times[id], let main,
                let known: Input = main.inputs.first(where: { $0.table.schema.id == id })
            {
                let admitted: OffsetSet? = isHeir ? input.table.schema.amendments?.last?.admitted : nil
                gaps = known.map?.gaps(without: times, or: admitted?.ranges[partition.partition] ?? []) ?? []
                if isHeir {
                    (input.map, input.counters, input.inheritedBelow) = (known.map, known.counters, main.position)
                    hasGaps = true
                }
            }
            let isWhole: Bool =
                gaps.first.map { $0.offsets.lowerBound == 0 && $0.offsets.upperBound >= input.start } == true
            guard !splice.cut.contains(id) || input.start == 0 || isWhole else {
                throw GraphError("the first records of \"\(id.label)\" were deleted, and some may belong to that time")
            }
            input.gaps = gaps.drop { $0.offsets.upperBound <= input.start }
            hasGaps = hasGaps || !input.gaps.isEmpty
        }
    }

    private func passGaps() {
        for input in inputs {
            while let gap: TimeMap.Gap = input.gaps.first, gap.offsets.lowerBound <= position {
                input.gaps.removeFirst()
                input.start = max(input.start, gap.offsets.upperBound)
                input.decoder.resume(with: gap.origins)
            }
        }
        guard let next: Int64 = inputs.map(\.start).min(), next > position else { return }
        (position, fetchOffset) = (next, max(fetchOffset, next))
        held.removeAll { $0.end <= next }
        heldBytes = held.reduce(0) { $0 + $1.records.bytes.count }
        if let first: RecordBatch = held.first { skip(to: next, in: first) }
    }

    func adopt(_ tables: Set<RelationID>, from other: any SourceFeed) {
        guard let other = other as? StoredFeed else { preconditionFailure("feeds of \(partition) differ in kind") }
        precondition(other.position >= position, "adopting tables at \(other.position), behind \(position)")
        for input in other.inputs where tables.contains(input.table.schema.id) {
            input.start = max(input.start, other.position)
            inputs.append(input)
        }
    }

    func remove(_ tables: Set<RelationID>) -> Bool {
        inputs.removeAll { tables.contains($0.table.schema.id) }
        return !inputs.isEmpty
    }

    func move(to lane: LaneID) {
        self.lane = lane
        isFetching = false
    }
}

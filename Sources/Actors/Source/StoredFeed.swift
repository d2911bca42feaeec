internal import Dataflow
internal import Lake
internal import Log
internal import Reading

/// Reads one partition for a worker (a thread that computes views), and feeds its records to all tables that read it.
/// The partition belongs to a topic in the log, whose old records may be in the archive's Parquet files, or to an
/// ``ExternalTopic``. In each step of the pipeline, the feed reads up to a given offset, the *bound*. When only a range
/// of event times is computed again (a *partial backfill*), it skips the records outside that range (*gaps*).
///
/// The feed lives on its worker's thread and never waits for I/O. It requests batches ahead of time from the
/// ``ReadService``, one request at a time, and gets the results through the worker's mailbox. Each call of
/// ``advance(to:into:)`` gives the next records to every table's ``TableInput``. The feed may fetch beyond a step's
/// bound, but never pushes a record beyond it.
final class StoredFeed: SourceFeed {
    /// How many payload bytes one request asks for. This is small enough for the first rows to come soon, and large
    /// enough for a small cost per request.
    private static let fetchBytes = 2 << 20
    /// The most payload bytes that are held before requests pause. This is twice a request, so one request is always
    /// pending.
    private static let heldBytesMax = 4 << 20

    private var dataflow: DataflowID
    let partition: TopicPartition
    private let mailbox: Mailbox
    private let service: ReadService
    /// The external topic to read. nil for a topic of the log.
    private let outside: (any ExternalTopic)?
    /// See ``RecentBatches/take(_:from:bytesMax:addedFrom:)``.
    private let firstRecent: Int
    /// Set in a backfill, which replays old records for a new view, so that it also gets this node's recent appends
    /// from memory.
    private var follower: RecentBatches.Follower?
    private(set) var inputs: [TableInput]

    private(set) var position: Int64
    var bytesRead = 0
    /// Batches that are not finished, oldest first. In the first one, records below `position` are done.
    private var held: [RecordBatch] = []
    private var heldBytes = 0
    /// How many bytes of the first held batch are done.
    private var headBytes = 0
    /// All records below this offset are held or done.
    private var fetchOffset: Int64
    /// Records from the archive that are not finished, oldest first. Held batches may lie between them.
    private var parsed: [ParsedRecords] = []
    /// Records below this offset must be fetched in their original form, and not as the archive's columns.
    private var rawBelow: Int64 = 0
    /// Whether the pending request was made before the feed went back to an earlier offset. Its result is then dropped.
    private var isFetchStale: Bool = false
    private var hasGaps: Bool = false
    private(set) var isFetching = false
    private(set) var failure: String?
    private var failsAlone = false
    /// The records that are being decoded and pushed.
    var decoding: Range<Int64> = 0..<0
    /// The records in these ranges are pushed one by one, so that the next ``CrashRecord`` names the one that crashes.
    var suspects: [Range<Int64>] = []
    /// The first record of the running step.
    var firstRead: ReadRecord?
    /// While this is set, the records go to this closure instead of the tables. A ``SharedRead`` uses it.
    var divert: ((BatchPart) -> Void)?

    init(
        dataflow: DataflowID, partition: TopicPartition, start: Int64, tables: [SourceTable], mailbox: Mailbox,
        service: ReadService, outside: (any ExternalTopic)?
    ) {
        self.dataflow = dataflow
        self.partition = partition
        self.mailbox = mailbox
        self.service = service
        self.outside = outside
        firstRecent = service.recent?.addedCount ?? 0
        if dataflow > .main, outside == nil { follower = service.recent.map { .init(of: partition, in: $0) } }
        position = start
        fetchOffset = start
        inputs = tables.map { TableInput($0, partition: partition.partition) }
    }

    func advance(to bound: SourceBound, into worker: Worker) -> FeedProgress {
        for input in inputs where input.start <= position { input.reporter = nil }
        if hasGaps, inputs.allSatisfy({ $0.reporter == nil }) { passGaps() }
        parsed.removeAll { $0.offsets.upperBound <= position }
        guard position < bound.end else { return .done }
        fetch(below: bound.readAheadEnd, for: worker)
        // There may be no records before the next one.
        let next = min(held.first?.firstOffset ?? fetchOffset, parsed.first?.offsets.lowerBound ?? .max, bound.end)
        if next > position {
            position = next
            return advance(to: bound, into: worker)
        }
        if let records: ParsedRecords = parsed.first, records.offsets.contains(position) {
            decode(records, below: bound.end, into: worker)
            return .advanced
        }
        guard let batch = held.first else {
            if let failure { return .failed(failure, alone: failsAlone) }
            return .waiting
        }
        let first = Int(position - batch.firstOffset)
        var count = count(below: min(batch.end, bound.end))
        for range in suspects where position < range.upperBound {
            count = min(count, max(1, Int(range.lowerBound - position)))
        }
        if firstRead == nil { firstRead = ReadRecord(offset: position, appendTime: batch.appendTime) }
        decoding = position..<position + Int64(count)
        let part = BatchPart(batch: batch, records: first..<first + count, firstByte: headBytes)
        if let divert { divert(part) } else { decode(part, into: worker) }
        let bytes: Int = part.byteCount
        position += Int64(count)
        headBytes += bytes
        bytesRead += bytes
        if first + count == batch.records.count {
            heldBytes -= batch.records.bytes.count
            headBytes = 0
            held.removeFirst()
            fetch(below: bound.readAheadEnd, for: worker)
        }
        return .advanced
    }

    /// How many of the next records all tables can take at once.
    private func count(below end: Int64) -> Int {
        var count: Int = min(Delta.rowsMax, Int(end - position))
        for input in inputs where input.start > position { count = min(count, Int(input.start - position)) }
        for input in inputs where hasGaps {
            if input.inheritedBelow > position { count = min(count, Int(input.inheritedBelow - position)) }
            if let gap = input.gaps.first { count = min(count, Int(max(gap.offsets.lowerBound - position, 1))) }
        }
        for input in inputs where input.table.schema.lineage != nil || input.table.schema.timeRules != nil {
            count = min(
                count, Int(input.table.schema.endOfSchemaVersion(at: position, in: partition.partition) - position))
        }
        return count
    }

    /// Decodes records from the archive's columns. If these are not enough for some table, the feed goes back and
    /// fetches the remaining records in their original form.
    private func decode(_ records: ParsedRecords, below end: Int64, into worker: Worker) {
        decoding = position..<position + Int64(count(below: min(end, records.offsets.upperBound)))
        firstRead = firstRead ?? records.appendTime(from: position).map { ReadRecord(offset: position, appendTime: $0) }
        for input in inputs where input.start <= position && input.columns(for: worker).map(records.has) == true {
            input.decode(decoding, of: records, into: worker)
        }
        guard inputs.allSatisfy({ $0.start >= decoding.upperBound && $0.reporter == nil }) else {
            (held, heldBytes, headBytes, parsed) = ([], 0, 0, [])
            (fetchOffset, rawBelow, isFetchStale) = (position, records.offsets.upperBound, isFetching)
            return
        }
        position = decoding.upperBound
        bytesRead += decoding.count * records.recordBytes
    }

    /// The columns that all tables together need. nil unless the next records may come from the archive as columns.
    private func columns(for worker: Worker) -> WantedColumns? {
        guard fetchOffset >= rawBelow, suspects.isEmpty, divert == nil, service.mayBeArchived(partition, fetchOffset)
        else {
            return nil
        }
        let all: [WantedColumns?] = inputs.map { $0.columns(for: worker) }
        return all.dropFirst().reduce(all.first ?? nil) { both, own in own.flatMap { both?.union($0) } }
    }

    private func decode(_ part: BatchPart, into worker: Worker) {
        let push: ParsedPush? = part.records.count == part.batch.records.count ? part.batch.parsed as? ParsedPush : nil
        part.withRecords { records in
            for input in inputs where input.start <= position { input.decode(records, parsed: push, into: worker) }
            for input in inputs {
                if let rows: Delta = input.reporter?.decode(records).rows {
                    worker.reportErrors(in: rows, source: input.table.node)
                }
            }
        }
    }

    func fetch(below end: Int64, for worker: Worker) {
        guard !isFetching, failure == nil, fetchOffset < end, heldBytes < Self.heldBytesMax, parsed.count < 2 else {
            return
        }
        if dataflow >= .main, outside == nil,
            let own = service.recent?.take(
                partition, from: fetchOffset, bytesMax: Self.fetchBytes, addedFrom: firstRecent), !own.isEmpty
        {
            return receive(.batches(own))
        }
        isFetching = true
        service.request(
            ReadService.Request(
                dataflow: dataflow, partition: partition, offset: fetchOffset, bytesMax: Self.fetchBytes,
                mailbox: mailbox,
                outside: outside, columns: columns(for: worker)))
    }

    func receive(_ result: FetchResult) {
        isFetching = false
        guard !exchange(&isFetchStale, with: false) else { return }
        switch result {
        case .parsed(let records):
            parsed.append(records)
            fetchOffset = max(fetchOffset, records.offsets.upperBound)
        case .failed(let message, let alone):
            failure = message
            failsAlone = alone
        case .batches(let batches):
            for var batch in batches {
                guard batch.end > fetchOffset else { continue }
                if !parsed.isEmpty || !held.isEmpty { batch = batch.slice(fetchOffset..<batch.end) ?? batch }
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

    /// Whether other workers can help to read. They can only if every table takes each of the next records from the
    /// log.
    var canShare: Bool {
        failure == nil && !hasGaps && suspects.isEmpty && parsed.isEmpty && !service.mayBeArchived(partition, position)
            && inputs.allSatisfy { $0.start <= position && $0.reporter == nil }
    }

    var reports: [SourceReport] {
        inputs.map { input in
            var report = SourceReport(
                table: input.table.schema.id, partition: partition, position: position, counters: input.counters,
                highestEventTime: input.decoder.watermark(at: max(position, input.start)))
            report.origins = input.decoder.origins(at: max(position, input.start))
            if input.decoder.isLoaded(at: max(position, input.start)) { report.isLoaded = true }
            let fields: [String: Int64] = input.unknownFields
            if !fields.isEmpty { report.unknownFields = fields }
            return report
        }
    }

    // MARK: Ranges of event time

    func map(of table: RelationID) -> TimeMap? { inputs.first { $0.table.schema.id == table }?.map }

    /// The table that was added last, if it is a version of another table in which a user has cancelled or admitted
    /// records.
    var amendedTable: RelationID? {
        inputs.count > 1 && inputs.last?.table.schema.amendments != nil ? inputs.last?.table.schema.id : nil
    }

    /// Adds to `report` how many records the tables selected by `counts` have decoded, and how many they have in all.
    func count(_ counts: (RelationID) -> Bool, in report: inout PartialBackfillReport) {
        for input in inputs where counts(input.table.schema.id) {
            report.recordsRead += input.decoded
            report.records += max(position - input.table.start, 0)
        }
    }

    /// Makes the feed skip the records that, by the time maps of `main`, lie outside the partial backfill's times.
    ///
    /// - Parameter successor: a new version of the one table that the partial backfill has times for.
    func narrow(to partialBackfill: PartialBackfill, beside main: StoredFeed?, successor: RelationID?)
        throws(GraphError)
    {
        for input in inputs {
            let isSuccessor: Bool = input.table.schema.id == successor
            let id: RelationID = (isSuccessor ? partialBackfill.times.keys.first : nil) ?? input.table.schema.id
            var gaps: [TimeMap.Gap] = []
            if let times: Range<Int64> = partialBackfill.times[id], let main,
                let known: TableInput = main.inputs.first(where: { $0.table.schema.id == id })
            {
                let admitted: OffsetSet? = isSuccessor ? input.table.schema.amendments?.last?.admitted : nil
                gaps = known.map?.gaps(without: times, or: admitted?.ranges[partition.partition] ?? []) ?? []
                if isSuccessor {
                    (input.map, input.counters, input.inheritedBelow) = (known.map, known.counters, main.position)
                    hasGaps = true
                }
            }
            let isWhole: Bool =
                gaps.first.map { $0.offsets.lowerBound == 0 && $0.offsets.upperBound >= input.start } == true
            guard !partialBackfill.cut.contains(id) || input.start == 0 || isWhole else {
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
        if let next: Int64 = inputs.map(\.start).min() { pass(to: next) }
    }

    /// Skips ahead to the offset `next`.
    func pass(to next: Int64) {
        guard next > position else { return }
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
            input.reporter = nil
            inputs.append(input)
        }
    }

    func remove(_ tables: Set<RelationID>) -> Bool {
        inputs.removeAll { tables.contains($0.table.schema.id) }
        return !inputs.isEmpty
    }

    func move(to dataflow: DataflowID) {
        self.dataflow = dataflow
        follower = nil
        (isFetching, isFetchStale) = (false, false)
    }
}

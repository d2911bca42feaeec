internal import Cluster
package import Log

/// The pipeline processes its input in numbered batches (epochs). The driver, the node that runs them, stores each
/// epoch's end offsets (its frontier) in the topic `_dataprism.epochs`. This type encodes and decodes the records of
/// that topic, and remembers the newest epochs.
///
/// That topic says which input offsets each epoch covers, so that a new driver can repeat the same epochs. A driver
/// first calls ``read(_:below:waits:)``. For each new epoch it calls ``append(_:)``, writes the result to the log, and
/// calls ``stored(at:count:)``.
///
/// Most records hold only the offsets that have moved since the epoch before, and 0 for partitions that are forgotten.
/// Once such records have cost as much as the full frontier, a *whole* record follows. So an epoch costs as much as it
/// changes, and a reader needs about twice the size of the frontier. Offsets that do not fit into one record go into
/// chunks before it, in the same append.
///
/// Records of version 1 are always whole.
package struct EpochLog: Sendable {
    /// The newest valid epoch, and the one before it.
    package private(set) var last: EpochRecord?
    package var beforeLast: EpochRecord? { earlier.last }
    /// The last few epochs before the newest, the oldest first.
    package private(set) var earlier: [EpochRecord] = []
    /// Whether records were skipped, because the whole record that they add to was not read.
    private var lacksStart: Bool = false
    /// The log offset of the last whole record. `cost` is the size of the records since then, counted in offsets.
    private var wholeOffset: Int64 = 0
    private var cost: Int = 0
    /// The offset after the newest record.
    private var end: Int64 = 0
    /// The bytes and the number of recent epochs, which give an epoch's average size.
    private var recent: (bytes: Double, epochs: Double) = (0, 0)
    /// The chunks that were read since the last record.
    private var chunks: [(offset: Int64, text: String, bytes: Int)] = []

    /// The fixed cost of a record, counted in offsets.
    private static let recordCost: Int = 16
    /// The least cost between two whole records. With a small frontier, one record in eight is then whole.
    private static let wholeCostMin: Int = 128
    private static let offsetsPerRecord: Int = 2_048
    /// The fewest records that the topic keeps. The newest record may repeat one whose first append seemed to have
    /// failed.
    private static let keptMin: Int = 16
    /// The topic keeps up to `keptMax` epochs for `as_of` and for subscribers, as far as they fit into `keptBytes`.
    private static let (keptMax, keptBytes): (Double, Double) = (10_000, 4 * 1_048_576)
    private static let earlierMax: Int = 8
    private static let chunkKind: String = "offsets"

    private struct Header: Decodable {
        var version: Int
        var kind: String
    }

    private struct Stored: Codable {
        var version: Int = WireVersions.movedOffsets
        var kind: String
        var offsets: String
        /// The epoch's record without its frontier. This is nil in a chunk.
        var epoch: EpochRecord?
        var isWhole: Bool?
        /// How many chunks come before this record, or nil for none.
        var chunks: Int?

        private enum CodingKeys: String, CodingKey {
            case version, kind, offsets, epoch, isWhole
            case chunks = "pieces"
        }

        /// Encodes the record. The usual form is written by hand, because the encoder would take a twentieth of a small
        /// epoch's time.
        func encoded() throws(CoordinationError) -> [UInt8] {
            guard let epoch, chunks == nil, isWhole == nil, epoch.building == nil, epoch.holds == nil else {
                return try ControlCodec.encodeValue(self)
            }
            let clock: String = epoch.clock.map { #""clock":\#($0),"# } ?? ""
            let text = """
                {"epoch":{\(clock)"controlVersion":\(epoch.controlVersion),"epoch":\(epoch.epoch),"frontier":"f1",\
                "generation":\(epoch.generation),"term":\(epoch.term)},"kind":"\(kind)","offsets":"\(offsets)",\
                "version":\(version)}
                """
            return Array(text.utf8)
        }
    }

    package init() {}

    // MARK: Reading

    /// Decodes a record, or returns nil for a record of another kind.
    ///
    /// - Throws: if only a later release can read the record.
    private static func decode(_ bytes: [UInt8]) throws(CoordinationError) -> Stored? {
        let header: Header
        do throws(CoordinationError) { header = try ControlCodec.decodeValue(bytes) } catch { return nil }
        if header.version == WireVersions.movedOffsets { return try ControlCodec.decodeValue(bytes) as Stored }
        return try ControlCodec.decodeEpoch(bytes).map {
            Stored(version: 1, kind: header.kind, offsets: "f1", epoch: $0, isWhole: true)
        }
    }

    /// The number of the epoch that a record ends. nil if it ends none.
    static func epoch(of bytes: [UInt8]) throws(CoordinationError) -> Epoch? { try decode(bytes)?.epoch?.epoch }

    /// Folds the next record. Returns whether it is the newest epoch now.
    @discardableResult
    package mutating func read(_ bytes: [UInt8], at offset: Int64) throws(CoordinationError) -> Bool {
        end = offset + 1
        guard let stored: Stored = try Self.decode(bytes) else { return false }
        chunks.append((offset, stored.offsets, bytes.count))
        guard var record: EpochRecord = stored.epoch else { return false }
        let own = Array(chunks.suffix((stored.chunks ?? 0) + 1))
        chunks = []
        let isWhole: Bool = stored.isWhole == true
        guard own.count > stored.chunks ?? 0, isWhole || last != nil else {
            lacksStart = true
            return false
        }
        guard last == nil || record.follows(last) else { return false }
        if !isWhole, let last { record.frontier = last.frontier }
        var count: Int = 0
        for chunk in own {
            guard let moved: [TopicPartition: Int64] = Frontier.offsets(in: chunk.text) else {
                throw CoordinationError(.log, "the record of epoch \(record.epoch) has offsets that cannot be read")
            }
            record.frontier.apply(moved)
            count += moved.count
        }
        note(record, moved: isWhole ? nil : count, bytes: own.reduce(0) { $0 + $1.bytes })
        if isWhole { wholeOffset = own[0].offset }
        return true
    }

    /// `moved` is nil for a whole record.
    private mutating func note(_ record: EpochRecord, moved: Int?, bytes: Int) {
        if let former: EpochRecord = exchange(&last, with: record) {
            earlier = earlier.suffix(Self.earlierMax - 1) + [former]
        }
        cost = moved.map { cost + $0 + Self.recordCost } ?? 0
        if moved == nil { recent = (recent.bytes / 2, recent.epochs / 2) }
        recent = (recent.bytes + Double(bytes), recent.epochs + 1)
    }

    /// Reads as far back as the two newest epochs below `end` need. ``last`` is nil if there are none, or if the whole
    /// record before them was deleted.
    ///
    /// - Parameter waits: whether it tries again while the log does not answer.
    static func read(_ context: NodeContext, below end: Int64? = nil, waits: Bool = false)
        async throws(CoordinationError) -> EpochLog
    {
        var wanted: Int = keptMin
        while true {
            let newest = { [wanted] () async throws(LogError) -> [RecordBatch] in
                try await context.log.last(wanted, of: SystemTopic.epochs, below: end)
            }
            let batches: [RecordBatch] = waits ? try await context.retrying(newest) : try await context.once(newest)
            var log = EpochLog()
            for batch in batches {
                for (offset, record) in zip(batch.firstOffset..., batch.records.records) {
                    try log.read(record.value ?? [], at: offset)
                }
            }
            let count: Int = batches.reduce(0) { $0 + $1.records.count }
            if log.beforeLast != nil || count < wanted { return log }
            wanted = count * 4
        }
    }

    /// Throws if the newest epochs cannot be reconstructed, because new epochs would then reuse their numbers.
    func checkNewest() throws(CoordinationError) {
        guard last == nil, lacksStart else { return }
        throw CoordinationError(
            .log,
            "\(SystemTopic.epochs.topic) has lost the records that its newest epochs add to; restore a backup")
    }

    // MARK: Writing

    /// Encodes the next epoch's record. After appending the result, call ``stored(at:count:)`` with its offset.
    package mutating func append(_ record: EpochRecord) throws(CoordinationError)
        -> PartitionAppend
    {
        let moved: [TopicPartition: Int64] =
            last.map { record.frontier.moved(since: $0.frontier) } ?? record.frontier.offsets
        let wholeCost = max(record.frontier.count, Self.wholeCostMin)
        let isWhole: Bool = last == nil || cost + moved.count + Self.recordCost >= wholeCost
        let records: RecordSet = try Self.encode(record, isWhole ? record.frontier.offsets : moved, isWhole: isWhole)
        // A few more are kept, because the oldest records are useless without the whole record before them.
        let named: Double = min(Self.keptMax, Self.keptBytes * recent.epochs / max(recent.bytes, 1))
        let kept: Int = max(Self.keptMin, Int(named)) + wholeCost / Self.recordCost
        // Records are deleted eight at a time, because each deletion writes pages of its own.
        let neededFrom: Int64 = min(end - Int64(kept), wholeOffset) / 8 * 8
        note(record, moved: isWhole ? nil : moved.count, bytes: records.bytes.count)
        return PartitionAppend(partition: SystemTopic.epochs, records: records, neededFrom: neededFrom)
    }

    package mutating func stored(at offset: Int64, count: Int) {
        if cost == 0 { wholeOffset = offset }
        end = offset + Int64(count)
    }

    private static func encode(_ record: EpochRecord, _ offsets: [TopicPartition: Int64], isWhole: Bool)
        throws(CoordinationError) -> RecordSet
    {
        var records = RecordSet()
        var rest: ArraySlice<(key: TopicPartition, value: Int64)> = Array(offsets)[...]
        while rest.count > offsetsPerRecord {
            let chunk = Stored(kind: chunkKind, offsets: Frontier.text(of: rest.prefix(offsetsPerRecord)))
            records.append(value: try ControlCodec.encodeValue(chunk))
            rest = rest.dropFirst(offsetsPerRecord)
        }
        var stored = Stored(
            kind: ControlCodec.Kind.epoch.rawValue, offsets: Frontier.text(of: rest), epoch: record,
            isWhole: isWhole ? true : nil, chunks: records.count > 0 ? records.count : nil)
        stored.epoch?.frontier = Frontier()
        records.append(key: QuickRecord.quickKey, value: try stored.encoded())
        return records
    }
}

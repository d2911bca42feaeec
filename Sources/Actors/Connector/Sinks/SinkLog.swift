package import Dataflow
package import Log

/// Stores a sink's progress in the event log, so that the sink continues after a crash with the batch that it recorded
/// last. A sink writes the changes of a view to an external target in batches, and each batch is identified by its last
/// *epoch* (a numbered step of the pipeline). Opening this log *fences* earlier writers: their appends fail, so only
/// one process records batches for a sink.
///
/// It also stores the rows that the target has refused. Such a row is either *left* to the next batch, because a later
/// change corrects it, or skipped and kept as a *dead letter*. A *place* is a row's position in its batch.
///
/// The topic `_dataprism.sink.<name>.<id>` ends with the last ``SinkRecord``. Before it are the rows that a batch has
/// left to the next one, in chunks, with the key `<place> <chunk>`. The rows that the sink has skipped are in a second
/// topic, whose name ends with `.dead`, with their place as the key. An append may be repeated, so equal keys count
/// once.
///
/// The second topic also lets ``SkippedRows`` be rebuilt after a restart: in a dead letter's key, the hash of the
/// skipped change follows the place. A batch that undoes skipped changes, for example by deleting a row whose insertion
/// was skipped, adds their hashes, in chunks, with the key `withheld <epoch> <chunk>`.
package actor SinkLog {
    private let log: any EventLog
    private let writer: any LogWriter
    private let partition: TopicPartition
    private let deadLetters: TopicPartition
    /// The offset of the last dead letter. nil until this instance has appended one.
    private var lastLetter: Int64?
    /// The rows that batches have left to their successors, by the last epoch of the batch that left them.
    private var left: [Epoch: LeftRows] = [:]
    /// The skipped changes that no later change has undone. nil until they are first read from the log.
    private var skipped: SkippedRows?
    /// The hashes of the skipped changes that the last recorded batch has undone, if any, and their offset in the log.
    private var withheld: (epoch: Epoch, firstOffset: Int64, hashes: [UInt64])?
    /// The last batch when this was opened.
    package nonisolated let last: SinkRecord?

    private struct LeftRows {
        var firstOffset: Int64
        var byteCount: Int = 0
        /// The encoded rows, by their ``SinkRecord/place``.
        var encoded: [Substring: [UInt8]] = [:]
    }

    /// The most bytes of rows that one batch may leave to the next.
    static let leftBytesMax: Int = 64 << 20
    /// Only the dead letters within `lettersMax` offsets of the newest are shown. Older ones are deleted only
    /// `lettersSlack` offsets later, so that running reads do not fail.
    static let (lettersMax, lettersSlack): (Int64, Int64) = (100_000, 10_000)
    /// Any log takes a record of this size.
    private static let chunkBytes: Int = 256 << 10
    static let withheldPrefix: String = "withheld "
    private static let hashesPerChunk: Int = 10_000

    package static let topicPrefix: String = QuickRecord.sinkPrefix

    /// The names of a sink's topics. The second exists once it has skipped a row.
    package static func topics(of sink: SinkDefinition, in log: any EventLog) -> (batches: String, deadLetters: String)
    {
        let name: String = "\(topicPrefix)\(sink.plainName).\(sink.id)"
        return (log.ownTopic(name), log.ownTopic(name + RelationID.deadSuffix))
    }

    /// Fences earlier writers of the sink.
    package init(_ sink: SinkDefinition, _ log: any EventLog) async throws(LogError) {
        let (name, dead): (String, String) = Self.topics(of: sink, in: log)
        let partition = TopicPartition(name, 0)
        try await log.createTopic(name, TopicConfiguration(partitions: 1))
        let writer: any LogWriter = try await log.openWriter(name)
        let bytes: [UInt8]? = try await log.last(1, of: partition).last?.records.records.last?.value
        let last: SinkRecord? = bytes.flatMap { SinkRecord($0) }
        guard bytes == nil || last != nil else {
            throw LogError(.formatUnknown, "the record of sink \"\(sink.name)\" is of a later release")
        }
        var left: [Epoch: LeftRows] = [:]
        if let epochs: [Epoch] = last?.epochsWithRows, !epochs.isEmpty {
            try await Self.read(partition, log) { key, value, offset in Self.add(key, value, at: offset, to: &left) }
            left = left.filter { epochs.contains($0.key) }
        }
        (self.log, self.writer, self.partition, self.last, self.left) = (log, writer, partition, last, left)
        deadLetters = TopicPartition(dead, 0)
    }

    /// Passes on the records that have a key, as far as they are within `count` offsets of the end. Returns whether
    /// there were offsets before those.
    @discardableResult
    static func read(
        _ partition: TopicPartition, _ log: any EventLog, last count: Int64 = .max,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (_ key: String, _ value: [UInt8], _ offset: Int64) throws(LogError) -> Void
    ) async throws(LogError) -> Bool {
        guard let bounds: PartitionBounds = try await log.bounds([partition])[partition] else { return false }
        var offset: Int64 = max(bounds.earliest, bounds.end - count)
        while offset < bounds.end {
            let batches: [RecordBatch] = try await log.read(partition, from: offset, bytesMax: 1 << 20)
            for batch in batches.compactMap({ $0.slice(offset..<bounds.end) }) {
                for case (let key?, let value?) in batch.records.records {
                    try body(String(decoding: key, as: UTF8.self), value, batch.firstOffset)
                }
            }
            offset = batches.last?.end ?? bounds.end
        }
        return bounds.end > count
    }

    private static func add(_ key: String, _ chunk: [UInt8], at offset: Int64, to left: inout [Epoch: LeftRows]) {
        guard let epoch = Int64(key.prefix { $0 != "." }).map({ Epoch($0) }) else { return }
        let place: Substring = key.prefix { $0 != " " }
        var rows: LeftRows = left.removeValue(forKey: epoch) ?? LeftRows(firstOffset: offset)
        if key.hasSuffix(" 0") { rows.encoded[place] = [] }
        rows.encoded[place]? += chunk
        rows.byteCount += chunk.count
        left[epoch] = rows
    }

    static func decode(_ bytes: [UInt8]) throws(LogError) -> [Delta] {
        do throws(DeltaCodecError) {
            return try DeltaCodec.decodeAll(bytes)
        } catch {
            throw LogError(.corrupt, "a row that a sink has kept cannot be read: \(error)")
        }
    }

    /// The fencing number of the log writer, which no other process shares.
    package nonisolated var number: Int64 { writer.epoch }

    // MARK: Appends

    func append(_ record: SinkRecord) async throws(LogError) { try await append(record, after: RecordSet(), with: []) }

    /// Records a batch, and stores the refused `rows` at `place` for the next batch.
    func append(_ record: SinkRecord, leaving rows: [Delta], at place: String) async throws(LogError) {
        var bytes: [UInt8] = []
        var chunks = RecordSet()
        for delta in rows { DeltaCodec.encode(delta, to: &bytes) }
        for start in stride(from: 0, to: bytes.count, by: Self.chunkBytes) {
            chunks.append(key: Array("\(place) \(start)".utf8), value: Array(bytes[start...].prefix(Self.chunkBytes)))
        }
        try await append(record, after: chunks, with: [])
    }

    /// Records a batch, and adds `deadLetter`, a row of ``TableSchema/rowErrorColumns``, to the dead letters.
    ///
    /// - Parameters:
    ///   - row: the skipped change.
    ///   - hash: see ``SkippedRows``.
    func append(_ record: SinkRecord, deadLetter: Delta, row: Delta? = nil, hash: UInt64?, at place: String)
        async throws(LogError)
    {
        if lastLetter == nil { try await log.createTopic(deadLetters.topic, TopicConfiguration(partitions: 1)) }
        var (bytes, letter): ([UInt8], RecordSet) = ([], RecordSet())
        DeltaCodec.encode(deadLetter, to: &bytes)
        if let row, row.byteCount <= SinkLetter.rowBytesMax { DeltaCodec.encode(row, to: &bytes) }
        letter.append(key: Array((place + (hash.map { " \($0)" } ?? "")).utf8), value: bytes)
        var needed: Int64 = max(0, (lastLetter ?? 0) - Self.lettersMax - Self.lettersSlack)
        if let withheld, withheld.epoch == record.to.epoch { needed = min(needed, withheld.firstOffset) }
        let other = PartitionAppend(partition: deadLetters, records: letter, neededFrom: needed)
        lastLetter = try await append(record, after: RecordSet(), with: [other]).last
        if let hash { skipped?.add(hash, at: lastLetter ?? 0, span: Self.lettersMax) }
    }

    /// Records a new batch, together with the skipped changes that it has undone and the dead letters that it sends
    /// again.
    func append(_ record: SinkRecord, withholding hashes: [UInt64], sending letters: [String] = [])
        async throws(LogError)
    {
        var chunks: RecordSet = SinkLetter.records(.sent, record.to.epoch.rawValue, for: letters)
        for start in stride(from: 0, to: hashes.count, by: Self.hashesPerChunk) {
            let text: String = hashes[start...].prefix(Self.hashesPerChunk).map { "\($0)" }.joined(separator: " ")
            chunks.append(key: Array("\(Self.withheldPrefix)\(record.to.epoch) \(start)".utf8), value: Array(text.utf8))
        }
        let other = PartitionAppend(partition: deadLetters, records: chunks, neededFrom: 0)
        let offsets: [Int64] = try await append(record, after: RecordSet(), with: [other])
        withheld = (record.to.epoch, offsets[1], hashes)
        skipped?.remove(hashes + letters.compactMap { SinkLetter.hash(in: $0) })
    }

    /// Returns the first offset in each partition.
    @discardableResult
    private func append(_ record: SinkRecord, after chunks: RecordSet, with others: [PartitionAppend])
        async throws(LogError) -> [Int64]
    {
        var records: RecordSet = chunks
        records.append(key: QuickRecord.quickKey, value: record.encoded)
        let epochs: [Epoch] = record.epochsWithRows
        let needed: Int64 = epochs.compactMap { left[$0]?.firstOffset }.min() ?? .max
        let own = PartitionAppend(partition: partition, records: records, neededFrom: needed)
        let offsets: [Int64] = try await writer.append([own] + others, idempotency: nil).firstOffsets
        left = left.filter { epochs.contains($0.key) }
        for case (let key?, let chunk?) in chunks.records {
            Self.add(String(decoding: key, as: UTF8.self), chunk, at: offsets[0], to: &left)
        }
        return offsets
    }

    // MARK: Reads

    /// The rows that the batch which ends with an epoch has left to the next one.
    func rows(leftAt epoch: Epoch) throws(LogError) -> [Delta] {
        var rows: [Delta] = []
        for bytes in (left[epoch]?.encoded ?? [:]).values { rows += try Self.decode(bytes) }
        return rows
    }

    /// With nil, returns the skipped changes that a new batch may undo. With `end`, returns the skipped changes that
    /// the recorded batch which ends at that epoch did undo, so that the batch can be repeated exactly.
    func skippedRows(undoneAt end: Epoch?) async throws(LogError) -> SkippedRows {
        if skipped == nil { skipped = last == nil ? SkippedRows() : try await readSkippedRows() }
        guard let end else { return skipped ?? SkippedRows() }
        var rows = SkippedRows()
        if let withheld, withheld.epoch == end {
            for hash in withheld.hashes { rows.add(hash, at: 0, span: Int64(withheld.hashes.count)) }
        }
        return rows
    }

    private func readSkippedRows() async throws(LogError) -> SkippedRows {
        var (rows, keys): (SkippedRows, Set<String>) = (SkippedRows(), [])
        var newest: (epoch: Epoch, firstOffset: Int64, hashes: [UInt64])?
        do throws(LogError) {
            try await Self.read(deadLetters, log) { key, value, offset in
                let words: [Substring] = key.split(separator: " ")
                guard words.count > 1, keys.insert(key).inserted else { return }
                if words[1] == SinkLetter.Order.sent.rawValue {
                    let letters: [Substring] = String(decoding: value, as: UTF8.self).split(separator: "\n")
                    rows.remove(letters.compactMap { SinkLetter.hash(in: $0) })
                }
                guard let number = UInt64(words[1]) else { return }
                guard key.hasPrefix(Self.withheldPrefix) else {
                    return rows.add(number, at: offset, span: Self.lettersMax)
                }
                let epoch = Epoch(Int64(clamping: number))
                let hashes: [UInt64] = String(decoding: value, as: UTF8.self).split(separator: " ").compactMap {
                    UInt64($0)
                }
                if newest?.epoch != epoch { newest = (epoch, offset, []) }
                newest?.hashes += hashes
                rows.remove(hashes)
            }
        } catch  where error.code == .topicUnknown {
            return rows
        }
        withheld = newest
        return rows
    }

    /// Erases personal data from one record of the dead letters' topic: returns its value with the texts replaced if
    /// `isErased` accepts them, and otherwise unchanged.
    package static func erasing(_ key: [UInt8]?, _ value: [UInt8]?, where isErased: (String) -> Bool) throws(LogError)
        -> [UInt8]?
    {
        guard let key, let value, !key.starts(with: withheldPrefix.utf8), case let parts:[Delta] = try decode(value),
            var letter: Delta = parts.first,
            isErased(
                parts.flatMap(\.columns).dropFirst().map { TextFormat.string($0.datum(at: 0)) }.joined(separator: " "))
        else { return value }
        for place in letter.columns.indices.dropFirst() {
            letter.columns[place] = Column.repeating(.text("(erased)"), type: .text, count: 1)
        }
        var bytes: [UInt8] = []
        DeltaCodec.encode(letter, to: &bytes)
        return bytes
    }

    func letters() async throws(LogError) -> [SinkLetter] { try await Self.letters(in: deadLetters.topic, log).all }

    func byteCount(leftAt epoch: Epoch) -> Int { left[epoch]?.byteCount ?? 0 }

    /// The rows that a sink has skipped, as rows of ``TableSchema/rowErrorColumns``. Any node can read them.
    ///
    /// - Throws: `recordTooLarge` once `fits` refuses their bytes.
    package static func deadLetters(
        of sink: SinkDefinition, _ log: any EventLog, fits: @Sendable (_ bytes: Int) -> Bool
    ) async throws(LogError) -> [Delta] {
        let topic: String = topics(of: sink, in: log).deadLetters
        let columns: [ColumnBuilder] = TableSchema.rowErrorColumns.map { ColumnBuilder(type: $0.type) }
        let (letters, hasOlder): ([SinkLetter], Bool) = try await letters(in: topic, log, fits: fits)
        for letter in letters where letter.isOpen {
            for (column, value) in zip(columns, letter.texts.columns) { column.append(value.datum(at: 0)) }
        }
        if hasOlder {
            let note: [String] = [
                SQLState.programLimitExceeded.text, "older dead letters of this sink were deleted", "",
            ]
            for (column, text) in zip(columns, note) { column.append(text) }
        }
        let all = Delta(
            columns: columns.map { $0.finish() }, count: letters.count(where: \.isOpen) + (hasOlder ? 1 : 0))
        return stride(from: 0, to: all.count, by: Delta.rowsMax).map { first in
            (first..<all.count).prefix(Delta.rowsMax).map { Int32($0) }.withUnsafeBufferPointer { all.gather($0) }
        }
    }
}

extension SinkRecord {
    /// The ends of the batches whose left rows are still needed.
    package var epochsWithRows: [Epoch] {
        [inheritsRows ? from?.epoch : nil, leavesRows ? to.epoch : nil].compactMap { $0 }
    }
}

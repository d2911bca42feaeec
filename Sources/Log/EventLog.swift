// The interface of the event log, which stores all records that Dataprism takes in, and from which all views are
// computed. This file has the protocols and the small values that they use. `EmbeddedLog` (SQLite) and `KafkaLog`
// implement them.

/// The immutable event log. As in Kafka, topics have partitions, and these have records, numbered by offset. Writers
/// are *fenced*: opening a writer makes all older writers with the same id fail.
///
/// Every backend passes the same conformance suite. It guarantees:
/// - An append that has returned is durable: synced to disk, or acknowledged by all in-sync replicas.
/// - The offsets of a partition increase. Some may have no record, so the difference of two offsets is only an estimate
///   of the number of records. Only an erasure (the removal of data for good) changes records. They are deleted only
///   from the front.
/// - A writer's append to several partitions is atomic. Readers see all of it or nothing. No *frontier*, the offsets up
///   to which one step (*epoch*) of the pipeline reads, covers only a part of it.
package protocol EventLog: Sendable {
    /// Creates a topic. If it exists with another configuration, the error is ``LogError/Code/topicExists``.
    func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError)
    func deleteTopic(_ name: String) async throws(LogError)
    /// The most bytes of a topic's name.
    var topicBytesMax: Int { get }
    /// The most bytes of a record. nil if every record that a table reads fits.
    var recordBytesMax: Int? { get }

    /// Whether the log keeps the order of a writer's appends across partitions only if they have a
    /// ``PartitionAppend/orderedAt``.
    var needsOrderTimes: Bool { get }
    /// All topics, by name.
    func topics() async throws(LogError) -> [TopicDescription]

    /// Returns a new writer. All older writers of `id` fail from now on with ``LogError/Code/fenced``.
    func openWriter(_ id: String) async throws(LogError) -> any LogWriter

    /// Opens a writer that does not fence others, for topics whose readers decide which records count, such as the
    /// control log with the changes of the cluster's definitions. If its process is stopped during an append, readers
    /// are not held up. Each append goes to one partition, and its records are not atomic.
    func openAppender(_ id: String) async throws(LogError) -> any LogWriter

    /// Ends the open appends of writers that are gone, because they would hold up readers. This covers all writers
    /// whose ids begin with `prefix`, except those in `living`. A writer that still exists continues with its next
    /// append.
    func release(writers prefix: String, except living: Set<String>) async throws(LogError)

    /// The records of one partition from `offset` on, about `bytesMax` payload bytes. If there are records, it returns
    /// at least one batch. At the end it returns none. If the offset is below the earliest, the error is
    /// ``LogError/Code/offsetOutOfRange``.
    ///
    /// Offsets between two batches have no records. If the last batch is empty, there are no records below its offset.
    func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError) -> [RecordBatch]

    /// The cache of the batches that this process has just appended, or nil if the log has no such cache.
    var recentBatches: RecentBatches? { get }

    /// The earliest offset and the end of each partition, as one consistent cut. The end is the offset of the next
    /// append.
    func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds]

    /// The ends of the partitions that have got records since `mark` was given out, as one consistent cut, and a new
    /// mark. If the log cannot tell which these are, the ends are nil: ask for the bounds of all.
    func ends(since mark: AppendCursor) async throws(LogError) -> (ends: [TopicPartition: Int64]?, mark: AppendCursor)

    /// Tells the log the ends of an epoch, so that the log need not ask its store for them again.
    func note(ends: [TopicPartition: Int64])

    /// Makes sure that the partition's next bounds cover all appends that any process has finished. Otherwise they may
    /// come from a server that is behind.
    func confirmEnd(of partition: TopicPartition) async throws(LogError)

    /// Chooses where an epoch ends. Returns the largest offsets up to `wanted` that split no atomic append. If those
    /// make no progress beyond `previous`, it returns the smallest such offsets that do.
    ///
    /// `ends` come from ``bounds(_:)``. Neither they nor `previous` may split an append. `limited` are the partitions
    /// in which `wanted` is below the end.
    func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64]

    /// The first offset whose append time is at or after `time` (microseconds since 1970), or the end.
    func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64

    /// Deletes records below `offset`, in whole batches.
    func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError)

    /// The answer that was stored with an append of this idempotency key. nil if the key is unknown. No clock of a
    /// node makes a key unknown by itself.
    func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer?

    /// Fails as an append of users' records would, if the log has no room for them or is gone. It writes no record.
    func checkRoom() async throws(LogError)

    /// Says that a snapshot is about to be written to this folder, or with nil that it is over. If the folder is on the
    /// log's disk, the snapshot may use the log's reserve, and users' records leave as much room as the folder takes.
    func lendRoom(toSnapshotsIn folder: String?) async

    /// Gives an element within 10 ms after any process appends. Several appends may share an element. The stream ends
    /// when the log is closed.
    func changes() -> AsyncStream<Void>

    /// Waits for running calls and releases the log. Later calls fail with ``LogError/Code/closed``.
    func close() async
}

extension EventLog {
    package var topicBytesMax: Int { TopicConfiguration.nameBytesMax }

    package var recordBytesMax: Int? { nil }

    package var needsOrderTimes: Bool { false }

    package var recentBatches: RecentBatches? { nil }

    package func note(ends: [TopicPartition: Int64]) {}

    package func openAppender(_ id: String) async throws(LogError) -> any LogWriter { try await openWriter(id) }

    package func release(writers prefix: String, except living: Set<String>) async throws(LogError) {}

    package func confirmEnd(of partition: TopicPartition) async throws(LogError) {}

    package func ends(since mark: AppendCursor) async throws(LogError) -> (
        ends: [TopicPartition: Int64]?, mark: AppendCursor
    ) { (nil, mark) }

    package func checkRoom() async throws(LogError) {}

    package func lendRoom(toSnapshotsIn folder: String?) async {}

    /// The newest records of a partition below `end`, in order: at least `count`, if there are that many.
    package func last(_ count: Int, of partition: TopicPartition, below end: Int64? = nil) async throws(LogError)
        -> [RecordBatch]
    {
        if end == nil { try await confirmEnd(of: partition) }
        guard let bounds = try await bounds([partition])[partition] else { return [] }
        let end = min(end ?? .max, bounds.end)
        var reach = Int64(count)
        while true {
            let from = max(bounds.earliest, end - reach)
            var (batches, offset, found) = ([RecordBatch](), from, 0)
            while offset < end {
                let next = try await read(partition, from: offset, bytesMax: 1 << 20)
                guard let last = next.last else { break }
                for batch in next {
                    if let part = batch.slice(offset..<end) {
                        batches.append(part)
                        found += part.records.count
                    }
                }
                offset = last.end
            }
            if found >= count || from == bounds.earliest { return batches }
            reach *= 8
        }
    }
}

/// The newest writer of an id. Its appends keep the order of the calls.
package protocol LogWriter: Sendable {
    var id: String { get }
    /// A number above that of every older writer with this id.
    var epoch: Int64 { get }

    /// Appends to several partitions atomically. It returns when the append is durable, with the first offset in each
    /// partition, in order. If the call fails or is cancelled, nothing was appended, unless the error's code is
    /// ``LogError/Code/indefinite``.
    func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult

    /// Offers an append for a later commit. The offer replaces any earlier offer to the same log.
    func offer(_ offer: AppendOffer)
}

extension LogWriter {
    package func offer(_ offer: AppendOffer) {}
}

/// The records that one append adds to one partition.
package struct PartitionAppend: Sendable {
    package var partition: TopicPartition
    package var records: RecordSet
    /// The partition's records below this offset, and below the new ones, are no longer needed. The log may delete them
    /// with this append.
    package var neededFrom: Int64
    /// The records in compressed form. If this is set, ``records`` is empty.
    package private(set) var packed: PackedRecords?
    /// What the writer has already parsed of the records. It is not stored, and only ``RecentBatches`` passes it on.
    package var parsed: (any ParsedForm)?
    /// Set by a writer whose readers rely on the order of its records across topics. It must grow with each append, and
    /// counts microseconds since 1970. A log in Kafka then gives the records this append time, keeps their positions in
    /// their request, and shows them only together with the writer's earlier such appends. The embedded log keeps that
    /// order by itself.
    package var orderedAt: Int64?

    /// How many records it has.
    package var count: Int { packed?.count ?? records.count }

    package init(partition: TopicPartition, packed: PackedRecords) {
        self.init(partition: partition, records: RecordSet())
        self.packed = packed
    }

    package init(partition: TopicPartition, records: RecordSet, neededFrom: Int64 = 0) {
        self.partition = partition
        self.records = records
        self.neededFrom = neededFrom
    }
}

/// Where and when the log has stored an append.
package struct AppendResult: Sendable, Equatable, Codable {
    /// The offset of each append's first record.
    package var firstOffsets: [Int64]
    /// In microseconds since 1970. All records of the append share it.
    package var appendTime: Int64
    /// Other writers' records may come between those of this append. If so, this lists where they all are, for each
    /// partition. Otherwise it is empty.
    package var runs: [[OffsetRun]]

    package init(firstOffsets: [Int64], appendTime: Int64, runs: [[OffsetRun]] = []) {
        self.firstOffsets = firstOffsets
        self.appendTime = appendTime
        self.runs = runs
    }
}

/// Records with consecutive offsets.
package struct OffsetRun: Sendable, Equatable, Codable {
    package var offset: Int64
    package var count: Int64

    package init(offset: Int64, count: Int64) {
        self.offset = offset
        self.count = count
    }

    /// The offset after the last record.
    package var end: Int64 { offset + count }
}

/// A client's key for one append. It is stored in the same transaction, so that a retry finds the first answer.
package struct Idempotency: Sendable, Equatable {
    package var topic: String
    /// The key that the client has chosen. It has at most 128 bytes.
    package var key: String
    /// A hash of the request's body. The same key with another hash is ``LogError/Code/idempotencyConflict``.
    package var bodyHash: UInt64
    /// Turns the first offsets into the stored answer. It is called inside the transaction, so it must be quick.
    package var answer: @Sendable (AppendResult) -> [UInt8]

    package init(topic: String, key: String, bodyHash: UInt64, answer: @escaping @Sendable (AppendResult) -> [UInt8]) {
        self.topic = topic
        self.key = key
        self.bodyHash = bodyHash
        self.answer = answer
    }

    package static func == (first: Idempotency, second: Idempotency) -> Bool {
        first.topic == second.topic && first.key == second.key && first.bodyHash == second.bodyHash
    }
}

/// The answer that was stored with an append's idempotency key, for a client that repeats the append.
package struct IdempotentAnswer: Sendable, Equatable {
    package var bodyHash: UInt64
    package var answer: [UInt8]
    /// Whether the answer is older than a day, according to the clock.
    var isOld = false

    /// Whether a new request may reuse the key. An old key is free, except for the same body, because the clock may be
    /// wrong.
    package func isFree(for bodyHash: UInt64) -> Bool { isOld && bodyHash != self.bodyHash }

    package init(bodyHash: UInt64, answer: [UInt8]) {
        self.bodyHash = bodyHash
        self.answer = answer
    }
}

package struct TopicPartition: Hashable, Sendable, Codable, Comparable, CustomStringConvertible {
    package var topic: String
    package var partition: Int

    package init(_ topic: String, _ partition: Int) {
        self.topic = topic
        self.partition = partition
    }

    package var description: String { "\(topic)/\(partition)" }

    package static func < (first: TopicPartition, second: TopicPartition) -> Bool {
        (first.topic, first.partition) < (second.topic, second.partition)
    }
}

package struct TopicConfiguration: Sendable, Equatable, Codable {
    package var partitions: Int
    /// How long records are kept, in microseconds. nil keeps them for ever.
    package var retentionAge: Int64?
    /// Stored bytes per partition. nil sets no limit.
    package var retentionBytes: Int64?

    package init(partitions: Int, retentionAge: Int64? = nil, retentionBytes: Int64? = nil) {
        self.partitions = partitions
        self.retentionAge = retentionAge
        self.retentionBytes = retentionBytes
    }

    private static let partitionsMax = 4096

    func check(_ topic: String) throws(LogError) {
        guard partitions >= 1, partitions <= Self.partitionsMax else {
            throw LogError(
                .nameInvalid, "topic \(topic): \(partitions) partitions; it must have 1 to \(Self.partitionsMax)")
        }
    }

    /// As in Kafka, a name has at most 249 characters of `[a-zA-Z0-9._-]`.
    static let nameBytesMax = 249

    static func isAllowed(_ byte: UInt8) -> Bool {
        byte | 0x20 >= 0x61 && byte | 0x20 <= 0x7A || byte >= 0x30 && byte <= 0x39 || "._-".utf8.contains(byte)
    }

    static func check(name: String) throws(LogError) {
        guard name.utf8.allSatisfy(isAllowed), !name.isEmpty, name.utf8.count <= nameBytesMax, name != ".", name != ".."
        else {
            throw LogError(
                .nameInvalid,
                "\"\(name.prefix(260))\" is not a valid topic name; use 1 to 249 letters, digits, '.', '_' and '-'")
        }
    }
}

package struct TopicDescription: Sendable, Equatable {
    package var name: String
    package var configuration: TopicConfiguration

    package init(name: String, configuration: TopicConfiguration) {
        self.name = name
        self.configuration = configuration
    }
}

package struct PartitionBounds: Sendable, Equatable {
    package var earliest: Int64
    /// The offset of the next record.
    package var end: Int64

    package init(earliest: Int64, end: Int64) {
        self.earliest = earliest
        self.end = end
    }
}

/// A mark in the order of all appends to a log, for ``EventLog/ends(since:)``. A newly created cursor marks nothing.
package struct AppendCursor: Sendable {
    /// The embedded log's newest batches at that time, the newest first: row, topic, partition and first offset.
    var batches: [[Int64]] = []
    /// The number of its newest commit then, and how often this process had been told of commits.
    var commit: Int64?
    var signals: Int = 0

    package init() {}
}

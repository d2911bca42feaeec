package import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Copies the records of a Kafka topic to the table's topic. The position holds the next offset of each Kafka
/// partition.
struct KafkaSource: ConnectorSource {
    private let schema: TableSchema
    private let format: any RecordFormat
    private let access: KafkaAccess
    private let start: KafkaConsumer.Position
    private let continuesAfterGaps: Bool

    /// How many bytes an append usually has, and how many bytes all partitions together read ahead.
    private static let (appendBytes, aheadBytes) = (8 << 20, 32 << 20)
    /// Each partition gets an equal share of that, within these limits.
    private static let shareBytes = 64 << 10...1 << 20
    /// How long to wait for new records before all partitions are read again.
    private static let wait = Duration.milliseconds(50)
    /// How often to look for new partitions.
    private static let partitionsInterval = Duration.seconds(10)

    init(_ schema: TableSchema, _ format: any RecordFormat, _ secrets: Secrets) throws(OptionError) {
        let options = OptionValues(schema, KafkaConnector.tables)
        self.schema = schema
        self.format = format
        access = try KafkaAccess(options, secrets)
        start = try KafkaConnector.start(options)
        continuesAfterGaps = options.text("on_gap") == "continue"
    }

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        let consumer: KafkaConsumer
        do throws(LogError) {
            let settings = try access.settings()
            let asker = try KafkaConsumer(settings)
            let partitions = try await asker.partitionCounts(of: schema.topic)[schema.topic] ?? 1
            await asker.close()
            consumer = try KafkaConsumer(settings, aheadBytes: Self.share(of: Self.aheadBytes, among: partitions))
        } catch {
            throw ConnectorError(kafka: error)
        }
        var cursors: [KafkaCursor] = []
        var failure: ConnectorError?
        do throws(ConnectorError) {
            try await copy(consumer, &cursors, to: writer)
        } catch {
            failure = error
        }
        // Left to themselves, they would end on this thread, and wait for librdkafka's.
        for cursor in cursors { await consumer.end(cursor) }
        await consumer.close()
        if let failure { throw failure }
    }

    private static func share(of bytes: Int, among partitions: Int) -> Int {
        min(max(bytes / max(1, partitions), shareBytes.lowerBound), shareBytes.upperBound)
    }

    private func copy(
        _ consumer: KafkaConsumer, _ cursors: inout [KafkaCursor], to writer: ConnectorWriter
    ) async throws(ConnectorError) {
        let placement = schema.primaryKey.isEmpty ? nil : KeyPlacement(schema, partitionCount: writer.partitionCount)
        let messages = KafkaMessages(schema, format)
        let recorded = try KafkaPosition(await writer.position)
        var written = recorded
        var looked: ContinuousClock.Instant?
        while !Task.isCancelled {
            var batches: [(partition: Int, records: RecordSet)] = []
            var isDue = false
            if looked.map({ ContinuousClock.now - $0 > Self.partitionsInterval }) ?? true {
                for gap in try await open(&cursors, recorded, consumer) {
                    writer.note(gap.text)
                    batches.append((gap.partition % writer.partitionCount, KafkaMessages.refusal(gap.text)))
                }
                looked = ContinuousClock.now
                // Where a table begins is settled before its first record comes. And the end of a transaction is no
                // record: once it is deleted, it must not look like one that was missed.
                isDue = recorded.moved(to: cursors.map(\.position)) != written
            }
            if !isDue {
                var count = 0
                for (cursor, records) in zip(cursors, try await next(cursors, withHeaders: messages.hasHeaders))
                where records.records.count > 0 {
                    let records = messages.records(records, partition: cursor.partition)
                    if let placement {
                        let placed = placement.place(records, from: count)
                        count += records.count
                        for (partition, set) in zip(placed.partitions, placed.sets) { batches.append((partition, set)) }
                    } else {
                        batches.append((cursor.partition % writer.partitionCount, records))
                    }
                }
            }
            guard isDue || !batches.isEmpty else { continue }
            let position = recorded.moved(to: cursors.map(\.position))
            try await writer.append(batches, position: position.bytes)
            written = position
        }
    }

    /// Begins to read partitions that are not read yet; what is missing there.
    private func open(
        _ cursors: inout [KafkaCursor], _ recorded: KafkaPosition, _ consumer: KafkaConsumer
    ) async throws(ConnectorError) -> [KafkaPosition.Gap] {
        do throws(LogError) {
            guard let count = try await consumer.partitionCounts(of: schema.topic)[schema.topic] else {
                throw LogError(.topicUnknown, "there is no topic \"\(schema.topic)\"")
            }
            let new = (cursors.count..<max(count, cursors.count)).map { TopicPartition(schema.topic, $0) }
            guard !new.isEmpty else { return [] }
            // What was added while the table was read is read from its beginning.
            let isNew = cursors.isEmpty && recorded.next.isEmpty
            let earliest = try await consumer.offsets(new, at: .earliest)
            let starts = isNew && start != .earliest ? try await consumer.offsets(new, at: start) : earliest
            let ends = try await consumer.offsets(new, at: .end)
            var gaps: [KafkaPosition.Gap] = []
            for partition in new {
                let number = partition.partition
                var from = starts[partition] ?? 0
                if recorded.next.indices.contains(number) {
                    let gap = recorded.gap(number, earliest: earliest[partition] ?? 0, end: ends[partition] ?? 0)
                    if let gap { gaps.append(gap) } else { from = recorded.next[number] }
                }
                cursors.append(try await consumer.cursor(schema.topic, number, from: from))
            }
            guard continuesAfterGaps || gaps.isEmpty else {
                throw LogError(
                    .offsetOutOfRange,
                    gaps.map(\.text).joined(separator: "; ")
                        + ". Create the source anew, with on_gap = 'continue' if it shall go on next time")
            }
            return gaps
        } catch {
            throw ConnectorError(kafka: error)
        }
    }

    /// What has come in each partition; waits a moment if nothing has.
    private func next(_ cursors: [KafkaCursor], withHeaders: Bool) async throws(ConnectorError) -> [KafkaRecords] {
        do throws(LogError) {
            var found: [KafkaRecords] = []
            let bytesMax = Self.share(of: Self.appendBytes, among: cursors.count)
            for cursor in cursors {
                found.append(try await cursor.next(bytesMax: bytesMax, atMost: .zero, withHeaders: withHeaders))
            }
            if found.contains(where: { $0.records.count > 0 }) { return found }
        } catch {
            // Where records were deleted before they were read, the next try finds out which.
            throw ConnectorError(error.message)
        }
        do {
            try await Task.sleep(for: Self.wait)
        } catch {
            // Cancelled. The loop will notice.
        }
        return []
    }
}

/// How far a topic is read: the next offset of each partition.
package struct KafkaPosition: Equatable {
    package var next: [Int64]

    package init(next: [Int64]) { self.next = next }

    /// `1` and the offsets, separated by spaces.
    package var bytes: [UInt8] { Array(("1 " + next.map(String.init).joined(separator: " ")).utf8) }

    /// nil stands for a table that has read nothing.
    package init(_ bytes: [UInt8]?) throws(ConnectorError) {
        guard let bytes else {
            next = []
            return
        }
        let fields = String(decoding: bytes, as: UTF8.self).split(separator: " ").map { Int64($0) }
        guard fields.first == 1, fields.allSatisfy({ $0 != nil }) else {
            throw ConnectorError("the recorded position is not that of a Kafka topic", isFinal: true)
        }
        next = fields.dropFirst().compactMap { $0 }
    }

    /// The position once the first partitions were read up to these offsets. Right after a topic got more partitions,
    /// a broker may not know the last ones yet: they stay where they were.
    package func moved(to read: [Int64]) -> KafkaPosition { KafkaPosition(next: read + next.dropFirst(read.count)) }

    /// Records that can never be read.
    package struct Gap: Equatable {
        package var partition: Int
        package var text: String
    }

    /// What is missing of a partition that has these offsets now; nil if nothing is.
    package func gap(_ partition: Int, earliest: Int64, end: Int64) -> Gap? {
        let next = next[partition]
        if next < earliest {
            return Gap(
                partition: partition,
                text:
                    "the records \(next) to \(earliest - 1) of partition \(partition) were deleted before they were read"
            )
        }
        guard next > end else { return nil }
        return Gap(
            partition: partition,
            text: "partition \(partition) ends at offset \(end), and was read up to \(next): the topic was made anew")
    }
}

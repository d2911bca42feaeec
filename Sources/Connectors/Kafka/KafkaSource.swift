internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Copies the records of a Kafka topic to the table's topic, each batch with its ``KafkaPosition``.
struct KafkaSource: DividedSource {
    private let schema: TableSchema
    private let format: any RecordFormat
    private let access: KafkaAccess
    private let start: KafkaConsumer.Position
    private let continuesAfterGaps: Bool

    /// How many bytes an append usually has, and how many bytes all partitions together read ahead.
    private static let (appendBytes, aheadBytes) = (8 << 20, 32 << 20)
    /// Appends grow from this size while the log takes them quickly. Under a quota, large ones would be given up.
    private static let firstBytes: Int = 256 << 10
    /// Each partition gets an equal share of that, within these limits.
    private static let shareBytes = 64 << 10...1 << 20
    /// How long to wait for new records before all partitions are read again.
    private static let wait = Duration.milliseconds(50)
    /// How often to look for new partitions.
    private static let partitionsInterval = Duration.seconds(10)

    init(_ schema: TableSchema, _ format: any RecordFormat, _ reach: Reach) throws(OptionError) {
        let options = OptionValues(schema, KafkaConnector.tables)
        self.schema = schema
        self.format = format
        access = try KafkaAccess(options, reach)
        start = try KafkaConnector.start(options)
        continuesAfterGaps = options.text("on_gap") == "continue"
    }

    /// Each partition is where its own task has it.
    func joined(_ positions: [WholePosition?], partitionCount: Int) throws(ConnectorError) -> WholePosition {
        let all: [KafkaPosition] = try positions.map { position throws(ConnectorError) in
            try KafkaPosition(position?.bytes, identity: position?.identity)
        }
        var joined: KafkaPosition = all.max { $0.places.count < $1.places.count } ?? KafkaPosition(places: [])
        for (index, position) in all.enumerated() {
            let share: TaskShare = TaskShare(index: index, count: all.count)
            for (partition, place) in position.places.enumerated() where share.has(partition % partitionCount) {
                joined.places[partition] = place
            }
        }
        return WholePosition(joined.bytes, identity: joined.identity)
    }

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        let consumer: KafkaConsumer
        // Its questions do not wait behind those for records.
        let asker: KafkaConsumer
        do throws(LogError) {
            let settings = try await access.settings()
            asker = try KafkaConsumer.asker(settings)
            let partitions = try await asker.partitionCounts(of: schema.kafkaTopic)[schema.kafkaTopic] ?? 1
            consumer = try KafkaConsumer(
                settings, aheadBytes: Self.share(of: Self.aheadBytes, among: partitions / writer.share.count))
        } catch {
            throw ConnectorError(kafka: error)
        }
        var cursors: [KafkaCursor] = []
        var failure: ConnectorError?
        do throws(ConnectorError) {
            try await copy(consumer, asker, &cursors, to: writer)
        } catch {
            failure = error
        }
        // Left to themselves, they would end on this thread, and wait for librdkafka's.
        for cursor in cursors { await consumer.end(cursor) }
        await consumer.close()
        await asker.close()
        if let failure { throw failure }
    }

    private static func share(of bytes: Int, among partitions: Int) -> Int {
        min(max(bytes / max(1, partitions), shareBytes.lowerBound), shareBytes.upperBound)
    }

    private static func origin(_ partition: Int) -> Origin { Origin(id: UInt64(partition + 1)) }

    private func copy(
        _ consumer: KafkaConsumer, _ asker: KafkaConsumer, _ cursors: inout [KafkaCursor], to writer: ConnectorWriter
    ) async throws(ConnectorError) {
        let placement = schema.primaryKey.isEmpty ? nil : KeyPlacement(schema, partitionCount: writer.partitionCount)
        let messages = KafkaMessages(schema, format)
        var position = try KafkaPosition(await writer.position, identity: await writer.identity)
        var written = position
        var looked: ContinuousClock.Instant?
        var marks: OriginMarks = OriginMarks(schema)
        // For each partition, since when it has had no record. nil once the log says that it is idle.
        var silentSince: [Int: ContinuousClock.Instant] = [:]
        // How many of the topic's partitions were looked at. Some may be other tasks'.
        var seen: Int = 0
        var gauge: KafkaLag = KafkaLag()
        var bytesMax: Int = Self.firstBytes
        var tombstones = try await KafkaTombstones(of: schema, asker)
        let idleTimeout: Duration? = marks.announces ? .microseconds(schema.idleTimeout) : nil
        while !Task.isCancelled {
            var batches: [(partition: Int, records: RecordSet)] = []
            var isDue = false
            if looked.map({ ContinuousClock.now - $0 > Self.partitionsInterval }) ?? true {
                let known: Int = cursors.count
                var gaps: [(partition: Int, text: String)] = try await open(
                    &cursors, &seen, &position, consumer, asker, writer)
                gaps += try await tombstones?.look(at: cursors, &position, asker) ?? []
                for gap in gaps {
                    writer.note(gap.text)
                    batches.append((gap.partition % writer.partitionCount, KafkaMessages.refusal(gap.text)))
                }
                looked = ContinuousClock.now
                for new in cursors[known...].map(\.partition) {
                    marks.begin(Self.origin(new), in: new % writer.partitionCount)
                    silentSince[new] = looked
                }
                // Where a table begins is settled before its first record comes. And the end of a transaction is no
                // record: once it is deleted, it must not look like one that was missed.
                position.move(to: cursors)
                isDue = position != written || !batches.isEmpty
            }
            if !isDue {
                var (count, senders) = (0, Set<Int32>())
                for (cursor, records) in zip(
                    cursors, try await next(cursors, bytes: bytesMax, withHeaders: messages.hasHeaders))
                where records.records.count > 0 {
                    silentSince[cursor.partition] = .now
                    gauge.note(records, of: cursor.partition)
                    if let broker = cursor.broker { senders.insert(broker) }
                    try await messages.prepare(for: records)
                    let records = messages.records(records, partition: cursor.partition, isOnly: seen == 1)
                    if let note: String = messages.note { writer.note(note) }
                    if let placement {
                        let placed = placement.place(records, from: count)
                        count += records.count
                        for (partition, set) in zip(placed.partitions, placed.sets) { batches.append((partition, set)) }
                    } else {
                        let partition: Int = cursor.partition % writer.partitionCount
                        batches.append(
                            (partition, marks.marked(records, from: Self.origin(cursor.partition), in: partition)))
                    }
                }
                try await check(position.id, knownTo: senders, asker)
            }
            if let lag: SourceLag = await gauge.look(at: cursors, asker) { writer.report(lag) }
            var hasIdle: Bool = false
            // A partition that cannot be reached is not idle: it may have records of any age.
            for cursor in cursors where idleTimeout != nil && cursor.isCaughtUp && cursor.heldBack == 0 {
                guard let idleTimeout, let since = silentSince[cursor.partition], .now - since > idleTimeout else {
                    continue
                }
                marks.idle(Self.origin(cursor.partition), in: cursor.partition % writer.partitionCount)
                (silentSince[cursor.partition], hasIdle) = (nil, true)
            }
            guard isDue || hasIdle || !batches.isEmpty else { continue }
            position.move(to: cursors)
            let began: ContinuousClock.Instant = .now
            try await writer.append(
                batches, marks: hasIdle || !batches.isEmpty ? marks.takeRest() : [], position: position.bytes,
                identity: position.identity)
            written = position
            if .now - began > .seconds(1) {
                bytesMax = max(bytesMax / 2, Self.firstBytes)
            } else if !cursors.allSatisfy(\.isCaughtUp) {
                bytesMax = min(bytesMax + bytesMax / 4, Self.appendBytes)
            }
        }
    }

    /// librdkafka would go on at the same offsets in a topic that was made anew. The next try finds out what was lost.
    private func check(_ id: String?, knownTo brokers: Set<Int32>, _ asker: KafkaConsumer) async throws(ConnectorError)
    {
        for broker in brokers where id != nil {
            do throws(LogError) {
                guard try await asker.state(of: schema.kafkaTopic, knownTo: broker)?.id != id else { continue }
            } catch {
                throw ConnectorError(kafka: error)
            }
            throw ConnectorError("Kafka: the topic \"\(schema.kafkaTopic)\" seems to be another one than before")
        }
    }

    /// Begins to read partitions that are not read yet; what is missing there.
    private func open(
        _ cursors: inout [KafkaCursor], _ seen: inout Int, _ position: inout KafkaPosition, _ consumer: KafkaConsumer,
        _ asker: KafkaConsumer, _ writer: ConnectorWriter
    ) async throws(ConnectorError) -> [(partition: Int, text: String)] {
        do throws(LogError) {
            func isOwn(_ partition: Int) -> Bool { writer.share.has(partition % writer.partitionCount) }
            let places = seen == 0 ? position.places : []
            let (state, losses) = try await asker.losses(of: schema.kafkaTopic, id: position.id, at: places)
            guard seen == 0 || !state.isOther(than: position.id) else {
                throw LogError(.busy, "the topic \"\(schema.kafkaTopic)\" seems to be another one than before")
            }
            let gaps = position.gaps(losses).filter {
                isOwn($0.partition) || !continuesAfterGaps && losses[0] == .madeAnew
            }
            guard continuesAfterGaps || gaps.isEmpty else {
                throw LogError(
                    .offsetOutOfRange,
                    gaps.map(\.text).joined(separator: "; ")
                        + ". To go on without them, say ALTER TABLE … SET (on_gap = 'continue')")
            }
            let new = (seen..<max(state.partitions.count, seen)).map {
                TopicPartition(schema.kafkaTopic, $0)
            }
            // What was added while the table was read is read from its beginning.
            let starts = try await asker.offsets(new, at: position.places.isEmpty ? start : .earliest)
            if state.isOther(than: position.id) { position.places = [] }
            position.id = state.id ?? position.id
            for partition in new {
                let number = partition.partition
                var place = KafkaPlace(next: starts[partition] ?? 0)
                if number == position.places.count {
                    position.places.append(place)
                } else if let loss = losses[number] {
                    if case .truncated(let offset) = loss { place.next = max(place.next, offset) }
                    position.places[number] = place
                }
                seen += 1
                guard isOwn(number) else { continue }
                cursors.append(try await consumer.cursor(schema.kafkaTopic, number, from: position.places[number].next))
            }
            return gaps
        } catch {
            throw ConnectorError(kafka: error)
        }
    }

    /// What has come in each partition; waits a moment if nothing has.
    private func next(_ cursors: [KafkaCursor], bytes: Int, withHeaders: Bool) async throws(ConnectorError)
        -> [KafkaRecords]
    {
        do throws(LogError) {
            var found: [KafkaRecords] = []
            let bytesMax = Self.share(of: bytes, among: cursors.count)
            for cursor in cursors {
                found.append(try await cursor.next(bytesMax: bytesMax, atMost: .zero, withHeaders: withHeaders))
            }
            if found.contains(where: { $0.records.count > 0 }) { return found }
        } catch {
            // If records are missing, the next try finds out which.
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

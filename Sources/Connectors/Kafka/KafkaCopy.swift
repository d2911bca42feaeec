internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The main loop of a ``KafkaSource``: it fetches records from Kafka and appends them to the log, which is Dataprism's
/// durable store of records. A source's partitions are divided among tasks, and an instance serves one attempt of one
/// task. After a failure, a new instance continues from the ``KafkaPosition`` that was appended with the records.
///
/// The loop also discovers new partitions, detects *gaps* (records that Kafka lost or deleted before they were read),
/// and reports the lag. Along with the records it appends *marks*, which say that a Kafka partition (an *origin*) has
/// begun, is idle or has ended. They decide which partitions the table's watermark waits for.
final class KafkaCopy {
    private typealias Batch = (partition: Int, records: RecordSet)

    private let schema: TableSchema
    private let consumer: KafkaConsumer
    private let metadataClient: KafkaConsumer
    private let writer: ConnectorWriter
    private let converter: KafkaConverter
    private(set) var cursors: [KafkaCursor] = []
    private var position = KafkaPosition(places: [])
    /// Where each partition ended when it was first looked at. The list includes the partitions of other tasks.
    private var firstEnds: [Int64] = []
    /// The partitions whose last read has reached its size limit, so that more records probably wait.
    private var filled: Set<Int> = []
    /// Merges the partitions into one order. It is nil for a table without a primary key.
    private var merge: KafkaMerge?
    private var tombstones: KafkaTombstones?
    private var marks: OriginMarkers
    /// Whether there are pending marks that change which partitions hold the watermark back. They are appended even if
    /// no record comes.
    private var hasUrgentMarks: Bool = false
    /// For each partition, since when it has had no record. nil once the log says that it is idle.
    private var silentSince: [Int: ContinuousClock.Instant] = [:]
    private var gauge = KafkaLag()
    private var bytesMax: Int = KafkaCopy.appendBytes.lowerBound
    private var nextLook: ContinuousClock.Instant = .now

    /// The limits of an append's size. Appends grow while the log takes them quickly, and shrink otherwise, because
    /// under a quota large appends would be given up.
    private static let appendBytes: ClosedRange<Int> = 256 << 10...8 << 20
    /// The limits of one partition's equal share of an append.
    private static let shareBytes: ClosedRange<Int> = 64 << 10...1 << 20
    /// How long to wait for a record before the lag and idle partitions are looked at.
    private static let wait: Duration = .milliseconds(250)
    /// How often to look for new partitions while no record comes.
    private static let partitionsInterval: Duration = .seconds(10)
    /// How often a task without partitions looks for new partitions. The watermark does not wait for such a task, so a
    /// new partition must be announced soon.
    private static let firstPartitionInterval: Duration = .seconds(1)

    static func share(of bytes: Int, among partitions: Int) -> Int {
        min(max(bytes / max(1, partitions), shareBytes.lowerBound), shareBytes.upperBound)
    }

    init(
        _ schema: TableSchema, _ converter: KafkaConverter, consumer: KafkaConsumer, metadataClient: KafkaConsumer,
        to writer: ConnectorWriter
    ) {
        self.schema = schema
        self.consumer = consumer
        self.metadataClient = metadataClient
        self.writer = writer
        self.converter = converter
        merge = KafkaMerge(schema, partitionCount: writer.partitionCount)
        marks = OriginMarkers(schema)
    }

    private var topic: String { schema.kafkaTopic }

    private static func origin(_ partition: Int) -> Origin { Origin(id: UInt64(partition + 1)) }

    /// The partitions with a backlog.
    private var behind: [Int] {
        cursors.filter { filled.contains($0.partition) || !$0.isCaughtUp && $0.position < firstEnds[$0.partition] }.map(
            \.partition)
    }

    /// Whether the log has all records that the task's partitions had when it first looked at them.
    private var hasAppendedBacklog: Bool {
        !firstEnds.isEmpty
            && cursors.allSatisfy { cursor in
                position.places[cursor.partition].next >= firstEnds[cursor.partition]
                    || cursor.isCaughtUp && merge?.firstOffset(in: cursor.partition) == nil
            }
    }

    func run() async throws(ConnectorError) {
        position = try KafkaPosition(await writer.position, identity: await writer.identity)
        tombstones = try await KafkaTombstones(of: schema, metadataClient)
        var written: KafkaPosition = position
        let group = KafkaGroup(of: schema)
        var hadRecords: Bool = false
        var reported: SourceOffsets?
        var splitCount: Int = 0
        var isLoaded: Bool = false
        defer { writer.pace.note(backlog: false, of: schema.topic) }
        while !Task.isCancelled {
            // A query may be waiting for a record of a partition that this task does not know yet, so look for it now.
            if exchange(&splitCount, with: writer.progress.knownSplitCount) < splitCount, splitCount > firstEnds.count {
                nextLook = .now
            }
            let began: ContinuousClock.Instant = .now
            let looks: Bool = began >= nextLook
            let batches: [Batch] = looks ? try await look() : try await read()
            let hasBacklog: Bool = !behind.isEmpty
            writer.pace.note(backlog: hasBacklog, of: schema.topic)
            let hasRecords: Bool = markIdlePartitions() || !batches.isEmpty
            if !looks { paceFetches(isSteady: exchange(&hadRecords, with: hasRecords) && hasRecords) }
            position.move(to: cursors, before: merge)
            position.keyFormat = converter.foundKeyFormat
            let hasMarks: Bool = exchange(&hasUrgentMarks, with: false) || hasRecords
            // The position is appended even without records, for two reasons. A table's start must be settled before
            // its first record comes. And the end of a Kafka transaction takes an offset but is no record: once it is
            // deleted, it must not look like a record that was missed.
            if hasMarks || looks && position != written {
                try await writer.append(
                    batches, marks: hasMarks ? marks.takeRest() : [], position: position.bytes,
                    identity: position.identity)
                written = position
                let wanted: Int =
                    .now - began > .seconds(1) ? bytesMax / 2 : hasBacklog ? bytesMax + bytesMax / 4 : bytesMax
                bytesMax = min(max(wanted, Self.appendBytes.lowerBound), Self.appendBytes.upperBound)
            }
            if case let mark = self.mark, hasRecords || mark != reported {
                writer.progress.reach(SourceProgress.Report(mark))
                reported = mark
            }
            // A busy topic may never have a lag of zero, and records that the merge holds are not in the log yet.
            if !isLoaded, hasAppendedBacklog {
                isLoaded = true
                writer.noteCaughtUp()
            }
            if let lag: SourceLag = await gauge.look(at: cursors, metadataClient), isLoaded || lag.records != 0 {
                writer.report(lag)
            }
            if let group {
                group.report(
                    Dictionary(
                        uniqueKeysWithValues: cursors.map { ($0.partition, position.places[$0.partition].next) }),
                    metadataClient
                )
                writer.show(group.problem)
            }
            if hasRecords {
                if !hasBacklog { await writer.pace.gather(since: began) }
            } else if !looks, nextLook > .now,
                !cursors.contains(where: { $0.hasUpdates && hasRoom(in: $0.partition) })
            {
                await consumer.waitForArrival(atMost: Self.wait)
            }
        }
    }

    /// How far the log has the partitions of this task.
    private var mark: SourceOffsets {
        SourceOffsets(
            offsets: position.places.enumerated().map {
                isOwn($0) ? UInt64(max($1.next, 0)) : SourceOffsets.ofAnotherTask
            }
        )
    }

    // MARK: Records

    /// Slows down fetching while the stream is steady. Otherwise each request of a producer would cause a fetch.
    private func paceFetches(isSteady: Bool) {
        let wait: Duration = min(writer.pace.batchInterval / 4, KafkaConsumer.idleWait)
        let gathers: Bool = isSteady && wait >= .milliseconds(5)
        consumer.fetch(within: gathers ? wait : KafkaConsumer.idleWait, gather: gathers)
    }

    /// How many bytes are read from a partition at once.
    private var share: Int { Self.share(of: bytesMax, among: cursors.count) }

    /// A partition is read on before all of its records are merged, so that a few records with a wrong time cannot hold
    /// it up.
    private func hasRoom(in partition: Int) -> Bool { merge?.waitingBytes(in: partition) ?? 0 < share / 2 }

    /// Returns the records that have arrived, without waiting for more.
    private func read() async throws(ConnectorError) -> [Batch] {
        // Each batch carries the number of its partition in Kafka, not in the log.
        var events: [Batch] = []
        var senders: Set<Int32> = []
        for cursor in cursors where hasRoom(in: cursor.partition) {
            filled.remove(cursor.partition)
            guard cursor.hasUpdates else { continue }
            let found: KafkaRecords
            do throws(LogError) {
                found = try await cursor.next(
                    bytesMax: share, atMost: .zero,
                    withHeaders: converter.hasHeaders)
            } catch {
                // If records are missing, the next try finds out which.
                throw ConnectorError(error.message)
            }
            guard found.records.count > 0 else { continue }
            if found.records.bytes.count >= share { filled.insert(cursor.partition) }
            silentSince[cursor.partition] = .now
            gauge.note(found, of: cursor.partition)
            if let broker: Int32 = cursor.broker { senders.insert(broker) }
            let converted: KafkaRecords = try await converter.convert(
                found, partition: cursor.partition, isOnly: firstEnds.count == 1)
            for note in converter.notes { writer.note(note) }
            if merge == nil { events.append((cursor.partition, converted.records)) }
            merge?.add(converted, of: cursor.partition)
        }
        do throws(LogError) { try await checkTopic(knownTo: senders) } catch { throw ConnectorError(kafka: error) }
        // A new partition may have older records, so it is announced and merged before these go on.
        var batches: [Batch] = nextLook <= .now ? try await look() : []
        for (origin, records) in events {
            let partition: Int = origin % writer.partitionCount
            batches.append((partition, marks.marked(records, from: Self.origin(origin), in: partition)))
        }
        let behind: [Int] = behind
        guard let placed: PlacedRecords = merge?.take(behind: behind) else { return batches }
        // If the merge has left all records out, the position must still move.
        if placed.sets.isEmpty { batches.append((0, RecordSet())) }
        return batches + zip(placed.partitions, placed.sets).map { ($0, $1) }
    }

    /// Throws if the topic was deleted and made anew, because librdkafka would go on at the same offsets in the new
    /// topic. The task's next attempt finds out what was lost.
    private func checkTopic(knownTo brokers: Set<Int32>) async throws(LogError) {
        for broker in brokers where position.id != nil {
            guard let state: KafkaTopicState = try await metadataClient.state(of: topic, knownTo: broker),
                !state.isOther(than: position.id)
            else { throw otherTopic }
            if state.partitions.count > firstEnds.count { nextLook = .now }
        }
    }

    private var otherTopic: LogError { LogError(.busy, "the topic \"\(topic)\" seems to be another one than before") }

    /// Marks the partitions that have been silent for too long as idle, and returns whether there are any. A partition
    /// that cannot be reached is not idle: it may have records of any age.
    private func markIdlePartitions() -> Bool {
        var hasIdle: Bool = false
        for cursor in cursors where marks.announces && cursor.isCaughtUp && cursor.heldBack == 0 {
            guard let since = silentSince[cursor.partition], .now - since > .microseconds(schema.idleTimeout) else {
                continue
            }
            marks.idle(Self.origin(cursor.partition), in: cursor.partition % writer.partitionCount)
            silentSince[cursor.partition] = nil
            hasIdle = true
        }
        return hasIdle
    }

    // MARK: Partitions

    /// Begins to read new partitions. Returns a dead letter for each gap.
    private func look() async throws(ConnectorError) -> [Batch] {
        var gaps: [(partition: Int, text: String)]
        do throws(LogError) { gaps = try await open() } catch { throw ConnectorError(kafka: error) }
        gaps += try await tombstones?.look(at: cursors, &position, metadataClient) ?? []
        nextLook = .now + (cursors.isEmpty && marks.announces ? Self.firstPartitionInterval : Self.partitionsInterval)
        for gap in gaps { writer.note(gap.text) }
        return gaps.map { ($0.partition % writer.partitionCount, KafkaMessages.refusal($0.text)) }
    }

    private func isOwn(_ partition: Int) -> Bool { writer.share.has(partition % writer.partitionCount) }

    private func open() async throws(LogError) -> [(partition: Int, text: String)] {
        let (state, losses) = try await metadataClient.losses(
            of: topic, id: position.id, at: firstEnds.isEmpty ? position.places : [])
        guard firstEnds.isEmpty || !state.isOther(than: position.id) else { throw otherTopic }
        let continues: Bool = schema.options["on_gap"] == "continue"
        let gaps = position.gaps(losses).filter { isOwn($0.partition) || !continues && losses[0] == .madeAnew }
        guard continues || gaps.isEmpty else {
            let advice: String =
                losses.values.contains { $0 == .madeAnew || $0 == .replaced }
                ? "If it is a mirror, say where to go on: ALTER SOURCE … SET (start = …). To read it from its beginning, say"
                : "To go on without them, say"
            throw LogError(
                .offsetOutOfRange,
                gaps.map(\.text).joined(separator: "; ") + ". \(advice) ALTER TABLE … SET (on_gap = 'continue')")
        }
        let count: Int = state.partitions.count
        guard count > firstEnds.count else { return gaps }
        noteChanges(of: state, isWhole: losses.isEmpty)
        // What was added while the table was read is read from its beginning.
        let start: KafkaStart = position.places.isEmpty ? KafkaStart(of: schema) : .position(.earliest)
        let starts: [Int64] = try await start.find(in: topic, partitions: count, metadataClient)
        let ends: [Int64] = try await KafkaStart.position(.end).find(in: topic, partitions: count, metadataClient)
        let formerCount: Int = position.places.count
        if losses[0] == .madeAnew {
            position.places = []
        } else {
            converter.adopt(keyFormat: position.keyFormat)
            for note in converter.notes { writer.note(note) }
        }
        let isFirstLook: Bool = firstEnds.isEmpty
        position.follow(state)
        for number in firstEnds.count..<count {
            var place = KafkaReadPosition(next: starts[number])
            if number == position.places.count {
                position.places.append(place)
            } else if let loss: KafkaLoss = losses[number] {
                if case .truncated(let offset) = loss { place.next = max(place.next, offset) }
                position.places[number] = place
            }
            firstEnds.append(ends[number])
            guard isOwn(number) else { continue }
            cursors.append(try await consumer.cursor(topic, number, from: position.places[number].next))
            marks.begin(Self.origin(number), in: number % writer.partitionCount)
            silentSince[number] = .now
            if !isFirstLook { hasUrgentMarks = marks.announces }
        }
        // The table's topic in the log may have more partitions than the Kafka topic, and a Kafka topic that was made
        // anew may have fewer than before. The watermark must not wait for partitions that do not exist.
        for number in count..<max(count, formerCount, writer.partitionCount) where isFirstLook && isOwn(number) {
            marks.end(Self.origin(number), in: number % writer.partitionCount)
            hasUrgentMarks = marks.announces
        }
        return gaps
    }

    private func noteChanges(of state: KafkaTopicState, isWhole: Bool) {
        let count: Int = state.partitions.count
        if isWhole, state.isOther(than: position.id) {
            writer.note("it goes on in a mirror of its topic, which has the same records at the same offsets")
        }
        if merge == nil, (1..<count).contains(position.places.count) {
            writer.note(
                "the topic has grown to \(count) partitions. The records of a key that has moved are in order only within each partition"
            )
        }
    }
}

internal import Actors
internal import Dataflow
internal import Log

/// Appends to the topics of tables. The records of one request are in one atomic append.
@NodeActor final class Appends {
    private unowned let node: Coordinator
    private nonisolated let context: NodeContext
    private var writing: (writer: any LogWriter, groups: AppendGroups)?
    /// The partition for the next request's records, by topic.
    private var nextPartition: [String: Int] = [:]
    /// By topic, records that clients have appended here.
    private(set) var records: [String: Int64] = [:]

    init(_ node: Coordinator) {
        self.node = node
        context = node.context
    }

    /// Opens this node's writer. Call it once.
    func open() async throws(CoordinationError) {
        guard writing == nil else { return }
        let writer: any LogWriter = try await context.openWriter(Self.writerID + node.writerSuffix)
        writing = (writer, AppendGroups(writer))
    }

    private static let writerID = "ingest"

    /// Ends open appends of nodes that are no longer members, so that they hold up nobody.
    func releaseOthers() async throws(CoordinationError) {
        guard context.cluster != nil else { return }
        let prefix = PlatformTopic.prefix + Self.writerID + "."
        let living = Set(node.control.state.cluster.lives.map { prefix + $0.directory })
        try await context.retrying { () async throws(LogError) in
            try await context.log.release(writers: prefix, except: living)
        }
    }

    private func note(_ frontier: Frontier, _ count: Int, of topic: String, start: Int64) {
        records[topic, default: 0] += Int64(count)
        let isCovered = node.served.serving?.frontier.covers(frontier) == true
        node.reports.throughput.appended(frontier, start: start, isCovered: isCovered)
        node.generations.bell.ring()
    }

    /// Appends records to a table's topic, all or none. Returns when they are durable.
    ///
    /// If an upsert table reads the topic, a record's key decides its partition (``KeyPlacement``). Otherwise all
    /// records go to one partition, and requests that follow each other use another one.
    /// - Throws: ``CoordinationError``: `topicUnknown`, `notWritable`, `tooLarge`, `idempotencyConflict`, `logBusy`,
    ///   `diskFull`, `indefinite`, `log`; `notReady` while the node replays.
    nonisolated func append(
        topic name: String, records: RecordSet, idempotency: Coordinator.AppendKey?
    ) async throws(CoordinationError) -> AppendReceipt {
        let start = MonotonicClock.nanoseconds
        guard records.bytes.count <= context.configuration.appendBytesMax else {
            throw CoordinationError(
                .tooLarge,
                "the records have \(records.bytes.count) bytes, more than \(context.configuration.appendBytesMax)")
        }
        let target = try await target(name)
        if let idempotency, let answer = try await storedAnswer(name, idempotency) { return answer }
        guard records.count > 0 else { return AppendReceipt(topic: name, locations: []) }
        // This runs on the caller's executor, so that large requests do not hold up the coordinator.
        let placed = target.place(records)
        let stored = idempotency.map { idempotency in
            Idempotency(topic: name, key: idempotency.key, bodyHash: idempotency.bodyHash) { result in
                AppendAnswer.encode(RecordPlaces(placed, result))
            }
        }
        let written: AppendGroups.Answer
        do throws(LogError) {
            if stored == nil, placed.sets.count == 1, records.bytes.count <= AppendGroups.requestBytesMax {
                written = try await target.groups.append(placed.sets[0], to: TopicPartition(name, placed.partitions[0]))
            } else {
                let result: AppendResult = try await target.writer.append(placed.appends(to: name), idempotency: stored)
                written = (RecordPlaces(placed, result).locations, result.appendTime)
            }
        } catch {
            // If two appends use one key at the same time, the second one finds the first one's answer.
            if error.code == .idempotencyConflict, let idempotency,
                let answer = try await storedAnswer(name, idempotency)
            {
                return answer
            }
            if error.code == .topicUnknown { throw CoordinationError(.topicUnknown, error.message) }
            throw CoordinationError(error)
        }
        let receipt = AppendReceipt(topic: name, locations: written.locations, appendTime: written.appendTime)
        await note(receipt.frontier, records.count, of: name, start: start)
        return receipt
    }

    /// Where an append goes. The actor decides this at once.
    private struct AppendTarget: Sendable {
        var writer: any LogWriter
        var groups: AppendGroups
        var partitionCount: Int
        /// The table whose key decides the partition. nil if the partition is fixed.
        var keyed: TableSchema?
        var partition: Int

        func place(_ records: RecordSet) -> PlacedRecords {
            if let keyed { return KeyPlacement(keyed, partitionCount: partitionCount).place(records) }
            return PlacedRecords(records, partition: partition)
        }
    }

    private func target(_ name: String) throws(CoordinationError) -> AppendTarget {
        try node.served.check()
        let topic = try writableTopic(name)
        guard let (writer, groups) = writing else { preconditionFailure("the node is ready before the writer is open") }
        var target = AppendTarget(writer: writer, groups: groups, partitionCount: topic.partitionCount, partition: 0)
        if let table = topic.tables.first(where: { !$0.schema.primaryKey.isEmpty }), topic.partitionCount > 1 {
            target.keyed = table.schema
        } else if groups.isGathering(name), topic.tables.allSatisfy({ $0.schema.eventTime == nil }) {
            // Requests that are written together make one batch, unless that could make some of them late.
            target.partition = ((nextPartition[name] ?? 0) + topic.partitionCount - 1) % topic.partitionCount
        } else {
            target.partition = nextPartition[name] ?? 0
            nextPartition[name] = (target.partition + 1) % topic.partitionCount
        }
        return target
    }

    private func writableTopic(_ name: String) throws(CoordinationError) -> ControlState.Topic {
        guard let topic = node.control.state.topics[name] else {
            throw CoordinationError(.topicUnknown, "no table reads topic \"\(name)\"")
        }
        guard topic.plan.origin.isStored else {
            throw CoordinationError(
                .notWritable, "topic \"\(name)\" is virtual, so it takes no records")
        }
        if let table = topic.tables.first(where: { ConnectorRegistry.hasTask($0.schema) }) {
            throw CoordinationError(
                .notWritable,
                "topic \"\(name)\" is written by the \(table.schema.connector) connector of \"\(table.schema.name)\"")
        }
        return topic
    }

    private nonisolated func storedAnswer(_ topic: String, _ key: Coordinator.AppendKey) async throws(CoordinationError)
        -> AppendReceipt?
    {
        let answer = try await context.once { () async throws(LogError) in
            try await context.log.storedAnswer(topic: topic, key: key.key)
        }
        guard let answer, !answer.isFree(for: key.bodyHash) else { return nil }
        guard answer.bodyHash == key.bodyHash else {
            throw CoordinationError(.idempotencyConflict, "idempotency key \"\(key.key)\" was used with another body")
        }
        guard let locations = AppendAnswer.decode(answer.answer) else {
            throw CoordinationError(.log, "the stored answer of idempotency key \"\(key.key)\" cannot be read")
        }
        return AppendReceipt(topic: topic, locations: locations, isRepeated: true)
    }
}

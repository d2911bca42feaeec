internal import Actors
internal import Cluster
package import Dataflow
package import Log
package import Reading

// The write path for the records that clients push: it checks them, assigns them to partitions, and appends them to
// their topic. Idempotency keys make it safe for a client to retry.

/// A client's idempotency key for one append. A retry with the same key gets the answer of the first attempt.
package struct AppendKey: Sendable, Equatable {
    /// The key that the client has chosen, of at most 128 bytes.
    package var key: String
    /// A hash of the request's body. The same key with another hash is an `idempotencyConflict`.
    package var bodyHash: UInt64

    package init(key: String, bodyHash: UInt64) {
        self.key = key
        self.bodyHash = bodyHash
    }
}

/// Describes the records that one client request contributes to an append, which may combine several requests.
package struct AppendRequest: Sendable {
    /// The number of the request's records.
    package var count: Int
    /// The origin that the sender has named, if any. An origin is a named stream of records, such as one device's,
    /// within which lateness is judged.
    package var origin: Origin?

    package init(count: Int, origin: Origin? = nil) { (self.count, self.origin) = (count, origin) }
}

/// Checks a push against the constraints of its tables. Returns the records to append instead, or nil to append the
/// original records.
package typealias PushValidator = @Sendable (RecordSet, CatalogState) throws(CoordinationError) -> RecordSet?

/// Appends clients' records to the topics of tables. Any node accepts appends, and writes them with its own writer.
///
/// Call ``open()`` once, before the first append. An append then chooses an ``AppendTarget`` on the node's actor. The
/// validation, the partitioning and the write run on the caller's executor, so that a large request does not hold up
/// the node.
///
/// The records of one request are appended atomically, and are durable when the call returns. A request that repeats an
/// idempotency key appends nothing, and gets the first request's offsets. An append does not wait for views: a query
/// that must see the records passes the token of the ``AppendReceipt``.
@NodeActor final class Appends {
    private nonisolated let context: NodeContext
    private let control: ControlLog
    private let served: Served
    private let generation: CurrentGeneration
    nonisolated let forecast: LateForecast = LateForecast()
    private var writer: (any LogWriter)?
    /// The partition for the next request's records, by topic.
    private var nextPartition: [String: Int] = [:]
    /// How many records clients have appended through this node, by topic.
    private(set) var records: [String: Int64] = [:]

    nonisolated init(_ context: NodeContext, control: ControlLog, served: Served, generation: CurrentGeneration) {
        self.context = context
        self.control = control
        self.served = served
        self.generation = generation
        control.accepted.listen(self) { appends, accepted in
            appends.forgetTopics(after: accepted)
            // The change may begin an erasure that another node carries out, so cached batches must not be used again.
            if case .change = accepted.record { context.log.recentBatches?.removeAll() }
        }
    }

    /// Forgets the topics whose last table was dropped.
    private func forgetTopics(after accepted: ControlLog.Accepted) {
        guard case .change(let change) = accepted.record, !change.operations.dropped.isEmpty else { return }
        nextPartition = nextPartition.filter { control.state.topics[$0.key] != nil }
        records = records.filter { control.state.topics[$0.key] != nil }
    }

    /// Opens this node's writer. Call it once.
    func open() async throws(CoordinationError) {
        guard writer == nil else { return }
        writer = try await context.openWriter(Self.writerID + context.writerSuffix)
    }

    private static let writerID = "ingest"

    /// Ends the open appends of nodes that are no longer members, so that those appends do not block readers.
    ///
    /// - Parameter cutOff: members that cannot reach the log, whose open appends are ended too.
    func releaseOthers(and cutOff: Set<NodeID>) async throws(CoordinationError) {
        guard context.cluster != nil else { return }
        let prefix = SystemTopic.prefix + Self.writerID + "."
        let living = Set(
            control.state.cluster.registrations.filter { !cutOff.contains($0.node) }.map { prefix + $0.directory })
        try await context.retrying { () async throws(LogError) in
            try await context.log.release(writers: prefix, except: living)
        }
    }

    func note(_ frontier: Frontier, _ count: Int, of topic: String, start: Int64) {
        if control.state.topics[topic] != nil { records[topic, default: 0] += Int64(count) }
        let isCovered = served.serving?.frontier.covers(frontier) == true
        served.throughput.appended(frontier, start: start, isCovered: isCovered)
        generation.signal.notify()
    }

    /// Appends a mark to each of the partitions, all or none. Returns a frontier that covers the marks.
    @discardableResult
    func append(_ mark: RecordMarker, to partitions: [TopicPartition]) async throws(CoordinationError) -> Frontier {
        try served.check()
        guard let writer else { return Frontier() }
        let appends: [PartitionAppend] = partitions.map {
            PartitionAppend(partition: $0, records: RecordSet(marks: [mark]))
        }
        let result: AppendResult = try await context.once { () async throws(LogError) in
            try await writer.append(appends, idempotency: nil)
        }
        generation.signal.notify()
        return result.frontier(of: appends)
    }

    /// Appends to exactly these partitions, all or none, even if a connector writes them.
    func append(_ appends: [PartitionAppend], idempotency: Idempotency? = nil) async throws(CoordinationError)
        -> AppendResult
    {
        try served.check()
        guard let writer else { throw served.catchingUp }
        defer { generation.signal.notify() }
        return try await context.once { () async throws(LogError) in
            try await writer.append(appends, idempotency: idempotency)
        }
    }

    /// Appends records to a table's topic, all or none. Returns when they are durable.
    ///
    /// If an upsert table reads the topic, a record's key decides its partition (``KeyPlacement``). Otherwise all
    /// records of a request go to one partition. The request's origin decides which, and requests without an origin
    /// take the partitions in turn.
    ///
    /// - Parameter requests: the requests that the records came in. It may be empty for one request without an origin.
    /// - Throws: ``CoordinationError``: `topicUnknown`, `notWritable`, `tooLarge`, `idempotencyConflict`, `logBusy`,
    ///   `diskFull`, `indefinite`, `log`; `notReady` while the node replays.
    nonisolated func append(
        topic name: String, records: RecordSet, requests: [AppendRequest], idempotency: AppendKey?,
        screen: PushValidator?
    ) async throws(CoordinationError) -> AppendReceipt {
        let start = MonotonicClock.nanoseconds
        guard records.bytes.count <= context.configuration.appendBytesMax else {
            throw CoordinationError(
                .tooLarge,
                "the records have \(records.bytes.count) bytes, more than \(context.configuration.appendBytesMax)")
        }
        let target = try await target(name, requests)
        var screened: RecordSet?
        if let screen, let catalog: CatalogState = target.constraints { screened = try screen(records, catalog) }
        var receipt: AppendReceipt = try await append(screened ?? records, to: name, target, idempotency, start: start)
        receipt.screened = screened
        receipt.tables = target.tables
        return receipt
    }

    private nonisolated func append(
        _ records: RecordSet, to name: String, _ target: AppendTarget, _ idempotency: AppendKey?, start: Int64
    ) async throws(CoordinationError) -> AppendReceipt {
        if let idempotency, let answer = try await storedAnswer(name, idempotency, target) { return answer }
        if idempotency != nil, Task.isCancelled {
            throw CoordinationError(.stopped, "nobody waits for the append any more")
        }
        guard records.count > 0 else { return AppendReceipt(topic: name, tag: target.tag, locations: []) }
        // This runs on the caller's executor, so that large requests do not hold up the node runtime.
        let placed = target.place(records, parses: true)
        let stored = idempotency.map { idempotency in
            Idempotency(topic: name, key: idempotency.key, bodyHash: idempotency.bodyHash) { result in
                AppendAnswer.encode(RecordOffsets(placed, result))
            }
        }
        let result: AppendResult
        do throws(LogError) {
            result = try await target.writer.append(placed.appends(to: name), idempotency: stored)
        } catch {
            // If two appends use one key at the same time, the second one finds the first one's answer.
            if error.code == .idempotencyConflict, let idempotency,
                let answer = try await storedAnswer(name, idempotency, target)
            {
                return answer
            }
            if error.code == .topicUnknown { throw CoordinationError(.topicUnknown, error.message) }
            throw CoordinationError(error)
        }
        let locations: [AppendReceipt.Location] = RecordOffsets(placed, result).locations
        var receipt = AppendReceipt(topic: name, tag: target.tag, locations: locations, appendTime: result.appendTime)
        receipt.parsed = placed.parsed
        await note(receipt.frontier, records.count, of: name, start: start)
        return receipt
    }

    /// Everything that is needed to assign an append's records to partitions. It is taken from the catalog in one step
    /// on the node's actor, and then used outside that actor.
    struct AppendTarget: Sendable {
        var writer: any LogWriter
        var partitionCount: Int
        /// The table whose key decides the partition. nil if the partition is fixed.
        var keyed: TableSchema?
        /// The topic's first table, if the partition is fixed.
        var unkeyed: TableSchema?
        var partition: Int
        var requests: [AppendRequest]
        /// Whether requests without an origin go to one partition after the other.
        var spreads: Bool = false
        /// While a rollback is possible, records keep the names that the former version reads.
        var renaming: FieldRenaming?
        /// See ``AppendReceipt/tag``.
        var tag: String?
        /// The catalog, if a table of the topic may have constraints. Otherwise nil.
        var constraints: CatalogState?
        /// See ``AppendReceipt/tables``.
        var tables: [TableSchema] = []

        private var hasOrigins: Bool { requests.contains { $0.origin != nil } }

        /// Assigns the records to partitions. `first` is the index of the first record within its append.
        func place(_ records: RecordSet, from first: Int = 0, parses: Bool = false) -> PlacedRecords {
            let named: RecordSet = renaming.map(records.renamed) ?? records
            let records: RecordSet =
                hasOrigins
                ? named.marked(only: requests.flatMap { repeatElement($0.origin, count: $0.count) }) : named
            let parsed: ParsedPush? = parses ? (keyed ?? unkeyed).flatMap { ParsedPush.parse(records, as: $0) } : nil
            var placed: PlacedRecords =
                keyed.map {
                    KeyPlacement.place(records, from: first, parsed: parsed, of: $0, partitionCount: partitionCount)
                }
                ?? placeByRequest(records)
            placed.parsed = parsed
            return placed
        }

        private func placeByRequest(_ records: RecordSet) -> PlacedRecords {
            guard spreads || hasOrigins else { return PlacedRecords(records, partition: partition) }
            var next: Int = partition
            let partitions: [Int] = requests.flatMap { request in
                defer { if spreads, request.origin == nil { next += 1 } }
                return repeatElement(
                    request.origin?.partition(among: partitionCount) ?? next % partitionCount, count: request.count)
            }
            return PlacedRecords(records, partitions: partitions)
        }
    }

    /// Chooses where an append to the topic goes.
    ///
    /// - Parameter partition: a partition that was chosen earlier, or nil to take the next in turn.
    func target(_ name: String, _ requests: [AppendRequest], partition: Int? = nil) throws(CoordinationError)
        -> AppendTarget
    {
        try served.check()
        var topic = try writableTopic(name)
        let all: Set<RelationID> = Set(topic.tables.map(\.schema.id))
        topic.tables = control.state.servingTables(of: topic)
        guard let writer else { preconditionFailure("the node is ready before the writer is open") }
        var target = AppendTarget(
            writer: writer, partitionCount: topic.partitionCount, partition: 0, requests: requests)
        target.tag = topic.tag
        target.tables = topic.tables.map(\.schema)
        if topic.tables.contains(where: { !control.state.catalog.rules(of: $0.schema.id).isEmpty }) {
            target.constraints = control.state.catalog
        }
        if all.count > topic.tables.count {
            let followers = topic.tables.filter { $0.schema.lineage.map { all.contains($0.predecessor) } == true }
            target.renaming = followers.first.flatMap { FieldRenaming($0.schema) }
        }
        if topic.tables.contains(where: { $0.schema.lateTime != nil }) {
            forecast.learn(topic, generation.sourceReports, control.state.catalog)
        }
        if let table = topic.tables.first(where: { !$0.schema.primaryKey.isEmpty }), topic.partitionCount > 1 {
            target.keyed = table.schema
            return target
        }
        target.unkeyed = topic.tables.first?.schema
        if let partition {
            target.partition = partition
            return target
        }
        // Requests that arrive together share one partition, unless that could make some of their records late.
        target.spreads = requests.count > 1 && topic.tables.contains { $0.schema.eventTime != nil }
        target.partition = nextPartition[name] ?? 0
        let rounds: Int = target.spreads ? requests.count { $0.origin == nil } : requests.first?.origin == nil ? 1 : 0
        nextPartition[name] = (target.partition + rounds) % topic.partitionCount
        return target
    }

    private func writableTopic(_ name: String) throws(CoordinationError) -> ControlState.Topic {
        guard let topic = control.state.topics[name] else {
            throw CoordinationError(.topicUnknown, "no table reads topic \"\(name)\"")
        }
        guard topic.plan.origin.isStored else {
            throw CoordinationError(
                .notWritable, "topic \"\(name)\" is generated or read in place, so it takes no records")
        }
        if let table = topic.tables.first(where: { context.connectors.hasTask($0.schema) }) {
            throw CoordinationError(
                .notWritable,
                "topic \"\(name)\" is written by the \(table.schema.connector) connector of \"\(table.schema.name)\"")
        }
        let catalog: CatalogState = control.state.catalog
        if topic.tables.allSatisfy({ catalog.standsBy($0.schema.id) }) {
            for table in topic.tables where catalog[table.schema.id]?.inactive?.role == .previous {
                guard let successor: Relation = catalog.entry(catalog.serving(for: table.schema.id)),
                    let moved: String = successor.schema?.topic, moved != name
                else { continue }
                throw CoordinationError(
                    .notWritable, "table \"\(successor.name)\" has moved to topic \"\(moved)\"; push its records there")
            }
        }
        return topic
    }

    /// Whether all tables of the topic start after these records, although no retention has deleted them.
    private func areSkipped(_ locations: [AppendReceipt.Location], of name: String) -> Bool {
        guard let topic: ControlState.Topic = control.state.topics[name],
            let place: AppendReceipt.Location = locations.first
        else { return false }
        return place.offset >= topic.trimmed[place.partition] ?? 0
            && topic.tables.allSatisfy { place.offset < $0.start[place.partition] ?? 0 }
    }

    private nonisolated func storedAnswer(_ topic: String, _ key: AppendKey, _ target: AppendTarget)
        async throws(CoordinationError)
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
        guard await !areSkipped(locations, of: topic) else {
            throw CoordinationError(
                .idempotencyConflict,
                "idempotency key \"\(key.key)\" was used before the table was created or truncated; use another key")
        }
        return AppendReceipt(topic: topic, tag: target.tag, locations: locations, isRepeated: true)
    }
}

extension RecordSet {
    fileprivate func renamed(_ renaming: FieldRenaming) -> RecordSet {
        var renamed: RecordSet = RecordSet()
        forEachRecord { key, value in
            renamed.append(
                key: key.map { value == nil ? renaming.renamed($0) ?? Array($0) : Array($0) },
                value: value.map { renaming.renamed($0) ?? Array($0) })
        }
        return renamed
    }
}

internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The source that copies a Kafka topic into the log, which is Dataprism's durable store of records. Each batch is
/// appended atomically with its ``KafkaPosition`` (the offsets reached), so each record is copied once even after a
/// crash. This type sets up the clients, and ``KafkaCopy`` runs the loop. It also combines the positions of the
/// parallel tasks that share the partitions, and finds the new position when a user changes the option `start`.
struct KafkaSource: DividedSource {
    private let schema: TableSchema
    private let format: any RecordFormat
    private let access: KafkaAccess

    /// How many bytes all partitions together read ahead.
    private static let aheadBytes: Int = 32 << 20

    init(_ schema: TableSchema, _ format: any RecordFormat, _ outbound: OutboundAccess) throws(OptionError) {
        let options = OptionValues(schema, KafkaConnector.tables)
        self.schema = schema
        self.format = format
        access = try KafkaAccess(options, outbound, of: schema)
    }

    /// Combines the positions of all tasks. Each partition gets its position from the task that reads the partition.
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
        joined.keyFormat = all.compactMap(\.keyFormat).first
        return WholePosition(joined.bytes, identity: joined.identity)
    }

    func offsets(at position: WholePosition?) throws(ConnectorError) -> [Int64]? {
        try KafkaPosition(position?.bytes, identity: nil).places.map(\.next)
    }

    /// Returns the position that the option `start` names. If it names no valid position, the call throws, and the old
    /// position stays.
    func restart(from old: WholePosition?) async throws(ConnectorError) -> WholePosition? {
        let present: [Int64] = try offsets(at: old) ?? []
        if !present.isEmpty, let doubt: String = KafkaStart.doubt(about: schema) {
            throw ConnectorError(doubt, isFinal: true)
        }
        let keyFormat: String? = try KafkaPosition(old?.bytes, identity: old?.identity).keyFormat
        do throws(LogError) {
            let metadataClient: KafkaConsumer = try .metadataClient(try await access.settings())
            let state: KafkaTopicState = try await metadataClient.losses(of: schema.kafkaTopic, id: nil, at: []).state
            let starts: [Int64] = try await KafkaStart(of: schema).find(
                in: schema.kafkaTopic, partitions: state.partitions.count, present: present, metadataClient)
            var new = KafkaPosition(id: state.id, places: starts.map { KafkaReadPosition(next: $0) })
            new.keyFormat = keyFormat
            return WholePosition(new.bytes, identity: new.identity)
        } catch {
            throw ConnectorError(kafka: error)
        }
    }

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        let consumer: KafkaConsumer
        // A second client keeps requests for metadata from waiting behind fetches.
        let metadataClient: KafkaConsumer
        do throws(LogError) {
            let settings = try await access.settings()
            metadataClient = try KafkaConsumer.metadataClient(settings)
            let partitions = try await metadataClient.partitionCounts(of: schema.kafkaTopic)[schema.kafkaTopic] ?? 1
            consumer = try KafkaConsumer(
                settings, aheadBytes: KafkaCopy.share(of: Self.aheadBytes, among: partitions / writer.share.count))
        } catch {
            throw ConnectorError(kafka: error)
        }

        writer.progress.open(topics: [writer.topic: writer.partitionCount]) {
            KafkaEndFinder(access, topic: schema.kafkaTopic)
        }
        var failure: ConnectorError?
        let copy = KafkaCopy(
            schema, KafkaConverter(schema, format, access), consumer: consumer, metadataClient: metadataClient,
            to: writer)
        do throws(ConnectorError) { try await copy.run() } catch { failure = error }
        // If they were only released, the clients would close on this thread, and block it while librdkafka's threads
        // end.
        for cursor in copy.cursors { await consumer.end(cursor) }
        await consumer.close()
        await metadataClient.close()
        if let failure { throw failure }
    }
}

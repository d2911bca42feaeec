internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The statement `VERIFY` checks that a source's table, or a sink's output, agrees with the outside system. This
/// extension supplies the outside system's side for Kafka. The topic is read completely, and the last record of each
/// key counts as that key's row. For a sink, a repair appends the differences to the topic.
extension KafkaConnector: ComparingConnector {
    /// How long reading may stand still, as at an open transaction.
    private static let stallMax: Duration = .seconds(30)

    func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]]) async throws(ConnectorError)
        -> any RemoteSide
    {
        guard table.context.options.text("start") == "earliest" else {
            throw ConnectorError("it has not read its topic from the beginning", isFinal: true)
        }
        var side: ScannedSide = try await side(
            table.schema, table.context.format, table.context.options, columns: columns)
        // A task tells its lag once a second.
        side.wait(for: .seconds(1))
        return side
    }

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry)
        async throws(ConnectorError) -> any RemoteSide
    {
        guard Set(sink.messageKey + sink.messageValue).count == sink.columns.count else {
            throw ConnectorError("its records lack some columns", isFinal: true)
        }
        var (table, format) = sink.reader(registry)
        for part in KafkaPart.allCases { table.options[part.name] = nil }
        table.options["key_format"] = sink.keyFormat?.rawValue
        var side: ScannedSide = try await side(table, format, options, columns: table.columns.count)
        side.projection = sink.projection
        var mender: SinkDefinition = sink
        mender.options["delivery"] = "at_least_once"
        side.applyRepair(through: mender, registry)
        return side
    }

    private func side(_ table: TableSchema, _ format: any RecordFormat, _ options: OptionValues, columns: Int)
        async throws(ConnectorError) -> ScannedSide
    {
        let access: KafkaAccess = try OptionError.final { () throws(OptionError) in
            try KafkaAccess(options, outbound, of: table)
        }
        var side: ScannedSide = ScannedSide(key: table.primaryKey) { visit async throws(ConnectorError) in
            try await Self.using(access) {
                try await Self.scan(table, KafkaConverter(table, format, access), columns: columns, $0, visit)
            }
        }
        try await Self.using(access) { consumer in
            guard
                try await consumer.configurations(of: [table.kafkaTopic])[table.kafkaTopic]?["cleanup.policy"]
                    != "compact"
            else { return }
            side.mayLack = "the topic may delete old records, so only the keys that it still has are compared"
        }
        return side
    }

    private static func using(_ access: KafkaAccess, _ body: (KafkaConsumer) async throws -> Void)
        async throws(ConnectorError)
    {
        var consumer: KafkaConsumer?
        do {
            let new: KafkaConsumer = try await KafkaConsumer(access.settings(), wait: .milliseconds(5))
            consumer = new
            try await body(new)
            await new.close()
        } catch {
            await consumer?.close()
            throw ConnectorError((error as? LogError)?.message ?? "\(error)")
        }
    }

    private static func scan(
        _ table: TableSchema, _ converter: KafkaConverter, columns: Int, _ consumer: KafkaConsumer,
        _ visit: ScannedSide.Visit
    ) async throws {
        guard let count: Int = try await consumer.partitionCount(of: table.kafkaTopic) else {
            throw ConnectorError("there is no topic \"\(table.kafkaTopic)\"")
        }
        let partitions: [TopicPartition] = (0..<count).map { TopicPartition(table.kafkaTopic, $0) }
        let (starts, ends) = (
            try await consumer.offsets(partitions, at: .earliest), try await consumer.offsets(partitions, at: .end)
        )
        let decoder = SourceDecoder(timeless: table)
        for (index, partition) in partitions.enumerated() where starts[partition] != ends[partition] {
            let cursor: KafkaCursor = try await consumer.cursor(table.kafkaTopic, index, from: starts[partition] ?? 0)
            var moved: ContinuousClock.Instant = .now
            do {
                while case let before = cursor.position, before < ends[partition] ?? 0 {
                    try Task.checkCancellation()
                    guard .now < moved + stallMax else {
                        throw ConnectorError("\(partition) cannot be read from offset \(before) on")
                    }
                    let found: KafkaRecords = try await cursor.next(
                        bytesMax: 1 << 20, atMost: .milliseconds(200), withHeaders: converter.hasHeaders)
                    let converted: KafkaRecords = try await converter.convert(
                        found, partition: index, isOnly: count == 1)
                    visit(decoder.rows(of: converted.records, columns: columns), .init(split: index))
                    if cursor.position > before { moved = .now }
                }
            } catch {
                await consumer.end(cursor)
                throw error
            }
            await consumer.end(cursor)
        }
    }
}

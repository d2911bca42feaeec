internal import Actors
internal import Dataflow
internal import Log

/// The source for a table with the connector `generator` and `storage = 'stored'`. It makes the Nexmark benchmark's
/// events of one kind (people, auctions or bids), and appends them to the log as JSON records. It keeps to the
/// configured rate, or else is as fast as the log.
///
/// Each partition of the topic holds the events of the same partition of the generator. The stored position counts the
/// events of each partition that were examined, whatever their kind.
struct GeneratorSource: ConnectorSource {
    private let topic: GeneratorTopic
    private let entity: GeneratorTopic.Entity
    /// When the CREATE record was appended, in microseconds since 1970. The rate counts from then.
    private let created: Int64

    /// How many events of each partition one append usually has: about a megabyte.
    private static let eventsPerAppend: Int64 = 4096
    /// The interval at which new events become due if the generator has a rate.
    private static let tick: Duration = .milliseconds(20)

    init(_ schema: TableSchema, created: Int64) throws(OptionError) {
        topic = try GeneratorTopic(schema)
        guard let entity = GeneratorTopic.Entity(of: schema) else {
            throw OptionError(table: schema.name, option: "entity", "must be person, auction or bid")
        }
        self.entity = entity
        self.created = created
    }

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        let generator = NexmarkGenerator(topic.configuration)
        var position = try Self.decode(await writer.position, partitions: topic.partitionCount)
        let names = (NexmarkGenerator.schemas[entity.rawValue] ?? []).map(\.name)
        while !Task.isCancelled {
            let age = WallClock.microseconds - created
            var records: [Int: RecordSet] = [:]
            var isIdle = true
            for partition in 0..<topic.partitionCount {
                let from = position[partition]
                let count = min(topic.end(of: partition, after: age) - from, Self.eventsPerAppend)
                guard count > 0 else { continue }
                isIdle = false
                let batch = generator.generate(partition: partition, from: from, count: Int(count))
                // The topic may have fewer partitions than the generator.
                Self.append(
                    entity.rows(of: batch), names: names,
                    to: &records[partition % writer.partitionCount, default: RecordSet()]
                )
                position[partition] = from + count
            }
            if !isIdle {
                let batches = records.sorted { $0.key < $1.key }.map { (partition: $0.key, records: $0.value) }
                try await writer.append(batches, position: Self.encode(position))
                continue
            }
            if let count = topic.count, topic.events(after: age) >= count { return }
            do {
                try await Task.sleep(for: Self.tick)
            } catch {
                return
            }
        }
    }

    /// Appends the rows as JSON records with the declared columns.
    private static func append(_ rows: Delta?, names: [String], to records: inout RecordSet) {
        guard let rows else { return }
        let columns = Array(rows.columns.prefix(names.count))
        var text: [UInt8] = []
        for row in 0..<rows.count {
            text.removeAll(keepingCapacity: true)
            JSONFormat.appendRow(names, columns, row: row, to: &text)
            records.append(value: text)
        }
    }

    /// `1` and the offsets of all partitions, separated by spaces.
    private static func encode(_ position: [Int64]) -> [UInt8] {
        Array(("1 " + position.map(String.init).joined(separator: " ")).utf8)
    }

    private static func decode(_ bytes: [UInt8]?, partitions: Int) throws(ConnectorError) -> [Int64] {
        guard let bytes else { return Array(repeating: 0, count: partitions) }
        let fields = String(decoding: bytes, as: UTF8.self).split(separator: " ").map { Int64($0) }
        guard fields.first == 1, fields.count == partitions + 1 else {
            throw ConnectorError(
                "the recorded position of the generator is not one of \(partitions) partitions", isFinal: true)
        }
        return fields.dropFirst().compactMap { $0 }
    }
}

internal import Actors
internal import Dataflow

/// Supplies the events of the Nexmark benchmark to tables with the connector `generator`. It is a *virtual topic*: it
/// looks like a topic of the log, but each event is computed from its offset whenever it is read, so nothing is stored.
/// The tables of one topic differ only in the kind of events that they get: people, auctions or bids.
struct GeneratorTopic: ComputedTopic, Hashable {
    var configuration: NexmarkConfiguration
    /// Events per second. 0 means as fast as possible.
    var rate: Double
    /// How many events to generate. nil means without end.
    var count: Int64?

    var partitionCount: Int { configuration.partitions }
    var settings: AnyHashable? { self }

    /// The allowed base times. With these, the times of events cannot leave the range of timestamps.
    static let baseTimes = Calendar.earliest...(Int64.max - 1 << 59)
    /// No node ever gets so far, and sums of such counts do not overflow.
    private static let eventsMax: Int64 = 1 << 50

    init(_ schema: TableSchema) throws(OptionError) {
        let options = OptionValues(schema, GeneratorConnector.tables)
        rate = try options.number("rate") ?? 0
        count = try options.integer("count")
        if rate == 0 && count == nil {
            throw OptionError(table: schema.name, option: "count", "is required if there is no rate")
        }
        guard Entity(of: schema) != nil else {
            throw OptionError(table: schema.name, option: "entity", "must be person, auction or bid")
        }
        configuration = NexmarkConfiguration(
            seed: UInt64(bitPattern: try options.integer("seed") ?? 1),
            eventsPerSecond: Int(try options.integer("event_rate") ?? 1),
            baseTime: min(
                max(try options.time("base_time") ?? 0, Self.baseTimes.lowerBound), Self.baseTimes.upperBound),
            partitions: Int(try options.integer("partitions") ?? 1))
    }

    /// Returns how many events exist `age` microseconds after the table was created.
    func events(after age: Int64) -> Int64 {
        let most = min(count ?? .max, Self.eventsMax)
        guard rate > 0 else { return most }
        return min(Int64(min(rate * (Double(max(0, age)) / 1_000_000), Double(Self.eventsMax))), most)
    }

    /// The record at offset k is event `k × partitions + partition`.
    private func end(of partition: Int, events: Int64) -> Int64 {
        guard events > Int64(partition) else { return 0 }
        return (events - Int64(partition) - 1) / Int64(partitionCount) + 1
    }

    func end(of partition: Int, after age: Int64) -> Int64 { end(of: partition, events: events(after: age)) }

    func lastEnd(of partition: Int) -> Int64? {
        count.map { end(of: partition, events: min($0, Self.eventsMax)) }
    }

    func age(of offset: Int64, in partition: Int) -> Int64 {
        guard rate > 0 else { return 0 }
        let event = Double(offset) * Double(partitionCount) + Double(partition)
        return Int64(min(((event + 1) / rate * 1_000_000).rounded(.up), 0x1p60))
    }

    func generator() -> any RowGenerator { NexmarkRows(generator: NexmarkGenerator(configuration)) }

    private struct NexmarkRows: RowGenerator {
        let generator: NexmarkGenerator

        func rows(in partition: Int, from offset: Int64, count: Int, for tables: [TableSchema]) -> [Delta?] {
            let batch = generator.generate(partition: partition, from: offset, count: count)
            return tables.map { Entity(of: $0)?.rows(of: batch) }
        }
    }

    /// The kinds of events.
    enum Entity: String, Hashable, Sendable, Codable, CaseIterable {
        case person, auction, bid

        /// The kind of events that a table gets: its option `entity`, or else its name. nil if neither is a kind.
        init?(of schema: TableSchema) {
            self.init(rawValue: schema.options["entity"] ?? schema.name)
        }

        func rows(of batch: NexmarkBatch) -> Delta? {
            switch self {
            case .person: batch.person
            case .auction: batch.auction
            case .bid: batch.bid
            }
        }
    }
}

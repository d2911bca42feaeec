internal import Actors
internal import Dataflow
internal import Reading

/// The connector `generator`, which makes the events of the Nexmark benchmark (people, auctions and bids), so that a
/// pipeline can run without outside data. The events depend only on the options, so every run gets the same events.
struct GeneratorConnector: ConnectorKind {
    private static let kinds = GeneratorTopic.Entity.allCases.map(\.rawValue)

    static let tables = ConnectorDescription.Source(
        help: "Generates the events of the Nexmark benchmark. You may leave out the columns.",
        options: [
            ConnectorOption("generator", .oneOf(["nexmark"]), "Which generator.", standard: "nexmark").kept(as: nil),
            ConnectorOption(
                "kind", .oneOf(kinds), "Which events the table gets. By default, its name decides.", isOfTable: true
            ).kept(as: "entity"),
            ConnectorOption(
                "rate", .number(0...1_000_000_000),
                "Events per second; 0 means as fast as possible. Set this or `count`.", standard: "0"),
            ConnectorOption("count", .integer(0...Int64.max), "How many events to generate."),
            ConnectorOption("seed", .integer(0...Int64.max), "The seed of the random events.", standard: "1"),
            ConnectorOption(
                "events_per_second", .integer(1...1_000_000_000), "Events per second of event time.", standard: "10000"
            ).kept(as: "event_rate"),
            // The default time is fixed, so that the events depend only on the options.
            ConnectorOption("base_time", .timestamp, "The time of event 0.", standard: "2026-01-01 00:00:00"),
            ConnectorOption(
                "partitions", .integer(1...Int64(ConnectorOption.partitionsMax)), "How many partitions the topic has.",
                standard: "4"),
        ],
        storages: [.virtual, .stored], hasFormat: false,
        columns: { options in
            let kind = options["entity"] ?? ""
            return .init(owner: "the generator's \(kind)", columns: NexmarkGenerator.schemas[kind] ?? [])
        },
        complete: complete)

    let description = ConnectorDescription(name: "generator", connects: false, source: Self.tables)

    @Sendable private static func complete(_ options: inout [String: String], _ table: String) throws(OptionProblem) {
        if options["entity"] == nil {
            guard kinds.contains(table) else {
                throw OptionProblem(
                    "table \"\(table)\" needs option \"kind\"", hint: "kind = 'person', 'auction' or 'bid'")
            }
            options["entity"] = table
        }
        if let text = options["base_time"], let time = OptionType.time(text), !GeneratorTopic.baseTimes.contains(time) {
            throw OptionProblem(
                "option \"base_time\" is \"\(text)\", but must be a time between 4713 BC and the year 275000",
                option: "base_time")
        }
        if Double(options["rate"] ?? "0") == 0, options["count"] == nil {
            throw OptionProblem(
                "table \"\(table)\" needs option \"rate\" (events a second) or \"count\"", option: "rate")
        }
    }

    func virtualTopic(
        _ table: TableSchema, format: any RecordFormat, partitions: [String]
    ) throws(OptionError) -> any VirtualTopic {
        try GeneratorTopic(table)
    }

    func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource {
        try GeneratorSource(table, created: context.created)
    }
}

internal import ArgumentParser
internal import Commands
internal import Log

// `dataprism log move`, which copies a stopped cluster's log, the store of all its records, to Kafka. An operator needs
// this to grow from a local SQLite log to several machines, or to change to another Kafka cluster. `LogTransfer` does
// the copying.

extension LogCommand {
    struct Move: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "move", abstract: "Moves a log to Kafka, or to another Kafka.",
            discussion: """
                Stop all nodes first, and start them with the new --log and --snapshots afterwards. Offsets, times and tokens stay valid, and sources and sinks go on where they were. Idempotency keys are forgotten. The old log keeps its records, but no node starts on it.

                Example:
                  dataprism log move kafka://kafka:9092/prod --log embedded:data/log --snapshots s3://shop/state
                """)

        @Argument(help: "The new log: kafka://HOST:PORT/PREFIX. No topic may have its prefix yet.") var target: String
        @OptionGroup var place: LogOptions
        @Option(help: ArgumentHelp("The --snapshots of the new log's nodes.", valueName: "place")) var snapshots: String
        @OptionGroup var plugins: PluginFlags

        func run() async throws {
            try plugins.load()
            let settings: NodeSettings = try await .load(
                NodeSettings.Flags(log: target, insecure: true, snapshots: snapshots, configuration: place.config))
            let source: LogLocation = try await place.location()
            guard !source.isMissing else { throw ConfigurationFailure("log: no log found in \(source.place)") }
            try await reporting { try await LogTransfer(to: settings).run(.moved, from: source) }
            if place.json { return print(json: ["log": JSON(settings.log.description)]) }
            print("the log has moved. Start the nodes with --log \(settings.log) --snapshots \(snapshots)")
        }
    }
}

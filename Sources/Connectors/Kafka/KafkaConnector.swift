internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The connector for Kafka topics. It declares and checks the options, and makes the sources and sinks.
///
/// A source either copies a topic's records into the log (``KafkaSource``), or reads them in place (``KafkaTopic``). A
/// sink writes changes to a topic (``KafkaSink``).
struct KafkaConnector: ConnectorKind {
    let outbound: OutboundAccess

    var shortcomings: String? { KafkaLibrary.shortcomings }

    static let tables = ConnectorDescription.Source(
        help:
            "Copies each record of the Kafka topic `topic` once, also from partitions that are added later. A record without a value removes the row with its key.",
        options: [
            KafkaAccess.brokers,
            ConnectorOption(
                "start", .text,
                "Where to read from: `earliest`, `latest`, a time, `group:NAME`, or offsets such as `0:120,1:98`. `ALTER SOURCE … SET` moves a source there.",
                standard: "earliest"
            ).inPlace,
            ConnectorOption(
                "on_gap", .oneOf(["stop", "continue"]),
                "What to do if records were deleted before they were read, or a compacted topic may have forgotten deletions. `continue` reports the gap as a dead letter.",
                standard: "stop"
            ).inPlace,
            ConnectorOption(
                "kafka_topic", .text,
                "Its name in Kafka, if `topic` is only its name in the log. It is set for you if another source has that name."
            ),
            ConnectorOption(
                "group_id", .text,
                "A consumer group to which it reports its offsets, for monitors of lag. It does not join the group."
            ).inPlace,
            ConnectorOption(
                "key_format", .oneOf(KafkaKeyReader.formats),
                "How keys are written. `java` is for Java's numbers. By default, [the topic's keys decide](kafka.md#keys) once."
            ),
            FieldNames.versionOption, .tasks(), DeclinedColumns.option,
        ] + KafkaPart.allCases.map(\.option) + KafkaAccess.properties,
        storages: [.stored, .virtual], hasLoadPhase: true, columnOptions: KafkaPart.allCases.map(\.name),
        complete: complete, check: check, notice: notice)

    let description = ConnectorDescription(
        name: "kafka", source: Self.tables,
        sink: .init(
            help:
                "Appends changes to an existing Kafka topic. Each row is a record under the row's key. A removed row is a record without a value, or, if rows have no key, one that its format marks as removed.",
            options: [
                KafkaAccess.brokers,
                ConnectorOption("topic", .text, "The Kafka topic.", example: "topic = 'revenue'"),
                ConnectorOption(
                    "delivery", .oneOf(["exactly_once", "at_least_once"]),
                    "`exactly_once` needs readers of committed records. It creates the topic `_dataprism.sinks`.",
                    standard: "exactly_once"),
                .interval("50 milliseconds"), .onError, .takeOver, .sinkTasks,
            ] + KafkaEnvelopes.options + KafkaAccess.writing + KafkaAccess.properties,
            check: KafkaAccess.check, checkColumns: KafkaEnvelopes.check),
        connection: [KafkaAccess.brokers] + KafkaAccess.properties)

    @Sendable private static func complete(_ options: inout [String: String], _ table: String) throws(OptionProblem) {
        if let start = options["start"], KafkaStart(start) == nil {
            throw OptionProblem(
                "option \"start\" is \"\(start)\", but must be earliest, latest or a timestamp",
                hint: "It can also be group:NAME, or partitions with their offsets, such as 0:120,1:98.",
                option: "start")
        }
        try KafkaAccess.check(options)
        if options["storage"] == "virtual", options["on_gap"] != nil {
            throw OptionProblem(
                "option \"on_gap\" is for stored topics", hint: "An external table always stops at a gap.",
                option: "on_gap")
        }
    }

    /// Checks that the columns which options such as `key_column` name exist and have suitable types, and that the
    /// table's key can be read.
    @Sendable private static func check(_ schema: TableSchema) throws(OptionProblem) {
        var taken: [String] = []
        for part in KafkaPart.allCases {
            guard let name = schema.options[part.name] else { continue }
            try part.check(schema.options, schema.columns, types: part.types)
            guard !taken.contains(name) else {
                throw OptionProblem("two options name the column \"\(name)\"", option: part.name)
            }
            taken.append(name)
        }
        let hasOne: Bool = schema.options[KafkaPart.key.name] != nil || schema.primaryKey.count == 1
        try KafkaKeyReader.check(schema.options, keyWidth: hasOne ? 1 : nil, naming: KafkaPart.key.name)
        // Only if the record's key is the primary key are all records of a row in one partition, and so in order.
        if schema.options["storage"] == "virtual", !schema.primaryKey.isEmpty,
            schema.options["key_format"] == nil || schema.options[KafkaPart.key.name] != nil,
            schema.primaryKey.map({ schema.columns[$0].name }) != [schema.options[KafkaPart.key.name]]
        {
            throw OptionProblem(
                "the primary key of an external table must be the record's key",
                hint: "Name its column with key_column, give its key_format, or leave out storage = 'virtual'.",
                option: "storage")
        }
    }

    @Sendable private static func notice(_ table: TableSchema) -> String? {
        if let doubt: String = KafkaStart.doubt(about: table) { return doubt }
        guard !table.primaryKey.isEmpty, table.options["tasks"] ?? "1" != "1" else { return nil }
        return
            "\"\(table.name)\" has a primary key, so one task reads all partitions, to keep each key's records in order"
    }

    /// Whether several tasks may share the table's partitions. With a primary key they may not: any key may move to
    /// another partition, and only a task that reads both partitions can order the key's records.
    func spreadsTasks(of table: TableSchema) -> Bool { table.primaryKey.isEmpty }

    func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource {
        try KafkaSource(table, context.format, outbound)
    }

    func virtualTopic(
        _ table: TableSchema, format: any RecordFormat, partitions: [String]
    ) throws(OptionError) -> any VirtualTopic {
        try KafkaTopic(table, format: format, starts: partitions, outbound)
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        let options = context.options
        let output = KafkaTopicOutput(try KafkaAccess(options, outbound), topic: try options.required("topic"))
        return KafkaSink(sink, format: context.format, output: output)
    }
}

extension ConnectorError {
    /// Wraps an error of the Kafka client. A later try may succeed, unless the error says that records are gone.
    init(kafka error: LogError) {
        self.init(
            error.message.hasPrefix("Kafka: ") ? error.message : "Kafka: " + error.message,
            isFinal: error.code == .offsetOutOfRange, isMissing: error.code == .topicUnknown)
    }
}

extension TableSchema {
    var kafkaTopic: String { options["kafka_topic"] ?? topic }

    /// The subjects under which a schema registry has the schemas of the values and of the keys.
    var valueSubject: String { kafkaTopic + "-value" }
    var keySubject: String { kafkaTopic + "-key" }
}

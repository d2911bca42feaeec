package import Dataflow

/// Where a topic's records come from, according to the options of its tables.
package struct TopicPlan: Hashable, Sendable, Codable {
    package enum Origin: Hashable, Sendable, Codable {
        /// From the event log.
        case stored
        /// They are computed: record *n* depends only on the options and *n*.
        case generator(GeneratorOptions)
        /// From files that only grow.
        case files(FileOptions)
        /// From a Kafka topic that keeps all its records.
        case kafka(KafkaTopicOptions)

        package var isStored: Bool { self == .stored }
    }

    package var name: String
    package var origin: Origin
    /// The number in the options. nil if the log or the files decide.
    package var partitions: Int?

    /// Reads a table's options.
    package init(_ schema: TableSchema) throws(OptionError) {
        name = schema.topic
        guard let (kind, description) = ConnectorRegistry[schema.connector], let source = description.source else {
            throw OptionError(
                table: schema.name, option: "connector", "is \"\(schema.connector)\", which does not exist")
        }
        try Self.checkNames(schema, source)
        partitions = try OptionValues(schema.name, schema.options, ConnectorOption.common).integer("partitions")
            .map { Int($0) }
        let storage = schema.options["storage"] ?? "stored"
        switch ConnectorDescription.Storage(rawValue: storage) {
        case .stored: origin = .stored
        case .virtual: origin = try kind.virtualOrigin(of: schema)
        case nil:
            throw OptionError(table: schema.name, option: "storage", "must be 'stored' or 'virtual', not '\(storage)'")
        }
        if case .generator(let generator) = origin { partitions = generator.partitions }
    }

    /// The plan of a topic whose partitions were found: the files of a file topic, or where each partition of a Kafka
    /// topic begins.
    package func found(_ partitions: [String]) -> TopicPlan {
        guard case .kafka(var options) = origin else { return self }
        var plan = self
        options.begin(at: partitions)
        plan.origin = .kafka(options)
        return plan
    }

    package static let partitionsMax = ConnectorOption.partitionsMax

    /// Refuses unknown options, so that a misspelt one is not ignored.
    private static func checkNames(
        _ schema: TableSchema, _ source: ConnectorDescription.Source
    ) throws(OptionError) {
        var options = ConnectorOption.common + source.options
        if schema.rules >= ReadingRules.lenient { options += source.formatOptions }
        if let name = schema.options["format"], !source.formats.contains(where: { $0.name == name }) {
            throw OptionError(table: schema.name, option: "format", "is \"\(name)\", which does not exist")
        }
        let known = Set(options.compactMap(\.key))
        for name in schema.options.keys.sorted() where !known.contains(name) {
            throw OptionError(
                table: schema.name, option: name,
                "is unknown to the connector \"\(schema.connector)\"; its options are \(known.sorted().joined(separator: ", "))"
            )
        }
    }
}

package import Dataflow
package import Reading

/// Finds connectors and formats by name, and makes sources, virtual topics and sink targets from the definitions of
/// tables and sinks. The module `Connectors` implements them and the node passes them in, so this module depends on no
/// particular connector.
package struct ConnectorRegistry: Sendable {
    package let kinds: [any ConnectorKind]
    package let formats: FormatRegistry
    /// The description of each of ``kinds``, with the formats' options. The SQL compiler checks statements against
    /// them.
    package let descriptions: [ConnectorDescription]

    package init(_ kinds: [any ConnectorKind], formats: [any RecordFormat]) {
        self.kinds = kinds
        self.formats = FormatRegistry(formats)
        let histories = kinds.historyLoader
        descriptions = kinds.map { kind in
            (histories?.extending(kind.description) ?? kind.description).with(formats.map(\.description))
        }
    }

    private func index(of connector: String) -> Int? {
        // The first versions of Dataprism allowed a table to have no connector, or the connector `log`.
        let name = connector.isEmpty || connector == "log" ? "http" : connector
        return descriptions.firstIndex { $0.name == name }
    }

    package func kind(named connector: String) -> (any ConnectorKind)? { index(of: connector).map { kinds[$0] } }

    package func description(of connector: String) -> ConnectorDescription? {
        index(of: connector).map { descriptions[$0] }
    }

    // MARK: Tables

    package func shortcomings(of connector: String) -> String? {
        index(of: connector).flatMap { kinds[$0].shortcomings }
    }

    private func kind(
        of table: TableSchema
    ) throws(OptionError) -> (kind: any ConnectorKind, source: ConnectorDescription.Source) {
        guard let index = index(of: table.connector), let source = descriptions[index].source else {
            throw OptionError(table: table.name, option: "connector", "is \"\(table.connector)\", which does not exist")
        }
        return (kinds[index], source)
    }

    /// Whether the table's connector has a task that appends to its topic. Otherwise clients push the records, or the
    /// topic is virtual.
    package func hasTask(_ table: TableSchema) -> Bool {
        guard let index = index(of: table.connector), descriptions[index].source?.isPushed == false else {
            return false
        }
        return table.options["storage"] ?? "stored" == "stored"
    }

    /// The task that appends records to a stored table's topic.
    package func source(_ table: TableSchema, created: Int64) throws(OptionError) -> any ConnectorSource {
        let (kind, source) = try kind(of: table)
        return try kind.source(
            table,
            SourceContext(options: OptionValues(table, source), format: formats.format(of: table), created: created))
    }

    /// Where a table's records come from. It refuses options that this build does not know.
    ///
    /// - Parameter found: the partitions of a virtual topic, once they were found.
    package func plan(of table: TableSchema, found: [String] = []) throws(OptionError) -> TopicPlan {
        let (kind, source) = try kind(of: table)
        try Self.checkNames(table, source)
        let partitions = try OptionValues(table.name, table.options, ConnectorOption.common).integer("partitions")
        var plan = TopicPlan(name: table.topic, partitions: partitions.map { Int($0) })
        let storage = table.options["storage"] ?? "stored"
        switch ConnectorDescription.Storage(rawValue: storage) {
        case .stored: break
        case .virtual:
            let topic = try kind.virtualTopic(table, format: formats.format(of: table), partitions: found)
            plan.origin = TopicPlan.Origin(topic, found: found)
            if let computed = plan.origin.computed { plan.partitions = computed.partitionCount }
        case nil:
            throw OptionError(table: table.name, option: "storage", "must be 'stored' or 'virtual', not '\(storage)'")
        }
        return plan
    }

    /// Refuses unknown options, so that a misspelt one is not ignored.
    private static func checkNames(_ table: TableSchema, _ source: ConnectorDescription.Source) throws(OptionError) {
        var options = ConnectorOption.common + source.options
        if table.rules.isLenient { options += source.formatOptions }
        let known = Set(options.compactMap(\.key))
        for name in table.options.keys.sorted() where !known.contains(name) {
            throw OptionError(
                table: table.name, option: name,
                "is unknown to the connector \"\(table.connector)\"; its options are \(known.sorted().joined(separator: ", "))"
            )
        }
        if let name = table.options["format"], !source.formats.contains(where: { $0.name == name }) {
            throw OptionError(table: table.name, option: "format", "is \"\(name)\", which does not exist")
        }
    }

    // MARK: Open topics

    private var openers: [any TopicOpener] { kinds.compactMap { $0 as? any TopicOpener } }

    /// Opens a virtual topic on this node, under its name in frontiers.
    package func open(_ topic: String, _ opening: TopicOpening) async throws(ConnectorError) {
        let table = opening.table
        guard let index = index(of: table.connector), let opener = kinds[index] as? any TopicOpener else {
            throw ConnectorError("this node cannot open topics of the connector \"\(table.connector)\"", isFinal: true)
        }
        try await opener.open(topic, opening, format: formats.format(of: table))
    }

    package func close(_ topic: String) async {
        for opener in openers { await opener.close(topic) }
    }

    /// Forgets the read positions of a dataflow (one running graph of operators) that has ended.
    package func close(dataflow: DataflowID) async {
        for opener in openers { await opener.close(dataflow: dataflow) }
    }

    // MARK: Sinks

    /// Why this build cannot run a sink. nil if it can.
    package func unknown(sink name: String, connector: String, options: [String: String]) -> String? {
        guard let known = index(of: connector).flatMap({ descriptions[$0].sink }) else {
            return "sink connector \"\(connector)\" is not known"
        }
        // No statement can give these options. A new sink stores them by itself.
        let implied: [String] = [Restriction.sinkOption, "escaped"]
        for key in options.keys.sorted()
        where !implied.contains(key) && !known.options.contains(where: { $0.key == key }) {
            return "option \"\(key)\" of \"\(name)\" is not known to the connector \"\(connector)\""
        }
        guard let format = options["format"], formats[format]?.description.output == nil else { return nil }
        return "format \"\(format)\" of \"\(name)\" is not known"
    }

    private func options(of sink: SinkDefinition) -> OptionValues {
        OptionValues(
            sink.name, sink.options, index(of: sink.connector).flatMap { descriptions[$0].sink?.options } ?? [])
    }

    /// The shortest time between two batches of a sink.
    package func interval(of sink: SinkDefinition) -> Duration {
        OptionType.microseconds(options(of: sink).text("interval") ?? "").map { .microseconds($0) } ?? .zero
    }

    /// Where a sink's changes go.
    package func target(_ sink: SinkDefinition) throws(OptionError) -> any SinkTarget {
        guard let index = index(of: sink.connector) else {
            throw OptionError(table: sink.name, option: "connector", "is \"\(sink.connector)\", which does not exist")
        }
        let name = sink.options["format"] ?? FormatDescription.standardName
        guard let format = formats[name], format.description.output != nil else {
            throw OptionError(table: sink.name, option: "format", "is \"\(name)\", which cannot be written")
        }
        func target(_ format: any RecordFormat) throws(OptionError) -> any SinkTarget {
            try kinds[index].target(sink, SinkContext(options: options(of: sink), format: format))
        }
        guard let prepared = format as? any PreparedFormat else { return try target(format) }
        return try prepared.prepared(for: sink, target)
    }
}

package import Dataflow
package import Reading

/// A kind of connector: its description for statements, how it becomes a source, and how it becomes a sink.
///
/// Each kind has its own folder beside this file, and a line in ``ConnectorRegistry``.
package protocol ConnectorKind: Sendable {
    static var description: ConnectorDescription { get }

    /// Where the records of a virtual topic come from.
    static func virtualOrigin(of schema: TableSchema) throws(OptionError) -> TopicPlan.Origin

    /// Appends records to a stored topic. nil if clients push them.
    static func source(_ schema: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource

    /// Where a sink's changes go.
    static func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget
}

extension ConnectorKind {
    package static func virtualOrigin(of schema: TableSchema) throws(OptionError) -> TopicPlan.Origin {
        throw OptionError(
            table: schema.name, option: "storage", "the connector \"\(description.name)\" cannot read virtual topics")
    }

    package static func source(
        _ schema: TableSchema, _ context: SourceContext
    ) throws(OptionError) -> any ConnectorSource {
        throw OptionError(table: schema.name, option: "connector", "has no task")
    }

    package static func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        throw OptionError(table: sink.name, option: "connector", "cannot be used for sinks")
    }
}

/// What a node provides to the sources that it runs.
package struct SourceContext: Sendable {
    package var files: FileThread
    /// When the table was created, in microseconds since 1970.
    package var created: Int64
    package var secrets: Secrets

    package init(files: FileThread, created: Int64, secrets: Secrets) {
        self.files = files
        self.created = created
        self.secrets = secrets
    }
}

/// All kinds of connectors. Add a new one here.
package enum ConnectorRegistry {
    package static let all: [any ConnectorKind.Type] = [
        HTTPConnector.self,
        FileConnector.self,
        GeneratorConnector.self,
        KafkaConnector.self,
        BlackholeConnector.self,
    ]

    package static let formats = FormatRegistry([
        JSONRecordFormat(),
        CSVRecordFormat(),
        RawRecordFormat(),
        DebeziumRecordFormat(),
    ])

    /// The descriptions, for the SQL compiler.
    package static let descriptions = all.map { $0.description.with(formats.all.map(\.description)) }

    /// The format in which a sink writes.
    static func format(of sink: SinkDefinition) throws(OptionError) -> any RecordFormat {
        let name = sink.options["format"] ?? FormatDescription.standardName
        guard let format = formats[name], format.description.output != nil else {
            throw OptionError(table: sink.name, option: "format", "is \"\(name)\", which cannot be written")
        }
        return format
    }

    package static subscript(name: String) -> (kind: any ConnectorKind.Type, description: ConnectorDescription)? {
        // In the first releases, a table could have no connector, or the connector `log`.
        let name = name.isEmpty || name == "log" ? HTTPConnector.description.name : name
        return zip(all, descriptions).first { $1.name == name }
    }

    /// Appends records to a stored table's topic.
    package static func source(
        _ schema: TableSchema, _ context: SourceContext
    ) throws(OptionError) -> any ConnectorSource {
        guard let kind = Self[schema.connector]?.kind else {
            throw OptionError(
                table: schema.name, option: "connector", "is \"\(schema.connector)\", which does not exist")
        }
        return try kind.source(schema, context)
    }

    /// Where a sink's changes go.
    package static func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        guard let kind = Self[sink.connector]?.kind else {
            throw OptionError(table: sink.name, option: "connector", "is \"\(sink.connector)\", which does not exist")
        }
        return try kind.target(sink, context)
    }

    /// Whether the table's connector has a task that appends to its topic. Otherwise clients push the records, or the
    /// topic is virtual.
    package static func hasTask(_ schema: TableSchema) -> Bool {
        guard let source = Self[schema.connector]?.description.source else { return false }
        return !source.isPushed && schema.options["storage"] ?? "stored" == "stored"
    }
}

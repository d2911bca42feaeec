package import Dataflow

/// Reads records from files on a node's machine, and writes changes to files.
package enum FileConnector: ConnectorKind {
    static let tables = ConnectorDescription.Source(
        help: "Reads text files, compressed or not.",
        options: [
            ConnectorOption(
                "path", .text, "A file. `*` and `?` in its last part match several files.",
                example: "path = '/data/events.ndjson'; a pattern such as /data/*.ndjson matches several files."),
            ConnectorOption("follow", .boolean, "Whether to keep reading as files grow.", standard: "false"),
            // Tables with the first reading rules have this option, too.
            ConnectorOption("header", .boolean, "CSV: whether the first line holds column names."),
        ],
        storages: [.stored, .virtual])

    package static let description = ConnectorDescription(
        name: "file", source: tables,
        sink: .init(
            help: "Writes changes to files, exactly once. A file gets its name when it is complete.",
            options: [
                ConnectorOption(
                    "path", .text, "The folder. All nodes must see the same one.", example: "path = '/data/revenue'"),
                .interval("10 seconds"),
            ]))

    package static func virtualOrigin(of schema: TableSchema) throws(OptionError) -> TopicPlan.Origin {
        .files(try FileOptions(schema))
    }

    package static func source(
        _ schema: TableSchema, _ context: SourceContext
    ) throws(OptionError) -> any ConnectorSource {
        try FileSource(schema, files: context.files)
    }

    package static func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        try FileSink(sink, sink.values, context.folders)
    }
}

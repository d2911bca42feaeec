internal import Actors
internal import Dataflow
internal import Reading

/// Reads records from files on a node's machine, and writes changes to files.
struct FileConnector: TopicOpener {
    private let folders: FileFolders
    private let thread: FileThread

    init(folders: FileFolders) {
        self.folders = folders
        thread = FileThread(folders: folders)
    }

    static let tables = ConnectorDescription.Source(
        help: "Reads files, compressed or not.",
        options: [
            ConnectorOption(
                "path", .text, "A file. `*` and `?` in its last part match several files.",
                example: "path = '/data/events.ndjson'; a pattern such as /data/*.ndjson matches several files."),
            ConnectorOption("follow", .boolean, "Whether to keep reading as files grow.", standard: "false"),
            // Tables with the first reading rules have this option, too.
            ConnectorOption("header", .boolean, "CSV: whether the first line holds column names."),
        ],
        storages: [.stored, .virtual])

    let description = ConnectorDescription(
        name: "file", source: Self.tables,
        sink: .init(
            help: "Writes changes to files, exactly once. A file gets its name when it is complete.",
            options: [
                ConnectorOption(
                    "path", .text, "The folder. All nodes must see the same one.", example: "path = '/data/revenue'"),
                .interval("10 seconds"),
            ]))

    func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource {
        FileSource(TableFiles(table, format: context.format, in: folders), try FileOptions(table), thread)
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        try FileSink(sink, context, folders)
    }

    // MARK: Virtual topics

    func virtualTopic(
        _ table: TableSchema, format: any RecordFormat, partitions: [String]
    ) throws(OptionError) -> any VirtualTopic {
        FileTopic(
            files: TableFiles(table, format: format, in: folders), options: try FileOptions(table), paths: partitions,
            thread: thread)
    }

    func open(_ topic: String, _ opening: TopicOpening, format: any RecordFormat) async throws(ConnectorError) {
        try await thread.open(topic, opening, of: TableFiles(opening.table, format: format, in: folders))
    }

    func close(_ topic: String) async { await thread.close(topic) }

    func close(lane: LaneID) async { await thread.close(lane: lane) }
}

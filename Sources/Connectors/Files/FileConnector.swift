internal import Actors
internal import Dataflow
internal import Reading

/// The connector for files on a node's machine. It declares and checks the options, and makes the sources and sinks.
///
/// A source copies the files' records into the log (``FileSource``), reads them in place as a *virtual topic*
/// (``FileTopic``), or follows files that are replaced as a whole (``DocumentSource``). A sink writes each batch to a
/// file (``FileSink``). The connector also says whether a statement may use a path, and names the file that a record
/// came from, for messages to the user.
struct FileConnector: TopicOpener, FileGuard {
    let folders: FileFolders
    private let thread: FileThread

    init(folders: FileFolders) {
        self.folders = folders
        thread = FileThread(folders: folders)
    }

    static let tables = ConnectorDescription.Source(
        help: "Reads files, compressed or not.",
        options: [
            ConnectorOption(
                "path", .path, "A file. `*` and `?` match several files, and `**` folders at any depth.",
                example: "path = '/data/events.ndjson'; a pattern such as /data/*.ndjson matches several files."),
            ConnectorOption("follow", .boolean, "Whether to keep reading as files grow.", standard: "false"),
            ConnectorOption(
                "mode", .oneOf(["log", "document"]),
                "Whether files grow, or are [replaced as a whole](input.md#documents).",
                standard: "log"),
            ConnectorOption(
                "settle_time", .interval(orNone: false),
                "How long followed documents must stay the same before they are read.",
                standard: "1 second"
            ).inPlace,
            // The formats have this option too. It is declared here for the tables of Dataprism's earliest versions.
            ConnectorOption("header", .boolean, "CSV: whether the first line holds column names."),
            .tasks(),
        ],
        storages: [.stored, .virtual], hasLoadPhase: true, check: check, notice: notice)

    @Sendable private static func check(_ table: TableSchema) throws(OptionProblem) {
        try DocumentSource.check(table)
        // Tables that earlier versions of Dataprism created must still compile. Their status names the files that they
        // leave out.
        guard table.isExternal, table.followsFiles, table.rules.refusesUnsafeDefinitions,
            let path = table.options["path"], FilePattern.isPattern(path)
        else { return }
        throw OptionProblem(
            "an external table cannot follow the pattern \"\(path)\", because it would never read files that come later",
            hint: "Leave out storage = 'virtual', or name a single file.", option: "follow")
    }

    @Sendable private static func notice(_ table: TableSchema) -> String? {
        guard !table.primaryKey.isEmpty, table.options["tasks"] ?? "1" != "1" else { return nil }
        return "\"\(table.name)\" has a primary key, so one task reads its files in order, and the last one wins"
    }

    let description = ConnectorDescription(
        name: "file", connects: false, source: Self.tables,
        sink: .init(
            help: "Writes changes to files, exactly once. A file gets its name when it is complete.",
            options: [
                ConnectorOption(
                    "path", .path, "The folder. All nodes must see the same one.", example: "path = '/data/revenue'"),
                .interval("10 seconds"), .sinkTasks,
            ]))

    func source(_ table: TableSchema, _ context: SourceContext) throws(OptionError) -> any ConnectorSource {
        FileSource(TableFiles(table, format: context.format, in: folders), try FileOptions(table))
    }

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        if tables[0].schema.options["mode"] == "document" { return try DocumentSource(tables[0], in: folders) }
        return try source(tables[0].schema, tables[0].context)
    }

    /// In a table with a key the last file wins, so one task reads them in order.
    func spreadsTasks(of table: TableSchema) -> Bool { table.primaryKey.isEmpty && table.rules.readsMarkers }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        guard let table: TableSchema = probe.table, let pattern: String = probe.options.text("path") else {
            return findings
        }
        let paths: [String] = try folders.files(matching: pattern)
        guard let path: String = paths.first else {
            findings.missing = ["no file matches \"\(pattern)\""]
            return findings
        }
        findings.notes = [paths.count == 1 ? "one file matches" : "\(paths.count) files match; the first is \(path)"]
        try TableFiles(table, format: probe.format, in: folders).look(at: path, samplesMax: probe.samplesMax, &findings)
        return findings
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        try FileSink(sink, context, folders)
    }

    func refusal(ofPath path: String, isSecret: Bool) -> String? {
        var allowed: FileFolders = folders
        allowed.opensSecrets = isSecret
        do throws(ConnectorError) { try allowed.check(path) } catch { return error.message }
        return nil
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

    func close(dataflow: DataflowID) async { await thread.close(dataflow: dataflow) }
}

extension FileConnector: OriginNamingConnector {
    func name(of origin: Origin, in table: TableSchema, positions: [WholePosition]) -> String? {
        for position in positions {
            let files: [FilePosition]
            do throws(ConnectorError) { files = try FilePosition.decode(position.bytes) } catch { continue }
            for (place, file) in files.enumerated()
            where file.origin(at: place, isFollowed: table.followsFiles) == origin {
                return "the file \"\(file.path)\""
            }
        }
        return nil
    }

    func name(ofExternalPartition partition: Int, in table: TableSchema, found: [String]) -> String {
        "the file \"\(found[partition])\""
    }
}

package import Dataflow
internal import Log
package import Reading

/// The thread that reads files. It also holds the file topics.
package actor FileThread {
    private nonisolated let executor: WorkerExecutor
    let folders: FileFolders
    private var topics: [String: FileTopic] = [:]
    /// The connectors' files, by topic.
    private var sets: [String: FileSet] = [:]

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    package init(folders: FileFolders = .all) {
        self.folders = folders
        executor = WorkerExecutor(index: -1)
    }

    deinit { executor.stop() }

    package func open(
        _ name: String, _ options: FileTopicOptions, expected: [Int: FileMark]
    ) throws(ConnectorError) {
        topics[name] = try FileTopic(options, in: folders, expected: expected)
    }

    package func close(_ name: String) { topics[name] = nil }

    /// Closes the readers of a lane that has ended.
    package func close(lane: LaneID) {
        for topic in topics.values { topic.close(lane) }
    }

    /// Checks that these files can be opened. The error names the first one that cannot.
    package func check(_ paths: [String]) throws(ConnectorError) {
        for path in paths { _ = try FileStream(path: path, in: folders) }
    }

    /// How the files of a virtual topic are read. This is found once, before the first record.
    package func layouts(_ paths: [String], for schema: TableSchema) throws(ConnectorError) -> [InputLayout] {
        let options: FileOptions
        do throws(OptionError) {
            options = try FileOptions(schema)
        } catch {
            throw ConnectorError(error.description, isFinal: true)
        }
        let files = TableFiles(schema, format: ConnectorRegistry.formats.format(of: schema), in: folders)
        return try paths.map { path throws(ConnectorError) in
            try files.layout(of: path, isFollowed: options.isFollowed) ?? files.format.assumedLayout(for: schema)
        }
    }

    package func scan(_ name: String) -> FileTopicState { topics[name]?.scan() ?? FileTopicState() }

    /// Searching for files may wait for the disk, so it happens here.
    package func files(matching path: String) throws(ConnectorError) -> [String] { try folders.files(matching: path) }

    func read(
        _ partition: TopicPartition, lane: LaneID, from offset: Int64, bytesMax: Int
    ) throws(ConnectorError) -> [RecordBatch] {
        guard let topic = topics[partition.topic] else {
            throw ConnectorError("\(partition) is not open", isFinal: true)
        }
        return try topic.read(
            FileTopic.Reader(lane: lane, partition: partition.partition), from: offset, bytesMax: bytesMax)
    }

    // MARK: connectors

    /// Opens a connector's files at their recorded position.
    func openSet(
        _ schema: TableSchema, _ options: FileOptions, partitionCount: Int, recorded: [UInt8]?
    ) throws(ConnectorError) {
        let files = TableFiles(schema, format: ConnectorRegistry.formats.format(of: schema), in: folders)
        sets[schema.topic] = try FileSet(
            files, options, partitionCount: partitionCount, recorded: recorded)
    }

    func nextOfSet(_ topic: String) throws(ConnectorError) -> FileSet.Step {
        guard let set = sets[topic] else { preconditionFailure("the files of \(topic) are not open") }
        return try set.next()
    }

    func closeSet(_ topic: String) { sets[topic] = nil }
}

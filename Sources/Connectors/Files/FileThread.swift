package import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Does the blocking file reads of virtual topics (tables that read files in place) on a thread of its own, so that no
/// worker waits for the disk. It holds the ``FileIndex`` of each open topic.
package actor FileThread {
    private nonisolated let executor: WorkerExecutor
    private let folders: FileFolders
    private var topics: [String: FileIndex] = [:]

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    package init(folders: FileFolders = .all) {
        self.folders = folders
        executor = WorkerExecutor(index: -1, name: "files")
    }

    deinit { executor.stop() }

    func open(_ name: String, _ opening: TopicOpening, of files: TableFiles) throws(ConnectorError) {
        topics[name] = try FileIndex(opening, of: files)
    }

    func close(_ name: String) { topics[name] = nil }

    /// Closes the readers of a dataflow that has ended.
    func close(dataflow: DataflowID) {
        for topic in topics.values { topic.close(dataflow) }
    }

    /// Checks that these files can be opened. The error names the first one that cannot.
    package func check(_ paths: [String]) throws(ConnectorError) {
        for path in paths { _ = try FileStream(path: path, in: folders) }
    }

    /// How the files of a virtual topic are read. This is found once, before the first record.
    func layouts(_ paths: [String], of files: TableFiles, isFollowed: Bool) throws(ConnectorError) -> [InputLayout] {
        try paths.map { path throws(ConnectorError) in
            try files.layout(of: path, isFollowed: isFollowed) ?? files.format.assumedLayout(for: files.schema)
        }
    }

    func scan(_ name: String) -> FileIndex.State { topics[name]?.scan() ?? FileIndex.State() }

    /// Counts records until what was read before has been found again, or a file turns out to differ.
    func verify(_ name: String, _ expected: [FileFingerprint]) async -> FileIndex.State {
        topics[name]?.expect(expected)
        while true {
            let state = scan(name)
            let isBehind = zip(state.marks, expected).contains { $0.records < $1.records }
            guard isBehind, state.failure == nil, !state.isComplete else { return state }
            // Other topics and tables read on this thread, too.
            await Task.yield()
        }
    }

    /// Searching for files may wait for the disk, so it happens here.
    package func files(matching path: String) throws(ConnectorError) -> [String] { try folders.files(matching: path) }

    func read(
        _ name: String, partition: Int, dataflow: DataflowID, from offset: Int64, bytesMax: Int
    ) throws(ConnectorError) -> [RecordBatch] {
        guard let topic = topics[name] else { throw ConnectorError("\(name)/\(partition) is not open", isFinal: true) }
        return try topic.read(
            FileIndex.Reader(dataflow: dataflow, partition: partition), from: offset, bytesMax: bytesMax)
    }
}

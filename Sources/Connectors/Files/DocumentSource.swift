internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The file source for `mode = 'document'`. It keeps a table with a key equal to files that are replaced as a whole,
/// such as a nightly export. After a change it reads the files again, and then removes the rows that did not come
/// again.
///
/// Its position is the number of files, and a hash of their listing and of how the table reads them.
struct DocumentSource: SplitSource {
    private let table: FedTable
    private let files: TableFiles
    private let options: FileOptions
    private let settleTime: Duration

    private static let split: String = "documents"
    /// Files of up to this size go into the log in one append, so that no query sees only a part of them.
    private static let appendBytes: Int = 16 << 20
    private static let poll: Duration = .milliseconds(100)

    init(_ table: FedTable, in folders: FileFolders) throws(OptionError) {
        (self.table, options) = (table, try FileOptions(table.schema))
        files = TableFiles(table.schema, format: table.context.format, in: folders)
        settleTime = try table.context.options.interval("settle_time") ?? .zero
    }

    @Sendable static func check(_ table: TableSchema) throws(OptionProblem) {
        guard table.options["mode"] == "document" else {
            guard table.options["settle_time"] != nil else { return }
            throw OptionProblem("option \"settle_time\" needs mode = 'document'", option: "settle_time")
        }
        guard !table.primaryKey.isEmpty else {
            throw OptionProblem("mode = 'document' needs a primary key, by which rows are replaced", option: "mode")
        }
        guard table.options["storage"] != "virtual" else {
            throw OptionProblem("mode = 'document' needs storage = 'stored', which keeps former texts", option: "mode")
        }
    }

    private func position(_ found: ArraySlice<FoundFile>) -> [UInt8] {
        let listing: String = found.map { "\($0.id.inode) \($0.size) \($0.time) \($0.path)\n" }.joined()
        let reading: [String] =
            table.schema.columns.map(\.name) + table.schema.options.map { "\($0.key)=\($0.value)" }.sorted()
        let all: String = listing + reading.joined(separator: "\n")
        return Array("\(found.count) \(Origin(name: all).id)".utf8)
    }

    private func list() throws(ConnectorError) -> [FoundFile] {
        try files.folders.files(matching: options.path).compactMap { FoundFile($0) }
    }

    func run(_ task: SourceTask) async throws(ConnectorError) {
        guard table.schema.rules.readsMarkers else {
            throw ConnectorError(
                "the table is too old for mode = 'document': create it with another topic", isFinal: true)
        }
        var (found, since): ([FoundFile], ContinuousClock.Instant) = (try list(), .now)
        // When the first change was seen that the table does not have. nil if it has all.
        var behindSince: ContinuousClock.Instant? = since
        while true {
            if behindSince != nil, !options.isFollowed || .now - since >= settleTime, try await read(found, task) {
                guard options.isFollowed else { return }
                behindSince = nil
                task.report(SourceLag(records: 0, microseconds: 0))
            }
            try await ConnectorError.sleep(for: Self.poll)
            let now: [FoundFile] = try list()
            guard now != found else { continue }
            (found, since, behindSince) = (now, .now, behindSince ?? .now)
            task.report(SourceLag(microseconds: behindSince.map { Int64((.now - $0) / .microseconds(1)) }))
        }
    }

    private func open(_ file: FoundFile) throws(ConnectorError) -> FileCursor {
        let (text, isWhole) = try FileSniffer.beginning(of: file.path, in: files.folders, .bytes)
        guard isWhole, text.isEmpty || files.format.description.isText && text.allSatisfy({ $0 <= 0x20 }) else {
            return try files.cursor(file.path)
        }
        throw ConnectorError(
            "\"\(file.path)\" is empty, so the rows stay. For no rows, write only a header or []", isFinal: true)
    }

    /// Appends the files' records, and removes the rows that they no longer have. Returns false if the files have
    /// changed meanwhile.
    private func read(_ found: [FoundFile], _ task: SourceTask) async throws(ConnectorError) -> Bool {
        // A disk that is not mounted, or an export that has failed, must not empty the table.
        if let obstacle: String = found.isEmpty
            ? "no file matches \"\(options.path)\"" : FilePattern.obstacle(to: options.path)
        {
            throw ConnectorError("\(obstacle), so the rows stay", isMissing: true)
        }
        let stored: [UInt8] = try await task.positions()[Self.split] ?? []
        let count: Int = Int(String(decoding: stored.prefix { $0 != 0x20 }, as: UTF8.self)) ?? 0
        // If files were only added after the known files, just the new files are read, and no rows are removed.
        let kept: Int = position(found.prefix(count)) == stored ? count : 0
        guard kept < found.count else { return true }
        let ends: [Int64] = try await task.ends(of: table)
        let placement: KeyPlacement = KeyPlacement(table.schema, partitionCount: table.partitionCount)
        var batch: TaskBatch = TaskBatch()
        for file in found[kept...] {
            var (cursor, hasKey): (FileCursor?, Bool) = (nil, false)
            while cursor?.isAtEnd != true || cursor?.hasRest == true {
                guard !Task.isCancelled else { throw .cancelled }
                do throws(ConnectorError) {
                    if cursor == nil { cursor = try open(file) }
                    let records: RecordSet = try cursor?.next() ?? RecordSet()
                    hasKey = hasKey || placement.hashes(of: records).contains { $0 != 0 }
                    guard hasKey || records.count == 0 else {
                        throw ConnectorError(
                            "\"\(file.path)\" has no record with the table's key, so the rows stay", isFinal: true)
                    }
                    batch.add(records, to: table)
                } catch {
                    guard try list() == found else { return false }
                    // The error is not final, because the file's next version may be readable.
                    throw options.isFollowed ? ConnectorError(error.message, isMissing: true) : error
                }
                guard batch.bytes >= Self.appendBytes else { continue }
                guard FoundFile(file.path) == file else { return false }
                batch.set(Self.split, to: nil)
                try await task.append(exchange(&batch, with: TaskBatch()))
            }
            for note in cursor?.notes ?? [] { task.note("\(file.path): \(note)") }
        }
        guard try list().starts(with: found) else { return false }
        if kept == 0 { batch.sweep(table, below: ends) }
        batch.set(Self.split, to: position(found[...]))
        try await task.append(batch)
        return true
    }
}

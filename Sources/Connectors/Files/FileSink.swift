internal import Log
internal import Actors
internal import Dataflow
internal import Glibc
internal import Reading

/// Writes each batch of a sink's changes to a file of its own, exactly once.
///
/// A batch is first written to a hidden file and synced. Then Dataprism's log records the batch, and the file gets its
/// name. So for each recorded batch, either the hidden or the finished file exists, unless somebody has taken the
/// finished file away. A file's name has the number of the last *epoch* (step of the pipeline) that it covers:
/// `<sink>-000000000042.ndjson`. If the sink runs as several parallel tasks, each writes a file of its own, whose name
/// ends with the task's number: `<sink>-000000000042-1.ndjson`.
actor FileSink: SinkTarget {
    private let sink: SinkDefinition
    private let folder: String
    private let format: any RecordFormat
    private let folders: FileFolders
    private nonisolated let executor = WorkerExecutor(index: -1, name: "file sink")
    /// The sink's name in the form used in file names.
    private let name: String
    private var mayHaveLeftovers = true

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    /// How many rows are held in memory as text at once.
    private static let sliceRowsMax = 65_536

    init(_ sink: SinkDefinition, _ context: SinkContext, _ folders: FileFolders) throws(OptionError) {
        self.sink = sink
        self.folders = folders
        folder = try context.options.required("path")
        format = context.format
        name = Self.escaped(sink.name)
    }

    deinit { executor.stop() }

    // MARK: Names

    /// Keeps letters, digits, `_` and `-`. Other bytes become `%` and two digits.
    static func escaped(_ name: String) -> String {
        PercentEncoding.encode(name, keeping: "_-")
    }

    private func path(of record: SinkRecord) -> String {
        let number = "\(record.to.epoch)"
        let zeros = String(repeating: "0", count: max(0, 12 - number.utf8.count))
        let ending: String = format.description.output?.ending ?? ""
        return "\(folder)/\(name)-\(zeros)\(number)\(record.repairName ?? task)\(ending)"
    }

    /// Different writers use different names. So a writer that was wrongly thought dead does no harm.
    private func hiddenPath(of record: SinkRecord) -> String {
        "\(hiddenStart)\(record.to.epoch)\(task).\(record.writer).part"
    }

    private var task: String { sink.task.map { "-\($0)" } ?? "" }

    private var hiddenStart: String { "\(folder)/.\(name).\(sink.id)." }
    /// This file marks the folder that the sink writes to, on any machine.
    private var markPath: String { hiddenStart + "sink" }

    // MARK: Steps

    func open(_ last: SinkRecord?) throws(ConnectorError) -> Bool {
        try folders.check(folder)
        var status = stat()
        guard stat(folder, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else {
            throw ConnectorError("the folder \"\(folder)\" does not exist; create it")
        }
        if let last {
            try publish(last)
        } else if sink.task == nil {
            let descriptor = Glibc.open(markPath, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o644)
            guard descriptor >= 0 else { throw failure("create", markPath) }
            close(descriptor)
            try syncFolder()
        }
        mayHaveLeftovers = true
        return true
    }

    func prepare(_ batch: SinkBatch) throws(ConnectorError) -> String? {
        try checkFolder()
        if mayHaveLeftovers { removeLeftovers(before: batch.record) }
        let path = path(of: batch.record)
        guard access(path, F_OK) != 0 else {
            throw ConnectorError("\"\(path)\" exists already, so another sink writes to this folder, too")
        }
        let hidden = hiddenPath(of: batch.record)
        let output = try DurableFile(hidden, .truncating(mode: 0o644), failure: Self.error(for:))
        do throws(ConnectorError) {
            let text = SinkText(batch, of: sink, format, rowsMax: Self.sliceRowsMax)
            var file: SinkFile = text.file()
            for slice in 0..<text.sliceCount { try output.write(file.add(text.rows(ofSlice: slice))[...]) }
            try output.write(file.finish()[...])
            try output.sync()
            try syncFolder()
            return nil
        } catch {
            // Otherwise, the unfinished file would keep a full disk full.
            unlink(hidden)
            throw error
        }
    }

    func publish(_ batch: SinkBatch) throws(ConnectorError) { try publish(batch.record) }

    /// Renames the hidden file to its final name, unless that has happened already.
    private func publish(_ record: SinkRecord) throws(ConnectorError) {
        let hidden = hiddenPath(of: record)
        if rename(hidden, path(of: record)) != 0, errno != ENOENT { throw failure("rename", hidden) }
        // A missing hidden file proves that it was renamed only if this is still the same folder.
        try checkFolder()
        try syncFolder()
    }

    /// Throws if the folder lacks the sink's marker file, as it does when it was unmounted or replaced.
    private func checkFolder() throws(ConnectorError) {
        guard access(markPath, F_OK) != 0 else { return }
        throw ConnectorError(
            "\"\(folder)\" is not the folder that the sink wrote to before, because \(markPath) is missing. "
                + "Mount that folder on this machine, or create that file to continue in this folder")
    }

    // MARK: Files

    private func syncFolder() throws(ConnectorError) {
        try DurableFile.syncFolder(folder, failure: Self.error(for:))
    }

    private static func error(for failure: FileFailure) -> ConnectorError {
        let verb: String =
            switch failure.step {
            case .open: "create"
            case .write: "write"
            case .sync, .syncFolder: "sync"
            case .rename: "rename"
            case .openFolder: "open"
            }
        return ConnectorError("cannot \(verb) \"\(failure.path)\": \(failure.reason)")
    }

    /// Removes files that earlier writers prepared but the log did not record. The files of later writers stay, because
    /// this writer may have been replaced while it stood still. So do the files that other tasks have prepared for this
    /// batch.
    private func removeLeftovers(before record: SinkRecord) {
        for path in FilePattern.files(matching: hiddenStart + "*.part") {
            let number = path.split(separator: ".").dropLast().last.flatMap { Int64($0) }
            let isOfBatch: Bool = number == record.writer && path.hasPrefix("\(hiddenStart)\(record.to.epoch)-")
            if let number, number <= record.writer, !isOfBatch { unlink(path) }
        }
        mayHaveLeftovers = false
    }

    private func failure(_ step: String, _ path: String) -> ConnectorError {
        ConnectorError("cannot \(step) \"\(path)\": \(String(cString: strerror(errno)))")
    }
}

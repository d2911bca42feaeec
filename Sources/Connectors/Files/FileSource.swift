internal import Actors
internal import Dataflow
internal import Log

/// The source that copies the records of files into Dataprism's log. It reads the files once, or keeps *following* them
/// for new data and new files. A ``FileSet`` finds and reads the files. This type groups their records into large
/// appends, each together with the *position* that says how far the files were read.
struct FileSource: DividedSource {
    private let options: FileOptions
    private let files: TableFiles

    /// How many bytes one batch in the log has.
    private static let bytesPerChunk = 2 << 20
    /// How many batches of all files one append has, unless there are more files. Each append becomes an epoch, whose
    /// cost depends on the keys that it changes. So larger appends cost less per record.
    private static let chunksPerAppend = 8
    /// How often followed files are checked.
    private static let poll: Duration = .milliseconds(100)

    /// The label (*identity*) of a position that was appended together with the marks that end all partitions.
    private static let endedIdentity: [UInt8] = Array("ended".utf8)

    init(_ files: TableFiles, _ options: FileOptions) { (self.files, self.options) = (files, options) }

    /// Files that are read once are listed once, for all tasks.
    func start(from position: WholePosition?, partitionCount: Int) throws(ConnectorError) -> WholePosition? {
        guard position == nil, !options.isFollowed else { return nil }
        return WholePosition(try FileSet(files, options, partitionCount: partitionCount, recorded: nil).listed())
    }

    /// Merges the positions of the tasks that have read the files in parallel into one position.
    func joined(_ positions: [WholePosition?], partitionCount: Int) throws(ConnectorError) -> WholePosition {
        var all: [FilePosition] = []
        for (index, position) in positions.enumerated() {
            let share: TaskShare = TaskShare(index: index, count: positions.count)
            let known: [FilePosition] = try FilePosition.decode(position?.bytes)
            if options.isFollowed { all += FilePosition.followed(known, by: share, partitionCount: partitionCount) }
            guard !options.isFollowed else { continue }
            // After a change of the path, tasks may know different files.
            let places: [String: Int] = Dictionary(zip(all.map(\.path), 0...)) { $1 }
            for file in known {
                if let place: Int = places[file.path] {
                    if share.has(file.partition) { all[place] = file }
                } else {
                    all.append(file)
                }
            }
        }
        return WholePosition(try FilePosition.encode(all, rules: files.schema.rules))
    }

    /// Records on their way to the log, in batches of about this size.
    private struct Batches {
        private var parts: [(partition: Int, sets: [RecordSet], bytes: Int)] = []
        /// The index of each partition's last batch.
        private var last: [Int: Int] = [:]

        mutating func add(_ records: RecordSet, to partition: Int) {
            guard let index = last[partition], parts[index].bytes + records.bytes.count <= bytesPerChunk else {
                last[partition] = parts.count
                return parts.append((partition, [records], records.bytes.count))
            }
            parts[index].sets.append(records)
            parts[index].bytes += records.bytes.count
        }

        /// Removes all records and returns them.
        mutating func take() -> [(partition: Int, records: RecordSet)] {
            defer { self = Batches() }
            return parts.map { ($0.partition, RecordSet(joining: $0.sets)) }
        }
    }

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        let schema: TableSchema = files.schema
        let placement = schema.primaryKey.isEmpty ? nil : KeyPlacement(schema, partitionCount: writer.partitionCount)
        // A failed try may have left open files at any position, so they are opened again.
        let set: FileSet = try FileSet(
            files, options, partitionCount: writer.partitionCount, recorded: await writer.position, share: writer.share)
        // The time at which the source was last at the end of all files.
        var caughtUp: ContinuousClock.Instant = .now
        // The first append is small, so that the first rows appear soon.
        var rounds = 1
        // A start that finds nothing new appends nothing.
        var appended: [UInt8]?
        while !Task.isCancelled {
            var batches = Batches()
            var last = FileSet.Step()
            var count = 0
            var marks: [(partition: Int, records: RecordSet)] = []
            for _ in 0..<rounds {
                let step = try set.next()
                for note in step.notes { writer.note(note) }
                marks += step.marks
                if !step.position.isEmpty { last.position = step.position }
                guard !step.records.isEmpty else { break }
                for (partition, records) in step.records {
                    guard let placement else {
                        batches.add(records, to: partition)
                        continue
                    }
                    // If the table has a key, the key decides each record's partition.
                    let placed = placement.place(records, from: count)
                    count += records.count
                    for (partition, set) in zip(placed.partitions, placed.sets) { batches.add(set, to: partition) }
                }
                last = step
            }
            let list: [(partition: Int, records: RecordSet)] = batches.take()
            let identity: [UInt8]? = set.hasEnded && schema.eventTime != nil ? Self.endedIdentity : nil
            if !list.isEmpty {
                try await writer.append(list, marks: marks, position: last.position, identity: identity)
                appended = last.position
                writer.report(SourceLag(microseconds: Int64((.now - caughtUp) / .microseconds(1))))
                rounds = min(2 * rounds, max(1, Self.chunksPerAppend / last.records.count))
                continue
            }
            if !last.position.isEmpty { appended = last.position }
            // Files without records must end too, and so must those whose last records came before a crash.
            if appended == nil, identity != nil, await writer.identity != identity { appended = try set.listed() }
            if let appended, !marks.isEmpty || !last.position.isEmpty {
                try await writer.append([], marks: marks, position: appended, identity: identity)
            }
            (rounds, caughtUp) = (1, .now)
            writer.report(SourceLag(records: 0, microseconds: 0))
            guard options.isFollowed else { break }
            do {
                try await Task.sleep(for: Self.poll)
            } catch {
                break
            }
        }
    }
}

internal import Actors
internal import Dataflow
internal import Log

/// Appends the records of files to a stored topic, either once or also new data and new files (``FileSet``).
struct FileSource: ConnectorSource {
    private let options: FileOptions
    private let files: TableFiles
    private let thread: FileThread

    /// How many bytes one batch in the log has.
    private static let bytesPerPiece = 2 << 20
    /// How many batches of all files one append has, unless there are more files. Each append becomes an epoch, whose
    /// cost depends on the keys that it changes. So larger appends cost less per record.
    private static let piecesPerAppend = 8
    /// How often followed files are checked.
    private static let poll: Duration = .milliseconds(100)

    init(_ files: TableFiles, _ options: FileOptions, _ thread: FileThread) {
        (self.files, self.options, self.thread) = (files, options, thread)
    }

    /// Records on their way to the log, in batches of about this size.
    private struct Batches {
        private var parts: [(partition: Int, sets: [RecordSet], bytes: Int)] = []
        /// The index of each partition's last batch.
        private var last: [Int: Int] = [:]

        mutating func add(_ records: RecordSet, to partition: Int) {
            guard let index = last[partition], parts[index].bytes + records.bytes.count <= bytesPerPiece else {
                last[partition] = parts.count
                return parts.append((partition, [records], records.bytes.count))
            }
            parts[index].sets.append(records)
            parts[index].bytes += records.bytes.count
        }

        /// Leaves none.
        mutating func take() -> [(partition: Int, records: RecordSet)] {
            defer { self = Batches() }
            return parts.map { ($0.partition, RecordSet(joining: $0.sets)) }
        }
    }

    func run(_ writer: ConnectorWriter) async throws(ConnectorError) {
        let (schema, topic) = (files.schema, files.schema.topic)
        let placement = schema.primaryKey.isEmpty ? nil : KeyPlacement(schema, partitionCount: writer.partitionCount)
        // A failed try may have left open files at any position, so they are opened again.
        try await thread.openSet(
            files, options, partitionCount: writer.partitionCount, recorded: await writer.position)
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
                let step = try await thread.nextOfSet(topic)
                for note in step.notes { writer.note(note) }
                marks += step.marks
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
            if !list.isEmpty {
                try await writer.append(list, marks: marks, position: last.position)
                appended = last.position
                rounds = min(2 * rounds, max(1, Self.piecesPerAppend / last.records.count))
                continue
            }
            if let appended, !marks.isEmpty { try await writer.append([], marks: marks, position: appended) }
            rounds = 1
            guard options.isFollowed else { break }
            do {
                try await Task.sleep(for: Self.poll)
            } catch {
                break
            }
        }
        await thread.closeSet(topic)
    }
}

internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Lets a table with `storage = 'virtual'` read growing files in place, without copying them into the log. To the rest
/// of Dataprism the files look like a topic: each file is a partition, and a record's number in its file is its offset.
///
/// The pipeline advances in steps (*epochs*), and the last offset of a step must be known before the step is read. So
/// the index runs ahead of the readers and counts records. Every few megabytes it keeps a *mark* (a byte offset, a
/// record count and a hash) from which readers can start. After a restart, everything that was read before is compared
/// with its recorded mark. ``FileThread`` owns the indexes. Use an index from one thread only.
final class FileIndex {
    private let opening: TopicOpening
    private let files: TableFiles
    private let isFollowed: Bool
    private var partitions: [Partition]
    /// The position of each reader.
    private var readers: [Reader: FileCursor] = [:]

    struct Reader: Hashable {
        var dataflow: DataflowID
        var partition: Int
    }

    /// How far the index has read the files.
    struct State {
        /// The marks of the records that were counted in each partition.
        var marks: [FileFingerprint] = []
        /// Whether there is nothing more to count at the moment.
        var isComplete = true
        /// Why a file is no longer read.
        var failure: String?

        var ends: [Int64] { marks.map(\.records) }
    }

    private struct Partition {
        var index: FileCursor
        var marks: [FileFingerprint] = [FileFingerprint()]
        /// The mark recorded before a restart. The index must reach it with the same hash.
        var expected: FileFingerprint?
        var failure: String?
        /// Whether the end of a file that is not followed was found.
        var isDone = false
    }

    /// How many bytes of one file the index reads at once. This takes a few milliseconds.
    private static let scanBytes = 32 << 20
    /// The distance between two marks, in bytes.
    private static let markBytes: Int64 = 4 << 20

    init(_ opening: TopicOpening, of files: TableFiles) throws(ConnectorError) {
        self.opening = opening
        self.files = files
        isFollowed = files.schema.followsFiles
        partitions = []
        for number in opening.partitions.indices {
            partitions.append(Partition(index: try cursor(number, hashing: hashing)))
        }
    }

    /// The kind of hash. It follows the table's *reading rules*, the versioned behaviour that a table keeps from its
    /// creation, because nodes that lack the newer rules also lack XXH3: see docs/decisions/0079-hashes-of-files.md.
    private var hashing: FileFingerprint.Hashing { files.schema.rules.hashesFilesWithXXH3 ? .xxh3 : .folded }

    private func cursor(
        _ number: Int, hashing: FileFingerprint.Hashing?, from mark: FileFingerprint = FileFingerprint()
    )
        throws(ConnectorError)
        -> FileCursor
    {
        let layout = opening.layouts?[number] ?? files.firstLayout ?? files.format.assumedLayout(for: files.schema)
        return try FileCursor(
            path: opening.partitions[number], of: files, layout, isFollowed: isFollowed, hashing: hashing,
            from: mark)
    }

    /// Sets how far the files were read before a restart. Call it before the first scan.
    func expect(_ marks: [FileFingerprint]) {
        for (number, mark) in zip(partitions.indices, marks) where mark.records > 0 {
            partitions[number].expected = mark
        }
    }

    /// Counts more records of every file.
    func scan() -> State {
        var state = State()
        for number in partitions.indices {
            if partitions[number].failure == nil && !partitions[number].isDone {
                do throws(ConnectorError) {
                    try scan(number)
                } catch {
                    partitions[number].failure = error.message
                }
            }
            let partition = partitions[number]
            // Records up to the recorded mark count only once the file has proved to be the same.
            let isChecked = partition.expected == nil
            state.marks.append(isChecked ? partition.index.mark : FileFingerprint())
            if let failure = partition.failure { state.failure = failure }
            if partition.failure == nil && (!partition.index.isAtEnd || !isChecked) { state.isComplete = false }
        }
        return state
    }

    private func scan(_ number: Int) throws(ConnectorError) {
        var records = Int64.max
        if let expected = partitions[number].expected {
            records = expected.records - partitions[number].index.mark.records
        }
        let index = partitions[number].index
        if isFollowed { try index.checkUnchanged() }
        var left = Self.scanBytes
        while left > 0 && records > 0 {
            let before = index.mark
            _ = try index.read(
                bytesMax: Int(Self.markBytes), recordsMax: min(records, .max - before.records), collecting: false)
            let taken = index.mark.bytes - before.bytes
            if taken == 0 { break }
            left -= Int(taken)
            if records != .max { records -= index.mark.records - before.records }
            partitions[number].marks.append(index.mark)
        }
        guard let expected = partitions[number].expected else {
            partitions[number].isDone = index.isAtEnd && !isFollowed
            return
        }
        if index.mark.records == expected.records {
            guard try index.pass(to: expected) == .same else {
                // A table with other rules may have recorded the mark.
                if index.hashing == hashing {
                    let other: FileCursor = try cursor(number, hashing: hashing == .xxh3 ? .folded : .xxh3)
                    return partitions[number] = Partition(index: other, expected: expected)
                }
                throw ConnectorError(
                    "\"\(opening.partitions[number])\" has changed: its first \(expected.records) records differ from those read before",
                    isFinal: true)
            }
            partitions[number].expected = nil
        } else if index.isAtEnd {
            throw ConnectorError(
                "\"\(opening.partitions[number])\" has \(index.mark.records) records, but \(expected.records) were read before",
                isFinal: true)
        }
    }

    /// The records from `offset` on, about `bytesMax` bytes.
    func read(_ reader: Reader, from offset: Int64, bytesMax: Int) throws(ConnectorError) -> [RecordBatch] {
        let cursor: FileCursor
        if let existing = readers[reader], existing.mark.records <= offset {
            cursor = existing
        } else {
            let isSeekable = partitions[reader.partition].index.isSeekable
            let mark = isSeekable ? partitions[reader.partition].marks.last { $0.records <= offset } : nil
            cursor = try self.cursor(reader.partition, hashing: nil, from: mark ?? FileFingerprint())
            readers[reader] = cursor
        }
        while cursor.mark.records < offset {
            let before = cursor.mark.records
            _ = try cursor.read(bytesMax: 1 << 20, recordsMax: offset - before, collecting: false)
            if cursor.mark.records == before {
                throw ConnectorError(
                    "\"\(opening.partitions[reader.partition])\" ends before record \(offset)", isFinal: true)
            }
        }
        let records = try cursor.read(bytesMax: bytesMax, recordsMax: .max - offset, collecting: true)
        guard records.count > 0 else {
            throw ConnectorError(
                "\"\(opening.partitions[reader.partition])\" ends before record \(offset)", isFinal: true)
        }
        return [RecordBatch(firstOffset: offset, appendTime: opening.created, records: records)]
    }

    func close(_ dataflow: DataflowID) {
        readers = readers.filter { $0.key.dataflow != dataflow }
    }
}

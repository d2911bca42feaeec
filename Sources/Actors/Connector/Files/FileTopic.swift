internal import Glibc
package import Dataflow
internal import Log
package import Reading

/// How the files of a virtual file topic are read.
package struct FileTopicOptions: Hashable, Sendable, Codable {
    /// The files. Each is one partition, in this order.
    package var files: [String]
    package var isCSV: Bool
    package var hasHeader: Bool
    package var isFollowed: Bool
    /// The append time of every record, in microseconds since 1970: when the table was created.
    package var appendTime: Int64
    /// The layout of each file. nil for tables with the first reading rules.
    package var layouts: [InputLayout]?
    package var encoding: String?
    /// The table that reads them. Older builds do not send it.
    package var schema: TableSchema?

    package init(files: [String], isCSV: Bool, hasHeader: Bool, isFollowed: Bool, appendTime: Int64) {
        self.files = files
        self.isCSV = isCSV
        self.hasHeader = hasHeader
        self.isFollowed = isFollowed
        self.appendTime = appendTime
    }

    static func isWild(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "*") || byte == UInt8(ascii: "?") }

    static func isPattern(_ path: String) -> Bool { path.utf8.contains(where: isWild) }

    /// The files that a path stands for, sorted: the path itself, or the matching files if its last part has `*` or
    /// `?`.
    package static func files(matching path: String) -> [String] {
        guard isPattern(path) else { return [path] }
        var found = glob_t()
        defer { globfree(&found) }
        guard glob(path, 0, nil, &found) == 0, let names = found.gl_pathv else { return [] }
        return (0..<Int(found.gl_pathc)).compactMap { names[$0].map { String(cString: $0) } }.sorted()
    }
}

/// The records of files that only grow, as partitions of a topic. A record's number is its offset.
///
/// An index runs ahead of the readers and counts records, so that an epoch's end is known before it is read. Every few
/// megabytes it keeps a mark from which readers can start. After a restart, everything that was read before is compared
/// with its recorded mark. Use it from one thread.
final class FileTopic {
    private let options: FileTopicOptions
    private let folders: FileFolders
    private var partitions: [Partition]
    /// The position of each reader.
    private var readers: [Reader: FileCursor] = [:]

    struct Reader: Hashable {
        var lane: LaneID
        var partition: Int
    }

    private struct Partition {
        var index: FileCursor
        var marks: [FileMark] = [FileMark()]
        /// The mark recorded before a restart. The index must reach it with the same hash.
        var expected: FileMark?
        var failure: String?
        /// Whether the end of a file that is not followed was found.
        var isDone = false
    }

    /// How many bytes of one file the index reads at once. This takes a few milliseconds.
    private static let scanBytes = 32 << 20
    /// How many bytes are between two marks.
    private static let markBytes: Int64 = 4 << 20

    init(_ options: FileTopicOptions, in folders: FileFolders, expected: [Int: FileMark]) throws(ConnectorError) {
        self.options = options
        self.folders = folders
        partitions = []
        for number in options.files.indices {
            partitions.append(
                Partition(index: try Self.cursor(number, folders, options, isHashing: true), expected: expected[number])
            )
        }
    }

    private static func cursor(
        _ number: Int, _ folders: FileFolders, _ options: FileTopicOptions, isHashing: Bool,
        from mark: FileMark = FileMark()
    ) throws(ConnectorError) -> FileCursor {
        var schema =
            options.schema
            ?? TableSchema(
                name: "", topic: "", columns: [], format: options.isCSV ? .csv : .json, connector: "file",
                rules: options.layouts == nil ? ReadingRules.first : ReadingRules.lenient)
        schema.options["encoding"] = options.encoding
        return try FileCursor(
            path: options.files[number],
            of: TableFiles(schema, format: ConnectorRegistry.formats.format(of: schema), in: folders),
            options.layouts?[number] ?? schema.logForm.firstLayout(hasHeader: options.hasHeader),
            isFollowed: options.isFollowed, isHashing: isHashing, from: mark)
    }

    /// Counts more records of every file.
    func scan() -> FileTopicState {
        var state = FileTopicState()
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
            state.ends.append(isChecked ? partition.index.mark.records : 0)
            state.marks.append(isChecked ? partition.index.mark : FileMark())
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
        if options.isFollowed { try index.checkUnchanged() }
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
            partitions[number].isDone = index.isAtEnd && !options.isFollowed
            return
        }
        if index.mark.records == expected.records {
            guard index.mark.hash == expected.hash else {
                throw ConnectorError(
                    "\"\(options.files[number])\" has changed: its first \(expected.records) records differ from those read before",
                    isFinal: true)
            }
            partitions[number].expected = nil
        } else if index.isAtEnd {
            throw ConnectorError(
                "\"\(options.files[number])\" has \(index.mark.records) records, but \(expected.records) were read before",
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
            cursor = try Self.cursor(reader.partition, folders, options, isHashing: false, from: mark ?? FileMark())
            readers[reader] = cursor
        }
        while cursor.mark.records < offset {
            let before = cursor.mark.records
            _ = try cursor.read(bytesMax: 1 << 20, recordsMax: offset - before, collecting: false)
            if cursor.mark.records == before {
                throw ConnectorError(
                    "\"\(options.files[reader.partition])\" ends before record \(offset)", isFinal: true)
            }
        }
        let records = try cursor.read(bytesMax: bytesMax, recordsMax: .max - offset, collecting: true)
        guard records.count > 0 else {
            throw ConnectorError("\"\(options.files[reader.partition])\" ends before record \(offset)", isFinal: true)
        }
        return [RecordBatch(firstOffset: offset, appendTime: options.appendTime, records: records)]
    }

    func close(_ lane: LaneID) {
        readers = readers.filter { $0.key.lane != lane }
    }
}

/// How far the index of a file topic has got.
package struct FileTopicState: Hashable, Sendable, Codable {
    /// How many records were counted in each partition.
    package var ends: [Int64] = []
    /// The marks of these records, to be recorded.
    package var marks: [FileMark] = []
    /// Whether there is nothing more to count at the moment.
    package var isComplete = true
    /// Why a file is no longer read.
    package var failure: String?

    package init() {}
}

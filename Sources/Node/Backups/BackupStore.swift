internal import Actors
internal import Commands
internal import Foundation
internal import Log

// How `dataprism backup` stores its backups. A backup consists of the log, which has all records, and the snapshots,
// which have the saved state of the views. A `Backup` is the manifest that lists the files of one backup. A
// `BackupStore` reads, writes and prunes all backups of one log in a folder or a bucket.

/// One backup: the files that make a log and its snapshots at one moment. This is a stored format.
struct Backup: Codable {
    /// A file with a ``LogChunk``.
    struct Chunk: Codable {
        /// The part of the log that the chunk holds. It is nil for the log's head, and for records from Kafka.
        var span: LogSpan?
        var hash: String
        var bytes: Int

        var file: String { hash + ".records" }
    }

    /// The version of the format. It is 2 if the backup has ``topics``, whose files an earlier version of Dataprism
    /// would delete.
    var format = 1
    var number: Int
    /// When the backup was made, in microseconds since 1970.
    var time: Int64
    /// The log's identity, and its last epoch.
    var log: String
    var epoch: Epoch
    /// The chunks of an embedded log, with the head first. The list is empty for a log in Kafka.
    var chunks: [Chunk] = []
    /// The sizes of the snapshots' files, by name.
    var snapshots: [String: Int]
    /// For a log in Kafka: the first bytes of its snapshot's export, and the files that follow them.
    var export: Export?

    /// For a log in Kafka: its records, by topic. nil if it has none.
    var topics: [String: Topic]?

    private enum CodingKeys: String, CodingKey {
        case format, number, time, log, epoch
        case chunks = "pieces"
        case snapshots, export, topics
    }

    struct Topic: Codable {
        /// A ``RecordBundle``.
        struct File: Codable {
            var offsets: Range<Int64>
            var chunk: Chunk

            private enum CodingKeys: String, CodingKey {
                case offsets
                case chunk = "piece"
            }
        }

        /// See ``StoredLog/identity(ofTopic:)``.
        var id: String?
        /// The end offset of each partition.
        var ends: [Int64] = []
        var files: [[File]] = []
    }

    var hasRecords: Bool { export == nil || topics != nil }

    var allChunks: [Chunk] { chunks + (topics ?? [:]).values.flatMap { $0.files.joined().map(\.chunk) } }

    struct Export: Codable {
        var head: Data
        var files: [String]
    }

    var bytes: Int { allChunks.reduce(0) { $0 + $1.bytes } + snapshots.values.reduce(0, +) }
}

/// The backups of one log, in a folder or a bucket. They share all files that are equal, and no file ever changes.
///
/// ```
/// 000001.backup     the hash of the rest, and a Backup as JSON. It is written last
/// records/          chunks of the log, named by their hashes
/// state/            files of snapshots
/// ```
struct BackupStore {
    let address: String
    let scratch = ScratchFolder()
    let records: SnapshotStore
    let state: SnapshotStore
    let top: SnapshotStore

    private static let ending = ".backup"

    init(_ address: String) throws {
        guard !address.isEmpty else { throw ConfigurationFailure("the place is empty; name a folder or a bucket") }
        self.address = address
        top = try .at(address, scratch)
        (records, state) = (try .at(address + "/records", scratch), try .at(address + "/state", scratch))
    }

    /// The numbers of the backups, in order.
    func numbers() async throws -> [Int] {
        try await top.names().filter { $0.hasSuffix(Self.ending) }.compactMap { Int($0.dropLast(Self.ending.count)) }
            .filter { (1..<Int.max).contains($0) }.sorted()
    }

    private func file(_ number: Int) -> String {
        String(repeating: "0", count: max(0, 6 - "\(number)".count)) + "\(number)\(Self.ending)"
    }

    /// The backup of this number, or the newest.
    func backup(_ number: Int?) async throws -> Backup {
        let numbers = try await numbers()
        guard let newest = numbers.last else {
            let isLog = try await top.names().contains("log.sqlite")
            throw CommandFailure(
                isLog
                    ? "\(address) is a log, not a backup. Check it with `dataprism verify --log embedded:\(address)`, or make a backup of it with `dataprism backup create`"
                    : "there is no backup in \(address); make one with: dataprism backup create \(address)")
        }
        guard numbers.contains(number ?? newest) else {
            throw CommandFailure("\(address) has no backup \(number ?? 0); `dataprism backup list` shows its backups")
        }
        return try await read(number ?? newest)
    }

    func read(_ number: Int) async throws -> Backup {
        let (name, bytes) = ("\(address)/\(file(number))", try await top.bytes(of: file(number)))
        let text = Array(bytes.dropFirst(33))
        guard Self.isWhole(bytes) else {
            throw CommandFailure("\(name) is damaged; delete it, or choose another backup with --number")
        }
        let later = CommandFailure("\(name) is of a later release; use that release")
        let backup: Backup
        do { backup = try JSONDecoder().decode(Backup.self, from: Data(text)) } catch { throw later }
        // The names become paths, so none may contain a slash.
        let names = backup.allChunks.map(\.file) + backup.snapshots.keys + (backup.export?.files ?? [])
        guard backup.format == (backup.topics == nil ? 1 : 2),
            !names.contains(where: { $0.utf8.contains(UInt8(ascii: "/")) })
        else { throw later }
        return backup
    }

    /// Whether one of the newest `count` backups has records. A damaged backup does not count.
    func hasRecords(inLast count: Int) async throws -> Bool {
        for number in try await numbers().suffix(count).reversed() {
            let bytes: [UInt8] = try await top.bytes(of: file(number))
            if Self.isWhole(bytes), try await read(number).hasRecords { return true }
        }
        return false
    }

    private static func isWhole(_ bytes: [UInt8]) -> Bool {
        bytes.starts(with: (LogChunk.hash(Array(bytes.dropFirst(33))) + "\n").utf8)
    }

    func write(_ backup: Backup) async throws {
        let text = Array(try JSONEncoder().encode(backup))
        try await top.write(Array((LogChunk.hash(text) + "\n").utf8) + text, as: file(backup.number))
    }

    func write(_ chunk: LogChunk, of span: LogSpan?) async throws -> Backup.Chunk {
        let stored = Backup.Chunk(span: span, hash: LogChunk.hash(chunk.bytes), bytes: chunk.bytes.count)
        try await records.write(chunk.bytes, as: stored.file)
        return stored
    }

    /// Reads a chunk, and throws if its file is missing or damaged.
    func read(_ stored: Backup.Chunk) async throws -> LogChunk {
        let chunk = LogChunk(bytes: stored.bytes == 0 ? [] : try await records.bytes(of: stored.file))
        do throws(LogError) {
            guard LogChunk.hash(chunk.bytes) == stored.hash else { throw LogError(.corrupt, "it is damaged") }
            if let span = stored.span { try chunk.check(span) }
        } catch {
            throw CommandFailure("\(address)/records/\(stored.file): \(error.message)")
        }
        return chunk
    }

    /// Deletes all but the newest `count` backups, and all files that the remaining backups do not need. Returns the
    /// numbers of the deleted backups.
    func keep(_ count: Int) async throws -> [Int] {
        let numbers = try await numbers()
        var needed: Set<String> = []
        for number in numbers.suffix(count) {
            let backup = try await read(number)
            needed.formUnion(backup.allChunks.map(\.file) + backup.snapshots.keys)
        }
        _ = try await top.delete(numbers.dropLast(count).map(file))
        for (store, ending) in [(records, ".records"), (state, ".state")] {
            let own = try await store.names().filter { $0.hasSuffix(ending) || $0.hasSuffix(ending + ".part") }
            _ = try await store.delete(Array(own.subtracting(needed)))
        }
        return numbers.dropLast(count)
    }
}

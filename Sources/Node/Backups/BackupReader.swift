internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Foundation
internal import Log

// The reading side of backups. `BackupReader` checks a backup and restores it. `NewLog` is the destination: the new
// log, Dataprism's store of all records, which becomes visible only once it is complete.

/// Reads one whole backup, and checks that a node would start on it. `verify --backup` only checks; a restore also
/// writes the data to a ``NewLog``.
struct BackupReader {
    struct Outcome {
        var records: Int64
        var check: StartCheck
        var findings: SnapshotFiles.Findings
    }

    let store: BackupStore
    let backup: Backup

    /// Passes on a partition's records, from the backup of a log in Kafka.
    func read(_ partition: TopicPartition, _ take: (RecordBundle) async throws -> Void) async throws {
        for file in backup.topics?[partition.topic]?.files[partition.partition] ?? [] {
            try await take(try RecordBundle(bytes: try await store.read(file.chunk).bytes))
        }
    }

    /// Checks the backup of an embedded log. With a `target`, it also restores the log into that directory.
    func read(into target: (directory: String, mark: CopyMarker)? = nil) async throws -> Outcome {
        guard let head = backup.chunks.first else { throw CommandFailure("backup \(backup.number) has no log") }
        let cut = try LogImage(head: try await store.read(head))
        let check = try StartCheck(cut.outline, connectors: .shared)
        if let span = cut.compare(backup.chunks.compactMap(\.span)).lacking.first {
            throw CommandFailure("backup \(backup.number) lacks records of \(cut.partition(of: span))")
        }
        let copy = try target.map { try NewLog(in: $0.directory) }
        var files = SnapshotFiles(in: [store.state], to: copy?.snapshots)
        while try await !files.read(check) {}
        var findings = files.findings(check)
        // Snapshots that were incomplete when the backup was made are not part of the backup.
        findings.damages += backup.snapshots.keys.sorted().filter { name in
            files.whole[name] == nil && findings.damages.isEmpty
        }.prefix(1).map { "\(store.address)/state/\($0) is missing" }
        if let failure = findings.failure {
            throw CommandFailure("no node would start on backup \(backup.number): \(failure)")
        }
        for stored in backup.chunks.dropFirst() {
            let chunk = try await store.read(stored)
            try copy?.log.add(chunk)
        }
        if let copy, let target { try await copy.publish(cut, target.mark) }
        return Outcome(records: cut.records, check: check, findings: findings)
    }
}

/// An embedded (SQLite) log and its snapshots while they are being created, from a backup or from a snapshot alone.
/// Unless ``publish(_:_:)`` is called, the log's folder is left empty.
final class NewLog {
    let log: LogCopy
    let snapshots: SnapshotStore
    private var isPublished = false

    init(in directory: String) throws {
        log = try LogCopy(in: directory)
        snapshots = SnapshotStore(folder: "\(directory)/\(NodeSettings.snapshotsName)")
    }

    deinit {
        guard !isPublished, FileManager.default.fileExists(atPath: snapshots.folder) else { return }
        do {
            try FileManager.default.removeItem(atPath: snapshots.folder)
        } catch {
            complain("warning: \(snapshots.folder) was not deleted: \(error.localizedDescription)")
        }
    }

    /// Calls `body` to create an embedded log in a directory. If the new log is to be in Kafka, that directory is
    /// temporary, and its log is then copied to Kafka.
    static func make<Value>(_ settings: NodeSettings, as kind: CopyMarker.Kind, _ body: (String) async throws -> Value)
        async throws -> Value
    {
        if let directory: String = settings.log.directory { return try await body(directory) }
        guard kind != .drill else {
            throw ConfigurationFailure("log: a test restore goes to a folder; name one with --data, and no --log")
        }
        let transfer = try LogTransfer(to: settings)
        let scratch = ScratchFolder()
        defer { withExtendedLifetime(scratch) {} }
        let value: Value = try await body(scratch.path)
        try await transfer.run(kind, from: .embedded(directory: scratch.path))
        return value
    }

    func publish(_ cut: LogImage, _ mark: CopyMarker) async throws {
        try await mark.write(in: log.directory)
        try log.publish(cut)
        isPublished = true
    }
}

internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Foundation
internal import Log
internal import Logging

/// Does the work of `dataprism backup create`: it copies a log (all records) and its snapshots (the saved state of the
/// views) into a ``BackupStore``, while nodes may be running. It copies only the files that the previous backup lacks.
/// For a log in Kafka, the operator may leave the records out, because the brokers keep them.
///
/// A command calls ``write(keeping:)``, and then ``note(_:)`` to tell the nodes. A backup is listed only after all its
/// files are stored and a check has shown that a node would start on it.
struct BackupWriter {
    struct Outcome {
        var backup: Backup
        var check: StartCheck
        var findings: SnapshotFiles.Findings
        var copiedBytes: Int
        /// The numbers of the backups that are no longer kept.
        var deleted: [Int] = []
    }

    let store: BackupStore
    let settings: NodeSettings
    /// Whether to copy everything again. That also repairs damaged files that earlier backups share with the new one.
    let isFull: Bool
    /// Whether the backup of a log in Kafka includes the records, even if the earlier backups have none.
    let wantsRecords: Bool

    /// Makes the backup, and then deletes all but the newest `count` backups. With nil, all backups stay.
    func write(keeping count: Int?) async throws -> Outcome {
        guard !settings.log.isMissing else {
            throw ConfigurationFailure("log: no log found in \(settings.log.place); name it with --data or --log")
        }
        let lock = try lock()
        defer { withExtendedLifetime(lock) {} }
        let last = try await store.numbers().last
        let before: Backup? = if let last { try await store.read(last) } else { nil }
        var outcome: Outcome
        if let directory = settings.log.directory {
            outcome = try await write(try LogSource(directory: directory), before)
        } else {
            // Once a store has backups with records, new backups include records too, so that pruning never deletes the
            // last ones.
            let hadRecords: Bool = try await store.hasRecords(inLast: count == nil ? 1 : Int.max)
            let log = try await settings.log.open()
            outcome = try await write(log, before, hasRecords: wantsRecords || hadRecords)
            await log.close()
        }
        if let lack = outcome.findings.lack {
            throw CommandFailure(
                "backup \(outcome.backup.number) is made, but \(lack). No older backup was deleted. Put the files back, or drop these relations"
            )
        }
        do {
            if let count { outcome.deleted = try await store.keep(count) }
        } catch {
            throw CommandFailure("backup \(outcome.backup.number) is made, but older ones were not deleted: \(error)")
        }
        return outcome
    }

    /// Records the backup in the log, so that `dataprism.backups` shows it. The backup is valid even if this fails.
    func note(_ made: Outcome) async {
        let backup: Backup = made.backup
        let note: BackupNote = BackupNote(
            place: store.records.bucket == nil ? SnapshotStore.absolute(store.address) : store.address,
            number: backup.number, time: backup.time, epoch: backup.epoch.rawValue, bytes: backup.bytes)
        do {
            let log: any StoredLog = try await settings.log.open()
            try await note.write(to: log, deleted: made.deleted)
            await log.close()
        } catch {
            complain(
                "notice: dataprism.backups will not show this backup, because it could not be recorded in the log: \(error)"
            )
        }
    }

    /// Only a folder can be locked against a second backup, because a bucket has no locks.
    private func lock() throws -> LockFile? {
        guard store.records.bucket == nil else { return nil }
        do {
            try FileManager.default.createDirectory(
                atPath: store.address, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
            return try LockFile(store.address + "/backup.lock")
        } catch is LockFile.Held {
            throw CommandFailure("another backup is being written to \(store.address); try again when it has ended")
        } catch let error as CocoaError {
            throw CommandFailure("\(store.address) cannot be made: \(error.localizedDescription)")
        }
    }

    private func write(_ source: LogSource, _ before: Backup?) async throws -> Outcome {
        let first = try source.cut()
        var files = try await files(of: first.identity, try LogHome.read(first.outline), before)
        let sizes = try await store.records.sizes()
        var chunks: [LogSpan: Backup.Chunk] = [:]
        for chunk in before?.chunks ?? [] where !isFull && sizes[chunk.file] == chunk.bytes {
            if let span = chunk.span, try source.matches(span) { chunks[span] = chunk }
        }
        var written: [Backup.Chunk] = []
        let capture = try await LogCapture(source, copied: Array(chunks.keys), &files) { span, chunk in
            let stored = try await store.write(chunk, of: span)
            chunks[span] = stored
            written.append(stored)
        }
        var outcome = try outcome(first.identity, capture.check, files, before)
        let head = try await store.write(capture.cut.head, of: nil)
        outcome.backup.chunks = [head] + capture.spans.compactMap { chunks[$0] }
        outcome.copiedBytes += written.reduce(head.bytes) { $0 + $1.bytes }
        try await finish(outcome.backup)
        return outcome
    }

    /// Backs up a log in Kafka. The brokers keep its records, but they have no copy of its snapshots.
    private func write(_ log: any StoredLog, _ before: Backup?, hasRecords: Bool) async throws -> Outcome {
        guard try await log.topics().contains(where: { StartCheck.topics[0]($0.name) }) else {
            throw ConfigurationFailure("log: no log found in \(settings.log.place); check the prefix")
        }
        let identity = try await log.identity()
        var files = try await files(of: identity, try await LogHome.read(log), before)
        let sizes: [String: Int] = try await store.records.sizes()
        var copied: [String: Backup.Topic] =
            before?.topics?.filter { _, topic in
                !isFull && topic.id?.isEmpty == false
                    && topic.files.joined().allSatisfy { sizes[$0.chunk.file] == $0.chunk.bytes }
            } ?? [:]
        var earlier: StartCheck?
        for _ in 0..<LogSource.roundsMax {
            let (bounds, check) = try await log.moment(after: earlier)
            earlier = check
            guard try await files.read(check) else { continue }
            var outcome = try outcome(identity, check, files, before)
            guard let manifest = check.snapshots.first(where: { $0.epoch == outcome.findings.epoch }) else {
                throw CommandFailure(
                    "the log is in Kafka, so a backup has only snapshots, and none was found; give the nodes and this command --snapshots"
                )
            }
            let node = NodeRuntime(
                log: log, configuration: RuntimeConfiguration(workers: 1, connectors: .standard()),
                logger: Logger(label: "backup"))
            let head = try await node.exportHead(of: manifest, sizes: manifest.allFiles.map { files.whole[$0] ?? 0 })
            outcome.backup.export = Backup.Export(head: Data(head), files: manifest.allFiles)
            outcome.backup.epoch = hasRecords ? check.epoch : manifest.epoch
            if hasRecords {
                do { try await copy(bounds, of: log, into: &copied) } catch let error as LogError
                    where [.offsetOutOfRange, .topicUnknown].contains(error.code)
                { continue }
                outcome.backup.format = 2
                outcome.backup.topics = copied.filter { bounds[TopicPartition($0.key, 0)] != nil }
                outcome.copiedBytes += outcome.backup.allChunks.reduce(0) {
                    $0 + (sizes[$1.file] == nil ? $1.bytes : 0)
                }
            }
            try await finish(outcome.backup)
            return outcome
        }
        throw LogCapture.tooSlow
    }

    /// Copies the records within `bounds` that `topics` does not list yet, and updates `topics`.
    private func copy(
        _ bounds: [TopicPartition: PartitionBounds], of log: any StoredLog, into topics: inout [String: Backup.Topic]
    ) async throws {
        for (name, ends) in bounds.ends.sorted(by: { $0.key < $1.key }) {
            var topic = Backup.Topic(id: try await log.identity(ofTopic: name), ends: ends)
            let former: [[Backup.Topic.File]] = topics[name].flatMap { $0.id == topic.id ? $0.files : nil } ?? []
            for (number, end) in ends.enumerated() {
                let partition = TopicPartition(name, number)
                let earliest: Int64 = bounds[partition]?.earliest ?? 0
                // Deleted records may have been erased on purpose, so a file that holds any of them is not kept.
                var kept: [Backup.Topic.File] = (former.dropFirst(number).first ?? []).filter {
                    $0.offsets.lowerBound >= earliest && $0.offsets.upperBound <= end
                }
                // A small last file is written anew with the new records. Otherwise each backup would add a small file.
                if let last = kept.last, last.offsets.upperBound < end, last.chunk.bytes < 64 << 10 {
                    kept.removeLast()
                }
                for lacking in [
                    earliest..<(kept.first?.offsets.lowerBound ?? end), (kept.last?.offsets.upperBound ?? end)..<end,
                ] {
                    try await RecordBundle.read(lacking, of: partition, in: log) {
                        kept.append(
                            Backup.Topic.File(
                                offsets: $0.offsets, chunk: try await store.write(LogChunk(bytes: $0.bytes), of: nil)))
                    }
                }
                topic.files.append(kept.sorted { $0.offsets.lowerBound < $1.offsets.lowerBound })
            }
            topics[name] = topic
        }
    }

    private func files(of identity: String, _ home: LogHome?, _ before: Backup?) async throws -> SnapshotFiles {
        if let before, before.log != identity {
            throw CommandFailure(
                "\(store.address) has backups of log \(before.log), and this is log \(identity); choose another place")
        }
        let sizes = try await store.state.sizes()
        return SnapshotFiles(
            in: try LogHome.stores(
                of: settings.log, home, identity: identity, given: settings.snapshots, store.scratch),
            to: store.state, whole: before?.snapshots.filter { !isFull && sizes[$0.key] == $0.value } ?? [:])
    }

    private func outcome(
        _ identity: String, _ check: StartCheck, _ files: SnapshotFiles, _ before: Backup?
    ) throws -> Outcome {
        let findings = files.findings(check)
        if let failure = findings.failure {
            throw CommandFailure("no backup was made, because no node would start on it: \(failure). \(Self.remedy)")
        }
        let backup = Backup(
            number: (before?.number ?? 0) + 1, time: WallClock.microseconds, log: identity, epoch: check.epoch,
            snapshots: files.needed(check))
        return Outcome(backup: backup, check: check, findings: findings, copiedBytes: files.bytes)
    }

    static let remedy =
        "If the snapshots are elsewhere, name the place with --snapshots. If they are damaged and nodes still run, `dataprism verify --snapshot EPOCH` makes the nodes write a whole snapshot"

    /// Checks that all files of the backup are stored, and then writes its manifest, which makes the backup count.
    private func finish(_ backup: Backup) async throws {
        let sizes = try await store.records.sizes().merging(try await store.state.sizes()) { $1 }
        let needed = backup.allChunks.map { ($0.file, $0.bytes) } + backup.snapshots.map { ($0.key, $0.value) }
        if let (name, _) = needed.first(where: { sizes[$0.0] != $0.1 }) {
            throw CommandFailure("\(name) has gone from \(store.address) during the backup; make one backup at a time")
        }
        try await store.write(backup)
    }
}

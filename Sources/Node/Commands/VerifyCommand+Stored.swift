internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Log

// The forms of `dataprism verify` with which an operator finds damage in stored data before that data is needed.
// `--backup` reads a whole backup, `--snapshot` has a node check one snapshot (the saved state of the views), and
// `--log` reads all records of a local log together with its snapshots.

extension VerifyCommand {
    /// Reads all of a backup, and fails if a part is missing or damaged. The check needs no node.
    func verifyBackup(in place: String) async throws {
        try plugins.load()
        try await reporting {
            let store = try BackupStore(place)
            let reader = BackupReader(store: store, backup: try await store.backup(number))
            if reader.backup.export != nil {
                _ = try await reader.store.state.verify(reader.backup.snapshots.keys.sorted())
                for chunk in reader.backup.allChunks {
                    _ = try RecordBundle(bytes: try await reader.store.read(chunk).bytes).batches()
                }
                return BackupReport(reader.backup).show("is whole", json: flags.json)
            }
            let read = try await reader.read()
            if let lack = read.findings.lack {
                throw CommandFailure("backup \(reader.backup.number) is not whole: \(lack)")
            }
            if let damage = read.findings.damages.first {
                throw CommandFailure(
                    "backup \(reader.backup.number) is damaged, though a node would start on it: \(damage). Make another with --full"
                )
            }
            BackupReport(reader.backup, read.check, read.findings).show("is whole", json: flags.json)
        }
    }

    /// Asks a running node to compare the files of a snapshot with their checksums.
    func verifySnapshot(of epoch: Epoch) async throws {
        let path = "\(epoch)/verify" + (recompute ? "?recompute=true" : "")
        guard let answer = try await SnapshotArgument.post(path, flags) else { return }
        let text =
            "\(answer["files"] ?? "") files with \(answer["rows"] ?? "") rows, \(answer["bytes"] ?? "") bytes"
            + (answer["views"].map { "; a replay gives the same rows of \($0) view\("\($0)" == "1" ? "" : "s")" }
                ?? "")
        print(TableText.printable("ok: " + text))
    }

    /// Reads all records and snapshots of an embedded log, and prints each damage. Nodes may use the log meanwhile.
    func verifyLog(_ address: String) async throws {
        try plugins.load()
        let directory = try LogCommand.LogOptions.directory(of: try await NodeSettings.log(address, configuration: nil))
        let found: LogVerification
        do throws(LogError) {
            found = try LogVerification(directory: directory)
        } catch {
            throw CommandFailure(error.message)
        }
        for damage in found.damages { show(damage: damage.message, partition: damage.partition?.description) }
        var findings = SnapshotFiles.Findings()
        if found.damages.isEmpty { findings = try await reporting { try await checkStart(directory) } }
        let faults =
            findings.damages + [findings.lack].compactMap(\.self)
            + (findings.failure.map { ["no node would start: \($0)"] } ?? [])
        for fault in faults { show(damage: fault, partition: nil) }
        for warning in findings.warnings where findings.failure == nil { complain("warning: \(warning)") }
        if flags.json {
            print(json: [
                "partitions": JSON(found.partitions), "batches": JSON(found.batches),
                "records": JSON(found.records),
                "bytes": JSON(found.bytes), "damages": JSON(found.damages.count + faults.count),
            ])
        } else {
            print(
                "read \(Display.count(found.records)) records in \(Display.count(Int64(found.batches))) batches of \(found.partitions) partitions"
            )
        }
        guard found.damages.isEmpty else {
            let count = found.damages.count
            throw CommandFailure(
                "the log is damaged\(count == 1 ? "" : " in \(count) places"): restore a backup with `dataprism backup restore`, or give up the damaged records with `dataprism log accept-loss`"
            )
        }
        guard faults.isEmpty else {
            let what = findings.failure == nil ? "snapshots are damaged or missing" : "no node would start on this log"
            throw CommandFailure("\(what). \(BackupWriter.remedy)")
        }
    }

    private func show(damage message: String, partition: String?) {
        if flags.json {
            print(json: ["partition": JSON(partition), "damage": JSON(message)])
        } else {
            print(TableText.printable((partition.map { $0 + ": " } ?? "") + message))
        }
    }

    /// Reads the snapshots that a start on this log would need. Running nodes may delete a snapshot meanwhile, so the
    /// check can take several rounds.
    private func checkStart(_ directory: String) async throws -> SnapshotFiles.Findings {
        let source = try LogSource(directory: directory)
        let scratch = ScratchFolder()
        defer { withExtendedLifetime(scratch) {} }
        let image = try source.cut()
        let stores = try LogHome.stores(
            of: .embedded(directory: directory), try LogHome.read(image.outline), identity: image.identity,
            given: snapshots, scratch)
        var files = SnapshotFiles(in: stores)
        var earlier: StartCheck?
        for _ in 0..<LogSource.roundsMax {
            let check = try StartCheck(try source.cut().outline, connectors: .shared, after: earlier)
            earlier = check
            if try await files.read(check) { return files.findings(check) }
        }
        throw LogCapture.tooSlow
    }
}

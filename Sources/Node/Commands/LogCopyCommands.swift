internal import Actors
internal import ArgumentParser
internal import Commands
internal import Connectors
internal import Coordination
internal import Log

extension LogCommand {
    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "verify",
            abstract: "Reads all records and snapshots, and checks that a node would start on them.",
            discussion: """
                Nodes can go on using the log. If records or snapshots are damaged, or a start would miss something, the command names each place and exits with code 1.

                Examples:
                  dataprism log verify --log embedded:data/log
                  dataprism log verify --log embedded:/backups/monday --json
                """, shouldDisplay: false)

        @OptionGroup var place: LogOptions
        @OptionGroup var snapshots: SnapshotsFlag
        @OptionGroup var plugins: PluginFlags

        func run() async throws {
            try plugins.load()
            let found: LogVerification
            let directory = try await place.directory()
            do throws(LogError) {
                found = try LogVerification(directory: directory)
            } catch {
                throw CommandFailure(error.message)
            }
            for damage in found.damages {
                let name = damage.partition?.description
                if place.json {
                    print(json: ["partition": JSON(name), "damage": JSON(damage.message)])
                } else {
                    print(TableText.printable((name.map { $0 + ": " } ?? "") + damage.message))
                }
            }
            var findings = SnapshotFiles.Findings()
            if found.damages.isEmpty { findings = try await reporting { try await checkStart(directory) } }
            let faults =
                findings.damages + [findings.lack].compactMap(\.self)
                + (findings.failure.map { ["no node would start: \($0)"] } ?? [])
            for fault in faults {
                if place.json {
                    print(json: ["partition": .null, "damage": JSON(fault)])
                } else {
                    print(TableText.printable(fault))
                }
            }
            for warning in findings.warnings where findings.failure == nil { complain("warning: \(warning)") }
            if place.json {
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
                    "the log is damaged\(count == 1 ? "" : " in \(count) places"): restore a backup with `dataprism backup restore` or `dataprism log restore`, or give up the damaged records with `dataprism log accept-loss`"
                )
            }
            guard faults.isEmpty else {
                let what =
                    findings.failure == nil ? "snapshots are damaged or missing" : "no node would start on this log"
                throw CommandFailure("\(what). \(BackupWriter.remedy)")
            }
        }

        private func checkStart(_ directory: String) async throws -> SnapshotFiles.Findings {
            let (source, scratch) = (try LogSource(directory: directory), ScratchFolder())
            defer { withExtendedLifetime(scratch) {} }
            var files = SnapshotFiles(in: try snapshots.stores(directory, try source.cut(), scratch))
            var earlier: StartCheck?
            for _ in 0..<LogSource.roundsMax {
                let check = try StartCheck(try source.cut().outline, connectors: .shared, after: earlier)
                earlier = check
                if try await files.read(check) { return files.findings(check) }
            }
            throw LogCapture.tooSlow
        }
    }

    struct Backup: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "backup",
            abstract: "Copies a log and its snapshots into a new directory, also while nodes use them.",
            discussion: """
                The copy holds both as they were at one moment. It is a complete log: you can check it with `log verify`, read it with `log read`, and start a node on it. The command fails unless a node would start. For regular backups, use `dataprism backup`, which copies only what is new.

                Example:
                  dataprism log backup /backups/monday --log embedded:data/log
                """, shouldDisplay: false)

        @Argument(help: "A new or empty directory.") var directory: String
        @OptionGroup var place: LogOptions
        @OptionGroup var snapshots: SnapshotsFlag
        @OptionGroup var plugins: PluginFlags

        func run() async throws {
            try plugins.load()
            let findings = try await LogCommand.copy(from: place.directory(), to: directory, as: nil, place, snapshots)
            if let lack = findings.lack { throw CommandFailure("the copy is made, but \(lack)") }
            guard let failure = findings.failure else { return }
            throw CommandFailure("no node would start on this copy: \(failure). \(BackupWriter.remedy)")
        }
    }

    struct Restore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "restore", abstract: "Restores a log from a copy that `log backup` made.",
            discussion: """
                Stop the nodes and move the current log away first. Records that were appended after the backup are lost. Sinks, sources of databases and buses, and log-ins stay off until you run `dataprism backup resume`.

                Example:
                  mv data/log data/log.old
                  dataprism log restore /backups/monday --log embedded:data/log
                """, shouldDisplay: false)

        @Argument(help: "A directory that `log backup` made.") var backup: String
        @OptionGroup var place: LogOptions
        @OptionGroup var snapshots: SnapshotsFlag
        @OptionGroup var trial: TestRestoreFlag
        @OptionGroup var plugins: PluginFlags

        func run() async throws {
            try plugins.load()
            let findings = try await LogCommand.copy(
                from: backup, to: place.directory(), as: trial.isOn ? .drill : .restored, place, snapshots)
            if let lack = findings.lack { complain("warning: \(lack)") }
            // Backups of earlier releases lack the snapshots that were not beside the log.
            guard let failure = findings.failure else { return }
            complain(
                "warning: \(failure). A node starts only if its --snapshots still has one, or after: dataprism snapshot import FILE --offline"
            )
        }
    }

    struct SnapshotsFlag: ParsableArguments {
        @Option(help: ArgumentHelp("The nodes' --snapshots (default: where they have noted it).", valueName: "place"))
        var snapshots: String?

        func stores(_ directory: String, _ cut: LogImage, _ scratch: ScratchFolder) throws -> [SnapshotStore] {
            try LogHome.stores(
                of: .embedded(directory: directory), try LogHome.read(cut.outline), identity: cut.identity,
                given: snapshots, scratch)
        }
    }

    /// - Parameter kind: nil if it follows from the source.
    private static func copy(
        from directory: String, to target: String, as kind: CopyMarker.Kind?, _ place: LogOptions,
        _ snapshots: SnapshotsFlag
    ) async throws -> SnapshotFiles.Findings {
        try await reporting {
            let (source, scratch) = (try LogSource(directory: directory), ScratchFolder())
            defer { withExtendedLifetime(scratch) {} }
            let (first, wasInUse) = (try source.cut(), try EmbeddedLog.isInUse(directory))
            let stores = try snapshots.stores(directory, first, scratch)
            let copy = try NewLog(in: target)
            var files = SnapshotFiles(in: stores, to: copy.snapshots)
            let capture = try await LogCapture(source, &files) { try copy.log.add($1) }
            let needed = files.needed(capture.check)
            _ = try await copy.snapshots.delete(files.whole.keys.filter { needed[$0] == nil })
            // A copy of a copy is what that is, unless a node has acted on its mark.
            let home = try LogHome.read(capture.cut.outline)
            let pending = CopyMarker(in: directory).flatMap { $0.token == home?.mark ? nil : $0.kind }
            let isAhead = try home?.isDrill != true && (wasInUse || EmbeddedLog.isInUse(directory))
            let held: LogHome.Held? = kind.flatMap { .of(capture.check, as: $0) }
            let kind = kind ?? pending ?? (isAhead ? .restored : .copied)
            try await copy.publish(capture.cut, CopyMarker(kind))
            let (records, findings) = (capture.cut.records, files.findings(capture.check))
            if place.json {
                print(json: [
                    "directory": JSON(target), "records": JSON(records), "bytes": JSON(copy.log.bytes),
                    "snapshotFiles": JSON(needed.count),
                ])
            } else {
                let others = needed.isEmpty ? "" : " and \(needed.count) files of snapshots"
                print("copied \(Display.count(records)) records\(others) to \(TableText.printable(target))")
                for part in BackupReport.parts(of: held) { print(TableText.printable("  " + part.line)) }
            }
            for warning in findings.damages + findings.warnings where findings.failure == nil {
                complain("warning: \(warning)")
            }
            return findings
        }
    }
}

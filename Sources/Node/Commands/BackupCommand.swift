internal import Actors
internal import ArgumentParser
internal import Commands
internal import Coordination
internal import Foundation
internal import Log
internal import Logging

/// `dataprism backup`, which protects a cluster's data: its log (all records) and its snapshots (the saved state of the
/// views). `create` makes a backup, `list` shows the backups, and `restore` makes a log from a backup, for real or as a
/// test. After a restore, sinks, some sources and log-ins stay off, because the original cluster may still run and
/// log-ins may have been revoked since. `resume` turns them on again.
struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Backs up a log with its snapshots, and restores it.",
        discussion: """
            A backup has the log and its snapshots at one moment. Nodes go on meanwhile. Later backups to the same
            place copy only what is new.

            Examples:
              dataprism backup create /backups/shop --data data
              dataprism backup create s3://backups/shop --keep 14
              dataprism verify --backup /backups/shop
              dataprism backup restore /backups/shop --data /tmp/trial --test
            """,
        subcommands: [Create.self, List.self, Restore.self, Resume.self])

    /// The settings of nodes that say where their log and their snapshots are.
    struct LogFlags: ParsableArguments {
        @Option(help: ArgumentHelp("A node's --data (default: data).", valueName: "dir")) var data: String?
        @Option(help: ArgumentHelp("The nodes' --log (default: the folder log in --data).", valueName: "log"))
        var log: String?
        @Option(help: ArgumentHelp("The nodes' --snapshots (default: where they have noted it).", valueName: "place"))
        var snapshots: String?
        @Option(help: ArgumentHelp("A node's --config.", valueName: "file")) var config: String?
        @Flag(help: "Print JSON lines instead of text.") var json = false
        @OptionGroup var plugins: PluginFlags

        /// Returns the settings. This also loads the plug-ins, because the catalog may name their connectors.
        func settings() async throws -> NodeSettings {
            let settings: NodeSettings = try await NodeSettings.load(
                NodeSettings.Flags(
                    data: data, log: log, insecure: true, plugins: plugins.plugins, hosts: plugins.given,
                    snapshots: snapshots,
                    configuration: config))
            try PluginFlags.load(settings.plugins, settings.hosts)
            return settings
        }
    }

    struct Choice: ParsableArguments {
        @Argument(help: "The folder or s3://BUCKET/PREFIX that `backup create` wrote to.") var place: String
        @Option(help: ArgumentHelp("Which of its backups (default: the newest).", valueName: "n")) var number: Int?

        func reader() async throws -> BackupReader {
            let store = try BackupStore(place)
            return BackupReader(store: store, backup: try await store.backup(number))
        }
    }

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Makes a backup, also while nodes run.",
            discussion: """
                It fails unless a node would start on the backup. Run it as the nodes' user, on their machine if the log is embedded.

                Examples:
                  dataprism backup create /backups/shop --data /var/lib/dataprism
                  dataprism backup create s3://backups/shop --log embedded:d/log --keep 14
                """)

        @Argument(help: "A folder, or s3://BUCKET/PREFIX. It keeps all backups of one log.") var place: String
        @OptionGroup var flags: LogFlags
        @Option(help: ArgumentHelp("Then delete all but so many backups (default: all stay).", valueName: "n"))
        var keep: Int?
        @Flag(help: "Copy everything again, and not only what is new.") var full = false
        @Flag(
            inversion: .prefixedNo,
            help:
                "Of a log in Kafka, copy the records and the positions of connectors. A place that has some keeps getting them."
        )
        var records: Bool = true

        func validate() throws {
            if let keep, keep < 1 { throw ValidationError("--keep \(keep) would delete the new backup; say 1 or more") }
        }

        func run() async throws {
            let store = try BackupStore(place)
            let writer = BackupWriter(
                store: store, settings: try await flags.settings(), isFull: full, wantsRecords: records)
            let made = try await reporting { try await writer.write(keeping: keep) }
            await writer.note(made)
            var report = BackupReport(made.backup, made.check, made.findings)
            report.add("copiedBytes", JSON(made.copiedBytes), "copied \(Display.count(Int64(made.copiedBytes))) bytes")
            if !made.deleted.isEmpty {
                let text = "deleted backup" + (made.deleted.count == 1 ? " " : "s ")
                report.add(
                    "deleted", .array(made.deleted.map { JSON($0) }),
                    text + made.deleted.map(String.init).joined(separator: ", "))
            }
            report.show("is in \(place)", json: flags.json)
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists the backups of a place, the newest last.",
            discussion: """
                Example:
                  dataprism backup list /backups/shop
                """)

        @Argument(help: "The folder or s3://BUCKET/PREFIX that `backup create` wrote to.") var place: String
        @Flag(help: "Print JSON lines instead of text.") var json = false

        func run() async throws {
            let store = try BackupStore(place)
            var cells: [[String]] = []
            for number in try await reporting({ try await store.numbers() }) {
                let backup = try await reporting { try await store.read(number) }
                if json { print(json: BackupReport(backup).json) }
                cells.append([
                    "\(number)", BackupReport.text(ofTime: backup.time), "\(backup.epoch)",
                    Display.count(Int64(backup.bytes)),
                ])
            }
            if !json { TableText.show(["number", "time", "epoch", "bytes"], cells, numbers: [0, 2, 3]) }
        }
    }

    struct Restore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "restore", abstract: "Makes a log and its snapshots from a backup.",
            discussion: """
                Stop the nodes and move their log away first. Then start them as always. Records that came after the backup are lost. Sinks, sources of databases and buses, and log-ins stay off until you run `backup resume`.

                With --test, the nodes may run on. The command restores to another folder, runs the pipeline there until it is ready, and counts the rows of its views. You can then start a node on that folder. In a test restore, no sink writes and no snapshot changes.

                With a new prefix in Kafka as --log, it makes the log there. If --log is the backup's own log in Kafka, that gets its snapshot back.

                Examples:
                  mv data/log data/log.old
                  dataprism backup restore /backups/shop --data data
                  dataprism backup restore s3://backups/shop --data /tmp/trial --test
                """)

        @OptionGroup var choice: Choice
        @OptionGroup var flags: LogFlags
        @Flag(help: "Make a test restore: sinks are off, and snapshots are read-only.") var test = false
        @Option(
            help: ArgumentHelp("The nodes' --archive. A test then checks that its files are there.", valueName: "place")
        ) var archive: String?

        func run() async throws {
            var settings = try await flags.settings()
            if let archive { try settings.useArchive(archive, environment: ProcessInfo.processInfo.environment) }
            try await reporting {
                let reader = try await choice.reader()
                guard reader.backup.export == nil else { return try await restore(ofKafka: reader, settings) }
                let directory: String = settings.log.place
                let kind: CopyMarker.Kind = test ? .drill : .restored
                let read: BackupReader.Outcome = try await NewLog.make(settings, as: kind) {
                    try await reader.read(into: ($0, CopyMarker(kind)))
                }
                var report = BackupReport(reader.backup, read.check, read.findings)
                report.add("records", JSON(read.records), "the log has \(Display.count(read.records)) records")
                if test { report.add(views: try await Self.rows(settings, directory)) }
                report.add(held: .of(read.check, as: kind))
                report.show("is restored to \(directory)" + (test ? " as a test" : ""), json: flags.json)
            }
        }

        /// Runs a node without a port until it is ready. Returns how many rows each view has.
        private static func rows(_ settings: NodeSettings, _ directory: String) async throws -> [String: Int] {
            let scratch = ScratchFolder(in: directory)
            defer { withExtendedLifetime(scratch) {} }
            var settings = settings
            settings.data = scratch.path
            let rows = Mutexed<[String: Int]?>(nil)
            try await NodeAssembly(settings, logger: Logger.node(json: false, level: .error)).run(serving: false) {
                guard try await $0.becomesReady() else { return }
                let isChecked: Bool = try await $0.runtime.checkArchive()
                for line in try await $0.runtime.archiveLines() where line.moved > 0 {
                    complain(
                        "warning: the backup lacks the old records of \(line.topic). Keep a copy of the archive, and name it with --archive after a restore"
                            + (isChecked ? "" : ". To test its files too, give --archive now")
                    )
                }
                let status: PipelineStatus = await $0.runtime.status()
                var failures: [String] = status.sources.compactMapValues(\.failure).sorted(by: <).map {
                    "\"\($0)\" has stopped, so its views are stale or lost: \($1)"
                }
                failures += status.views.compactMapValues(\.failure).sorted(by: <).map {
                    "view \"\($0)\" cannot be read: \($1)"
                }
                guard failures.isEmpty else {
                    throw CommandFailure("the test restore has failed: " + failures.joined(separator: "; "))
                }
                let found: [String: Int] = status.views.mapValues(\.rows)
                rows.with { $0 = found }
            }
            guard let found = rows.with({ $0 }) else {
                throw CommandFailure("the test restore ended before it was ready")
            }
            return found
        }

        private func restore(ofKafka reader: BackupReader, _ settings: NodeSettings) async throws {
            var report = BackupReport(reader.backup)
            if test {
                for chunk in reader.backup.allChunks { _ = try await reader.store.read(chunk) }
                let epoch: Epoch? = reader.backup.export?.files.compactMap { SnapshotFile.Owner(file: $0)?.epoch }.max()
                _ = try await SnapshotCommand.Bootstrap.found(from: reader.store.state, at: epoch, settings, as: .drill)
                report.add(views: try await Self.rows(settings, settings.log.place))
                return report.show(
                    "is restored to \(settings.log.place) as a test, as of its snapshot", json: flags.json)
            }
            let log: (any StoredLog)? = settings.log.directory == nil ? try await settings.log.open() : nil
            let existing: [String]? = try await log?.topics().map(\.name)
            let isNew: Bool? = existing?.isEmpty
            let foreign: String? = existing?.contains(where: StartCheck.topics[0]) == false ? existing?.first : nil
            let foreignName: String? = foreign.flatMap { log?.outsideName(of: $0) }
            await log?.close()
            if let foreignName {
                throw CommandFailure(
                    "the prefix of \(settings.log.place) has no log, but has the topic \(foreignName). Name a prefix without topics"
                )
            }
            if isNew == false, let export: Backup.Export = reader.backup.export {
                return try await bringBack(export, reader, settings)
            }
            guard isNew == true, let topics: [String: Backup.Topic] = reader.backup.topics else {
                let way: String =
                    reader.backup.topics == nil
                    ? "so it has no records. Name that log with --log to bring its snapshot back"
                    : "so its records need a new prefix in Kafka as --log"
                throw CommandFailure(
                    "this is the backup of a log in Kafka, \(way). To begin with its snapshot alone, run: dataprism snapshot bootstrap \(choice.place)"
                )
            }
            try await LogTransfer(to: settings).run(
                .restored, identity: reader.backup.log, ends: topics.mapValues(\.ends), snapshots: [reader.store.state],
                fill: reader.read)
            report.add(
                "lostAfter", JSON(reader.backup.time),
                "the records and statements after that time are lost, and so are all idempotency keys")
            let restored: any StoredLog = try await settings.log.open()
            report.add(held: try await LogHome.read(restored)?.held)
            await restored.close()
            report.show("is restored to \(settings.log.place)", json: flags.json)
        }

        private func bringBack(_ export: Backup.Export, _ reader: BackupReader, _ settings: NodeSettings) async throws {
            let files = OutgoingFiles(reader.store.state)
            _ = try await files.open(export.files)
            var head: [UInt8]? = Array(export.head)
            _ = try await SnapshotCommand.Import.store(settings) {
                if let bytes = head.take() { bytes } else { try await files.next() }
            }
            BackupReport(reader.backup).show("is restored: the log keeps its snapshot again", json: flags.json)
        }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "resume", abstract: "Lets the sinks, sources and log-ins of a restored or copied log go on.",
            discussion: """
                A sink goes on behind the last batch that the restored log knows. It does not take back what it had written after the backup. Running nodes notice within a second.

                Users, tokens and rights are those of the backup's time. First revoke again what was revoked since: the node's admin.token logs in.

                Examples:
                  dataprism backup resume --data data
                  dataprism backup resume to_billing user:ada --log embedded:d/log
                """)

        @Argument(help: "Sinks, sources, user:NAME or provider:NAME (default: all).") var names: [String] = []
        @OptionGroup var flags: LogFlags

        func run() async throws {
            let settings = try await flags.settings()
            guard !settings.log.isMissing else {
                throw ConfigurationFailure("log: no log found in \(settings.log.place); name it with --data or --log")
            }
            let resumed = try await reporting {
                let opening = try await LogOpening(settings, for: .records, Logger.node(json: flags.json))
                var home = opening.home
                guard !home.isDrill || home.held?.logIns != nil else {
                    throw CommandFailure("this log is a test restore; restore it without --test")
                }
                let now = try await opening.check()
                home.held?.refresh(from: now)
                // In a test restore, only log-ins can go on.
                let held: [String] = (home.isDrill ? home.held?.logIns?.names : home.held?.names) ?? []
                if let name = names.first(where: { !held.contains($0) }) {
                    let others = held.isEmpty ? "nothing is" : "these are: " + held.joined(separator: ", ")
                    throw CommandFailure("\"\(name)\" is not stopped by a restore or a copy; \(others)")
                }
                home.release(names.isEmpty ? held : names)
                if home != opening.home { try await home.write(to: opening.log) }
                await opening.log.close()
                return names.isEmpty ? held : names
            }
            if flags.json { return print(json: ["resumed": .array(resumed.map { JSON($0) })]) }
            print(resumed.isEmpty ? "nothing was stopped" : "resumed " + resumed.joined(separator: ", "))
        }
    }
}

internal import Actors
internal import ArgumentParser
internal import Commands
internal import Foundation
internal import Log

/// `dataprism standby`, which prepares for the loss of a whole region. A *standby* is a folder or bucket in another
/// region. `follow` keeps copying the newest backup there, and the archive, which has the tables' old records as
/// Parquet files. After a disaster, `promote` restores that backup as a new cluster's log, and stops the old cluster's
/// nodes if their log can still be reached.
struct StandbyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "standby",
        abstract: "Keeps backups and the archive in another region, and makes a cluster of them.",
        discussion: """
            Examples:
              dataprism standby follow s3://east/backups /standby --archive s3://east/lake
              dataprism standby promote /standby --log kafka://west:9092/prod --snapshots s3://west/state
            """, subcommands: [Follow.self, Promote.self])

    /// The name of the file that marks a standby's folder, and says `following` or `promoted`. `follow` deletes nothing
    /// in a folder without that file.
    private static let mark: String = "standby"

    private static func state(of store: BackupStore) async throws -> String? {
        guard try await store.top.names().contains(mark) else { return nil }
        return String(decoding: try await store.top.bytes(of: mark), as: UTF8.self)
    }

    struct Follow: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "follow", abstract: "Copies each new backup, and says how far behind the standby is.",
            discussion: """
                Example:
                  dataprism standby follow s3://east/backups /standby --archive s3://east/lake
                """)

        @Argument(help: "Where `backup create` writes.") var source: String
        @Argument(help: "An empty folder or s3://BUCKET/PREFIX in the other region.") var place: String
        @Option(
            help: ArgumentHelp(
                "The nodes' --archive. Its copy is the folder archive in the standby.", valueName: "place"))
        var archive: String?
        @Option(help: ArgumentHelp("The pause between two looks. With 0, it looks once.", valueName: "seconds"))
        var every: UInt16 = 30
        @Flag(help: "Print JSON lines instead of text.") var json: Bool = false

        func run() async throws {
            let own = try BackupStore(place)
            if try await reporting({ try await own.top.sizes().isEmpty }) {
                try await own.top.write(Array("following".utf8), as: mark)
            }
            repeat {
                guard try await state(of: own) == "following" else {
                    throw CommandFailure("\(place) has other files, or was promoted; name an empty place")
                }
                var problem: (any Error)?
                do { try await reporting { try await copy(from: try BackupStore(source), to: own) } } catch {
                    problem = error
                }
                if let number: Int = try await own.numbers().last {
                    let age: Int64 = WallClock.microseconds - (try await own.read(number).time)
                    if json {
                        print(json: ["backup": JSON(number), "behindSeconds": JSON(age / 1_000_000)])
                    } else {
                        print("the standby has backup \(number), and is \(Display.age(age)) behind")
                    }
                    fflush(nil)
                }
                if let problem, every == 0 { throw problem }
                if let problem { complain("warning: nothing new was copied: \(problem)") }
                try await Task.sleep(for: .seconds(every))
            } while every > 0
        }

        private func copy(from other: BackupStore, to own: BackupStore) async throws {
            let backup: Backup = try await other.backup(nil)
            guard backup.hasRecords else {
                throw CommandFailure("backup \(backup.number) has no records; make backups without --no-records")
            }
            if let last: Int = try await own.numbers().last {
                guard try await own.read(last).log == backup.log, last <= backup.number else {
                    throw CommandFailure("\(source) now has the backups of another log")
                }
                if last == backup.number { return }
            }
            let sizes: [String: Int] = try await own.records.sizes().merging(try await own.state.sizes()) { $1 }
            for chunk in backup.allChunks where sizes[chunk.file] != chunk.bytes {
                _ = try await own.write(try await other.read(chunk), of: chunk.span)
            }
            for (name, size) in backup.snapshots where sizes[name] != size {
                _ = try await own.state.copy(name, from: other.state).get()
            }
            var replaced: [(SnapshotStore, [String])] = []
            if let archive { try await mirror(archive, to: place + "/archive", own.scratch, &replaced) }
            try await own.write(backup)
            _ = try await own.keep(2)
            for (store, names) in replaced { _ = try await store.delete(names) }
        }

        private func mirror(
            _ from: String, to: String, _ scratch: ScratchFolder, _ replaced: inout [(SnapshotStore, [String])]
        ) async throws {
            let other: SnapshotStore = try .at(from, scratch)
            let own: SnapshotStore = try .at(to, scratch)
            let wanted: [String: Int] = try await other.sizes()
            let had: [String: Int] = try await own.sizes()
            // Iceberg's metadata names the old place. The promoted cluster writes its own.
            for (name, size) in wanted where name != "metadata/" {
                if name.hasSuffix("/") {
                    try await mirror("\(from)/\(name.dropLast())", to: "\(to)/\(name.dropLast())", scratch, &replaced)
                } else if name.hasSuffix(".parquet"), had[name] != size {
                    try await own.write(try await other.bytes(of: name), as: name)
                }
            }
            if !wanted.isEmpty {
                replaced.append((own, had.keys.filter { $0.hasSuffix(".parquet") && wanted[$0] == nil }))
            }
        }
    }

    struct Promote: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "promote", abstract: "Restores the standby's newest backup, and ends its following.",
            discussion: """
                Stop the old cluster if you can. Sinks, sources of databases and buses, and log-ins stay off until you run `backup resume`.

                Example:
                  dataprism standby promote /standby --log kafka://west:9092/prod --snapshots s3://west/state
                """)

        @OptionGroup var restore: BackupCommand.Restore
        @Option(
            help: ArgumentHelp(
                "The old cluster's log in Kafka. If it answers, its nodes stop for good, and so do their sinks.",
                valueName: "log")) var fence: String?

        func run() async throws {
            let own = try BackupStore(restore.choice.place)
            guard try await reporting({ try await state(of: own) }) != nil else {
                throw CommandFailure(
                    "\(own.address) is not a standby's folder or bucket; to restore a backup, use `dataprism backup restore`"
                )
            }
            try await restore.run()
            guard !restore.test else { return }
            try await own.top.write(Array("promoted".utf8), as: mark)
            do { try await stopOldNodes(of: try await own.backup(nil).log) } catch {
                complain(
                    "warning: the old cluster is not fenced (\(error)). Make sure that it has stopped before you run `backup resume`"
                )
            }
            if try await own.top.sizes()["archive/"] != nil {
                complain("note: start the nodes with --archive \(own.address)/archive")
            }
        }

        private func stopOldNodes(of identity: String) async throws {
            let new: LogLocation = try await restore.flags.settings().log
            guard let fence, case let old = try await NodeSettings.log(fence, configuration: restore.flags.config),
                old.directory == nil, old.place != new.place
            else {
                throw CommandFailure(
                    "--fence does not name its log in Kafka; give the address of the old cluster's log, not of the new one"
                )
            }
            let log: any StoredLog = try await old.open()
            guard try await log.identity() == identity else { throw CommandFailure("\(old.place) is another log") }
            try await LogHome.change(in: log) { $0.movedTo = new.description }
            await log.close()
        }
    }
}

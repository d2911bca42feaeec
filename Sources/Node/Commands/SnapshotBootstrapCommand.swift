internal import Actors
internal import ArgumentParser
internal import Commands
internal import Connectors
internal import Coordination
internal import Foundation
internal import Log

extension SnapshotCommand {
    /// `dataprism snapshot bootstrap`, the last resort if the log, the store of all records, is lost and has no backup.
    /// A snapshot still has the pipeline's definitions and the state of its views. The command finds the newest intact
    /// snapshot, creates a new log on which nodes can start from that snapshot, and prints what is gone for good.
    struct Bootstrap: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "bootstrap", abstract: "Bootstraps a new log from a snapshot, if the old log is lost.",
            discussion: """
                It takes the newest snapshot that is whole, and says what is gone. The new log has all relations, and the rows of views, as of that snapshot. Start nodes on it as always. Nothing is changed where the snapshot is.

                If you have a backup of the log, use `dataprism backup restore` instead.

                Examples:
                  dataprism snapshot bootstrap s3://shop/state --data data
                  dataprism snapshot bootstrap monday.snapshot --log embedded:d/log
                """)

        @Argument(help: "What the nodes had as --snapshots, a folder of snapshots, a backup's place, or an export.")
        var source: String
        @Option(help: ArgumentHelp("A node's --data (default: data). It then accepts the new log.", valueName: "dir"))
        var data: String?
        @Option(
            help: ArgumentHelp(
                "The new log: \(LogLocation.forms) (default: the folder log in --data).", valueName: "log")
        )
        var log: String?
        @Option(
            help: ArgumentHelp(
                "For a log in Kafka, its nodes' --snapshots (default: the source, if it is the old nodes').",
                valueName: "place")) var snapshots: String?
        @Option(help: ArgumentHelp("The epoch of another snapshot than the newest.", valueName: "n")) var epoch: Epoch?
        @Flag(help: "Print JSON lines instead of text.") var json = false
        @OptionGroup var plugins: PluginFlags

        func run() async throws {
            try plugins.load()
            var settings: NodeSettings = try await .load(
                NodeSettings.Flags(data: data, log: log, insecure: true, snapshots: snapshots))
            try await reporting {
                let scratch = ScratchFolder()
                defer { withExtendedLifetime(scratch) {} }
                let store: SnapshotStore = try await store(scratch)
                if settings.snapshots == nil, store.address.hasPrefix(source + "/"),
                    !["state", NodeSettings.snapshotsName].contains((store.address as NSString).lastPathComponent)
                {
                    settings.snapshots = source
                }
                let (manifest, bootstrapPlan) = try await Self.found(from: store, at: epoch, settings, as: .founded)
                KnownLog(settings.data).forget(settings)
                show(manifest, bootstrapPlan, settings.log.place)
            }
        }

        static func found(
            from store: SnapshotStore, at epoch: Epoch?, _ settings: NodeSettings, as kind: CopyMarker.Kind
        )
            async throws -> (SnapshotManifest, SnapshotOrigin.BootstrapPlan)
        {
            try await NewLog.make(settings, as: kind) { directory in
                let new = try NewLog(in: directory)
                let origin: SnapshotOrigin = try await take(from: store, at: epoch, to: new.snapshots)
                let content: String = try await new.snapshots.text(
                    run: origin.manifest.run, epoch: origin.manifest.epoch)
                let bootstrapPlan: SnapshotOrigin.BootstrapPlan = try origin.found(
                    content: content, connectors: .shared)
                try await new.publish(bootstrapPlan.cut, CopyMarker(kind))
                return (origin.manifest, bootstrapPlan)
            }
        }

        /// Returns the store with the snapshots that `source` names. They may lie in a subfolder, or in an exported
        /// file.
        private func store(_ scratch: ScratchFolder) async throws -> SnapshotStore {
            var isFolder: ObjCBool = false
            if FileManager.default.fileExists(atPath: source, isDirectory: &isFolder), !isFolder.boolValue {
                return try await unpack(into: SnapshotStore(folder: scratch.path))
            }
            let top = try SnapshotStore.at(source, scratch)
            let names = try await top.sizes().keys.sorted()
            if names.contains(where: { SnapshotFile.Owner(file: $0) != nil }) { return top }
            var found: [SnapshotStore] = []
            for name in names where name.hasSuffix("/") && name != "lost+found/" {
                let store = try SnapshotStore.at("\(source)/\(name.dropLast())", scratch)
                if try await store.names().contains(where: { SnapshotFile.Owner(file: $0) != nil }) {
                    found.append(store)
                }
            }
            guard found.count <= 1 else {
                throw CommandFailure(
                    "\(source) has the snapshots of several logs; name one of: "
                        + found.map(\.address).joined(separator: ", "))
            }
            return found.first ?? top
        }

        private func unpack(into store: SnapshotStore) async throws -> SnapshotStore {
            let file = try ArchiveFile(source)
            let cut = CommandFailure("\(source) is not a whole export; use another copy")
            var (head, parts): ([UInt8], (label: [UInt8], rest: [UInt8])?) = ([], nil)
            while parts == nil, let bytes = try file.read() {
                head += bytes
                parts = try SnapshotArchive.split(head)
            }
            guard let parts else { throw cut }
            let (names, sizes) = try SnapshotOrigin.files(ofExport: parts.label)
            let files = IncomingFiles(store, names: names, sizes: sizes)
            try await files.open()
            var (next, lacking) = (Optional(parts.rest), sizes.reduce(0, +))
            while let bytes = next {
                try await files.add(bytes)
                (next, lacking) = (try file.read(), lacking - bytes.count)
            }
            guard lacking == 0 else { throw cut }
            try await files.publish()
            return store
        }

        /// Copies the newest intact snapshot, or the snapshot of `epoch`, to `target`.
        private static func take(from store: SnapshotStore, at epoch: Epoch?, to target: SnapshotStore) async throws
            -> SnapshotOrigin
        {
            let owners = try await store.names().compactMap(SnapshotFile.Owner.init(file:))
            for owner in owners.filter({ $0.worker < 0 && $0.epoch == epoch ?? $0.epoch }).sorted(by: {
                $0.epoch > $1.epoch
            }) {
                var problem: String?
                do {
                    let origin = try SnapshotOrigin(try await store.text(.origin, run: owner.run, epoch: owner.epoch))
                    for name in origin.manifest.allFiles where problem == nil {
                        guard case .failure(let error) = try await target.copy(name, from: store) else { continue }
                        if error.isTemporary { throw error }
                        problem = error.message
                    }
                    if problem == nil { return origin }
                } catch let error as SnapshotError where !error.isTemporary {
                    problem = error.message
                } catch let error as CoordinationError {
                    problem = error.message
                }
                complain("warning: the snapshot of epoch \(owner.epoch) cannot be used: \(problem ?? "")")
                _ = try await target.delete(Array(try await target.sizes().keys))
            }
            throw CommandFailure(
                "\(store.address) has no snapshot \(epoch.map { "of epoch \($0) " } ?? "")that can bootstrap a log. It must be whole, and made by a release that has this command"
            )
        }

        private func show(
            _ manifest: SnapshotManifest, _ bootstrapPlan: SnapshotOrigin.BootstrapPlan, _ directory: String
        ) {
            guard !json else {
                return print(json: [
                    "directory": JSON(directory), "epoch": JSON(manifest.epoch), "time": JSON(manifest.time),
                    "emptied": .array(bootstrapPlan.emptied.map { JSON($0) }),
                    "lacking": .array(bootstrapPlan.lacking.map { JSON($0) }),
                    "stopped": .array(bootstrapPlan.stopped.map { JSON($0) }),
                ])
            }
            let lists = [
                (
                    "the rows of these tables, though views keep the results that they computed from those rows",
                    bootstrapPlan.emptied
                ),
                (
                    "the rows of these relations, which the snapshot lacks; drop them and create them again",
                    bootstrapPlan.lacking
                ),
                (
                    "how far these sinks and sources had got; they stay stopped until `dataprism backup resume`",
                    bootstrapPlan.stopped
                ),
            ]
            print(
                TableText.printable(
                    "bootstrapped a log in \(directory) from the snapshot of epoch \(manifest.epoch). Gone are:"))
            print(
                "  all records and statements after \(BackupReport.text(ofTime: manifest.time)), and all idempotency keys"
            )
            for (what, names) in lists where !names.isEmpty {
                print(TableText.printable("  \(what): \(names.joined(separator: ", "))"))
            }
            print("  later revocations of users, tokens and rights; log-ins stay off until `dataprism backup resume`")
        }
    }
}

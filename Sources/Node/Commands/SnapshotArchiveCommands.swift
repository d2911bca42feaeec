internal import ArgumentParser
internal import AsyncHTTPClient
internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Glibc
internal import Log
internal import Logging
internal import NIOCore
internal import NIOHTTP1

// `dataprism snapshot export` and `dataprism snapshot import`. A snapshot is the saved state of all views, in many
// files. `export` downloads a snapshot from a node as a single file, which an operator can keep elsewhere. `import`
// brings it back to the cluster that made it, say after the snapshot folder was lost: through a running node, or with
// `--offline` if no node can start.

extension SnapshotCommand {
    /// A node checks all files before it answers, and may have to move them from or to a bucket.
    private static let timeout = TimeAmount.hours(24)

    struct Export: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "export", abstract: "Copies a snapshot into one file.",
            discussion: """
                The node checks the snapshot first. The file does not have the log's records: see `dataprism backup`.

                Example:
                  dataprism snapshot export 1234 monday.snapshot
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var snapshot: SnapshotArgument
        @Argument(help: "A new file on this machine.") var file: String

        private static func failure(_ failure: FileFailure) -> CommandFailure {
            let verb: String =
                switch failure.step {
                case .open, .openFolder: "opened"
                case .write: "written"
                case .sync, .rename: "saved"
                case .syncFolder: "synced"
                }
            return CommandFailure("\(failure.path) cannot be \(verb): \(failure.reason)")
        }

        func run() async throws {
            guard access(file, F_OK) != 0 else { throw CommandFailure("\(file) exists already; name a new file") }
            guard file != "-" else { throw CommandFailure("a snapshot cannot go to standard output; name a file") }
            let part = file + ".part"
            unlink(part)
            let target = try DurableFile<CommandFailure>(part, .new(mode: 0o600), failure: Self.failure)
            let progress = TransferProgress()
            defer { unlink(part) }
            let path = "/admin/v1/snapshots/\(snapshot.epoch)/export"
            let bytes = try await flags.client.exchange("GET", path, timeout: timeout) { response in
                guard response.status == .ok, let bytes = response.headers["content-length"].first.flatMap({ Int($0) })
                else { throw CommandFailure(answer: try await NodeClient.Answer(response).body) }
                do {
                    for try await chunk in response.body {
                        try target.write(Array(chunk.readableBytesView)[...])
                        progress.add(chunk.readableBytes, of: bytes)
                    }
                } catch  where !(error is CommandFailure) {
                    throw CommandFailure("the node's answer broke off (\(RequestFailure.reason(error))); export again")
                }
                return bytes
            }
            try target.publish(as: file)
            if flags.json {
                return print(json: ["epoch": JSON(snapshot.epoch), "file": JSON(file), "bytes": JSON(bytes)])
            }
            print("wrote \(Display.count(Int64(bytes))) bytes to \(TableText.printable(file))")
        }
    }

    struct Import: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "import", abstract: "Brings an exported snapshot back to its log.",
            discussion: """
                The log must still have all records after the snapshot. Views do not go back in time.

                If no node can start, use --offline. Run it as the nodes' user, and with their settings.

                Examples:
                  dataprism snapshot import monday.snapshot
                  dataprism snapshot import monday.snapshot --offline --data data --snapshots s3://shop/state
                """)
        @OptionGroup var flags: ClientFlags
        @Argument(help: "A file that `snapshot export` wrote.") var file: String
        @Flag(help: "Write to the log and the place of snapshots directly, without a node.") var offline = false
        @Option(help: ArgumentHelp("With --offline: a node's --data.", valueName: "dir")) var data: String?
        @Option(help: ArgumentHelp("With --offline: the nodes' --log.", valueName: "log")) var log: String?
        @Option(help: ArgumentHelp("With --offline: the nodes' --snapshots.", valueName: "place"))
        var snapshots: String?
        @Option(help: ArgumentHelp("With --offline: a node's --config.", valueName: "file")) var config: String?
        @OptionGroup var plugins: PluginFlags

        func validate() throws {
            if offline, flags.url != nil { throw ValidationError("--offline asks no node; leave out --url") }
            guard offline || [data, log, snapshots, config].allSatisfy({ $0 == nil }) else {
                throw ValidationError("--data, --log, --snapshots and --config need --offline")
            }
        }

        func run() async throws {
            try plugins.load()
            let source = try ArchiveFile(file)
            let outcome = try await offline ? store(source) : send(source)
            if flags.json {
                return print(json: ["epoch": JSON(outcome.epoch), "lost": .array(outcome.lost.map { JSON($0) })])
            }
            print("the snapshot of epoch \(outcome.epoch) is checked and kept")
            guard !outcome.lost.isEmpty else { return }
            let epochs: String = Alike.list(outcome.lost.map { "\($0)" })
            print(
                outcome.lost.count == 1
                    ? "the snapshot of epoch \(epochs) has files missing from the place of snapshots"
                    : "\(outcome.lost.count) snapshots have files missing from the place of snapshots: epochs \(epochs)"
            )
            if offline {
                print("if you did not expect that, check that --snapshots is what the nodes have, and import again")
            }
            print("delete such a snapshot only if `dataprism verify --snapshot` on a running node fails, too")
        }

        private func send(_ source: ArchiveFile) async throws -> SnapshotImport.Outcome {
            do {
                _ = try await flags.client.request("GET", "/healthz")
            } catch let failure as CommandFailure {
                throw CommandFailure("\(failure)\n  hint: if no node can start, import with --offline")
            }
            let chunks = AsyncThrowingStream<ByteBuffer, any Error>(unfolding: {
                try source.read().map { ByteBuffer(bytes: $0) }
            })
            let answer = try await flags.client.exchange(
                "POST", "/admin/v1/snapshots/import", body: .stream(chunks, length: .unknown), timeout: timeout
            ) { try await NodeClient.Answer($0) }
            guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
            return try JSONDecoder().decode(SnapshotImport.Outcome.self, from: Data(answer.body.utf8))
        }

        private func store(_ source: ArchiveFile) async throws -> SnapshotImport.Outcome {
            let settings = try await NodeSettings.load(
                NodeSettings.Flags(data: data, log: log, insecure: true, snapshots: snapshots, configuration: config))
            return try await Self.store(settings) { try source.read() }
        }

        /// Imports without a node. `next` gives the export chunk by chunk, and then nil.
        static func store(
            _ settings: NodeSettings, _ next: () async throws -> [UInt8]?
        ) async throws -> SnapshotImport.Outcome {
            guard !settings.log.isMissing else {
                throw ConfigurationFailure("log: no log found in \(settings.log.place); name it with --data or --log")
            }
            // Files for a bucket pass through the data directory.
            let directory = settings.snapshotBucket == nil ? nil : try DataDirectory(settings.data)
            defer { withExtendedLifetime(directory) {} }
            let logger = Logger(label: "import")
            let opening = try await LogOpening(settings, for: .snapshots, logger)
            let log = opening.log
            do {
                var configuration = RuntimeConfiguration(workers: 1, connectors: .standard())
                configuration.snapshots = try opening.snapshots()
                let intake = NodeRuntime(log: log, configuration: configuration, logger: logger).importSnapshot()
                while let chunk = try await next() { try await intake.add(chunk) }
                let outcome = try await intake.finish()
                await log.close()
                return outcome
            } catch {
                await log.close()
                if let error = error as? CoordinationError { throw Failure(error) }
                throw error
            }
        }
    }
}

/// Reads an exported snapshot in parts, and reports the progress on standard error.
final class ArchiveFile: Sendable {
    private let path: String
    private let descriptor: Int32
    /// The size of the file when it was opened. It is negative for a pipe.
    private let size: Int
    private let progress = TransferProgress()

    init(_ path: String) throws {
        self.path = path
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        size = descriptor < 0 ? 0 : lseek(descriptor, 0, SEEK_END)
        guard descriptor >= 0 else { throw failure("opened") }
        lseek(descriptor, 0, SEEK_SET)
    }

    deinit { close(descriptor) }

    private func failure(_ verb: String) -> CommandFailure {
        let reason = String(cString: strerror(errno))
        return CommandFailure("\(path) cannot be \(verb): \(reason)")
    }

    /// Returns the next part of the file, or nil at its end.
    func read() throws -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: 1 << 20)
        let count = Glibc.read(descriptor, &bytes, 1 << 20)
        guard count >= 0 else { throw failure("read") }
        progress.add(count, of: size)
        return count == 0 ? nil : Array(bytes[..<count])
    }
}

/// Counts the bytes of an export or an import, and prints the count on standard error every few seconds.
private final class TransferProgress: Sendable {
    private let progress = Mutexed((bytes: 0, told: ContinuousClock.now))

    func add(_ count: Int, of total: Int) {
        progress.with { progress in
            progress.bytes += count
            guard ContinuousClock.now - progress.told > .seconds(2) else { return }
            progress.told = .now
            complain("\(progress.bytes >> 20)\(total > 0 ? " of \(total >> 20)" : "") MB")
        }
    }
}

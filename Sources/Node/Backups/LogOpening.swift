internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Foundation
internal import Log
internal import Logging

/// Opens the log, Dataprism's store of all records, for a starting node or a command, and decides where the log's
/// snapshots (the saved state of the views) are kept.
///
/// This needs care, because an operator may have copied the log's folder or restored a backup, while the original log
/// is still in use. Both logs have the same identity, so their nodes would delete each other's snapshots and write to
/// the same sinks. This type recognizes such a *copy*: by the file that a restore leaves (``CopyMarker``), by a log
/// file that is not the one noted earlier, or by snapshots that are newer than the log.
///
/// On a copy's first start, it gives the copy its own folder below `--snapshots`, and copies the snapshots there.
/// Unless the log has only moved, it also keeps sinks, some sources and log-ins off until an operator resumes them.
/// These decisions are stored in the log itself, as a ``LogHome``.
struct LogOpening {
    let log: any StoredLog
    private(set) var home = LogHome()
    private let settings: NodeSettings
    private let logger: Logger
    /// The log's identity. It is empty unless `--snapshots` names a place.
    private var identity = ""
    /// Whether no other process uses the log, as far as that can be known.
    private let isAlone: Bool

    private static let placesMax = 4
    /// How long a node waits for another node that opens the log, before it logs a warning.
    private static let timeout = Duration.seconds(5)

    enum Purpose {
        /// A node opens the log. ``KnownLog`` says which log its data directory belongs to.
        case node(KnownLog, readAheadBytes: Int)
        /// A command that writes snapshots where the nodes keep them.
        case snapshots
        /// A command that leaves the snapshots alone.
        case records
    }

    init(_ settings: NodeSettings, for purpose: Purpose, _ logger: Logger) async throws {
        var (settings, known, readAheadBytes) = (settings, KnownLog?.none, 16 << 20)
        if case .node(let log, let bytes) = purpose { (known, readAheadBytes) = (log, bytes) }
        if case .records = purpose { settings.snapshots = nil }
        (self.settings, self.logger) = (settings, logger)
        do {
            let lock = try await Self.takeLock(settings.log.directory, logger)
            defer { if let lock { close(lock) } }
            isAlone = try settings.log.directory.map { try !EmbeddedLog.isInUse($0) } ?? true
            log = try await settings.log.openForNode(readAheadBytes: readAheadBytes, logger)
            try await known?.check(log, settings)
            if given != nil { identity = try await log.identity() }
            if known != nil, let other: String = try await LogHome.read(log)?.movedTo {
                throw ConfigurationFailure(
                    "the log in \(settings.log.place) has moved; start the node with --log \(other)")
            }
            try await settle(known)
        } catch let error as LogError {
            throw ConfigurationFailure("the log in \(settings.log.place): \(error.message)")
        } catch let error as CoordinationError {
            throw CommandFailure(error.message)
        }
    }

    /// Prepares a log that was just moved or restored to Kafka for its first node, and copies its snapshots from
    /// `sources`.
    init(_ log: any StoredLog, as kind: CopyMarker.Kind, from sources: [SnapshotStore], _ settings: NodeSettings)
        async throws
    {
        self.log = log
        self.settings = settings
        logger = Logger.node(json: false, level: .error)
        isAlone = true
        identity = try await log.identity()
        home = try await LogHome.read(log) ?? home
        home.isDrill = false
        home.movedTo = nil
        home.asksForNodes = nil
        try await beginAsCopy(kind)
        home.inherited = []
        let scratch = ScratchFolder()
        let check: StartCheck = try await check()
        var files = SnapshotFiles(
            in: place == nil ? [] : sources, to: try place.map { try SnapshotStore.at($0, scratch) })
        while try await !files.read(check) {}
        if let problem: String = files.findings(check).failure ?? files.findings(check).lack {
            throw CommandFailure("the new log cannot be used: \(problem)")
        }
        try await home.write(to: log)
        if let place { await notePlace(place, home) }
        withExtendedLifetime(scratch) {}
    }

    /// Takes the lock by which nodes open an embedded log one after the other. The lock ends when the returned
    /// descriptor is closed.
    private static func takeLock(_ directory: String?, _ logger: Logger) async throws -> Int32? {
        guard let directory else { return nil }
        try EmbeddedLog.makeDirectory(directory)
        // If the directory cannot be opened, opening the log will report the reason.
        let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        var told = ContinuousClock.now
        while flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
            try await Task.sleep(for: .milliseconds(10))
            guard ContinuousClock.now - told > timeout else { continue }
            logger.warning("waiting for another node that opens the log")
            told = .now
        }
        return descriptor
    }

    /// The folder or bucket that `--snapshots` names. It is nil for a test restore, which must not touch those files.
    private var given: String? {
        settings.snapshots.flatMap { $0 == NodeSettings.noSnapshots || home.isDrill ? nil : SnapshotStore.absolute($0) }
    }

    private var place: String? { given.map { "\($0)/\(identity)\(home.ending)" } }

    func check() async throws -> StartCheck {
        try StartCheck(try await LogOutline(of: log, reading: StartCheck.topics), connectors: .shared)
    }

    /// Reads ``home``, finds out whether the log is a new copy, and if so sets the copy up. `known` is nil for a
    /// command that runs no node.
    private mutating func settle(_ known: KnownLog?) async throws {
        // A log in Kafka needs no detection, because the command that moved or restored it has already set it up.
        guard let directory = settings.log.directory else {
            home = try await LogHome.read(log) ?? home
            if let place { await notePlace(place, home) }
            return
        }
        var stored = try await LogHome.read(log)
        home = stored ?? home
        let scratch = ScratchFolder(in: settings.data)
        let mark = CopyMarker(in: directory).flatMap { $0.token == home.mark ? nil : $0 }
        var kind = mark?.kind
        // If the node that used the original now starts on the copy, the log has only moved, say to a larger disk.
        if kind == .copied, known?.wasElsewhere(settings) == true { kind = .moved }
        if kind == nil, isAlone, try await isBehindItsSnapshots(scratch) { kind = .restored }
        if kind == nil, let stored, !stored.isOf(directory) { kind = .copied }
        // Earlier versions of Dataprism did not note which log is the original. Only a node's data directory can tell.
        if kind == nil, stored == nil {
            guard let known else { return }
            if !known.isAt(settings), isAlone, given != nil, try await !check().snapshots.isEmpty { kind = .moved }
            if isAlone, known.hasOriginal(besides: directory) { kind = .copied }
        }
        if kind != nil || stored == nil { home.original = EmbeddedLog.original(in: directory) }
        home.mark = mark?.token ?? home.mark
        if let kind {
            try await beginAsCopy(kind)
            try await home.write(to: log)
            stored = home
        }
        guard let place else {
            if stored == nil { await noteOriginal() }
            return
        }
        // A backup may have the log open while a copy's first node starts.
        if isAlone || home.places.isEmpty && !home.inherited.isEmpty { await takeOverSnapshots(to: place, scratch) }
        await notePlace(place, stored)
    }

    /// Writes ``home`` to the log. A failure is only logged, because a node must start on a full disk too.
    private func noteOriginal() async {
        do { try await home.write(to: log) } catch {
            logger.warning(
                "copies of this log may not be recognised until the next start", metadata: ["reason": "\(error)"])
        }
    }

    /// Records in the log where the snapshots are, so that backups find them. A node that joins running nodes may have
    /// been given a wrong folder, so its folder is listed last.
    private mutating func notePlace(_ place: String, _ stored: LogHome?) async {
        if isAlone { home.places = [place] + home.places.filter { $0 != place }.prefix(Self.placesMax - 1) }
        if !home.places.contains(place) { home.places = home.places.prefix(Self.placesMax - 1) + [place] }
        if isAlone || home.servers[place] == nil { home.servers[place] = settings.snapshotBucket?.server }
        home.servers = home.servers.filter { [places = home.places] in places.contains($0.key) }
        do {
            if home != stored { try await home.write(to: log) }
        } catch {
            warn(ofPlaceNotNoted: error)
        }
    }

    private func warn(ofPlaceNotNoted error: any Error) {
        logger.warning("backups may need --snapshots until the next start", metadata: ["reason": "\(error)"])
    }

    /// Whether the snapshots are newer than the log. That reveals a clone of a whole disk, which otherwise looks like
    /// its original.
    private func isBehindItsSnapshots(_ scratch: ScratchFolder) async throws -> Bool {
        guard let place else { return false }
        let names: Set<String>
        do {
            names = try await SnapshotStore.at(place, scratch).names()
        } catch is SnapshotError {
            // The node's start will report what is wrong with the folder of snapshots.
            return false
        }
        guard let newest = names.compactMap({ SnapshotFile.Owner(file: $0)?.epoch }).max() else { return false }
        return try StartCheck(try await LogOutline(of: log, reading: StartCheck.topics.suffix(1)), connectors: .shared)
            .epoch < newest
    }

    private mutating func beginAsCopy(_ kind: CopyMarker.Kind) async throws {
        let (check, before) = (try await check(), place)
        if isAlone { try await check.endIncarnations(in: log) }
        home.places = []
        home.inherited = [home.ending] + home.inherited.prefix(Self.placesMax - 1)
        home.ending = "." + String(UInt32.random(in: .min ... .max), radix: 36)
        if kind != .moved, kind != .copied { home.isDrill = kind == .drill }
        home.held = .of(check, as: home.isDrill && kind == .copied ? .drill : kind, after: home.held)
        if isAlone, kind != .moved, !home.isDrill, !check.sinks.isEmpty { try await check.skipEpochs(in: log) }
        guard let before, let place, kind != .founded else { return }
        logger.warning(
            "this log is a copy, so its snapshots get a folder of their own; delete the original's snapshots once the original is no longer used",
            metadata: ["own": "\(place)", "original": "\(before)"])
    }

    /// Copies the log's snapshots to `place`, from the folder beside the log or from the original's folder. After a
    /// failure, the next start tries again. The files beside the log are deleted once the log lists none of them.
    private mutating func takeOverSnapshots(to place: String, _ scratch: ScratchFolder) async {
        do {
            let beside = SnapshotStore(folder: "\(settings.log.place)/\(NodeSettings.snapshotsName)")
            let left = try await beside.names().filter {
                SnapshotFile.Owner(file: $0) != nil || SnapshotFile.isCold($0)
            }
            guard !home.inherited.isEmpty || !left.isEmpty, let given else { return }
            let (check, target) = (try await check(), try SnapshotStore.at(place, scratch))
            let sources =
                try [beside] + home.inherited.map { try SnapshotStore.at("\(given)/\(identity)\($0)", scratch) }
            var files = SnapshotFiles(in: sources, to: target, whole: try await target.sizes())
            if try await files.read(check) { home.inherited = [] }
            if left.isDisjoint(with: check.snapshots.flatMap(\.allFiles)) { _ = try await beside.delete(Array(left)) }
        } catch {
            logger.error(
                "snapshots were not taken over from the original of this copied log",
                metadata: ["to": "\(place)", "error": "\(error)"])
        }
    }

    /// Returns where and how the node keeps its snapshots, or nil if it keeps none.
    func snapshots() throws -> SnapshotSettings? {
        guard settings.snapshots != NodeSettings.noSnapshots else { return nil }
        let interval = home.isDrill ? nil : settings.snapshotInterval.map { Duration.seconds($0) }
        let beside = settings.log.directory.map { "\($0)/\(NodeSettings.snapshotsName)" }
        guard let place = place ?? beside else { return nil }
        var snapshots = SnapshotSettings(folder: place, interval: interval, kept: settings.snapshotsKept)
        snapshots.bytesMax = settings.snapshotDisk
        snapshots.isReadOnly = home.isDrill
        guard let bucket = try SnapshotStore.at(place, ScratchFolder()).bucket else { return snapshots }
        (snapshots.bucket, snapshots.folder) = (bucket, settings.data + "/transfers")
        // A process that was killed may have left files there.
        if FileManager.default.fileExists(atPath: snapshots.folder) {
            try FileManager.default.removeItem(atPath: snapshots.folder)
        }
        return snapshots
    }
}

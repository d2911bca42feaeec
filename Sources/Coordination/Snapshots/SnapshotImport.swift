internal import Actors
package import Log

/// Puts a snapshot (the saved state of all views) back from the file that an export has made, for when the snapshot's
/// own files are lost or damaged. `dataprism snapshot import` uses it. Pass the export's bytes to ``add(_:)`` in order,
/// and then call ``finish()``.
///
/// Nothing changes until the whole export has been checked, including that it was made from this log's records. The
/// node need not be running, so an import can also repair a log on which no node can start.
@NodeActor package final class SnapshotImport {
    package struct Outcome: Sendable, Codable {
        package var epoch: Epoch
        /// Other snapshots that are kept, but whose files are not all in the store.
        package var lost: [Epoch]
    }

    private let context: NodeContext
    private let control: ControlLog
    private let served: Served
    private let snapshots: Snapshots
    /// The export's first bytes, which are collected until they contain the whole label.
    private var head: [UInt8] = []
    private var begun: (manifest: SnapshotManifest, files: IncomingFiles)?
    /// How many bytes of files are still to come.
    private var lacking = 0

    nonisolated init(_ context: NodeContext, control: ControlLog, served: Served, snapshots: Snapshots) {
        self.context = context
        self.control = control
        self.served = served
        self.snapshots = snapshots
    }

    package func add(_ bytes: [UInt8]) async throws(CoordinationError) {
        guard let files = begun?.files else {
            head += bytes
            let parts = try await reading { () throws(SnapshotError) in try SnapshotArchive.split(head) }
            guard let parts else { return }
            try await begin(parts.label)
            return try await add(parts.rest)
        }
        guard bytes.count <= lacking else { throw Self.damage("it goes on after its last file") }
        lacking -= bytes.count
        try await storing { () async throws(SnapshotError) in try await files.add(bytes) }
    }

    package func finish() async throws(CoordinationError) -> Outcome {
        guard let (manifest, files) = begun else { throw Self.damage("it ends after \(head.count) bytes") }
        guard lacking == 0 else { throw Self.damage("its last \(lacking) bytes are missing") }
        try await reading { () async throws(SnapshotError) in try await files.verify() }
        let (store, others) = (try snapshots.storeAside(), control.state.snapshots)
        let there = try await storing { () async throws(SnapshotError) in try await store.names() }
            .union(manifest.allFiles)
        // The record comes first, because a driver deletes files that no manifest names.
        _ = try await control.decide(.snapshot(.init(made: manifest)))
        do throws(SnapshotError) {
            try await files.publish()
        } catch {
            throw CoordinationError(
                .sourceFailed,
                "the snapshot of epoch \(manifest.epoch) is listed, but \(error.message); import it again")
        }
        return Outcome(epoch: manifest.epoch, lost: others.filter { !there.isSuperset(of: $0.allFiles) }.map(\.epoch))
    }

    private func begin(_ text: [UInt8]) async throws(CoordinationError) {
        try snapshots.checkWritable()
        let label: SnapshotLabel
        do throws(CoordinationError) {
            label = try ControlCodec.decodeValue(text)
        } catch {
            throw Self.damage("this release cannot read its manifest")
        }
        guard label.isValid else { throw Self.damage("its manifest is not valid") }
        let store = try snapshots.storeAside()
        try await checkLog(label)
        var manifest = label.manifest
        manifest.imported = WallClock.microseconds
        try control.trial(.snapshot(.init(made: manifest)))
        let files = IncomingFiles(store, names: manifest.allFiles, sizes: label.sizes)
        try await storing { () async throws(SnapshotError) in try await files.open() }
        begun = (manifest, files)
        lacking = label.sizes.reduce(0, +)
    }

    /// Checks that the snapshot was made of this log's records.
    private func checkLog(_ label: SnapshotLabel) async throws(CoordinationError) {
        let (manifest, identity) = (label.manifest, try await snapshots.logIdentity())
        let name = "the snapshot of epoch \(manifest.epoch)"
        guard label.log == identity else {
            throw CoordinationError(
                .refused,
                "\(name) is of another log, \(label.log.prefix(40)), and this is log \(identity); import it into its own log, or a backup of that"
            )
        }
        // The import uses a writer with a name of its own, so that it does not fence a running node's writer.
        if served.phase == .idle { try await control.open(as: "import") }
        try await control.readOn()
        let remedy = "if the log was restored from a backup, import a snapshot from before that backup"
        let last: EpochRecord? = try await EpochLog.read(context).last
        guard let last, manifest.epoch <= last.epoch, manifest.term <= last.term,
            manifest.controlVersion <= control.state.version
        else {
            throw CoordinationError(
                .refused, "\(name) is newer than the log, which ends at epoch \(last?.epoch ?? 0); \(remedy)")
        }
        let times = try await snapshots.lastTimes(of: manifest)
        if let partition = times.filter({ label.times[$0.key] ?? $0.value != $0.value }).keys.max() {
            throw CoordinationError(.refused, "\(name) was made of other records than \(partition) has; \(remedy)")
        }
    }

    private static func damage(_ reason: String) -> CoordinationError {
        CoordinationError(.refused, "this is no intact export of a snapshot: \(reason); use another copy")
    }

    /// Runs `body`, and reports its failure as damage in the export.
    private func reading<Value: Sendable>(
        _ body: @NodeActor () async throws(SnapshotError) -> Value
    ) async throws(CoordinationError) -> Value {
        do throws(SnapshotError) { return try await body() } catch { throw Self.damage(error.message) }
    }

    /// Runs `body`, and reports its failure as a failure of the snapshot store.
    private func storing<Value: Sendable>(
        _ body: @NodeActor () async throws(SnapshotError) -> Value
    ) async throws(CoordinationError) -> Value {
        do throws(SnapshotError) {
            return try await body()
        } catch {
            throw CoordinationError(.sourceFailed, error.message)
        }
    }
}

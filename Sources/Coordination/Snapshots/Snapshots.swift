internal import Actors
internal import Cluster
internal import Dataflow
package import Log
internal import Logging

/// A snapshot as operators see it.
package struct SnapshotLine: Sendable, Hashable, Codable {
    package var epoch: Epoch
    /// As a token.
    package var frontier: String
    /// Microseconds since 1970.
    package var time: Int64
    /// What was written for it. Only a whole one needs no others' files.
    package var bytes: Int
    package var isWhole: Bool
    package var files: Int
    /// What the node that answers found wrong when it last read the files. nil if nothing, or if it has not read them.
    package var damage: String?

    /// How far it covers each partition, in order. nil if it names no frontier.
    package var covered: [(partition: String, end: Int64)]? {
        Frontier(token: frontier)?.offsets.sorted { $0.key < $1.key }.map {
            ($0.key.description, $0.value)
        }
    }

    init(_ manifest: SnapshotManifest, damage: String?) {
        self.damage = damage
        (epoch, frontier, time, bytes) = (manifest.epoch, manifest.frontier, manifest.time, manifest.bytes)
        (isWhole, files) = (manifest.files.count == 1, manifest.allFiles.count)
    }
}

/// Writes snapshots, finds the one that a generation begins with, and deletes those that are no longer kept.
///
/// ``EpochDriver`` decides when one is made. It counts once its manifest was read back from the control log.
@NodeActor final class Snapshots {
    let context: NodeContext
    let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private let holds: SnapshotHolds
    /// nil if this node has no folder for snapshots.
    nonisolated let store: SnapshotStore?
    /// What the files of this node's present generation begin with, and the number of its writer of epochs.
    private var run: (name: String, term: Term) = ("", 0)
    /// Snapshots that could not be read. Another process may be able to, and an import mends them.
    private var unreadable: Set<SnapshotManifest> = []
    /// What was wrong with kept snapshots when this node last read their files.
    private var damage: [SnapshotManifest: String] = [:]
    private var stateLine: SnapshotOrigin.StateLine?
    /// The last snapshot that this generation tried, if it could not be written.
    private(set) var unwritten: (epoch: Epoch, reason: String)?
    private var exceedsBudget: Bool = false
    /// Operators that wait for a snapshot that begins after their request.
    private var waiters: [(after: Epoch, continuation: CheckedContinuation<Result<Epoch, CoordinationError>, Never>)] =
        []

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        holds: SnapshotHolds
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.holds = holds
        store = context.configuration.snapshots.map { SnapshotStore(folder: $0.folder, bucket: $0.bucket) }
    }

    private var state: ControlState { control.state }

    // MARK: Starting

    /// This node drives another generation.
    func beginRun(of term: Term) {
        run = ("\(term)-" + String(UInt64.random(in: .min ... .max), radix: 36), term)
        end(CoordinationError(.superseded, "the nodes have changed: ask again"))
    }

    /// The newest snapshot that a generation can begin with. nil if there is none: then everything is replayed.
    ///
    /// - Throws: ``CoordinationError`` if records that a replay would need were deleted, or if the bucket is away.
    func start(
        _ last: EpochRecord?, clock: Int64?, sinks: [RelationID: SinkRecord], owners: [Int32]
    ) async throws(CoordinationError) -> SnapshotStart? {
        var reason = "there is none"
        // Where records were deleted, a snapshot that lacks something is better than none.
        for isComplete in state.hasCutTables ? [true, false] : [true] {
            for manifest in state.snapshots.reversed() {
                do throws(CoordinationError) {
                    let start = try await start(
                        manifest, last, clock: clock, sinks: sinks, owners: owners, isComplete: isComplete)
                    context.logger.info("begins from a snapshot", metadata: ["epoch": "\(manifest.epoch)"])
                    return start
                } catch {
                    if error.code == .superseded { throw error }
                    reason = "that of epoch \(manifest.epoch) cannot be used: \(error.message)"
                    context.logger.log(
                        level: error.code == .refused ? .warning : .error, "a snapshot cannot be used",
                        metadata: ["epoch": "\(manifest.epoch)", "reason": "\(error.message)"])
                    // It is the same with all others.
                    if store == nil { break }
                }
            }
        }
        guard let table = state.cutTable(neededFor: Set(state.catalog.relations.keys)) else { return nil }
        if context.cluster != nil, await store?.hasWorked == true {
            // Running nodes still answer with the last rows, and the files may come back.
            unreadable = []
            throw await CoordinationError.postponed(
                SnapshotError(
                    "\(reason). The log cannot be replayed, because the first records of \"\(state.catalog.name(of: table))\" were deleted. Put the files back, or run: dataprism snapshot import FILE"
                ))
        }
        throw CoordinationError(
            .log,
            "the first records of \"\(state.catalog.name(of: table))\" were deleted, so this node can begin only from a snapshot, and \(reason). If you have an export, run: dataprism snapshot import FILE --offline"
        )
    }

    private func start(
        _ manifest: SnapshotManifest, _ last: EpochRecord?, clock: Int64?, sinks: [RelationID: SinkRecord],
        owners: [Int32], isComplete: Bool
    ) async throws(CoordinationError) -> SnapshotStart {
        let store = try ownStore()
        // A log that was restored from a backup may have lost its end.
        guard let last, manifest.epoch <= last.epoch, let frontier = state.frontier(of: manifest),
            last.frontier.covers(frontier)
        else { throw CoordinationError(.log, "the log does not have its epoch") }
        guard !unreadable.contains(manifest) else { throw CoordinationError(.log, "its files cannot be read") }
        let content = try await content(of: manifest, store, waits: context.cluster != nil)
        return try SnapshotStart(
            manifest, content, state, owners: owners, clock: clock, sinks: sinks,
            isComplete: isComplete)
    }

    /// With `waits`, an outage of a store that has worked ends the generation. A replay would take longer.
    func content(
        of manifest: SnapshotManifest, _ store: SnapshotStore, waits: Bool = false
    ) async throws(CoordinationError) -> SnapshotContent {
        let text: String
        do throws(SnapshotError) {
            text = try await store.text(run: manifest.run, epoch: manifest.epoch)
        } catch {
            if waits, error.isTemporary, await store.hasWorked { throw await CoordinationError.postponed(error) }
            if !error.isTemporary { note(manifest, damage: error.message) }
            throw CoordinationError(.log, error.message)
        }
        return try ControlCodec.decodeValue(Array(text.utf8))
    }

    // MARK: Reading

    /// A snapshot whose files stay until it is released, even if it is no longer kept.
    struct Held: Sendable {
        let manifest: SnapshotManifest
        fileprivate let hold: SnapshotHold
        fileprivate let holds: SnapshotHolds

        @NodeActor func release() { holds.release(hold) }
    }

    /// - Parameter records: by topic and partition, the offset from which the reader needs records as well.
    /// - Throws: `relationUnknown` if the snapshot is no longer kept.
    func hold(_ epoch: Epoch, records: [String: [Int: Int64]] = [:], for reader: String) async throws(CoordinationError)
        -> Held
    {
        let hold = SnapshotHold(reader: reader, files: try manifest(of: epoch).allFiles, records: records)
        await holds.take(hold)
        do throws(CoordinationError) {
            return Held(manifest: try manifest(of: epoch), hold: hold, holds: holds)
        } catch {
            holds.release(hold)
            throw error
        }
    }

    private func ownStore() throws(CoordinationError) -> SnapshotStore {
        if let store { return store }
        throw CoordinationError(.refused, "this node has no folder for snapshots; set one with --snapshots")
    }

    func checkWritable() throws(CoordinationError) {
        guard context.configuration.snapshots?.isReadOnly == true else { return }
        throw CoordinationError(
            .refused, "this log is a test restore, so its snapshots are read-only; restore without --test")
    }

    /// The store on another thread, so that no snapshot waits.
    func storeAside() throws(CoordinationError) -> SnapshotStore {
        let store = try ownStore()
        return SnapshotStore(folder: store.folder, bucket: store.bucket)
    }

    /// A worker could not read the snapshot's files. The next generation begins with an older one.
    func giveUp(_ epoch: Epoch, _ error: CoordinationError, isDamage: Bool) {
        unreadable.formUnion(state.snapshots.filter { $0.epoch == epoch })
        for manifest in state.snapshots where manifest.epoch == epoch && isDamage {
            note(manifest, damage: error.message)
        }
        context.logger.error(
            "a snapshot cannot be read", metadata: ["epoch": "\(epoch)", "error": "\(error.message)"])
    }

    func note(_ manifest: SnapshotManifest, damage found: String?) {
        damage[manifest] = found
        damage = damage.filter { state.snapshots.contains($0.key) }
    }

    // MARK: Writing

    /// Has all workers write what they put out, and the control log take the manifest. Returns how that went.
    func save(_ draft: SnapshotManifest, _ content: SnapshotContent, _ part: Part) async -> EpochDriver.Event {
        let before = Set(state.snapshots.map(\.epoch) + draft.files.dropFirst().prefix(1))
        await context.log.lendRoom(toSnapshotsIn: store?.folder)
        do throws(CoordinationError) {
            let (manifest, bytes, grown) = try await write(draft, content, of: .main, part)
            await context.log.lendRoom(toSnapshotsIn: nil)
            let gone: [Epoch] = await expired(after: manifest)
            let record = ControlRecord.Snapshot(made: manifest, gone: gone, author: membership.own?.incarnation)
            _ = try await control.decide(.snapshot(record))
            unwritten = nil
            // An older request is fulfilled, too.
            finish(manifest.epoch)
            await collect(upTo: manifest.term)
            return .saved(bytes: bytes, grown: grown)
        } catch {
            await context.log.lendRoom(toSnapshotsIn: nil)
            guard !Task.isCancelled else { return .saved(bytes: nil) }
            // An operator has deleted one that it counted on. The next one is whole, and answers those who wait.
            await control.readUpdates()
            guard before.isSubset(of: state.snapshots.map(\.epoch)) else {
                generation.requestSnapshot()
                return .saved(bytes: nil)
            }
            unwritten = (draft.epoch, error.message)
            context.logger.error(
                "a snapshot was not written; the next one is tried later",
                metadata: ["epoch": "\(draft.epoch)", "error": "\(error.message)"])
            end(error)
            return .saved(bytes: nil)
        }
    }

    /// The same for a backfill. nil if that fails.
    func save(_ draft: Checkpoint, _ content: SnapshotContent, of dataflow: DataflowID, _ part: Part) async
        -> Checkpoint?
    {
        var made = draft
        do throws(CoordinationError) {
            made.manifest = try await write(draft.manifest, content, of: dataflow, part).0
            return made
        } catch {
            if !Task.isCancelled {
                context.logger.warning(
                    "a view is built without further checkpoints", metadata: ["error": "\(error.message)"])
            }
            return nil
        }
    }

    private func write(
        _ draft: SnapshotManifest, _ content: SnapshotContent, of dataflow: DataflowID, _ part: Part
    ) async throws(CoordinationError) -> (SnapshotManifest, hotBytes: Int, grown: Int) {
        guard let store else { preconditionFailure("without a folder, no snapshot begins") }
        var (manifest, content) = (draft, content)
        var run = run
        if dataflow != .main { run.name += "-b\(dataflow.rawValue)" }
        let written = try await part.group.perform(WriteSnapshot(run: run.name, epoch: draft.epoch)).flatMap { $0 }
        content.owners = generation.progress.owners
        let text = String(decoding: try ControlCodec.encodeValue(content), as: UTF8.self)
        (manifest.run, manifest.term, manifest.workers) = (run.name, run.term, written.count)
        let cold: Set<String> = Set(written.flatMap { $0.cold ?? [] })
        if cold.isEmpty { manifest.coldSince = nil } else { manifest.cold = cold.sorted() }
        manifest.time = WallClock.microseconds
        if stateLine?.isOf(state) != true { stateLine = try await SnapshotOrigin.StateLine(state) }
        let origin = state.isComplete && dataflow == .main ? try stateLine?.origin(of: manifest) : nil
        var missing: SnapshotPart?
        do throws(SnapshotError) {
            try await store.write(text, origin: origin, run: run.name, epoch: draft.epoch)
            // Others may have written to another disk.
            for part in written where try await !store.has(part) { missing = part }
            if manifest.files.count > 1 || !cold.isEmpty && missing == nil,
                let lost = Set(manifest.allFiles).subtracting(try await store.names()).min()
            {
                throw SnapshotError("the snapshot adds to \(lost), which is gone; make another, which will be whole")
            }
        } catch {
            throw CoordinationError(.log, error.message)
        }
        if let part = missing {
            throw CoordinationError(
                .refused,
                "another node wrote \(part.file), which is not in \(store.bucket?.address ?? store.folder) here: --snapshots must name a place that all nodes share"
            )
        }
        let hotBytes: Int = written.reduce(text.utf8.count) { $0 + $1.bytes }
        manifest.bytes = written.reduce(hotBytes) { $0 + ($1.coldBytes ?? 0) }
        return (manifest, hotBytes, written.reduce(0) { $0 + ($1.grown ?? 0) })
    }

    /// Deletes files that no kept snapshot names and nobody holds. This generation writes none now. A later one may: its files stay, since
    /// this node may be the last to learn of it.
    private func collect(upTo term: Term) async {
        guard let store else { return }
        do {
            let files = try await store.names()
            // If an import has brought some of them, its record is in the log by now.
            try await control.readOn()
            let checkpoints: [SnapshotManifest] = state.snapshots.last?.checkpoints?.map(\.manifest) ?? []
            let unkept = files.subtracting((state.snapshots + checkpoints).flatMap(\.allFiles))
            if !unkept.isEmpty { _ = try await store.collect(try await holds.unheld(unkept), upTo: term) }
        } catch {
            context.logger.warning("old snapshots were not deleted", metadata: ["error": "\(error)"])
        }
    }

    /// Those that are too old, and then those that exceed the budget.
    private func expired(after made: SnapshotManifest) async -> [Epoch] {
        let settings: SnapshotSettings? = context.configuration.snapshots
        var sizes: [String: Int] = [:]
        if settings?.bytesMax != nil, let store {
            sizes = await store.sizes(of: Set((state.snapshots + [made]).flatMap(\.allFiles)))
        }
        let held: [Epoch: Relation] = state.heldSnapshots(by: generation.progress.holds)
        let gone: [Epoch] = state.expiredSnapshots(after: made, last: settings?.kept).filter { held[$0] == nil }
        guard let settings, let most: Int = settings.bytesMax else { return gone }
        let kept: [SnapshotManifest] = (state.snapshots + [made]).filter { !gone.contains($0.epoch) }
        let needed = Set(kept.suffix(settings.kept).map(\.epoch) + held.keys + state.lastCopies(beside: made).keys)
        let (surplus, bytes) = SnapshotManifest.surplus(of: kept, but: needed, sizes: sizes, bytesMax: most)
        if !exchange(&exceedsBudget, with: bytes > most), bytes > most {
            context.logger.warning(
                "the snapshots that must stay exceed --snapshot-disk; raise it, or lower --snapshots-kept",
                metadata: ["bytes": "\(bytes)"])
        }
        if !surplus.isEmpty {
            context.logger.notice("daily snapshots are deleted for --snapshot-disk", metadata: ["epochs": "\(surplus)"])
        }
        return gone + surplus
    }

    // MARK: Operators

    var lines: [SnapshotLine] { state.snapshots.map { SnapshotLine($0, damage: damage[$0]) } }

    /// The epochs of the snapshots that this node has found damaged.
    var damaged: Set<Epoch> { Set(damage.keys.map(\.epoch)) }

    var isFailing: Bool { unwritten != nil }

    /// The end of a generation cuts its snapshot short. That says nothing about the store.
    func forgetUnwritten() { unwritten = nil }

    /// Whether a start needs more than the newest snapshot can give.
    var isBehind: Bool {
        let epochs = generation.progress
        return state.snapshots.last?.frontier != epochs.committed.frontier.token || epochs.isSnapshotDamaged
    }

    /// Makes a snapshot now, on the node that drives the epochs. Returns its epoch.
    func make() async throws(CoordinationError) -> Epoch {
        try checkWritable()
        guard context.configuration.snapshots?.interval != nil else {
            throw CoordinationError(
                .refused, "the node that drives the epochs has no folder for snapshots; start it with --snapshots")
        }
        // The end of a generation answers those that wait. Nothing would answer a later one.
        guard generation.leads, generation.isAtWork, generation.progress.isCaughtUp else {
            throw served.catchingUp
        }
        let after = generation.progress.begunSnapshot
        let result = await withCheckedContinuation { continuation in
            waiters.append((after, continuation))
            generation.requestSnapshot()
        }
        return try result.get()
    }

    /// A stop waits no longer for its snapshot.
    private static let lastLimit = Duration.seconds(5)

    /// Before the node that drives the epochs stops: makes a snapshot unless the newest one covers everything. So whoever
    /// goes on has nothing to replay.
    func makeLast() async {
        let epochs = generation.progress
        guard context.configuration.snapshots?.interval != nil, generation.leads, epochs.isCaughtUp,
            isBehind
        else { return }
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                do {
                    try await Task.sleep(for: Self.lastLimit)
                    await self.end(CoordinationError(.stopped, "it takes too long"))
                } catch {
                    // The snapshot is made, or cannot be.
                }
            }
            do throws(CoordinationError) {
                _ = try await make()
            } catch {
                context.logger.info("there is no last snapshot", metadata: ["reason": "\(error.message)"])
            }
            group.cancelAll()
        }
    }

    private func finish(_ epoch: Epoch) {
        let done = waiters.filter { $0.after < epoch }
        waiters.removeAll { $0.after < epoch }
        for waiter in done { waiter.continuation.resume(returning: .success(epoch)) }
    }

    /// Nobody makes the snapshots that are waited for.
    func end(_ error: CoordinationError) {
        let waiting = waiters
        waiters = []
        for waiter in waiting { waiter.continuation.resume(returning: .failure(error)) }
    }

    func manifest(of epoch: Epoch) throws(CoordinationError) -> SnapshotManifest {
        if let manifest = state.snapshots.first(where: { $0.epoch == epoch }) { return manifest }
        let known = state.snapshots.map { "\($0.epoch)" }.joined(separator: ", ")
        throw CoordinationError(
            .relationUnknown,
            "there is no snapshot of epoch \(epoch)" + (known.isEmpty ? "" : "; there are those of \(known)"))
    }

    /// A snapshot is no longer kept. Its files go, unless other snapshots or readers need them.
    func delete(_ epoch: Epoch) async throws(CoordinationError) {
        try checkWritable()
        let manifest = try manifest(of: epoch)
        if let name = state.suspendedRelation(onlyIn: epoch)?.name {
            throw CoordinationError(
                .refused,
                "the snapshot of epoch \(epoch) is all that is left of \"\(name)\", which is suspended or being built again: resume it, wait for it or drop it first"
            )
        }
        let record = ControlRecord.snapshot(.init(made: nil, gone: [epoch], author: membership.own?.incarnation))
        try control.trial(record)
        _ = try await control.decide(record)
        let kept = Set(state.snapshots.flatMap(\.allFiles))
        do {
            _ = try await store?.delete(Array(try await holds.unheld(Set(manifest.allFiles).subtracting(kept))))
        } catch {
            // The next snapshot's writer tries again.
            context.logger.warning("a snapshot's files were not deleted", metadata: ["error": "\(error)"])
        }
    }
}

extension CoordinationError {
    /// So long a generation that cannot get at its snapshot waits before the next one tries.
    private static let retryDelay = Duration.seconds(2)

    /// Waits, and returns the error that ends such a generation.
    static func postponed(_ error: SnapshotError) async -> CoordinationError {
        do { try await Task.sleep(for: retryDelay) } catch {
            // The generation is over anyway.
        }
        return CoordinationError(.superseded, "new rows wait for a snapshot: \(error.message)")
    }
}

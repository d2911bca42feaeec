internal import Actors
internal import Cluster
internal import Dataflow
package import Log
internal import Logging

// Manages the life of snapshots on a node: writing them, choosing one to start from, and deleting old ones. A snapshot
// saves the state of all operators at one epoch (numbered step of the pipeline), so that a recovery need not replay the
// whole log. The driver is the node that commits the epochs. A generation is one assignment of work to the nodes, and
// each new generation begins by restoring state.

/// One snapshot, as it is listed for administrators.
package struct SnapshotLine: Sendable, Hashable, Codable {
    package var epoch: Epoch
    /// The input that the snapshot covers, as a frontier's token.
    package var frontier: String
    /// When the snapshot was made, in microseconds since 1970.
    package var time: Int64
    /// The bytes that were written for this snapshot. Unless it is whole, it also needs the files of earlier snapshots.
    package var bytes: Int
    package var isWhole: Bool
    package var files: Int
    /// The damage that the answering node found when it last read the files. This is nil if it found none, or has not
    /// read them.
    package var damage: String?

    /// How far the snapshot covers each partition, in order, or nil if it names no frontier.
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

/// Writes snapshots, finds the snapshot that a generation begins with, and deletes snapshots that are no longer kept.
///
/// A snapshot saves the state of all operators at one epoch, so that a recovery need not replay the whole log, and so
/// that old records can be deleted. The ``EpochDriver`` decides when to make one, and ``make()`` requests one. The
/// workers write their files first, and then the driver appends a manifest to the control log.
///
/// A snapshot exists only once its manifest has been read back from the control log, so a half-written snapshot is
/// never used. Files are deleted only when no kept snapshot names them and no reader holds them (``SnapshotHolds``). If
/// the newest snapshot cannot be used, a generation begins with an older one.
@NodeActor final class Snapshots {
    let context: NodeContext
    let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let served: Served
    private let holds: SnapshotHolds
    /// The store of the snapshots' files, or nil if this node has no folder for snapshots.
    nonisolated let store: SnapshotStore?
    /// The prefix of the names of the files that this generation writes, and the term of its writer of epochs.
    private var run: (name: String, term: Term) = ("", 0)
    /// The snapshots that this process could not read. Another process may succeed, and an import repairs them.
    private var unreadable: Set<SnapshotManifest> = []
    /// What was wrong with kept snapshots when this node last read their files.
    private var damage: [SnapshotManifest: String] = [:]
    private var stateLine: SnapshotOrigin.StateLine?
    /// The last snapshot that this generation tried, if it could not be written.
    private(set) var unwritten: (epoch: Epoch, reason: String)?
    private var exceedsBudget: Bool = false
    /// The callers that wait for a snapshot which begins after their request.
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

    /// Chooses a new prefix for files, because this node has begun to drive another generation.
    func beginRun(of term: Term) {
        run = ("\(term)-" + String(UInt64.random(in: .min ... .max), radix: 36), term)
        end(
            CoordinationError(
                .superseded, "the cluster's nodes changed before the snapshot was complete; ask for it again"))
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
                    reason = "the snapshot of epoch \(manifest.epoch) cannot be used: \(error.message)"
                    context.logger.log(
                        level: error.code == .refused ? .warning : .error, "a snapshot cannot be used",
                        metadata: ["epoch": "\(manifest.epoch)", "reason": "\(error.message)"])
                    // Without a store, no other snapshot can be used either.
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

    /// Reads a snapshot's description. With `waits`, an outage of a store that has worked before ends the generation,
    /// so that the next one tries again. Falling back to a replay would take longer.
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

    /// Holds a snapshot's files for a reader.
    ///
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

    /// Returns a second store for the same place. It has its own thread, so that long reads do not delay new snapshots.
    func storeAside() throws(CoordinationError) -> SnapshotStore {
        let store = try ownStore()
        return SnapshotStore(folder: store.folder, bucket: store.bucket)
    }

    /// Notes that a worker could not read a snapshot's files, so that the next generation begins with an older
    /// snapshot.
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

    /// Makes all workers write their captured state, and appends the manifest to the control log. Returns the result as
    /// an event for the driver.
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
            // This snapshot also answers the requests that were made before it began.
            finish(manifest.epoch)
            await collect(upTo: manifest.term)
            return .saved(bytes: bytes, grown: grown)
        } catch {
            await context.log.lendRoom(toSnapshotsIn: nil)
            guard !Task.isCancelled else { return .saved(bytes: nil) }
            // If an administrator has deleted a snapshot that this one builds on, a whole snapshot follows and answers
            // the waiting callers.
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

    /// Writes the checkpoint of a backfill. Returns nil if that fails.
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
                    "a checkpoint was not written, so the view's build goes on without further checkpoints",
                    metadata: ["error": "\(error.message)"])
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
            // Other nodes may have written to a disk that this node does not share.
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

    /// Deletes the files up to `term` that no kept snapshot names and no reader holds. The files of later terms stay,
    /// because a later generation may be writing them without this node knowing of it yet.
    private func collect(upTo term: Term) async {
        guard let store else { return }
        do {
            let files = try await store.names()
            // An import may have brought some of these files. Its record is in the control log by now, so that is read
            // first.
            try await control.readOn()
            let checkpoints: [SnapshotManifest] = state.snapshots.last?.checkpoints?.map(\.manifest) ?? []
            let unkept = files.subtracting((state.snapshots + checkpoints).flatMap(\.allFiles))
            if !unkept.isEmpty { _ = try await store.collect(try await holds.unheld(unkept), upTo: term) }
        } catch {
            context.logger.warning("old snapshots were not deleted", metadata: ["error": "\(error)"])
        }
    }

    /// Returns the snapshots to delete after `made`: those that are too old, and then those that exceed the disk
    /// budget.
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
            context.logger.notice(
                "daily snapshots are deleted to stay within --snapshot-disk; raise it to keep them",
                metadata: ["epochs": "\(surplus)"])
        }
        return gone + surplus
    }

    // MARK: Administration

    var lines: [SnapshotLine] { state.snapshots.map { SnapshotLine($0, damage: damage[$0]) } }

    /// The epochs of the snapshots that this node has found damaged.
    var damaged: Set<Epoch> { Set(damage.keys.map(\.epoch)) }

    var isFailing: Bool { unwritten != nil }

    /// Forgets a failure to write a snapshot when the generation ends. The end itself cuts a snapshot short, which says
    /// nothing about the store.
    func forgetUnwritten() { unwritten = nil }

    /// Whether the newest snapshot is damaged, or does not cover all committed records.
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
        // The end of a generation fails the waiting callers. A caller that began to wait after that would never be
        // resumed.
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

    /// The longest time that a stopping node waits for its last snapshot.
    private static let lastLimit = Duration.seconds(5)

    /// Makes a snapshot before the driver stops, unless the newest snapshot covers everything. The next driver then has
    /// nothing to replay.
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
                    // The timer was cancelled, because the snapshot was made or has failed.
                }
            }
            do throws(CoordinationError) {
                _ = try await make()
            } catch {
                context.logger.info("no snapshot was made before stopping", metadata: ["reason": "\(error.message)"])
            }
            group.cancelAll()
        }
    }

    private func finish(_ epoch: Epoch) {
        let done = waiters.filter { $0.after < epoch }
        waiters.removeAll { $0.after < epoch }
        for waiter in done { waiter.continuation.resume(returning: .success(epoch)) }
    }

    /// Fails all callers that wait for a snapshot.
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

    /// Deletes a snapshot. Its files are deleted too, unless other snapshots or readers need them.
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
            // The files are collected after the next snapshot.
            context.logger.warning("a snapshot's files were not deleted", metadata: ["error": "\(error)"])
        }
    }
}

extension CoordinationError {
    /// How long a generation that cannot read its snapshot waits before it ends and the next generation tries again.
    private static let retryDelay = Duration.seconds(2)

    /// Waits for `retryDelay`, and returns the error that ends a generation which cannot read its snapshot.
    static func postponed(_ error: SnapshotError) async -> CoordinationError {
        do { try await Task.sleep(for: retryDelay) } catch {
            // The generation is over anyway.
        }
        return CoordinationError(.superseded, "new rows wait for a snapshot: \(error.message)")
    }
}

internal import Actors
internal import Cluster
internal import Dataflow
package import Log

/// Decides when the next snapshot (the saved state of all operators) begins, and whether it is whole or holds only the
/// changes since earlier snapshots. Snapshots shorten the replay after a restart, but writing them takes time from the
/// workers. The type also makes each snapshot's manifest, the description of its contents. An epoch is one numbered
/// step of the pipeline.
///
/// The ``Pipeline`` calls `order` when an epoch begins, `save` when it is committed, and `saved` with the result. The
/// state at the end of that epoch's step is written in the background, and counts once the control log has its
/// manifest. A snapshot always begins with an epoch, so without input there is none unless one is requested. Only one
/// is written at a time. This value does no I/O, and is given the time.
package struct SnapshotClock: Sendable {
    /// The shortest time between two snapshots, in microseconds, or nil to make none.
    private let interval: Int64?
    /// Whether a snapshot is due before the interval is over, because the relations have changed.
    private var isDue = false
    /// Whether somebody, such as an operator, waits for a snapshot.
    private(set) var isWanted = false

    /// Whether a file of the chain was found damaged, so that nothing more may be added to the chain.
    private(set) var isDamaged = false
    /// True from the discovery of damage until a snapshot without the damaged files is saved.
    private(set) var isInDoubt: Bool = false
    /// The epoch whose state is being written. nil if none is.
    package private(set) var epoch: Epoch?
    private(set) var chain = SnapshotChain()
    private var nextRewrite: Instant = Instant(microseconds: 0)
    private var next = Instant(microseconds: 0)
    /// The earliest time at which a change may cause a snapshot.
    private var soon = Instant(microseconds: 0)
    private var began = Instant(microseconds: 0)
    /// No snapshot begins before this time, so that a move gets at least half of the time.
    private var restsUntil: Instant?
    /// When a snapshot that was postponed for a release begins, even without input.
    private(set) var postponedUntil: Instant?
    private var failures: Int64 = 0
    /// How many relations had been activated when the last snapshot began.
    private var activations: Int = 0

    /// Cold state is written anew once a day, so that one bad block does not spoil the snapshots of all days.
    private static let rewriteInterval: Int64 = 86_400_000_000
    /// The most files that one worker's chain may have. A start reads them all.
    private static let filesMax = 64
    /// The fewest microseconds from one snapshot to the next one that a change causes. Beside many relations, the pause
    /// is `pausePerRelation` for each of them instead, because a snapshot visits all relations.
    private static let changeInterval: Int64 = 1_000_000
    /// Each failure doubles the interval, up to this many times.
    private static let delayMost: Int64 = 5

    /// New relations make a snapshot due only once one in this many is new, because a snapshot visits all relations.
    private static let relationsPerChange: Int = 200
    /// Each relation beyond this many delays the next snapshot by `pausePerRelation` microseconds, so that workers keep
    /// up.
    private static let manyRelations: Int = 5_000
    private static let pausePerRelation: Int64 = 5_000

    init(interval: Int64?) { self.interval = interval }

    /// Whether snapshots are made at all, and the last one has not failed.
    var isWorking: Bool { interval != nil && failures == 0 }

    /// Starts the schedule after a recovery, when the workers have the state of the last recorded epoch and have
    /// written nothing yet.
    mutating func begin(from start: SnapshotStart?, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        guard let interval else { return }
        (next, nextRewrite) = (pass.now + interval, pass.now + Self.rewriteInterval)
        isDue = start == nil || start?.handover != nil
        chain = start?.handover?.chain ?? SnapshotChain()
        if let start, start.handover == nil, start.hasSameWorkers {
            chain = SnapshotChain(continuing: start.manifest, pass.controlState)
        }
        // After a long replay, a snapshot is made even without input, so that the next start is short.
        let reached = dataflow.catchUp.reached
        let restored = dataflow.catchUp.restored
        let replayed: Int64 = reached.offsets.reduce(0) { $0 + $1.value - restored[$1.key] }
        if replayed > dataflow.settings.limits.recordsMax { request(&dataflow, &pass) }
    }

    /// Asks for a snapshot with the next epoch, and makes that epoch begin even without input.
    mutating func request(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        isWanted = true

        dataflow.force(&pass)
    }

    /// Between two epochs. Asks for an epoch if a snapshot has waited for a move long enough.
    mutating func review(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        if let end: Instant = postponedUntil, pass.now >= end {
            postponedUntil = nil
            if isDue { dataflow.force(&pass) }
        }
        guard let end: Instant = restsUntil, pass.now >= end || pass.controlState.move == nil else { return }
        restsUntil = nil
        if isWanted { dataflow.force(&pass) }
    }

    /// Makes a snapshot due soon, because state has changed in a way that a recovery could not repeat cheaply, or at
    /// all.
    mutating func noteChange() { isDue = true }

    /// Versions of views have begun to share their state, or have changed places. A snapshot follows a little later,
    /// because writing all of that state would slow the last steps of their release.
    mutating func noteLeases(now: Instant) {
        guard interval != nil else { return }
        isDue = true
        soon = max(soon, now + Self.changeInterval)
        postponedUntil = soon
    }

    mutating func noteDamage() {
        isDamaged = true
        isInDoubt = true
    }

    /// Returns the snapshot order for the epoch that is beginning, or nil if it makes no snapshot.
    mutating func order(_ dataflow: MainDataflow, _ pass: Pass) -> SnapshotOrder? {
        let epoch = dataflow.clock.epoch
        let now = pass.now
        // A start from an older snapshot would have to build new relations again.
        if (dataflow.activations.count - activations) * Self.relationsPerChange >= max(dataflow.activeSince.count, 1) {
            isDue = true
        }
        if let restsUntil, now < restsUntil { return nil }
        guard let interval, self.epoch == nil, isWanted || now >= next || isDue && now >= soon && failures == 0
        else { return nil }
        self.epoch = epoch
        began = now
        (isDue, isWanted) = (false, false)
        activations = dataflow.activations.count
        let pause = Int64(max(0, dataflow.activeSince.count - Self.manyRelations)) * Self.pausePerRelation
        next = now + (pause + interval << min(failures, Self.delayMost))
        soon = now + max(Self.changeInterval, Int64(dataflow.activeSince.count) * Self.pausePerRelation)
        // A new chain begins when the additions outgrow the state, so that a start reads at most twice the state.
        if chain.files.count >= Self.filesMax || chain.moreBytes > chain.wholeBytes || isDamaged {
            chain = SnapshotChain(coldSince: chain.coldSince)
        }
        let rewrites: Bool = exchange(&isDamaged, with: false) || now >= nextRewrite
        if rewrites { nextRewrite = now + Self.rewriteInterval }
        chain.files.insert(epoch, at: 0)
        var order = SnapshotOrder(isWhole: chain.files.count == 1)
        order.cold = rewrites ? .rewritten : .shared
        if order.cold == .rewritten { chain.coldSince = epoch }
        return order
    }

    /// An epoch is committed. If the workers are putting out its state, it is written now.
    ///
    /// - Parameter unfit: relations whose state is of no use, although the main dataflow may have some under their
    ///   names.
    func save(_ dataflow: MainDataflow, _ pass: inout Pass, unfit: () -> Set<RelationID>) {
        guard epoch == dataflow.committed.epoch else { return }
        pass.effects.append(.save(manifest(dataflow, pass.controlState, unfit: unfit()), dataflow.snapshotContent))
    }

    /// Describes the state that the main dataflow has at the committed epoch.
    func manifest(_ dataflow: MainDataflow, _ controlState: ControlState, unfit: Set<RelationID>) -> SnapshotManifest {
        let committed = dataflow.committed
        let without: [Relation] = controlState.catalog.ordered.filter { relation in
            unfit.contains(relation.id) || !dataflow.isCommitted(relation.id) || dataflow.leases[relation.id] != nil
                || dataflow.sources.stoppedTables(under: relation.id, controlState).contains(where: \.source.isLost)
        }
        // A rollback brings these back, and must not look for their changes here.
        let stopped: [Relation] = controlState.catalog.releases.kept.flatMap(\.stoppedSinks).map(\.relation)
        var manifest = SnapshotManifest(
            epoch: committed.epoch, frontier: committed.frontier.token, clock: committed.clock,
            controlVersion: controlState.version, without: (without + stopped).map(\.sequence), files: chain.files)
        manifest.coldSince = chain.coldSince
        // Nodes of release 0.6.0 do not read a record with fields that they do not know.
        if controlState.wire >= WireVersions.safeDefaults {
            manifest.wholeBytesBefore = chain.wholeBytes
            manifest.moreBytesBefore = chain.moreBytes
        }
        let leases: [RelationID: Inheritance] = StateLeases(dataflow: dataflow, controlState: controlState)
            .inheritances(
                fromSnapshotThat: manifest.has)
        if !leases.isEmpty { manifest.loans = leases }
        if !chain.earlier.isEmpty { manifest.earlier = chain.earlier }
        if !dataflow.checkpoints.saved.isEmpty { manifest.checkpoints = dataflow.checkpoints.saved }
        return manifest
    }

    /// Takes the result of saving a snapshot. `written` is its size in bytes, or nil if saving failed, in which case
    /// the next snapshot is whole.
    mutating func saved(bytes written: Int?, grown: Int, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        epoch = nil
        // Vnodes move only between two snapshots.
        if pass.controlState.move != nil {
            next = max(next, pass.now + (interval ?? 0))
            restsUntil = pass.now + (pass.now - began)
            pass.effects.append(.hurry)
        }
        // Somebody has asked for another snapshot while this one was being written.
        if isWanted { dataflow.force(&pass) }
        guard let written else {
            failures += 1
            chain = SnapshotChain()
            return
        }
        failures = 0
        isInDoubt = isDamaged
        let new: Int = chain.files.count == 1 ? written : grown
        chain.wholeBytes += new
        chain.moreBytes += written - new
    }
}

internal import Actors
internal import Cluster
package import Dataflow
package import Log

/// The pipeline advances in numbered steps (epochs), and a query on any node must see all views at the same finished
/// epoch. Only one node, the driver, knows which epoch is committed. With this notice it tells its own queries and the
/// other nodes what they may read: the committed epoch, the relations that have rows in it, and the progress of those
/// that do not.
///
/// The driver publishes a notice when an epoch is committed, and to show progress during a replay. Notices can arrive
/// out of order, so a receiver compares them with ``isOlder(than:)``. To save bytes, ``brief(after:)`` leaves out what
/// the receiver knows, and ``whole(after:)`` puts it back.
package struct CommitNotice: Sendable, Codable, Hashable {
    package var generation: Generation
    /// The control version that the ids in `activeSince` belong to.
    package var controlVersion: Int64
    package var epoch: Epoch
    package var frontier: Frontier
    package var clock: Int64?
    package var activeSince: [RelationID: Epoch]
    /// Changes whenever `activeSince` does, within a generation.
    package var activeVersion: Int64?
    /// Set if `frontier` is left out, and `activeSince` has only what has changed.
    package var changes: Changes?
    /// Whether queries may see the epoch. Until then, the generation catches up with what was committed before.
    package var isReady: Bool
    package var replay: Progress
    /// The progress of views that are being built.
    package var builds: [RelationID: Progress]
    /// Views that are no longer kept up to date but still have their last rows. nil if there are none.
    package var stale: [RelationID: Stale]?
    /// The versions of changes whose names have not switched yet (``NameSwitch``). nil if there are none.
    package var switching: Set<Int64>?
    /// The views that an expectation holds at an earlier epoch, or nil if there are none.
    package var holds: [ViewHold]?
    /// The owners of the vnodes at the epoch. nil if none has moved in this generation, or since the notice that
    /// ``changes`` add to.
    package var owners: [Int32]?
    package var split: VNode.Split?
    /// Nodes mirror their rows to another node, for queries during a failure. For each node, this is the last entry
    /// that its mirror needs to answer for this epoch. It is nil if there are no mirrors.
    package var copied: [Int64]?

    /// The last epoch in which a view's rows are correct.
    package struct Stale: Sendable, Codable, Hashable {
        package var epoch: Epoch
        package var frontier: Frontier
        package var clock: Int64?

        init(_ last: EpochDriver.Committed) {
            epoch = last.epoch
            frontier = last.frontier
            clock = last.clock
        }
    }

    package init(
        generation: Generation, controlVersion: Int64, epoch: Epoch, frontier: Frontier, clock: Int64?,
        activeSince: [RelationID: Epoch], isReady: Bool, replay: Progress, builds: [RelationID: Progress],
        stale: [RelationID: Stale]? = nil
    ) {
        self.generation = generation
        self.controlVersion = controlVersion
        self.epoch = epoch
        self.frontier = frontier
        self.clock = clock
        self.activeSince = activeSince
        self.isReady = isReady
        self.replay = replay
        self.builds = builds
        self.stale = stale
    }

    /// Whether this notice precedes `other`, of the same generation. The epoch alone does not decide, because relations
    /// also come and go without an epoch.
    package func isOlder(than other: CommitNotice) -> Bool {
        (epoch, activeVersion ?? 0, controlVersion) < (other.epoch, other.activeVersion ?? 0, other.controlVersion)
    }
}

/// A notice that says only what is new to its receiver.
extension CommitNotice {
    package struct Changes: Sendable, Codable, Hashable {
        /// The epoch and the ``CommitNotice/activeVersion`` of the notice that they add to.
        package var epoch: Epoch
        var activeVersion: Int64?
        /// The offsets that have moved, as a frontier's text.
        var offsets: String
        /// Relations that are no longer active.
        var gone: [RelationID]
    }

    /// Returns this notice without what a node already knows from the notice `sent`.
    package func brief(after sent: CommitNotice) -> CommitNotice {
        var brief: CommitNotice = self
        let isSame: Bool = sent.activeVersion == activeVersion

        brief.changes = Changes(
            epoch: sent.epoch, activeVersion: sent.activeVersion,
            offsets: Frontier.text(of: frontier.moved(since: sent.frontier)),
            gone: isSame ? [] : sent.activeSince.keys.filter { activeSince[$0] == nil })
        brief.frontier = Frontier()
        if owners == sent.owners { brief.owners = nil }
        brief.activeSince = isSame ? [:] : activeSince.filter { sent.activeSince[$0.key] != $0.value }

        return brief
    }

    /// Restores the full notice from a brief one. Returns nil if the brief notice builds on another notice than
    /// `known`.
    package func whole(after known: CommitNotice) -> CommitNotice? {
        guard known.generation == generation, known.activeVersion == changes?.activeVersion ?? activeVersion else {
            return nil
        }
        var whole: CommitNotice = self
        whole.activeSince = known.activeSince
        whole.changes = nil
        whole.owners = owners ?? known.owners
        guard let changes else { return whole }
        guard known.epoch == changes.epoch, let moved = Frontier.offsets(in: changes.offsets) else { return nil }
        whole.frontier = known.frontier
        whole.frontier.apply(moved)
        for id in changes.gone { whole.activeSince[id] = nil }
        for (id, since) in activeSince { whole.activeSince[id] = since }
        return whole
    }
}

internal import Actors
internal import Cluster
package import Dataflow
package import Log

/// A node's *part* in one generation: its workers, their edges to other nodes, and whether the node drives the epochs.
struct Part: Sendable {
    let placement: Placement
    /// This node's workers.
    let member: LocalMember
    /// The workers of all nodes.
    let group: WorkerGroup
    /// Whether this node drives the epochs.
    let leads: Bool
    /// The edges to workers of other nodes.
    let exchange: (any ClusterExchange)?

    var generation: Generation { placement.generation }

    var remotes: [RemoteMember] { group.members.compactMap { $0 as? RemoteMember } }
}

/// What queries see: a committed epoch, and where its rows are.
///
/// It stays while a new generation catches up. So reads go on, and never go back in time.
struct Serving: Sendable {
    var group: WorkerGroup
    var epoch: Epoch
    var frontier: Frontier
    /// The last tick below the frontier, in microseconds since 1970; nil before the first.
    var clock: Int64?
    /// The epoch from which each relation's rows are correct.
    var activeSince: [RelationID: Epoch]
    /// For views that are no longer kept up to date, the last epoch with correct rows.
    var stale: [RelationID: CommitNotice.Stale]
    /// The control version that the driver knew, and the changes up to it whose names have not switched yet.
    var controlVersion: Int64
    var switching: Set<Int64>
    var holds: [ViewHold]

    init(_ notice: CommitNotice, frontier: Frontier, in group: WorkerGroup) {
        (self.group, self.frontier) = (group, frontier)
        (epoch, clock, activeSince, stale) = (notice.epoch, notice.clock, notice.activeSince, notice.stale ?? [:])
        (controlVersion, switching) = (notice.controlVersion, notice.switching ?? [])
        holds = notice.holds ?? []
    }

    /// Whether the names of a change have not switched yet.
    func awaits(_ version: Int64) -> Bool { version > controlVersion || switching.contains(version) }

    func isActive(_ name: RelationID) -> Bool { activeSince[name].map { $0 <= epoch } ?? false }
}

/// The driver's news to the other nodes when an epoch is committed, or during a replay.
package struct CommitNotice: Sendable, Codable, Hashable {
    package var generation: Generation
    /// The control version that the ids in `activeSince` belong to.
    package var controlVersion: Int64
    package var epoch: Epoch
    /// As a token.
    package var frontier: String
    package var clock: Int64?
    package var activeSince: [RelationID: Epoch]
    /// Changes whenever `activeSince` does, within a generation.
    package var activeVersion: Int64?
    /// Set if `activeSince` is left out, because the receiver has been told that version.
    package var isBrief: Bool?
    /// Whether queries may see the epoch. Until then, the generation catches up with what was committed before.
    package var isReady: Bool
    package var replay: Progress
    /// The progress of views that are being built.
    package var builds: [RelationID: Progress]
    /// Views that are no longer kept up to date but still have their last rows. nil if there are none.
    package var stale: [RelationID: Stale]?
    /// The versions of changes whose names have not switched yet (``NameSwitch``). nil if there are none.
    package var switching: Set<Int64>?
    /// nil if no expectation holds views.
    package var holds: [ViewHold]?

    /// The last epoch in which a view's rows are correct.
    package struct Stale: Sendable, Codable, Hashable {
        package var epoch: Epoch
        /// As a token.
        package var frontier: String
        package var clock: Int64?
    }

    package init(
        generation: Generation, controlVersion: Int64, epoch: Epoch, frontier: String, clock: Int64?,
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
}

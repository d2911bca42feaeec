internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// Two values that a node holds for a generation, which is one numbered assignment of work to the cluster's nodes.
// `Part` is the machinery with which this node computes. `Serving` is the last committed epoch (numbered step of the
// pipeline), from which this node answers queries.

/// A node's share of one generation: its workers, their connections to other nodes, and whether the node drives the
/// epochs. ``Generations`` creates a new part for each generation.
struct Part: Sendable {
    let placement: Placement
    /// This node's workers.
    let member: LocalMember
    /// The workers of all nodes.
    let group: WorkerGroup
    /// Whether this node drives the epochs.
    let leads: Bool
    /// The edges to workers of other nodes.
    let exchange: NodeExchange?

    var generation: Generation { placement.generation }

    var remotes: [RemoteMember] { group.members.compactMap { $0 as? RemoteMember } }
}

/// What queries see: a committed epoch, and the workers that hold its rows.
///
/// ``Served`` keeps this value while a new generation catches up, so reads go on and never go back in time.
struct Serving: Sendable {
    var group: WorkerGroup
    var epoch: Epoch
    var frontier: Frontier
    /// The pipeline's clock at this epoch, in microseconds since 1970: the last time record ("tick") that the epoch has
    /// read. It is nil before the first tick.
    var clock: Int64?
    /// The epoch from which each relation's rows are correct.
    var activeSince: [RelationID: Epoch]
    /// For views that are no longer kept up to date, the last epoch with correct rows.
    var stale: [RelationID: CommitNotice.Stale]
    /// The version of the control log that the driver knew. `switching` lists the catalog changes up to that version
    /// whose relations are still being built, so that their names do not refer to the new relations yet.
    var controlVersion: Int64
    var switching: Set<Int64>
    var holds: [ViewHold]
    /// The worker that has each key's rows of the newest epoch.
    var owners: KeyOwners
    /// See ``CommitNotice/copied``.
    var copied: [Int64]

    init(_ notice: CommitNotice, in group: WorkerGroup) {
        (self.group, frontier) = (group, notice.frontier)
        (epoch, clock, activeSince, stale) = (notice.epoch, notice.clock, notice.activeSince, notice.stale ?? [:])
        (controlVersion, switching) = (notice.controlVersion, notice.switching ?? [])
        holds = notice.holds ?? []
        copied = notice.copied ?? []
        owners = KeyOwners(notice.owners ?? group.placement.owners, split: notice.split)
    }

    /// Whether the names of a change have not switched yet.
    func awaits(_ version: Int64) -> Bool { version > controlVersion || switching.contains(version) }

    func isActive(_ name: RelationID) -> Bool { activeSince[name].map { $0 <= epoch } ?? false }
}

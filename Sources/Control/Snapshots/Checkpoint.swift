package import Actors
package import Dataflow
internal import Log

/// A backfill computes a new view from past records, which may take hours. So that a failure or a move of work between
/// nodes does not lose that work, the backfill now and then saves its state. This value describes one such checkpoint:
/// its files, how far the backfill had come, and what it was computing. A backfill with the same operators can go on
/// from it, on any workers. ``Checkpoints`` decides when one is written and used.
package struct Checkpoint: Hashable, Sendable, Codable {
    /// The ``Backfill/names``, each with its ``ControlState/number(ofBuild:)``.
    var relations: [RelationID: Int64]
    /// A hash of the backfill's operators, and a hash of the vnodes' owners.
    var graph: Int64
    var owners: Int64
    var spread: [OperatorID]
    var progress: Progress
    /// The checkpoint's files. The manifest has the numbers of steps in place of epochs.
    package var manifest: SnapshotManifest
    /// A backfill continues only from a checkpoint that has both a purpose and a place.
    var purpose: Purpose?
    var place: Position?

    /// The inputs that decide a backfill's result, apart from its operators. A checkpoint is used only if they are
    /// equal.
    struct Purpose: Hashable, Sendable, Codable {
        /// See ``Activation/slice``.
        var slice: PartialBackfill?
        /// The epochs at which the last batches of its sinks began and ended.
        var written: [Epoch] = []
        /// How far a sink's dataflows have come before this one, and after it.
        var before: Resumption.Progress?
        var after: Resumption.Progress?
    }

    /// Where the backfill began, and how far its sinks are. This is stored because a backfill that is planned again
    /// might choose another snapshot as its start.
    struct Position: Hashable, Sendable, Codable {
        var origin: Frontier
        var starts: [RelationID: [Int: Int64]]
        var cuts: [RelationID: Epoch]
        var stops: [SinkStop]
    }

    package func builds(_ id: RelationID) -> Bool { relations[id] != nil }
}

extension ControlState {
    /// Returns the number that identifies a build: a relation's sequence number, or the number of a partial replay's
    /// record. Returns nil if the build is no longer wanted.
    func number(ofBuild name: RelationID) -> Int64? {
        if let relation: Relation = catalog[name] { return suspended[name] == nil ? relation.sequence : nil }
        return catalog.releases.replays.first { $0.ids.map(PartialReplays.progressName).contains(name) }
            .map { Int64($0.head.number) }
    }
}

extension DataflowSetup {
    /// Sets the dataflow up to continue after a checkpoint. Returns the state that its workers must restore.
    package mutating func resume(from checkpoint: Checkpoint, _ content: SnapshotContent, in dataflow: DataflowID)
        throws(CoordinationError) -> SnapshotSource
    {
        // Only the driver knows what must be spread behind stand-ins. A departure has none, and places all its rows
        // anew.
        let departs: Bool = copies?.departure != nil
        var source = try begin(with: checkpoint.manifest, content, in: dataflow, owners: departs ? [] : content.owners)
        if departs { source.isSpreadFurther = true }
        source.epoch = ViewShard.replayEpoch
        source.cuts = (checkpoint.place?.cuts ?? [:]).mapValues { [$0] }
        return source
    }
}

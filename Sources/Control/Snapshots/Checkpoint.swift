package import Actors
package import Dataflow
internal import Log

/// The state of a backfill after one of its steps. A backfill with the same operators can go on from it, on any
/// workers.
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

    /// What decides a backfill's result, apart from its operators.
    struct Purpose: Hashable, Sendable, Codable {
        /// See ``Activation/slice``.
        var slice: PartialBackfill?
        /// The epochs at which the last batches of its sinks began and ended.
        var written: [Epoch] = []
        /// How far a sink's dataflows have come before this one, and after it.
        var before: Resumption.Progress?
        var after: Resumption.Progress?
    }

    /// Where the backfill began, and how far its sinks are. A new plan might begin with another snapshot.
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
    /// Lets the dataflow go on behind a checkpoint. Returns what its workers are to read.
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

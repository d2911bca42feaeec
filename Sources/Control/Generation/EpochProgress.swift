package import Actors
package import Dataflow
package import Log

/// Status reports, background jobs and statements need to know how far the pipeline is: which epoch (numbered step) is
/// committed, which views are still being built, and what sinks and snapshots are doing. ``EpochDriver``, the state
/// machine that runs the epochs, has that knowledge, and this is a read-only picture of it at one moment.
///
/// The value is empty on nodes that do not run the epochs. A generation is one assignment of work to nodes, and begins
/// with a recovery.
package struct EpochProgress: Sendable {
    /// The parts of the ``Pipeline`` that others ask about.
    struct Parts: Sendable {
        let changes: GraphChanges
        let sinks: ActiveSinks
        let snapshots: SnapshotClock
        let deadLetters: DeadLetterOrders
        let replays: PartialReplays
    }

    /// The term of the writer of the epochs' topic.
    package let term: Term
    /// The last epoch that earlier generations recorded. nil if there is none, or before it is known.
    package let inherited: EpochRecord?
    private let dataflow: MainDataflow
    private let parts: Parts

    init(term: Term, inherited: EpochRecord?, dataflow: MainDataflow, parts: Parts) {
        self.term = term
        self.inherited = inherited
        self.dataflow = dataflow
        self.parts = parts
    }

    package var committed: EpochDriver.Committed { dataflow.committed }
    /// The last epoch that began, and what it covers.
    package var begun: (epoch: Epoch, frontier: Frontier) { (dataflow.clock.epoch, dataflow.clock.frontier) }
    /// Whether the generation covers everything that the log held when it began, and how many of these records it does.
    package var isCaughtUp: Bool { dataflow.catchUp.isDone }
    package var replayProgress: [TopicPartition: Progress] { dataflow.catchUp.byPartition }
    package var replayTotal: Progress { dataflow.catchUp.total }
    /// The offsets that the generation's starting snapshot covers. It is empty if the generation began without a
    /// snapshot.
    package var restored: Frontier { dataflow.catchUp.restored }
    /// Whether workers have anything to do.
    package var isBusy: Bool { !isCaughtUp || begun.epoch != committed.epoch || !dataflow.backfills.isEmpty }

    /// Versions of the catalog that have not taken effect.
    package var pending: Set<Int64> { parts.changes.pending }
    /// Whether a release (a deployed change of the SQL) is switching names to other versions of relations.
    package var isSwitching: Bool { parts.changes.switches.hasReleases }
    /// The inputs that a sink's last batch named when its log was last opened.
    package func inputs(writtenBy sink: Int64) -> Set<Int64> { parts.sinks.writtenInputs[sink] ?? [] }
    /// Relations in the main dataflow, and the epoch from which their rows are correct.
    package var activeSince: [RelationID: Epoch] { dataflow.activeSince }
    /// Why each relation whose build has failed could not be built.
    package var failedBuilds: [RelationID: String] { parts.changes.queue.failed }
    package var sinks: ActiveSinks { parts.sinks }
    package var holds: [ViewHold] { dataflow.holds }

    /// The frontier names of the topics that epochs read, and of those that have stopped.
    package var readTopics: Set<String> { dataflow.sources.read }
    package var stoppedSources: [String: StoppedSource] { dataflow.sources.stopped }
    /// The end offsets that the last poll for input found. Partitions without input may be missing.
    package var ends: [TopicPartition: Int64] { dataflow.sources.ends }
    package var reports: SourceReports { dataflow.sources.reports }

    /// The epoch of the snapshot that has begun already. The next later one answers a request that comes now.
    package var begunSnapshot: Epoch { parts.snapshots.epoch ?? .min }
    /// Whether a file is damaged that the newest snapshot needs.
    package var isSnapshotDamaged: Bool { parts.snapshots.isDamaged }

    package func stoppedTables(under id: RelationID, _ controlState: ControlState) -> [(
        table: RelationID, source: StoppedSource
    )] {
        dataflow.sources.stoppedTables(under: id, controlState)
    }

    /// Returns how far a relation's build is, or nil if the relation is not being built.
    package func progress(ofBuild name: RelationID) -> Progress? {
        dataflow.backfills.values.first { $0.names.contains(name) }?.progress(to: begun.frontier)
            ?? dataflow.checkpoints.saved.first { $0.builds(name) }?.progress
    }

    /// Returns the checkpoint that a backfill resumed from, or nil if it began at its start.
    package func checkpoint(of id: DataflowID) -> Checkpoint? { dataflow.backfills[id]?.resumed }

    /// The owners of the vnodes at the committed epoch.
    package var owners: [Int32] { dataflow.owners ?? dataflow.firstOwners }
    /// The last epoch that did something for a move.
    package var movedAt: Epoch? { dataflow.movedAt }
    /// Whether the recovery is over.
    package var isLive: Bool { dataflow.isLive }

    package var isReplayingSlice: Bool { parts.replays.isRunning(parts.changes) }

    /// Returns the report of a partial replay, if that replay was the last of this generation and has taken effect.
    package func report(ofReplay version: Int64) -> PartialBackfillReport? { parts.replays.report(of: version) }

    /// Whether dead letters were dismissed that queries may still see.
    package func hasDismissals(_ controlState: ControlState) -> Bool {
        parts.deadLetters.hasDismissals(committed: committed.epoch, controlState)
    }
}

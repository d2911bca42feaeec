package import Actors
package import Dataflow
package import Log

/// A read-only copy of how far the driver is: its epochs, backfills, sinks and snapshots at one moment.
///
/// The rest of the node knows the ``EpochDriver`` only through this value. It is empty on nodes that do not drive.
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
    /// What the snapshot covers that the generation began with. Nothing if it began with the log.
    package var restored: Frontier { dataflow.catchUp.restored }
    /// Whether workers have anything to do.
    package var isBusy: Bool { !isCaughtUp || begun.epoch != committed.epoch || !dataflow.backfills.isEmpty }

    /// Versions of the catalog that have not taken effect.
    package var pending: Set<Int64> { parts.changes.pending }
    /// Whether names are on their way to other versions.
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

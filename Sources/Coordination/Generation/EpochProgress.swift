internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// How far the epochs of this node's generation are, at one moment. It is all that other parts know of the driver.
///
/// It is empty on nodes that do not drive.
struct EpochProgress: Sendable, SourceFaults {
    /// The number of the epochs' writer.
    let term: Term
    let committed: EpochDriver.Committed
    /// The last epoch that began, and what it covers.
    let begun: (epoch: Epoch, frontier: Frontier)
    /// The last epoch that earlier generations recorded. nil if there is none, or before it is known.
    let inherited: EpochRecord?
    /// Whether the generation covers everything that the log held when it began.
    let isCaughtUp: Bool
    /// Versions of the catalog that have not taken effect.
    let pending: Set<Int64>
    /// Relations in the main lane, and the epoch from which their rows are correct.
    let activeSince: [RelationID: Epoch]
    let failedBuilds: [RelationID: String]
    let sinks: SinkRoster
    let holds: [ViewHold]

    /// The frontier names of the topics that epochs read.
    let readTopics: Set<String>
    /// Their ends at the last look. Partitions without input may be missing.
    let ends: [TopicPartition: Int64]
    let reports: SourceReports
    let stoppedSources: [String: StoppedSource]

    /// What the snapshot covers that the generation began with.
    let restored: Frontier
    /// The epoch of the snapshot that has begun already. The next later one answers a request that comes now.
    let begunSnapshot: Epoch
    /// Whether a file is damaged that the newest snapshot needs.
    let isSnapshotDamaged: Bool

    private let startEnds: [TopicPartition: Int64]
    private let reached: Frontier
    private let builds: [LaneID: Build]

    init(_ driver: EpochDriver) {
        (term, committed, isCaughtUp) = (driver.term, driver.committed, driver.isCaughtUp)
        (begun, inherited) = ((driver.clock.epoch, driver.clock.frontier), driver.start?.last)
        (pending, activeSince, failedBuilds) = (driver.pending, driver.activeSince, driver.failedBuilds)
        (readTopics, ends, sinks) = (driver.readTopics, driver.ends, driver.roster)
        (reports, stoppedSources) = (driver.reports, driver.stoppedSources)
        holds = driver.holding.holds
        restored = driver.origin?.frontier ?? Frontier()
        (begunSnapshot, isSnapshotDamaged) = (driver.begunSnapshot, driver.snapshots.isDamaged)
        (startEnds, reached, builds) = (driver.startEnds, driver.reached, driver.builds)
    }

    /// How many of the records are covered that the log held when the generation began.
    var replayProgress: [TopicPartition: Progress] {
        var progress: [TopicPartition: Progress] = [:]
        for (partition, end) in startEnds {
            progress[partition] = Progress(done: min(end, reached[partition]), total: end)
        }
        return progress
    }

    var replayTotal: Progress {
        replayProgress.values.reduce(Progress(done: 0, total: 0)) {
            Progress(done: $0.done + $1.done, total: $0.total + $1.total)
        }
    }

    /// Whether workers have anything to do.
    var isBusy: Bool { !isCaughtUp || begun.epoch != committed.epoch || !builds.isEmpty }

    /// nil if the relation is not being built.
    func progress(ofBuild name: RelationID) -> Progress? {
        builds.values.first { $0.ids.contains(name) }?.progress(to: begun.frontier)
    }
}

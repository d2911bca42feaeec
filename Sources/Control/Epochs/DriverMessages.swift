package import Actors
package import Cluster
package import Dataflow
package import Log

// The pipeline advances in numbered steps, called epochs. `EpochDriver` is the state machine that begins and commits
// them, on one node of the cluster. It does no I/O, so that it can be simulated. This file is its interface: the
// effects that it asks the surrounding code (its shell) to carry out, the events by which the shell reports results and
// requests, and the values that these carry.
//
// A generation is one assignment of work to nodes, and a frontier is one offset for each partition. A dataflow is a
// running graph of operators: the main dataflow keeps the views up to date, and each backfill of a new view has its
// own. A tick is a record of the current time.

extension EpochDriver {
    package enum Event: Sendable {
        /// This node drives the generation, together with these others.
        case begin(with: [NodeID])
        /// The given node has begun to take part in the generation.
        case began(NodeID)
        /// A node does not take part yet, or cannot be reached.
        case unreached(NodeID, CoordinationError)
        /// This node is now the only writer of the epochs' topic, and the control state has all earlier decisions.
        case opened(Opening)
        case looked(InputPoll)
        /// The frontier of the new epoch, moved so that it cuts no atomic append. `clock` is the last tick below it.
        case fixed(Frontier, clock: Int64?)
        /// The running epoch's record is durable.
        case recorded
        /// All workers have carried out the dataflow's last command.
        case done(DataflowID, [StepReport])
        /// The control log says which views are suspended.
        case suspended(DataflowID)
        /// The dataflow's last command failed. For the main dataflow, this also covers any other effect that failed.
        case failed(DataflowID, CoordinationError)
        /// The control state has accepted a change of the catalog.
        case accepted(Activation)
        /// A table is about to be created on a topic that no other reads. These are the ends of its partitions.
        case found(topic: String, ends: [TopicPartition: Int64])
        /// A file topic can no longer be read.
        case stopped(topic: String, StoppedSource)
        /// The snapshot is in the control log, and takes `bytes`, which is nil if saving failed. `grown` counts the
        /// bytes that replace nothing written before.
        case saved(bytes: Int?, grown: Int = 0)
        /// An operator wants a snapshot now.
        case wanted
        /// An operator wants a slice of some views built again. It ends like a change of this version.
        case replay(PartialBackfill, version: Int64)
        /// The control log says how far a move is.
        case moveNoted
        /// The files of a backfill's checkpoint are written. The checkpoint is nil if writing failed.
        case checkpointed(DataflowID, Checkpoint?)
        /// A file that the newest snapshot needs is damaged.
        case damaged
        /// This node is now the only writer of a sink's log, which has this last batch.
        case sinkOpened(Int64, Result<SinkRecord?, CoordinationError>)
        case sinkEnded(Int64, ActiveSinks.Ending)
    }

    package enum Effect: Sendable, Equatable {
        // An event answers each of the effects below.

        /// After this many microseconds, ask the node whether it takes part. Answer: `began` or `unreached`.
        case begin(NodeID, after: Int64)
        /// Connect the workers, become the writer of the epochs' topic and read the control log to its end. Answer:
        /// `opened`.
        case open
        /// Find the ends of everything that is read. Answer: `looked`.
        case look(Wait)
        /// Move the frontier so that it cuts no atomic append. The limited partitions have more input than the epoch
        /// takes. Answer: `fixed`.
        case fix(Frontier, limited: Set<TopicPartition>)
        /// Append to the epochs' topic. Answer: `recorded`.
        case record(EpochRecord)
        /// Append to the control log and read it back. It is also fine if the views are gone. Answer: `suspended` with
        /// the same dataflow.
        case suspend(ControlRecord.Suspend, DataflowID)
        /// Make all workers do this. Answer: `done` with the same dataflow.
        case command(Command, DataflowID)
        /// The epoch whose state the workers are exporting is committed. Have them write that state, and append the
        /// manifest to the control log. Epochs go on meanwhile. Answer: `saved`.
        case save(SnapshotManifest, SnapshotContent)
        /// Have the workers write a backfill's state, without a record in the control log. Answer: `checkpointed`.
        case checkpoint(DataflowID, Checkpoint, SnapshotContent)
        /// Give the handover to all nodes, if there is one. Then append to the control log, and read it back. Answer:
        /// `moveNoted`.
        case noteMove(ClusterRecord.Moved, Handover?)
        /// Become the only writer of the sink's log. Answer: `sinkOpened`.
        case openSink(SinkDefinition)
        /// Write the changes of a sink that the main dataflow has since an epoch, with the log that was opened last.
        /// Answer: `sinkEnded`.
        case runSink(SinkDefinition, since: Epoch)

        // No event answers the effects below.

        /// An epoch was committed. The one before covered `after`. `isLive` is false for epochs that the log held when
        /// the generation began.
        case committed(after: Frontier, isLive: Bool)
        /// The generation covers everything that the log held when it began.
        case caughtUp
        /// Tell this node's queries and the other nodes what is committed, or how far the replay has got.
        case publish(CommitNotice)
        /// The change of this version has taken effect. With an error, it never will.
        case finish(version: Int64, CoordinationError?)
        /// End the wait of a ``look(_:)``, because there is something to do between two epochs.
        case hurry
        /// Make `runSink` end.
        case stopSink(Int64)
        case sourceStopped(topic: String, StoppedSource)
        case buildFailed([RelationID], CoordinationError)
        /// These views held up the others. They are built again in the background, after `pause` microseconds.
        case heldUp(by: [RelationID], pause: Int64)
        /// Gossip considers the node alive, but it does not answer.
        case unreported(NodeID)
        /// The generation cannot continue. No effects follow.
        case end(CoordinationError)
    }

    /// A command that all workers carry out, either as a step or between two steps.
    package enum Command: Sendable, Equatable {
        /// Install into the command's dataflow. Create the dataflow first if `isNew`.
        case install(DataflowSetup, isNew: Bool)
        /// Restore the state that former workers have saved into the main dataflow, before its first step.
        case restore(SnapshotSource)
        case run(StepPlan)
        /// The main dataflow takes over what another dataflow has built, and that dataflow ends.
        case adopt(Set<OperatorID>, tables: Set<RelationID>, from: DataflowID)
        /// The main dataflow joins a slice with the rest. If another dataflow has built it, that one ends.
        case joinSlice(PartialBackfill, from: DataflowID)
        /// Remove relations, and close these topics.
        case remove(Set<RelationID>, nodes: Set<OperatorID>, topics: Set<String>)
        /// Give up the dataflow.
        case close(DataflowID)
    }

    /// How long ``Effect/look(_:)`` waits before it polls for input.
    package enum Wait: Sendable, Equatable {
        case none
        /// Until the log or the graph may have changed.
        case updates
        /// Until the log or the graph may have changed, but no longer than this.
        case until(Instant)
        /// Until a reader waits for an epoch, but no longer than this.
        case rest(Instant)

        /// Returns this wait, shortened so that it ends by `end` at the latest.
        func ending(at end: Instant?) -> Wait {
            guard let end else { return self }
            return switch self {
            case .none: .none
            case .updates: .until(end)
            case .until(let time): .until(min(time, end))
            case .rest(let time): .rest(min(time, end))
            }
        }
    }

    /// What this node found when it became the writer of the epochs' topic.
    package struct Opening: Sendable {
        /// The term that this node got as the topic's writer.
        package var term: Term
        /// The newest valid epoch. nil before the first.
        package var last: EpochRecord?
        package var beforeLast: EpochRecord?
        /// The last few epochs before the newest, the oldest first. Subscribers may be at one of them.
        package var earlier: [EpochRecord] = []
        /// For each vnode, the number of its worker.
        package var owners: [Int32] = []
        /// The last tick below that epoch's frontier.
        package var clock: Int64?
        /// For each sink, the last batch that it wrote.
        package var sinks: [RelationID: SinkRecord]
        /// Why a sink's last batch cannot be read, by ``SinkDefinition/id``. These sinks stay stopped.
        package var unreadableSinks: [Int64: String] = [:]
        /// The snapshot that the generation begins with, or nil to replay everything.
        package var snapshot: SnapshotStart?

        package init(
            term: Term, last: EpochRecord?, clock: Int64?, sinks: [RelationID: SinkRecord] = [:],
            snapshot: SnapshotStart? = nil
        ) {
            self.snapshot = snapshot
            self.sinks = sinks
            self.term = term
            self.last = last
            self.clock = clock
        }
    }

    /// The result of a poll for input: how far each partition can be read.
    package struct InputPoll: Sendable {
        /// The ends, as one consistent cut. After a generation's first look, partitions without input may be missing.
        package var ends: [TopicPartition: Int64]
        /// Partitions that grow by the clock alone.
        package var paced: Set<TopicPartition>
        /// The oldest epoch that a query is reading now.
        package var pinned: Epoch?
        /// Whether the next epoch's record was already stored together with its input. That epoch covers exactly these
        /// ends.
        package var isRecorded: Bool = false

        package init(ends: [TopicPartition: Int64], paced: Set<TopicPartition> = [], pinned: Epoch? = nil) {
            self.ends = ends
            self.paced = paced
            self.pinned = pinned
        }
    }

    /// Times are in microseconds.
    package struct Settings: Sendable {
        package var limits: EpochClock.Limits
        /// How long to wait for a node of the generation that gossip considers alive.
        package var beginLimit: Int64 = 15_000_000
        /// How long other nodes can read an epoch's rows after the next epoch. 0 for a single node.
        package var keptTime: Int64 = 10_000_000
        /// The longest that one view may work on an epoch on one worker. After that, the epoch is committed without the
        /// view, which is built again in the background.
        package var viewTime: Int64 = 10_000_000
        /// The shortest time between two snapshots. nil to make none.
        package var snapshotInterval: Int64?

        package init(limits: EpochClock.Limits) {
            self.limits = limits
        }
    }

    /// A committed epoch.
    package struct Committed: Sendable, Equatable {
        package var epoch: Epoch
        package var frontier: Frontier
        /// The last tick below the frontier, in microseconds since 1970; nil before the first.
        package var clock: Int64?

        package init(epoch: Epoch = 0, frontier: Frontier = Frontier(), clock: Int64? = nil) {
            self.epoch = epoch
            self.frontier = frontier
            self.clock = clock
        }
    }
}

/// The context in which the driver and the pipeline handle one event: the control state, the time, and the effects
/// collected so far.
struct Pass {
    let controlState: ControlState
    let now: Instant
    var effects: [EpochDriver.Effect] = []
}

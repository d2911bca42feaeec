package import Dataflow
package import Log
package import Reading

// Views advance in *steps*, in each of which all worker threads of the cluster process a batch of records. One node,
// the *driver*, directs the steps. This file has the messages between them: the driver sends a `StepPlan` that says how
// far to read and what else to do, and each worker answers with a `StepReport`.
//
// An *epoch* is a step whose result queries can see. A *shard* is one worker's rows of a view. A *watermark* is the
// event time that a table has reached, and a *dead letter* is a refused record or a failed row.

/// Identifies a dataflow, which is a graph of operators that runs on all workers. The main dataflow runs all active
/// relations. Each other dataflow replays the sources of relations that are being built, until the main dataflow adopts
/// them.
package struct DataflowID: Hashable, Sendable, Codable, Comparable {
    package var rawValue: Int

    package init(_ rawValue: Int) { self.rawValue = rawValue }

    package static let main = DataflowID(0)

    package static func < (first: DataflowID, second: DataflowID) -> Bool { first.rawValue < second.rawValue }
}

/// The instructions for one step of a dataflow. All workers get the same plan.
///
/// A dataflow's steps are numbered from 1 without gaps. Every exchange message carries its step's number, so early
/// messages can wait. In the main dataflow, a step is an epoch, or a slice of the replay before the first epoch.
///
/// Most fields are optional, and nil means "none" or "no". The field names are part of the wire format.
package struct StepPlan: Hashable, Sendable, Codable {
    package var dataflow: DataflowID
    package var step: Int64
    /// The number under which view shards keep the step's rows.
    package var epoch: Epoch
    /// How far to read each partition. A worker reads the partitions that it owns. Partitions that are missing here are
    /// not read.
    package var bounds: [TopicPartition: SourceBound]
    /// For each table, the lowest of its partitions' highest accepted event times at the end of the previous step.
    /// Missing while a partition has none.
    package var watermarks: [RelationID: Int64]
    /// The time of the last clock tick that the step reads, in microseconds since 1970. nil means no change.
    package var clock: Int64?
    package var seeds: [Seed]
    /// Queries never ask for versions below this again.
    package var forgetBefore: Epoch
    /// Relations that leave the dataflow before the step. nil if there are none.
    package var setAside: [SetAside]?
    /// The microseconds that one view may work on the step on one worker. A slower view is given up, so that it does
    /// not delay the others. nil means no limit.
    package var viewTime: Int64?
    /// Whether ``viewTime`` also applies to views that sinks read.
    package var resumesSinks: Bool?
    /// In a replay: sinks whose changes up to the end of this step are kept apart from later ones, with the epoch that
    /// ends there.
    package var cuts: [RelationID: Epoch]?
    /// For each table and partition, the offset below which dead letters are deleted. nil if none are.
    package var deadBelow: [RelationID: [Int: Int64]]?
    /// The dead letters that were dismissed, by table. nil if there are none.
    package var dismissed: [RelationID: OffsetSet]?
    /// Each table's ``TableSchema/timeRules``, because the dataflow may have begun before the newest rule. nil if the
    /// workers have them already.
    package var timeRules: [RelationID: [TimeRule]]?
    /// Each table's ``Succession/borders``, if the workers may not know all of them yet. Otherwise nil.
    package var borders: [RelationID: [[Int: Int64]]]?
    /// Set if the workers must write a snapshot of their state at the end of the step.
    package var snapshot: SnapshotOrder?
    /// The source nodes that have new records. nil if any may have.
    package var changed: Set<OperatorID>?
    /// The bytes that single views may keep on a node. nil if none has a limit of its own.
    package var memoryLimits: [RelationID: Int]?
    /// The resource limits of the roles that own views. nil if no such role has a limit.
    package var shares: [RoleShare]?
    /// Whether this is the last step of a ``DataflowSetup/Departure``. nil if not.
    package var departs: Bool?
    /// Whether the existing rows of views (``seeds``) must still be fed in. Until then, watermarks do not say which
    /// results are final.
    package var awaitsSeeds: Bool?
    /// Views and tables whose names go to other versions with this epoch. nil for none.
    package var superseded: Set<RelationID>?
    /// The step takes what the dataflow's imports have up to the end of this committed epoch. nil if it has no imports.
    package var importedUpTo: Epoch?
    /// The microseconds that the step may spend on imported tables. Their other rows wait for the next step. nil means
    /// no limit.
    package var importTime: Int64?
    /// Whether new views get the row errors of their donors (``DataflowSetup/Start``). nil if not.
    package var copiesErrors: Bool?
    /// The expectations whose violation holds a view back. nil if there are none.
    package var watched: Set<RelationID>?
    /// The relations whose dead letters can hold a view or a sink: see ``FailureRule``. nil for none.
    package var watchedLetters: Set<RelationID>?
    /// Set if ``bounds`` and ``watermarks`` have only what has changed, with `Int64.min` for a watermark that is gone.
    /// The reports then name only the partitions of ``bounds``, unless there is a ``snapshot``.
    package var isBrief: Bool?
    /// The driver always sets this, because workers that run Dataprism 0.6.0 number their barriers differently without
    /// it.
    package var hasStages: Bool?
    /// Set if the step has so few records that one thread should run all of a node's workers.
    package var isSmall: Bool?
    /// Microseconds until the next epoch is due. nil if it may begin at once.
    package var nextIn: Int64?
    /// What the workers must do at the end of the step to move vnodes. nil unless vnodes are moving.
    package var move: MoveOrder?
    /// Set while a backfill may still write checkpoints.
    package var hasCheckpoints: Bool?

    private enum CodingKeys: String, CodingKey {
        case dataflow = "lane"
        case step, epoch, bounds, watermarks, clock, seeds, forgetBefore, setAside, viewTime, resumesSinks, cuts
        case deadBelow, dismissed, timeRules, borders, snapshot, changed, memoryLimits, shares, departs, awaitsSeeds
        case superseded
        case importedUpTo = "tappedUpTo"
        case importTime = "tapTime"
        case copiesErrors, watched, watchedLetters, isBrief, hasStages, isSmall, nextIn, move, hasCheckpoints
    }

    /// Whether the state at the step's end outlives these workers, in a snapshot or in memory. The reports then say all
    /// that a restart needs.
    var keepsState: Bool { snapshot != nil || move?.pauses == true }

    /// Relations that are no longer kept up to date. Their operators are removed, and their rows stay unchanged.
    package struct SetAside: Hashable, Sendable, Codable {
        package var names: Set<RelationID>
        package var nodes: Set<OperatorID>
        /// The last epoch with correct rows. nil if there is none.
        package var epoch: Epoch?

        package init(names: Set<RelationID>, nodes: Set<OperatorID>, epoch: Epoch?) {
            self.names = names
            self.nodes = nodes
            self.epoch = epoch
        }
    }

    /// Feeds a view's rows to operators that were installed after it.
    package struct Seed: Hashable, Sendable, Codable {
        package var view: RelationID
        package var output: OperatorID
        package var consumers: Set<OperatorID>
        /// The version of the view's rows.
        package var epoch: Epoch
        /// Whether the rows are taken back instead. nil if not.
        package var isNegated: Bool?

        package init(view: RelationID, output: OperatorID, consumers: Set<OperatorID>, epoch: Epoch) {
            self.view = view
            self.output = output
            self.consumers = consumers
            self.epoch = epoch
        }
    }

    package init(
        dataflow: DataflowID, step: Int64, epoch: Epoch, bounds: [TopicPartition: SourceBound],
        watermarks: [RelationID: Int64] = [:], clock: Int64? = nil,
        seeds: [Seed] = [], forgetBefore: Epoch = ViewShard.replayEpoch, setAside: [SetAside]? = nil
    ) {
        self.dataflow = dataflow
        self.step = step
        self.epoch = epoch
        self.bounds = bounds
        self.watermarks = watermarks
        self.clock = clock
        self.seeds = seeds
        self.forgetBefore = forgetBefore
        self.setAside = setAside
    }
}

/// Says how far a step reads one partition.
package struct SourceBound: Hashable, Sendable, Codable {
    /// The step covers the partition's records below this offset.
    package var end: Int64
    /// Records below this offset are committed, so they may be read ahead.
    package var readAheadEnd: Int64

    package init(end: Int64, readAheadEnd: Int64) {
        self.end = end
        self.readAheadEnd = max(end, readAheadEnd)
    }
}

/// What one worker reports at the end of a step: how far it has read, and which sources and views have failed.
package struct StepReport: Hashable, Sendable, Codable {
    package var worker: Int
    /// The totals since the dataflow began, for each owned partition and each table that reads it. See
    /// ``StepPlan/isBrief``.
    package var sources: [SourceReport]
    /// How many payload bytes this step read from each partition. They help to size the next step.
    package var bytesRead: [TopicPartition: Int]
    /// Sources that can no longer be read. This affects only their readers.
    package var failures: [TopicPartition: SourceFailure]
    /// Views that outgrew the node's memory, and the bytes that they kept there. nil if there are none. The step is not
    /// correct for them.
    package var overgrown: [RelationID: Int]?
    /// The reasons for those views in ``overgrown`` that were given up for something other than the node's memory
    /// limit, such as a function that gave no answer. nil if there are none.
    package var faults: [RelationID: String]?
    /// The views that have exceeded ``StepPlan/viewTime``. Their rows lack this step. nil if there are none.
    package var slow: Set<RelationID>?
    /// Whether one of the dataflow's donors (``DataflowSetup/Start``) has row errors. nil if not.
    package var donorsErr: Bool?
    /// How far the import of tables has come. nil without a ``StepPlan/importTime``.
    package var tapped: ImportedCount?
    /// The expectations in ``StepPlan/watched`` that have rows or dead letters on this worker. nil for none.
    package var violated: Set<RelationID>?
    /// The views that have row errors, and lend their rows to a version whose errors would show other columns. nil for
    /// none.
    package var lendersWithErrors: Set<RelationID>?
    /// The relations in ``StepPlan/watchedLetters`` that have dead letters on this worker. nil for none.
    package var holdingLetters: HoldingLetters?

    /// For each partition that the step has read, its first record. nil for none.
    package var firstRead: [TopicPartition: ReadRecord]?

    /// The ``CopyOutbox/needed`` of the worker's node after the step. nil while that node has no copy.
    package var copied: Int64?

    /// The result of a partial backfill. It is set only in the answer to the merge.
    package var spliced: PartialBackfillReport?
    /// The result of ``StepPlan/move``. nil if the plan has no move.
    package var moved: MoveReport?

    package init(
        worker: Int, sources: [SourceReport], bytesRead: [TopicPartition: Int],
        failures: [TopicPartition: SourceFailure] = [:]
    ) {
        self.worker = worker
        self.sources = sources
        self.bytesRead = bytesRead
        self.failures = failures
    }
}

/// The rows that a backfill takes from tables, and how many of these are still to come.
package struct ImportedCount: Hashable, Sendable, Codable {
    package var all: Int
    package var left: Int

    package init(all: Int = 0, left: Int = 0) {
        self.all = all
        self.left = left
    }

    package static func + (first: Self, second: Self) -> Self {
        ImportedCount(all: first.all + second.all, left: first.left + second.left)
    }
}

/// The offset and the append time of a record that a step has read.
package struct ReadRecord: Hashable, Sendable, Codable {
    package var offset: Int64
    /// When the record was appended, in microseconds since 1970.
    package var appendTime: Int64
}

/// Why a partition is no longer read.
package struct SourceFailure: Hashable, Sendable, Codable {
    package var message: String
    /// Whether records below the step's bound are missing. The partition's readers then have no correct rows.
    package var isShort: Bool
}

/// Says how far one table has read one partition, and what became of the records.
package struct SourceReport: Hashable, Sendable, Codable {
    package var table: RelationID
    package var partition: TopicPartition
    /// The offset of the next record.
    package var position: Int64
    package var counters: SourceCounters
    /// The partition's watermark, in microseconds since 1970. nil without event time, or while any time may come.
    package var highestEventTime: Int64?
    /// The highest event time of each origin. nil while no record has had an origin marker.
    package var origins: Origins?
    /// Set if the table has no event time, and its source has completed the first load for which look-ups wait.
    package var isLoaded: Bool?
    /// Fields that match no column, and how many records had each. nil if there are none.
    package var unknownFields: [String: Int64]?
    /// This name appears in ``unknownFields`` if some records were read from the archive's columns, where unknown
    /// fields are not counted.
    package static let uncountedMark: String = "\u{1}"
    /// The partition's ``TimeMap``. It is set only for a snapshot, and only if the table's records can be late.
    package var map: TimeMap?

    package init(
        table: RelationID, partition: TopicPartition, position: Int64, counters: SourceCounters,
        highestEventTime: Int64?
    ) {
        self.table = table
        self.partition = partition
        self.position = position
        self.counters = counters
        self.highestEventTime = highestEventTime
    }

    /// The watermark by which gates open and operators drop state.
    package var operatorWatermark: Int64? {
        isLoaded == true ? origins?.heldWatermark ?? LoadWatermark.complete : highestEventTime
    }

    /// The event times that decide which of the next records are late.
    package var times: Origins { origins ?? Origins(highest: highestEventTime) }
}

/// Why a step could not finish: the failed source and its error, or, without a source, why the generation is over.
package struct StepFailure: Error, Hashable, Sendable, Codable, CustomStringConvertible {
    package var partition: TopicPartition?
    package var message: String

    package init(partition: TopicPartition?, message: String) {
        self.partition = partition
        self.message = message
    }
    package var description: String { partition.map { "\($0): \(message)" } ?? message }
}

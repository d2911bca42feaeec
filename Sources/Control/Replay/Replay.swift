package import Actors
package import Cluster
package import Dataflow
package import Log

/// A new view, or a query about the past, needs state that must be computed from old records of the log. This type
/// plans such a replay: where it starts (the log, a snapshot or running operators), and what each step reads up to a
/// given end. It covers all rows, or only a part of them (a slice). The same records always give the same rows, however
/// they are cut into steps.
///
/// It is a value without I/O. Its user installs ``setup`` in a dataflow, and then calls `nextStep` and `finishStep` in
/// turn. The driver runs a replay on the cluster's workers, as part of a ``Backfill``, and `Replays` runs it on workers
/// of its own.
package struct Replay: Sendable {
    package enum Start: Sendable {
        /// The records that the log has. Upsert tables that have lost some take their rows from a snapshot.
        case log
        /// The state of all operators in a snapshot, and the records behind it.
        case snapshot(SnapshotManifest)
        /// The same as ``log``, but some inputs come from running operators.
        case state([ImportPlan.StateImport], donors: [RelationID: Set<RelationID>]?)
    }

    package typealias Slice = DataflowSetup.Slice

    /// The error when no snapshot has the state that was computed from this table's deleted records.
    package struct Lost: Error {
        package let table: RelationID
    }

    package let dataflow: DataflowID
    package let start: Start
    package var setup: DataflowSetup
    package var cursor: ReplayCursor
    package private(set) var reports = SourceReports()
    /// How many steps have begun.
    private(set) var step: Int64 = 0
    /// The last tick that a step was told.
    package private(set) var clock: Int64?

    /// Reads the sources of `setup` from their starts.
    package init(_ setup: DataflowSetup, in dataflow: DataflowID) {
        self.setup = setup
        self.dataflow = dataflow
        start = .log
        cursor = ReplayCursor(from: setup.starts)
        cursor.first = setup.lookedUpTopics
    }

    /// Reads the tables whose sources are among `nodes`.
    ///
    /// - Parameters:
    ///   - limit: upsert tables take their rows from no snapshot beyond this frontier, and last from those to avoid.
    ///   - own: the tables whose rows and dead letters it keeps. They begin empty, unless they inherit rows.
    package init(
        _ nodes: [GraphNode], from start: Start, below limit: Frontier, only slice: Slice = .whole,
        own: Set<RelationID> = [], avoiding: Set<Epoch> = [], in dataflow: DataflowID, _ controlState: ControlState
    ) throws(Lost) {
        var setup = DataflowSetup(nodes: nodes, sources: [], .replay(DataflowSetup.Replay(only: slice)))
        var position: [TopicPartition: Int64] = [:]
        var tables: Set<RelationID> = []
        for var topic in controlState.topics(readBy: nodes) {
            let read: [ControlState.Topic.Table] = topic.tables
            if case .snapshot(let snapshot) = start {
                guard let frontier: Frontier = controlState.frontier(of: snapshot) else {
                    throw Lost(table: read[0].schema.id)
                }
                for partition in topic.partitions {
                    position[partition] = frontier[partition]
                    // A reader may have reserved records that the control log already lists as deletable, so reading
                    // begins at the snapshot.
                    let trimmed: Int64? = topic.trimmed[partition.partition]
                    topic.trimmed[partition.partition] = trimmed.map { min($0, frontier[partition]) }
                }
            }
            tables.formUnion(read.map(\.schema.id))
            setup.sources.append(DataflowSetup.Source(topic, tables: read, keeping: own))
        }
        if case .state(let imports, let donors) = start {
            setup.replay?.start = .state(imports, donors: donors, rows: nil)
        }
        if case .snapshot(let snapshot) = start {
            setup.replay?.start = .snapshot(DataflowSetup.Baseline(epoch: snapshot.epoch, cuts: [:]))
        } else {
            tables.subtract(own.filter { controlState.catalog[$0]?.inheritance?.rows == nil })
            if let table: RelationID = setup.takeRows(
                of: tables, in: dataflow, below: limit, avoid: avoiding, controlState)
            {
                throw Lost(table: table)
            }
            position = setup.starts
        }
        self.setup = setup
        self.dataflow = dataflow
        self.start = start
        cursor = ReplayCursor(from: position, in: controlState.topics(readBy: nodes))
        cursor.first = setup.lookedUpTopics
    }

    /// Begins the next step towards `end`. The step's rows are labelled with a number below all real epochs.
    package mutating func nextStep(
        until end: Frontier, clock: Int64?, readAhead: Frontier? = nil, most: Int64, now: Instant
    )
        -> StepPlan
    {
        step += 1
        self.clock = clock
        return StepPlan(
            dataflow: dataflow, step: step, epoch: ViewShard.replayEpoch + step,
            bounds: cursor.advance(until: end, readAhead: readAhead ?? end, most: most, now: now),
            watermarks: watermarks, clock: clock, forgetBefore: ViewShard.replayEpoch + step - 1)
    }

    /// Begins a step that reads nothing.
    mutating func emptyStep() -> StepPlan {
        let kept: ReplayCursor = cursor
        defer { cursor = kept }
        return nextStep(until: Frontier(), clock: clock, most: 0, now: kept.began)
    }

    /// - Throws: `sourceFailed` if a source has not given all records of the step.
    package mutating func finishStep(_ stepReports: [StepReport]) throws(CoordinationError) {
        if let failure: SourceFailure = stepReports.flatMap(\.failures.values).first(where: \.isShort) {
            throw CoordinationError(.sourceFailed, failure.message)
        }
        reports.take(stepReports)
        for report in setup.partialBackfill == nil ? [] : stepReports.flatMap(\.sources) {
            cursor.pass(to: report.position, in: report.partition)
        }
        cursor.finishStep()
    }

    /// For each table, the lowest of its partitions' watermarks. Missing while a partition has none.
    private var watermarks: [RelationID: Int64] {
        var watermarks: [RelationID: Int64] = [:]
        for source in setup.sources {
            for table in source.tables where table.schema.eventTime != nil || table.schema.waitsForLoad {
                let times: [Int64] = (0..<source.partitionCount).compactMap {
                    reports[table.schema.id, TopicPartition(source.name, $0)]?.operatorWatermark
                }
                if times.count == source.partitionCount { watermarks[table.schema.id] = times.min() }
            }
        }
        return watermarks
    }
}

extension DataflowSetup {
    var lookedUpTopics: Set<String> {
        let tables: Set<RelationID> = nodes.lookedUpTables
        return Set(sources.filter { $0.tables.contains { tables.contains($0.schema.id) } }.map(\.name))
    }
}

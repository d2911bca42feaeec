internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// After a restart or a node's failure, the workers have no state, or only that of a snapshot. They must read the log
/// again up to the last recorded epoch (a numbered step of the pipeline), so that queries see the same rows as before.
/// This type plans that replay for ``EpochDriver``, the driver. The file also has ``CatchUp``, which tracks the
/// progress to the log's end, and ``SinkStop``, a point at which the replay halts to find out what a sink has already
/// written.
///
/// The driver calls `begin`, and then `nextStep` and `finishStep` in turn until the last step is done. Recorded epochs
/// are merged into steps of limited size. The replay halts exactly at each ``SinkStop``, and ends exactly at the last
/// epoch's frontier.
///
/// Without a snapshot, the replayed rows are labelled with numbers below all epochs. After a snapshot, they get the
/// number of the next stop or of the last epoch: they are newer than the snapshot's rows, and no query asks for an
/// epoch in between.
///
/// In a cluster, the last few epochs are stops too, and the shards keep their rows, so that subscribers can continue
/// from these epochs.
struct Recovery: Sendable {
    /// The newest valid epoch. nil before the first.
    let last: EpochRecord?
    /// The snapshot that the replay begins with, or nil to replay everything.
    let snapshot: SnapshotStart?
    let stops: [SinkStop]
    /// The oldest epoch whose rows the shards keep. nil if that is the last one.
    private(set) var firstKept: Epoch?
    private var stopsPassed: Int = 0
    private var cursor = ReplayCursor(from: [:])
    /// The most records that one step reads from a partition.
    private var recordsMax: Int64 = 0
    private var label: Epoch = ViewShard.replayEpoch
    private var isLastStep: Bool = false

    init() {
        last = nil
        snapshot = nil
        stops = []
    }

    init(_ opening: EpochDriver.Opening, stops: [SinkStop], _ controlState: ControlState) {
        last = opening.last
        snapshot = opening.snapshot
        var kept: [EpochRecord] = []
        if let last, let snapshot, last.building == nil, last.holds == nil {
            // Only with the same catalog do the same records give the rows that subscribers have seen.
            for record in opening.earlier.reversed() {
                let next: EpochRecord = kept.first ?? last
                guard record.epoch + 1 == next.epoch, record.epoch >= snapshot.manifest.epoch,
                    record.controlVersion >= controlState.catalogVersion, record.building == nil, record.holds == nil,
                    record.clock ?? .min <= next.clock ?? .min, record.clock ?? .min >= snapshot.manifest.clock ?? .min
                else { break }
                kept.insert(record, at: 0)
            }
        }
        firstKept = kept.first?.epoch
        let keptStops: [SinkStop] = kept.filter { $0.epoch > opening.snapshot?.manifest.epoch ?? .min }.map { record in
            SinkStop(
                epoch: record.epoch, frontier: record.frontier, clock: record.clock,
                sinks: stops.first { $0.epoch == record.epoch }?.sinks ?? [])
        }
        self.stops = (stops.filter { stop in !keptStops.contains { $0.epoch == stop.epoch } } + keptStops).sorted {
            $0.epoch < $1.epoch
        }
    }

    /// Prepares the replay. Returns false if nothing is left to replay.
    mutating func begin(_ dataflow: MainDataflow, needsStep: Bool, _ controlState: ControlState) -> Bool {
        guard let last, snapshot?.manifest.epoch != last.epoch || needsStep else { return false }
        let partitions = dataflow.sources.bounds(last.frontier, controlState).keys
        cursor = ReplayCursor(
            from: Dictionary(partitions.map { ($0, dataflow.catchUp.restored[$0]) }) { $1 },
            in: controlState.orderedTopics)
        var lookups = Lookups()
        lookups.follow(controlState)
        cursor.first = lookups.topics
        // At least a hundred steps, so that progress is visible, but none too small to be worth a step.
        recordsMax = min(dataflow.settings.limits.recordsMax, max(cursor.lag(to: last.frontier) / 100, 65_536))
        return true
    }

    /// Returns the step's plan, and how many records it reads.
    mutating func nextStep(_ dataflow: inout MainDataflow, _ pass: Pass) -> (StepPlan, records: Int64) {
        guard let last else { preconditionFailure("no epoch is recorded") }
        let stop: SinkStop? = stops.dropFirst(stopsPassed).first
        var target: Frontier = last.frontier
        if let stop {
            for partition in cursor.position.keys {
                target[partition] = min(target[partition], stop.frontier[partition])
            }
        }
        let before: [TopicPartition: Int64] = cursor.position
        let bounds: [TopicPartition: SourceBound] = cursor.advance(
            until: target, readAhead: last.frontier.merging(Frontier(dataflow.sources.ends)), most: recordsMax,
            now: pass.now)
        let isWhole: Bool = cursor.lag(to: target) == 0
        isLastStep = isWhole && stop == nil
        label = snapshot == nil ? label + 1 : stop?.epoch ?? last.epoch
        var plan: StepPlan = dataflow.nextStep(
            epoch: isLastStep ? last.epoch : label, bounds: bounds,
            watermarks: dataflow.sources.reports.operatorWatermarks(pass.controlState),
            clock: isLastStep ? dataflow.time : nil, forgetBefore: min(label, firstKept ?? .max))
        if let stop, isWhole {
            plan.clock = stop.isAhead(of: dataflow.time) ? nil : stop.clock
            plan.cuts = stop.cuts
            stopsPassed += 1
        }
        return (plan, before.reduce(0) { $0 + (bounds[$1.key]?.end ?? $1.value) - $1.value })
    }

    /// Notes that the workers have finished a step, and returns whether it was the last step.
    mutating func finishStep(_ dataflow: inout MainDataflow) -> Bool {
        cursor.finishStep()
        dataflow.catchUp.reached.apply(cursor.position)
        for (topic, source) in dataflow.sources.stopped where source.isLost { cursor.stopReading(topic) }
        return isLastStep
    }
}

/// Tracks how many of the records that the log held at the start of the recovery have been processed.
struct CatchUp: Sendable {
    var ends: [TopicPartition: Int64] = [:]
    /// The frontier of the snapshot that the generation began with, and the frontier that it has reached since.
    var restored = Frontier()
    var reached = Frontier()
    /// The final progress, which is set once the generation has caught up.
    private var final: Progress?

    var isDone: Bool { final != nil }

    var byPartition: [TopicPartition: Progress] {
        Dictionary(uniqueKeysWithValues: ends.map { ($0, Progress(done: min($1, reached[$0]), total: $1)) })
    }

    var total: Progress {
        final ?? Progress(done: ends.reduce(0) { $0 + min($1.value, reached[$1.key]) }, total: ends.values.reduce(0, +))
    }

    /// Emits `caughtUp` once `committed` covers all ends. A topic that has `stopped` is not waited for, because its
    /// rest will never be read.
    mutating func check(_ committed: Frontier, stopped: [String: StoppedSource], _ pass: inout Pass) {
        guard !isDone, ends.allSatisfy({ committed[$0.key] >= $0.value || stopped[$0.key.topic] != nil }) else {
            return
        }
        final = total
        pass.effects.append(.caughtUp)
    }
}

/// An epoch at which a sink's last written batch began or ended. A replay halts there and separates the sink's changes,
/// so that the sink can tell the changes that it has written from those that are new.
struct SinkStop: Hashable, Sendable, Codable {
    var epoch: Epoch
    var frontier: Frontier
    /// The last tick below the frontier.
    var clock: Int64?
    var sinks: [RelationID]

    /// See ``StepPlan/cuts``.
    var cuts: [RelationID: Epoch] { Dictionary(sinks.map { ($0, epoch) }) { $1 } }

    /// Whether the stop's clock is later than `time`, because the clock has gone back since. Operators cannot follow a
    /// clock backwards.
    func isAhead(of time: Int64?) -> Bool { clock ?? .min > time ?? .max }

    /// The stops in order of their epochs. Each has the offsets of the topics that its sinks read, and maybe others.
    ///
    /// - Parameter controlState: leaves out the offsets that cannot be of its topics.
    static func all(_ sinks: [RelationID: SinkRecord], in controlState: ControlState? = nil) -> [SinkStop] {
        var stops: [Epoch: SinkStop] = [:]
        for (id, record) in sinks.sorted(by: { $0.key < $1.key }) {
            for point in [record.from, record.to] {
                guard let point, var frontier = Frontier(token: point.frontier) else { continue }
                if let controlState, let sink: Relation = controlState.catalog[id] {
                    frontier = controlState.part(of: frontier, since: sink.sequence >> 16)
                }
                var stop: SinkStop =
                    stops[point.epoch]
                    ?? SinkStop(epoch: point.epoch, frontier: frontier, clock: point.clock, sinks: [])
                stop.frontier = stop.frontier.merging(frontier)
                stop.sinks.append(id)
                stops[point.epoch] = stop
            }
        }
        return stops.values.sorted { $0.epoch < $1.epoch }
    }
}

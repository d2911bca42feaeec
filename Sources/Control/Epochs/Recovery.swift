internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The main dataflow's replay up to the last recorded epoch. It merges recorded epochs into steps of limited size, and labels
/// their rows with numbers below all epochs. It ends exactly at the last epoch's frontier, and at each stop before.
///
/// After a snapshot, rows get the number of the next stop or of the last epoch: they are newer than the snapshot's, and
/// no query asks for an epoch between.
///
/// In a cluster, the last few epochs are stops too, and the shards keep their rows. So subscribers go on from these epochs.
struct Recovery: Sendable {
    /// The newest valid epoch. nil before the first.
    let last: EpochRecord?
    /// nil to replay everything.
    let snapshot: SnapshotStart?
    let stops: [SinkStop]
    /// The oldest epoch whose rows the shards keep. nil if that is the last one.
    private(set) var firstKept: Epoch?
    private var stopsPassed: Int = 0
    private var cursor = ReplayCursor(from: [:])
    /// Of a partition in one step.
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

    /// Returns false if nothing is left to replay.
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

    /// Returns whether it was the last one.
    mutating func finishStep(_ dataflow: inout MainDataflow) -> Bool {
        cursor.finishStep()
        dataflow.catchUp.reached.apply(cursor.position)
        for (topic, source) in dataflow.sources.stopped where source.isLost { cursor.stopReading(topic) }
        return isLastStep
    }
}

/// How much a generation covers of what the log held when it began.
struct CatchUp: Sendable {
    var ends: [TopicPartition: Int64] = [:]
    /// What the snapshot covers that it began with, and how far it has read.
    var restored = Frontier()
    var reached = Frontier()
    /// Set once it covers everything.
    private var final: Progress?

    var isDone: Bool { final != nil }

    var byPartition: [TopicPartition: Progress] {
        Dictionary(uniqueKeysWithValues: ends.map { ($0, Progress(done: min($1, reached[$0]), total: $1)) })
    }

    var total: Progress {
        final ?? Progress(done: ends.reduce(0) { $0 + min($1.value, reached[$1.key]) }, total: ends.values.reduce(0, +))
    }

    /// The rest of a topic that has `stopped` will never be read.
    mutating func check(_ committed: Frontier, stopped: [String: StoppedSource], _ pass: inout Pass) {
        guard !isDone, ends.allSatisfy({ committed[$0.key] >= $0.value || stopped[$0.key.topic] != nil }) else {
            return
        }
        final = total
        pass.effects.append(.caughtUp)
    }
}

/// An epoch at which a replay cuts the changes for sinks, because the last batch of each began or ended there. So
/// everything after that is new to the sink.
struct SinkStop: Hashable, Sendable, Codable {
    var epoch: Epoch
    var frontier: Frontier
    /// The last tick below the frontier.
    var clock: Int64?
    var sinks: [RelationID]

    /// See ``StepPlan/cuts``.
    var cuts: [RelationID: Epoch] { Dictionary(sinks.map { ($0, epoch) }) { $1 } }

    /// Whether its clock was ahead, and has gone back since. No operator can follow it back.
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

internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The replay up to the last recorded epoch. It merges recorded epochs into steps of limited size, and labels their
/// rows with numbers below all epochs. It stops exactly at the last epoch's frontier. Epochs then continue to the log's
/// end. It also stops where the last batch of a sink begins and ends. So everything after that is new to the sink.
///
/// After a snapshot, rows get the number of the next stop or of the last epoch: they are newer than the snapshot's, and
/// no query asks for an epoch between.
extension EpochDriver {
    /// What a generation begins with.
    struct Start: Sendable {
        /// The newest valid epoch. nil before the first.
        var last: EpochRecord?
        var stops: [Stop]
        /// Changes that take effect with the replay, because they had not before.
        var versions: Set<Int64>
        var relations: [RelationID]
    }

    /// An epoch at which the changes for sinks are cut.
    struct Stop: Sendable {
        var epoch: Epoch
        var frontier: Frontier
        /// The last tick below the frontier.
        var clock: Int64?
        var sinks: [RelationID]

        /// See ``StepPlan/cuts``.
        var cuts: [RelationID: Epoch] { Dictionary(sinks.map { ($0, epoch) }) { $1 } }

        /// The stops in order of their epochs. Each has the offsets of the topics that its sinks read, and maybe others.
        ///
        /// - Parameter fold: leaves out the offsets that cannot be of its topics.
        static func all(_ sinks: [RelationID: SinkRecord], in fold: ControlState? = nil) -> [Stop] {
            var stops: [Epoch: Stop] = [:]
            for (id, record) in sinks.sorted(by: { $0.key < $1.key }) {
                for point in [record.from, record.to] {
                    guard let point, var frontier = Frontier(token: point.frontier) else { continue }
                    if let fold, let sink: Relation = fold.catalog[id] {
                        frontier = fold.part(of: frontier, since: sink.sequence >> 16)
                    }
                    var stop: Stop =
                        stops[point.epoch]
                        ?? Stop(epoch: point.epoch, frontier: frontier, clock: point.clock, sinks: [])
                    stop.frontier = stop.frontier.merging(frontier)
                    stop.sinks.append(id)
                    stops[point.epoch] = stop
                }
            }
            return stops.values.sorted { $0.epoch < $1.epoch }
        }
    }

    struct Replay: Sendable {
        let last: EpochRecord
        /// The stops still to come.
        var stops: [Stop]
        /// Where the replay of each partition ends.
        var targets: [TopicPartition: SourceBound]
        /// Of a partition in one step at most; fewer while steps take long.
        let recordsMost: Int64
        var records: Int64
        var began = Instant(microseconds: 0)
        /// The number of the step's rows.
        var label = ViewShard.replayEpoch
        /// What the step covers.
        var bounds: [TopicPartition: SourceBound] = [:]
        var isLast = false
        /// Whether the step ends at the first stop.
        var isStop = false
    }

    mutating func replay(_ turn: inout Turn) {
        startEnds = ends
        guard let last = start?.last else { return begin(&turn) }
        // The snapshot is of the last epoch: nothing is left to replay. But only a step tells of violations.
        if origin?.manifest.epoch == last.epoch, holding.watched == nil { return covered(last, &turn) }
        let targets = bounds(last.frontier, turn.fold)
        let largest = targets.map { $0.value.end - reached[$0.key] }.max() ?? 0
        // At least a hundred steps, so that progress is visible, but none too small to be worth a step.
        let records = min(settings.limits.recordsMax, max(largest / 100, 65_536))
        runStep(
            Replay(last: last, stops: start?.stops ?? [], targets: targets, recordsMost: records, records: records),
            &turn)
    }

    mutating func runStep(_ replay: Replay, _ turn: inout Turn) {
        var replay = replay
        replay.bounds = [:]
        let stop = replay.stops.first
        var isWhole = true
        for (partition, target) in replay.targets {
            let wanted = stop.map { min(target.end, max($0.frontier[partition], reached[partition])) } ?? target.end
            let end = min(wanted, reached[partition] + replay.records)
            if end < wanted { isWhole = false }
            replay.bounds[partition] = SourceBound(end: end, readAheadEnd: target.readAheadEnd)
        }
        replay.isStop = isWhole && stop != nil
        replay.isLast = isWhole && stop == nil
        replay.label = origin == nil ? replay.label + 1 : stop?.epoch ?? replay.last.epoch
        replay.began = turn.now
        step += 1
        var plan = StepPlan(
            lane: .main, step: step, epoch: replay.isLast ? replay.last.epoch : replay.label, bounds: replay.bounds,
            watermarks: reports.watermarks(turn.fold), clock: replay.isLast ? time : nil, forgetBefore: replay.label,
            setAside: takeAsides())
        plan.viewTime = viewTime(upTo: replay.bounds.mapValues(\.end), after: reached, turn.fold)
        (plan.memoryLimits, plan.watched) = (memoryLimits(turn.fold), holding.watched)
        if let stop, replay.isStop {
            plan.clock = isAhead(stop) ? nil : stop.clock
            plan.cuts = stop.cuts
        }
        phase = .replaying(replay)
        turn.effects.append(.command(.run(plan), .main))
    }

    /// The stop's clock was ahead, and has gone back since. No operator can follow it back.
    private func isAhead(_ stop: Stop) -> Bool { stop.clock ?? .min > time ?? .max }

    /// So the replay has not shown what the sinks of such stops have written, if they read the clock. Nor has it if the
    /// clock went back between two stops. These sinks are built again.
    private mutating func rebuildSinks(of stops: [Stop], _ turn: inout Turn) {
        var (ahead, reached): ([RelationID], Int64) = ([], origin?.manifest.clock ?? .min)
        for stop in stops {
            // Where records are gone, no operator followed the clock back then.
            if isAhead(stop) || stop.clock ?? .max < reached && !turn.fold.hasCutTables { ahead += stop.sinks }
            if !isAhead(stop) { reached = max(reached, stop.clock ?? .min) }
        }
        guard !ahead.isEmpty else { return }
        let sinks = turn.fold.clockReaders.intersection(ahead).filter { activeSince[$0] != nil }
        guard !sinks.isEmpty else { return }
        let absent = Set(turn.fold.catalog.relations.keys).filter { activeSince[$0] == nil }
        setAside(sinks, &turn)
        build(again: sinks, beside: absent, turn.fold)
    }

    mutating func replayed(_ replay: Replay, _ stepReports: [StepReport], _ turn: inout Turn) {
        var replay = replay
        replay.records = EpochClock.pace(
            replay.records, taken: replay.records, in: turn.now - replay.began, most: replay.recordsMost)
        take(stepReports, &turn)
        if replay.isStop { replay.stops.removeFirst() }
        for (partition, bound) in replay.bounds { reached[partition] = bound.end }
        for (name, source) in stoppedSources where source.isLost {
            for partition in replay.targets.keys where partition.topic == name { replay.targets[partition] = nil }
        }
        guard replay.isLast else {
            publish(&turn)
            return continueReplay(replay, &turn)
        }
        holding.replayed = stepReports
        covered(replay.last, &turn)
    }

    /// The workers have the state of the last recorded epoch.
    private mutating func covered(_ last: EpochRecord, _ turn: inout Turn) {
        clock = EpochClock(limits: settings.limits, epoch: last.epoch, frontier: last.frontier)
        committed = Committed(epoch: last.epoch, frontier: last.frontier, clock: time)
        begin(&turn)
    }

    /// Between two steps of a replay, relations can be removed. Nothing else changes.
    private mutating func continueReplay(_ replay: Replay, _ turn: inout Turn) {
        for change in changes {
            guard case .drop = change.change, case .begun = drop(change, &turn) else { continue }
            interrupted = replay
            return
        }
        runStep(replay, &turn)
    }

    /// The generation has reached the recorded state. Epochs and changes follow.
    private mutating func begin(_ turn: inout Turn) {
        guard let start else { preconditionFailure("a generation begins with something") }
        for id in start.relations { activeSince[id] = committed.epoch }
        reviewHolds(holding.replayed, after: holding.before, isLive: false, turn.fold)
        rebuildSinks(of: start.stops, &turn)
        // Constant rows and aggregates of nothing appear with the first epoch. What was set aside leaves with it.
        isForced = !asides.isEmpty || start.last == nil && !nodes.isEmpty
        if switching.values.contains(where: { $0.versions != nil }) { isForced = true }
        if isCovered(startEnds), !isForced { catchUp(&turn) }
        beginSnapshots(&turn)
        publish(&turn)
        for version in start.versions.sorted() where !isAwaited(version, turn.fold) { finish(version, nil, &turn) }
        changeOrLook(&turn)
    }

    /// How many of the records are covered that the log held when the generation began.
    var replayTotal: Progress {
        var total = Progress(done: 0, total: 0)
        for (partition, end) in startEnds {
            total.done += min(end, reached[partition])
            total.total += end
        }
        return total
    }
}

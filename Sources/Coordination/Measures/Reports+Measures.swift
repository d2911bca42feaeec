internal import Actors
internal import Cluster
internal import Dataflow
internal import Glibc
internal import Log
internal import Logging
internal import Synchronization

// Samples the pipeline's counters, and computes how far each relation is behind its input. The status, the metrics and
// the freshness targets rest on these measurements. The pause between samples grows with their cost, so that measuring
// takes little CPU time.

/// What ``Reports`` remembers between two measurements of how far relations are behind.
struct AgeMemory {
    struct Location: Hashable {
        let partition: TopicPartition
        let offset: Int64
    }

    /// The append times that the last measurement needed, so that they are not read from the log again.
    var times: [Location: Int64] = [:]
    /// For each table with a source, when the source last worked and since when it has been down, on the monotonic
    /// clock.
    var sources: [RelationID: (worked: Int64, failed: Int64?)] = [:]
    /// How many calls of the log are under way.
    var calls: Int = 0
    /// Whether nothing has happened since well before the last sample.
    var isAtRest: Bool = false
}

extension Reports {
    /// The pause between two samples is `sampleShare` times the CPU time of the last sample, within the bounds of
    /// `samplePause`, in microseconds.
    private static let (sampleShare, samplePause): (Int64, ClosedRange<Int64>) = (100, 1_000_000...60_000_000)
    /// Replaces `sampleShare` once the pipeline has been idle for so long that all rates are 0. The pause then has no
    /// upper bound.
    private static let idleShare: Int64 = 4_000
    /// The least pause between samples for each operator on each node, in microseconds, because fetching the counters
    /// costs time too.
    private static let operatorPause: Int64 = 5_000
    /// A measurement must not wait for a stalled log, so calls of the log are limited in time and in number.
    private static let logTimeout: Duration = .milliseconds(500)
    private static let callsMax: Int = 8

    private var now: Int64 { context.now.microseconds }

    /// When the last sample was taken and what it cost, and when the pipeline last showed activity.
    struct Sampling: Sendable {
        var last: (time: Int64, work: Int64) = (0, 0)
        var activity: (state: [Int64], time: Int64) = ([], 0)
    }

    func sampleIfDue(_ own: inout Sampling) async -> Wake {
        let next: Wake = .after(.microseconds(Self.samplePause.lowerBound))
        guard generation.leads, let part: Part = generation.part else {
            // The gauges are kept between two generations, but are out of date once another node drives.
            if generation.part != nil, gauges.time != nil { gauges = Gauges() }
            return next
        }
        let progress: EpochProgress = epochs
        let seen: [Int64] = [progress.begun.epoch.rawValue, state.version]
        if seen != own.activity.state || progress.isBusy { own.activity = (seen, now) }
        ageMemory.isAtRest = own.last.time - own.activity.time > Trend.window
        let pause: Int64 =
            ageMemory.isAtRest
            ? own.last.work * Self.idleShare
            : min(own.last.work * Self.sampleShare, Self.samplePause.upperBound)
        let fetching = Int64(gauges.measures.operators.count * part.placement.members.count) * Self.operatorPause
        guard now - own.last.time >= max(pause, min(fetching, Trend.window / 2)) else { return next }
        let work: Int64 = await sample(part)
        own.last = (now, work)
        context.eventBus.announce(.status)
        return next
    }

    /// Takes one sample, and returns how many microseconds of CPU time its evaluation took.
    private func sample(_ part: Part) async -> Int64 {
        let (connectors, paces) = (await connectorsByID(), await sinks.reaches())
        noteSources(connectors)
        let facts: [MemberFacts?] = await part.group.samples()
        let ends: [TopicPartition: Int64] = await presentEnds()
        guard generation.part?.generation == part.generation else { return 0 }
        let began: Int64 = now
        let sample: Gauges.Sample = Gauges.Sample(
            time: began, placement: part.placement, facts: facts, ends: ends, epochs: epochs, connectors: connectors,
            paces: paces, isAlone: context.cluster == nil,
            setAside: Set((served.serving?.stale ?? [:]).keys).subtracting(state.idle))
        let computed: Int64 = ThreadClock.nanoseconds
        gauges.take(sample, bytesRead: served.appendTimes.bytesRead, state)
        let work: Int64 = (ThreadClock.nanoseconds - computed) / 1_000
        if gauges.isPointDue {
            served.appendTimes.keep(only: Set(state.orderedTopics.map(\.frontierName)))
            let flows: [RelationID: Measures.Flow] = await measures(Measures.Wanted()).flows
            gauges.record(flows)
        }
        return work
    }

    /// Returns the measurements of the node that drives the epochs. If the driver cannot be reached, this returns only
    /// what this node can find out.
    func driversMeasures(_ wanted: Measures.Wanted) async -> Measures {
        guard let cluster = context.cluster, let driver = membership.gate?.driver, !generation.leads else {
            return await measures(wanted)
        }
        do throws(CoordinationError) {
            return try await cluster.actors.callPort(of: driver, within: .seconds(3)) { try await $0.measures(wanted) }
        } catch {
            return await measures(wanted)
        }
    }

    /// The rates of the last sample, with the ages of this moment.
    func measures(_ wanted: Measures.Wanted) async -> Measures {
        let connectors: [RelationID: ConnectorStatus] = await connectorsByID()
        noteSources(connectors)
        let ends: [TopicPartition: Int64] = await presentEnds()
        let reaches: [RelationID: SinkReach] = await sinks.reaches()
        gauges.follow(state)
        var found: Measures = generation.leads ? gauges.measures : Measures()
        found.connectors = connectors
        found.calls = calls.values.sorted { $0.function < $1.function }
        found.logTrouble = context.health.trouble
        var disk: statvfs = statvfs()
        if wanted.operators, let folder: String = context.configuration.logFolder, statvfs(folder, &disk) == 0 {
            found.logRoom = Int(clamping: UInt128(disk.f_bavail) * UInt128(disk.f_frsize))
        }
        found.isRecovering = !generation.leads || !epochs.isCaughtUp
        found.anomalies = anomalies(connectors)
        found.operators = wanted.operators ? found.operators.filter { $1.busy > 0 || $1.entries > 0 } : [:]
        if wanted.operators, generation.leads { found.laggards = await laggards() }
        for id in wanted.history { found.history[id] = gauges.history[id]?.history }
        await addAges(to: &found, ends, reaches)
        return found
    }

    /// What is unusual about tables, as of the last sample.
    func anomalies(_ connectors: [RelationID: ConnectorStatus]? = nil) -> [Measures.Anomaly] {
        guard generation.leads, let sampled: Int64 = gauges.time else { return [] }
        // While the pipeline is at rest, a new sample would equal the last one, so the last one counts as current.
        let time: Int64 = ageMemory.isAtRest ? now : sampled
        let clock: Int64 = WallClock.microseconds - now
        return state.orderedTopics.flatMap { topic in
            state.servingTables(of: topic).flatMap { table -> [Measures.Anomaly] in
                guard let relation: Relation = state.catalog[table.schema.id], relation.alert == nil,
                    relation.recorded == nil,
                    let watch = gauges.watches[relation.id]
                else { return [] }
                let state: ConnectorStatus.State? = (connectors ?? gauges.measures.connectors)[relation.id]?.state
                let ends: Bool = topic.plan.origin.computed != nil || topic.plan.origin.outside?.isBounded == true
                return watch.anomalies(
                    of: relation, mayBeSilent: !ends && state != .finished && state != .paused, at: time, clock: clock)
            }
        }
    }

    private func connectorsByID() async -> [RelationID: ConnectorStatus] {
        let named: [String: ConnectorStatus] = await connectorStatus(await connectorsElsewhere())
        return named.reduce(into: [:]) { found, entry in
            if let id: RelationID = state.catalog[named: entry.key]?.id { found[id] = entry.value }
        }
    }

    /// Notes which sources are down. A source that is restarting still counts as down until it works.
    private func noteSources(_ statuses: [RelationID: ConnectorStatus]) {
        var sources: [RelationID: (worked: Int64, failed: Int64?)] = [:]
        for topic in state.orderedTopics {
            for id in topic.tables.map(\.schema.id) {
                let (status, before) = (statuses[id], ageMemory.sources[id])
                let isDown: Bool =
                    status?.isFailing == true || status?.state == .paused
                    || epochs.stoppedSources[topic.frontierName] != nil
                    || status?.state == .starting && before?.failed != nil
                let worked: Int64 = max(before?.worked ?? now, now - Self.samplePause.upperBound)
                sources[id] = isDown ? (worked, before?.failed ?? (worked + now) / 2) : (now, nil)
            }
        }
        ageMemory.sources = sources
    }

    // MARK: Ages

    private func addAges(
        to found: inout Measures, _ ends: [TopicPartition: Int64], _ reaches: [RelationID: SinkReach]
    ) async {
        let serving = served.serving
        let state = state
        let dependencies = gauges.dependencies
        let clock = WallClock.microseconds
        var topics: [RelationID: ControlState.Topic] = [:]
        for topic in state.orderedTopics { for table in topic.tables { topics[table.schema.id] = topic } }
        /// Returns the first record beyond `frontier` in each partition that a relation reads.
        func lacking(_ id: RelationID, _ frontier: Frontier) -> [(AgeMemory.Location, ControlState.Topic)] {
            (dependencies.tables[id] ?? []).compactMap { topics[$0] }.flatMap { topic in
                topic.partitions.compactMap { partition in
                    let offset: Int64 = max(frontier[partition], topic.trimmed[partition.partition] ?? 0)
                    return ends[partition] ?? 0 > offset
                        ? (AgeMemory.Location(partition: partition, offset: offset), topic) : nil
                }
            }
        }
        var places: [RelationID: [(AgeMemory.Location, ControlState.Topic)]] = [:]
        if let serving { for id in topics.keys { places[id] = lacking(id, serving.frontier) } }
        for (id, stale) in serving?.stale ?? [:] {
            places[id] = lacking(id, stale.frontier)
        }
        // The oldest hold of a relation comes last.
        for hold in (serving?.holds ?? []).sorted(by: { $0.since.epoch > $1.since.epoch }) {
            for id in hold.behind where state.catalog[id]?.schema == nil && state.catalog[id]?.isInlined != true {
                if serving?.stale[id] == nil { places[id] = lacking(id, hold.logPosition.frontier) }
                found.flows[id, default: Measures.Flow()].heldBy = hold.cause
            }
        }
        for (id, reach) in reaches { places[id] = reach.frontier.map { lacking(id, $0) } ?? places[id] }
        let times: [AgeMemory.Location: Int64] = await appendTimes(of: places.values.flatMap { $0 })
        func age(_ id: RelationID) -> Int64? {
            places[id].map { $0.reduce(0) { max($0, clock - (times[$1.0] ?? clock)) } }
        }
        let outage: Int64 = found.logTrouble.map { clock - $0.since } ?? 0
        var periods: [RelationID: Int64] = [:]
        for (id, topic) in topics {
            var flow: Measures.Flow = found.flows[id] ?? Measures.Flow()
            flow.uncovered = age(id)
            flow.outside = ageMemory.sources[id]?.failed.map { now - $0 }
            if let behind: Int64 = found.connectors[id]?.behind?.microseconds {
                flow.outside = max(flow.outside ?? 0, behind)
            }
            flow.failure = epochs.stoppedSources[topic.frontierName]?.message ?? connectors.idle[id]
            flow.lastRecord =
                gauges.watches[id]?.lastRecord.map { $0 + clock - now } ?? served.appendTimes.newest(of: topic)
            flow.patience = gauges.watches[id]?.patience
            let latency = served.appendTimes.latency(of: topic.frontierName, now: clock)
            (flow.latency, flow.slowest, periods[id]) = (latency?.last, latency?.longest, latency?.period)
            found.flows[id] = flow
        }
        let (idle, epochs, waits) = (state.idle, epochs, found.waits(state.catalog))
        for relation in state.catalog.ordered where relation.isQueryable || relation.kind == .sink {
            let id: RelationID = relation.id
            var flow: Measures.Flow = found.flows[id] ?? Measures.Flow()
            var (outside, newest): (Int64, Int64) = (outage, .min)
            for table in dependencies.tables[id] ?? [] {
                guard let input: Measures.Flow = found.flows[table] else { continue }
                flow.uncovered = max(flow.uncovered ?? 0, input.uncovered ?? 0)
                flow.slowest = max(flow.slowest ?? 0, input.slowest ?? 0)
                outside = max(outside, input.outside ?? 0)
                guard let period: Int64 = periods[table], period >= newest else { continue }
                (flow.latency, newest) = (max(period > newest ? 0 : flow.latency ?? 0, input.latency ?? 0), period)
            }
            let suspension: String? = idle.contains(id) ? state.suspension(of: id) : nil
            flow.failure = suspension ?? epochs.lostReason(id, state) ?? membership.pause.map { _ in paused }
            let isKept: Bool = serving?.isActive(id) == true && serving?.stale[id] == nil && flow.failure == nil
            if !isKept, flow.failure == nil, serving != nil { flow.isAside = true }
            var own: Int64? = age(id) ?? (isKept ? 0 : nil)
            if let status: ConnectorStatus = found.connectors[id] {
                // A sink that has delivered no batch yet has been behind since its task began.
                own = age(id) ?? (isKept || flow.failure != nil || status.isFailing ? status.lag : nil)
                flow.latency = reaches[id]?.delay.map { $0 + (flow.latency ?? 0) }
            }
            if relation.kind != .sink, let lacked = places[id] {
                let firsts: Set<AgeMemory.Location> = Set(lacked.map(\.0))
                flow.lag = firsts.reduce(0) { $0 + (ends[$1.partition] ?? $1.offset) - $1.offset }
            }
            if !isKept || flow.heldBy != nil { flow.latency = nil }
            for (_, wait) in waits[id] ?? [] { outside = max(outside, clock - wait.since) }
            flow.freshness = own.map { max($0, flow.uncovered ?? 0, outside) }
            found.flows[id] = flow
        }
    }

    /// Returns when these records were appended. Most times are known from the last epochs. Other stored records are
    /// read from the log, and for the rest the time counts at which a sample first saw them.
    private func appendTimes(of places: [(AgeMemory.Location, ControlState.Topic)]) async -> [AgeMemory.Location: Int64]
    {
        var times: [AgeMemory.Location: Int64] = [:]
        var read: [AgeMemory.Location: Int64] = [:]
        var missing: Set<AgeMemory.Location> = []
        for (place, topic) in places where times[place] == nil {
            if let computed = topic.plan.origin.computed {
                times[place] = topic.createdTime + computed.age(of: place.offset, in: place.partition.partition)
            } else if topic.plan.origin.isStored,
                let time: Int64 = served.appendTimes.time(of: place.offset, in: place.partition)
                    ?? ageMemory.times[place]
            {
                (times[place], read[place]) = (time, time)
            } else {
                times[place] = gauges.firstSight(of: place.offset, in: place.partition)
                if topic.plan.origin.isStored { missing.insert(place) }
            }
        }
        ageMemory.times = read
        guard !missing.isEmpty else { return times }
        await askLog { [self, missing] log in
            for place in missing {
                let bounds: PartitionBounds = PartitionBounds(earliest: place.offset, end: .max)
                if let time: Int64 = await ages.first(of: place.partition, bounds, in: log) {
                    ageMemory.times[place] = time
                }
            }
        }
        for place in missing { times[place] = ageMemory.times[place] ?? times[place] }
        return times
    }

    /// Returns the partitions' current end offsets. If the log does not answer, the driver's last known ends are used.
    private func presentEnds() async -> [TopicPartition: Int64] {
        let stored: [TopicPartition] = state.orderedTopics.filter(\.plan.origin.isStored)
            .filter { epochs.stoppedSources[$0.frontierName] == nil }.flatMap(\.partitions)
        var bounds: [TopicPartition: PartitionBounds]?
        if !stored.isEmpty {
            bounds = await askLog { [logger = context.logger] log in
                do throws(LogError) { return try await log.bounds(stored) } catch {
                    logger.debug("the ends of topics cannot be read", metadata: ["error": "\(error)"])
                    return [:]
                }
            }
        }
        var ends: [TopicPartition: Int64] = epochs.ends.merging((bounds ?? [:]).mapValues(\.end), uniquingKeysWith: max)
        let clock: Int64 = WallClock.microseconds
        for topic in state.orderedTopics {
            guard let computed = topic.plan.origin.computed else { continue }
            for partition in topic.partitions {
                ends[partition] = computed.end(of: partition.partition, after: clock - topic.createdTime)
            }
        }
        return ends
    }

    /// Calls the log, and returns nil if that takes too long. The call bypasses `LogHealth`.
    @discardableResult
    private func askLog<Value: Sendable>(_ call: @escaping @NodeActor (any EventLog) async -> Value) async -> Value? {
        guard ageMemory.calls < Self.callsMax else { return nil }
        ageMemory.calls += 1
        let signal = AsyncSignal()
        let answer: Answer<Value> = Answer()
        Task {
            let value: Value = await call(context.stored ?? context.log)
            answer.value.withLock { $0 = value }
            ageMemory.calls -= 1
            signal.notify()
        }
        await signal.wait(atMost: Self.logTimeout)
        return answer.value.withLock { $0 }
    }
}

extension WorkerGroup {
    /// Returns a sample from each member, in order, with nil for a member that does not answer.
    fileprivate func samples() async -> [MemberFacts?] {
        await withTaskGroup(of: (Int, MemberFacts?).self) { group in
            for (place, member) in members.enumerated() {
                group.addTask {
                    guard let own: LocalMember = member as? LocalMember else {
                        return (place, await (member as? RemoteMember)?.sample())
                    }
                    return (place, await own.sample())
                }
            }
            return await group.reduce(into: members.map { _ in nil }) { $0[$1.0] = $1.1 }
        }
    }
}

private final class Answer<Value: Sendable>: Sendable {
    let value: Mutex<Value?> = Mutex(nil)
}

extension NodeRuntime {
    /// Returns the measurements of the pipeline.
    package func measures(_ wanted: Measures.Wanted = Measures.Wanted()) async -> Measures {
        await reports.driversMeasures(wanted)
    }
}

internal import Actors
internal import Dataflow
internal import Log

/// Users want to see each table's, view's and sink's rate, lag and memory, but the workers only keep running totals.
/// This type turns periodic samples of those totals into the rates and sizes of ``Measures``. It also feeds each
/// relation's history and each table's anomaly detector, and estimates skew and the number of nodes needed. It runs on
/// the driver, the one node that begins and commits the pipeline's steps (epochs).
///
/// ``Reports`` passes each sample to ``take(_:bytesRead:_:)``, and reads ``measures``. This type does no I/O, and keeps
/// its history only in memory, so a new driver starts without one. Times are microseconds of the monotonic clock.
struct Gauges {
    struct Sample {
        var time: Int64
        var placement: Placement
        /// The facts of each member, with nil for a member that has not answered.
        var facts: [MemberFacts?]
        var ends: [TopicPartition: Int64]
        var epochs: EpochProgress
        var connectors: [RelationID: ConnectorStatus]
        var paces: [RelationID: SinkReach]
        var isAlone: Bool
        /// The views that were too slow for the main dataflow.
        var setAside: Set<RelationID>
    }

    /// The measurements as of the last sample, without the ages, which ``Reports`` adds when asked.
    private(set) var measures: Measures = Measures()
    private(set) var history: [RelationID: HistoryRecorder] = [:]
    private(set) var dependencies = RelationDependencies()
    private(set) var watches: [RelationID: TableWatch] = [:]
    /// The time of the last sample, and of the last point of the history.
    private(set) var time: Int64?
    private var recorded: Int64?
    private var catalogVersion: Int64?
    private var generation: Generation?
    /// Whether the last sample was taken while the workers read records again.
    private var wasReplaying: Bool = false

    private var facts: [MemberFacts] = []
    /// The rates of each operator's four counters: seconds of work, rows in, rows out, and bytes in.
    private var operators: [OperatorID: Trend] = [:]
    private var workers: [Int: Trend] = [:]
    /// The rates of each partition's two counters: records appended, and records covered by epochs.
    private var partitions: [TopicPartition: Trend] = [:]
    /// The rates of each relation. A table counts refused records and bytes. A sink counts written rows, and the rows
    /// and seconds of its pace.
    private var relations: [RelationID: Trend] = [:]
    /// By how many rows a relation has grown, and shrunk.
    private var sizes: [RelationID: Trend] = [:]
    /// When each end of a partition was first seen, in microseconds since 1970. Older entries are thinned out.
    private var marks: [TopicPartition: [(end: Int64, time: Int64)]] = [:]

    private static let marksMax: Int = 64
    /// The capacity estimate assumes that a backlog should be gone within this many seconds.
    private static let catchUpTime: Double = 300

    mutating func follow(_ state: ControlState) {
        guard catalogVersion != state.catalogVersion else { return }
        catalogVersion = state.catalogVersion
        dependencies = RelationDependencies(state.catalog)
        let catalog: CatalogState = state.catalog
        let topics: Set<String> = Set(state.orderedTopics.map(\.frontierName))
        history = history.filter { catalog[$0.key] != nil }
        watches = watches.filter { catalog[$0.key] != nil }
        relations = relations.filter { catalog[$0.key] != nil }
        sizes = sizes.filter { catalog[$0.key] != nil }
        partitions = partitions.filter { topics.contains($0.key.topic) }
        marks = marks.filter { topics.contains($0.key.topic) }
    }

    mutating func take(_ sample: Sample, bytesRead: [String: Int64], _ state: ControlState) {
        follow(state)
        if generation != sample.placement.generation {
            (generation, operators, workers, wasReplaying) = (sample.placement.generation, [:], [:], true)
            facts = sample.facts.map { _ in MemberFacts() }
        }
        for (place, new) in sample.facts.enumerated() { if let new { facts[place] = new } }
        var all: MemberFacts = MemberFacts()
        for part in facts { all.merge(part) }
        measures.isInBatch = facts.contains { $0.isOld == true }
        measures.isRecovering = !sample.epochs.isCaughtUp
        (measures.flows, measures.connectors) = ([:], sample.connectors)
        takeOperators(all, sample)
        takeMembers(sample)
        let (records, totals) = takeTables(all, sample, bytesRead, state)
        for relation in state.catalog.ordered where !relation.isInlined { complete(relation, all, sample, state) }
        measures.skew = Skew(
            measures, dependencies,
            owners: sample.epochs.owners.isEmpty ? sample.placement.owners : sample.epochs.owners,
            records: records)
        // Records that are not processed at all say nothing about their cost.
        let covered: Double = totals.covered > 0 ? totals.covered : .infinity
        let due: Set<OperatorID> = Set(sample.setAside.flatMap { dependencies.own[$0] ?? [] })
        let work: Double = measures.operators.reduce(0) {
            $0 + ($1.value.place == .main || due.contains($1.key) ? $1.value.busy : 0)
        }
        measures.capacity = Measures.Capacity(
            measures, work: work, arrival: max(1, totals.appended / covered),
            pressure: max(1, (totals.appended + totals.lag / Self.catchUpTime) / covered))
        (time, wasReplaying) = (sample.time, measures.isRecovering)
    }

    // MARK: Operators and workers

    private mutating func takeOperators(_ all: MemberFacts, _ sample: Sample) {
        var loads: [OperatorID: Measures.Load] = [:]
        // A view that was too slow has no operators for a while. Their last figures tell why.
        for (id, var load) in measures.operators where dependencies.nodes[id] != nil {
            (load.place, load.entries, load.bytes) = (.gone, 0, 0)
            loads[id] = load
        }
        var trends: [OperatorID: Trend] = [:]
        let aside: [OperatorID: OperatorStatistics] = (all.aside ?? [:]).filter { all.operators[$0.key] == nil }
        for (place, parts) in [(Measures.Load.Location.main, all.operators), (.aside, aside)] {
            for (id, part) in parts {
                var trend: Trend = operators.removeValue(forKey: id) ?? Trend(zeroAt: workers.isEmpty ? nil : time)
                trend.note(
                    SIMD4(
                        Double(part.nanoseconds) / 1e9, Double(part.rowsIn), Double(part.rowsOut),
                        Double(part.bytesIn ?? 0)), at: sample.time)
                let rates: SIMD4<Double> = trend.rates ?? .zero
                trends[id] = trend
                loads[id] = Measures.Load(
                    place: place, busy: rates[0], rowsIn: rates[1], rowsOut: rates[2], entries: part.stateEntries,
                    bytes: part.stateBytes,
                    slowest: part.parts.flatMap { times in times.indices.max { times[$0] < times[$1] } },
                    hot: part.hot)
            }
        }
        (operators, measures.operators) = (trends, loads)
    }

    private mutating func takeMembers(_ sample: Sample) {
        (measures.nodes, measures.workers) = ([], [])
        for (place, member) in sample.placement.members.enumerated() {
            let own: MemberFacts = facts[place]
            for load in own.workers {
                workers[load.worker, default: Trend()].note(
                    SIMD4(Double(load.busyNanoseconds) / 1e9, 0, 0, 0), at: sample.time)
            }
            measures.workers += sample.placement.workers(ofMember: place).enumerated().map { number, worker in
                Measures.Worker(node: place, number: number, busy: min(1, workers[worker]?.rates?[0] ?? 0))
            }
            let state: Int = [own.operators, own.aside ?? [:]].joined().reduce(0) { $0 + $1.value.stateBytes }
            measures.nodes.append(
                Measures.Node(
                    name: sample.isAlone ? nil : member.name, workers: member.workers,
                    answers: sample.facts[place] != nil, memory: own.views.values.reduce(state) { $0 + $1.bytes },
                    backlogs: (own.backlogs ?? [:]).values.reduce(0) { $0 + $1.bytes }, room: own.room,
                    disk: own.diskBytes))
        }
    }

    // MARK: Relations

    /// Computes each table's rates and lag. Returns each partition's load in records, and the totals of all read
    /// topics.
    private mutating func takeTables(
        _ all: MemberFacts, _ sample: Sample, _ bytesRead: [String: Int64], _ state: ControlState
    ) -> ([RelationID: [Double]], (appended: Double, covered: Double, lag: Double)) {
        var records: [RelationID: [Double]] = [:]
        var totals: (appended: Double, covered: Double, lag: Double) = (0, 0, 0)
        let watermarks: [RelationID: Int64] = sample.epochs.reports.shownWatermarks(state)
        for topic in state.orderedTopics {
            var (flow, weights, end, covered): (Measures.Flow, [Double], Int64, Double) = (Measures.Flow(), [], 0, 0)
            for partition in topic.partitions {
                guard let own: Int64 = sample.ends[partition] ?? marks[partition]?.last?.end else { continue }
                let reached: Int64 = max(sample.epochs.committed.frontier[partition], sample.epochs.restored[partition])
                // The first sample only sets the baseline, so the records that a new table finds in its topic do not
                // count as arrivals.
                partitions[partition, default: Trend()].note(SIMD4(Double(own), Double(reached), 0, 0), at: sample.time)
                Self.mark(own, in: &marks[partition, default: []])
                let (rates, lag): (SIMD4<Double>?, Int64) = (partitions[partition]?.rates, max(0, own - reached))
                if let rates { flow.rowsIn = (flow.rowsIn ?? 0) + rates[0] }
                flow.lag = (flow.lag ?? 0) + lag
                weights.append((rates?[1] ?? 0) * Double(Trend.window) / 1e6 + Double(lag))
                (end, covered) = (end &+ own, covered + (rates?[1] ?? 0))
            }
            if state.isRead(topic) {
                totals = (
                    totals.appended + (flow.rowsIn ?? 0), totals.covered + covered, totals.lag + Double(flow.lag ?? 0)
                )
            } else {
                flow.lag = nil
            }
            for table in topic.tables {
                let id: RelationID = table.schema.id
                var counters: SourceCounters = SourceCounters()
                for partition in topic.partitions {
                    counters += sample.epochs.reports[id, partition]?.counters ?? SourceCounters()
                }
                let isLive: Bool = !wasReplaying && !measures.isRecovering
                if !isLive { watches[id, default: TableWatch()].forgetCounters() }
                watches[id, default: TableWatch()].note(
                    end: end,
                    counts: measures.isRecovering ? nil : (counters, all.operators[table.node]?.nulls ?? NullCounts()),
                    at: sample.time)
                relations[id, default: Trend()].note(
                    SIMD4(Double(counters.refused), Double(bytesRead[topic.frontierName] ?? 0), 0, 0), at: sample.time,
                    counts: isLive)
                let rates: SIMD4<Double>? = relations[id]?.rates
                (flow.refused, flow.watermark, flow.partitions) = (rates?[0], watermarks[id], topic.partitionCount)
                flow.readersMax = topic.plan.origin.isStored ? nil : topic.partitionCount
                flow.bytesIn = rates.map { covered > 0 ? $0[1] * (flow.rowsIn ?? 0) / covered : 0 }
                (measures.flows[id], records[id]) = (flow, weights)
            }
        }
        return (records, totals)
    }

    private static func mark(_ end: Int64, in marks: inout [(end: Int64, time: Int64)]) {
        guard end > marks.last?.end ?? .min else { return }
        if marks.count >= marksMax {
            // This removes the mark whose loss causes the smallest error relative to its records' age. Those records
            // then seem older.
            let now: Int64 = WallClock.microseconds
            func error(_ place: Int) -> Double {
                Double(marks[place].time - marks[place - 1].time) / Double(max(1, now - marks[place].time))
            }
            let place: Int = marks.indices.dropFirst().min { error($0) < error($1) } ?? 1
            let gone: Int64 = marks.remove(at: place).end
            marks[place - 1].end = gone
        }
        marks.append((end, WallClock.microseconds))
    }

    /// When a sample first saw this record, in microseconds since 1970.
    func firstSight(of offset: Int64, in partition: TopicPartition) -> Int64? {
        marks[partition]?.first { $0.end > offset }?.time
    }

    /// Fills in a relation's CPU time, memory, disk space and row rates from the figures of its operators.
    private mutating func complete(_ relation: Relation, _ all: MemberFacts, _ sample: Sample, _ state: ControlState) {
        let id: RelationID = relation.id
        let own: [OperatorID] = dependencies.own[relation.id] ?? []
        var flow: Measures.Flow = measures.flows[id] ?? Measures.Flow()
        let last: SIMD4<Double>? = relation.node.flatMap { operators[$0]?.rates }
        flow.busy = last.map { _ in own.reduce(0) { $0 + (operators[$1]?.rates?[0] ?? 0) } }
        let memories: [Int] = facts.map { facts in
            let rows: Int = (relation.kind == .sink ? facts.backlogs?[id] : facts.views[id])?.bytes ?? 0
            return own.reduce(rows) { $0 + ((facts.operators[$1] ?? facts.aside?[$1])?.stateBytes ?? 0) }
        }
        flow.nodeMemory = memories.max()
        let rowBytes: Int = (relation.kind == .sink ? all.backlogs?[id] : all.views[id] ?? all.tables?[id])?.bytes ?? 0
        flow.memory = rowBytes + dependencies.share(of: id) { (all.operators[$0] ?? all.aside?[$0])?.stateBytes }
        let files: [Int?] = own.map { (all.operators[$0] ?? all.aside?[$0])?.diskBytes } + [all.views[id]?.diskBytes]
        let shared: Int = dependencies.share(of: id) { (all.operators[$0] ?? all.aside?[$0])?.diskBytes }
        flow.disk = files.allSatisfy { $0 == nil } ? nil : shared + (all.views[id]?.diskBytes ?? 0)
        flow.rows = (all.views[id] ?? all.tables?[id])?.rows
        if let rows: Int = flow.rows {
            sizes[id, default: Trend()].note(SIMD4(Double(rows), -Double(rows), 0, 0), at: sample.time)
            flow.rowGrowth = sizes[id]?.rates.map { $0[0] - $0[1] }
        }
        switch relation.kind {
        case .table, .alert, .recordedFunction:
            flow.rowsOut = last?[2]
            let past: History = history[id]?.recent ?? History()
            let rates: [Double] = (0..<past.count).compactMap { past[$0].rowsIn }
            if rates.count(where: { $0 > 0 }) >= 3 { flow.usualRate = rates.reduce(0, +) / Double(rates.count) }
        case .sink:
            let pace: SinkReach? = sample.paces[id]
            relations[id, default: Trend()].note(
                SIMD4(Double(sample.connectors[id]?.records ?? 0), Double(pace?.rows ?? 0), pace?.seconds ?? 0, 0),
                at: sample.time)
            let rates: SIMD4<Double>? = relations[id]?.rates
            (flow.rowsIn, flow.bytesIn) = (last?[1], last?[3])
            flow.rowsOut = sample.connectors[id] == nil ? last?[1] : rates?[0]
            flow.lag = Int64(all.backlogs?[id]?.rows ?? 0)
            flow.speed =
                rates.flatMap { $0[2] > 0 ? $0[1] / $0[2] : nil }
                ?? pace.flatMap { $0.seconds > 0 ? Double($0.rows) / $0.seconds : nil }
        case .materializedView, .expectation, .view, .function, .type, .sequence:
            flow.rowsIn = last.map { _ in
                (dependencies.inputs[id] ?? []).reduce(0) { $0 + (operators[$1]?.rates?[2] ?? 0) }
            }
            flow.rowsOut = last?[1]
            flow.failedRows = (all.backlogs?[id]?.rows).flatMap { $0 > 0 ? $0 : nil }
            let lags: [(String, Int64)] = (dependencies.tables[id] ?? []).map {
                (state.catalog[$0]?.schema?.topic ?? "", measures.flows[$0]?.lag ?? 0)
            }
            flow.lag = Dictionary(lags, uniquingKeysWith: max).values.reduce(0, +)
        }
        // Memory grows in steps, so this looks minutes back.
        if let past: History = history[id]?.recent, past.count > 0, let memory: Int = flow.memory {
            let point: History.Point = past[max(0, past.count - 30)]
            let seconds: Double = Double(WallClock.microseconds - point.time) / 1e6
            if seconds >= 5 { flow.growth = point.memory.map { Double(Int64(memory) - $0) / seconds } }
        }
        measures.flows[id] = flow
    }

    // MARK: The history

    var isPointDue: Bool {
        measures.flows.values.contains { $0.rowsIn != nil }
            && (time ?? 0) - (recorded ?? .min / 2) >= History.spacing - 500_000
    }

    mutating func record(_ flows: [RelationID: Measures.Flow]) {
        recorded = time
        let now: Int64 = WallClock.microseconds
        for (id, flow) in flows { history[id, default: HistoryRecorder()].add(flow, at: now) }
    }
}

/// How far a sink has written, and how fast.
struct SinkReach {
    /// The input that the sink has written, or nil before its first batch has arrived.
    var frontier: Frontier?
    var rows: Int64
    var seconds: Double
    /// How many microseconds the last batch took, from the commit of its oldest changes.
    var delay: Int64?
}

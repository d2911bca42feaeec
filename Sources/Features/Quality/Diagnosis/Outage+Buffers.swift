internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The part of `EXPLAIN STOP` that forecasts which buffers fill up during an outage, and how long catching up takes
// afterwards. The buffers are those of upstream systems, the sinks' backlogs, the views' memory and the log's disk.

extension Outage {
    /// The bytes that a backlog needs for each row, besides its values.
    private static let rowOverhead: Double = 36

    /// Describes a buffer that overflows `after` seconds. `after` is nil if unknown, and infinite if it never
    /// overflows.
    private func buffer(_ subject: String, after: Double?, _ detail: String) -> Effect {
        let outcome: String = after.map { $0 <= length ? "overflows" : "holds" } ?? "unknown"
        return Effect(
            aspect: "buffer", subject: subject, outcome: outcome, after: after.flatMap { $0 < 1e11 ? max(0, $0) : nil },
            detail: detail)
    }

    /// The forecast for the buffers in which the external systems keep the sources' records.
    var outside: [Effect] {
        upstreamRetentions.map { table, upstreamRetention in
            let (flow, behind): (Measures.Flow, SourceLag?) = (
                survey.flow(table.id), measures.connectors[table.id]?.behind
            )
            let records: Double? = rate(of: table.id)
            let bytes: Double? = upstreamRetention.bytesPerSecond ?? flow.bytesIn
            func time(_ limit: Int64, less used: Int64?, at rate: Double?) -> Double? {
                rate.map { $0 > 0 ? (Double(limit) - Double(used ?? 0)) / $0 : .infinity }
            }
            var times: [Double?] = upstreamRetention.isEndless ? [.infinity] : []
            if let limit: Int64 = upstreamRetention.microseconds {
                times.append(time(limit, less: flow.outside, at: 1e6))
            }
            if let limit: Int64 = upstreamRetention.records {
                times.append(time(limit, less: behind?.records, at: records))
            }
            if let limit: Int64 = upstreamRetention.bytes {
                times.append(time(limit, less: behind?.heldBytes, at: bytes))
            }
            var detail: String = upstreamRetention.outcome
            if let rate: Double = upstreamRetention.bytesPerSecond {
                detail += " It grows by \(Figure.bytes(rate)) a second, or \(Figure.bytes(rate * length)) in all."
            } else if let records, records > 0 {
                detail +=
                    " \(Figure.number(records)) records come each second, or \(Figure.number(records * length)) in all."
            }
            return buffer(
                "\(upstreamRetention.subject) of \(survey.quoted(table.id))", after: times.compactMap { $0 }.min(),
                detail)
        }
    }

    private var sinks: [Relation] { stopped.filter { $0.kind == .sink && measures.connectors[$0.id] != nil } }

    /// Returns how many changes wait for a sink after `time` seconds. Changes of the same key cancel each other, so
    /// their number is bounded by the rows that the sink's input had before the outage and has after it.
    private func changes(of sink: Relation, after time: Double) -> Double? {
        guard let rate: Double = survey.flow(sink.id).rowsIn else { return nil }
        let inputs: [Measures.Flow] = sink.dependencies.map(survey.flow)
        guard !sink.isAppendOnly, inputs.count == 1, let rows: Int = inputs[0].rows else { return rate * time }
        let added: Double = max(0, inputs[0].rowGrowth ?? rate)
        return min(rate * time, 2 * Double(rows) + added * time)
    }

    var backlogs: [Effect] {
        let sinks: [Relation] = sinks
        guard !sinks.isEmpty else { return [] }
        func bytes(after time: Double) -> Double {
            sinks.reduce(0) { sum, sink in
                let flow: Measures.Flow = survey.flow(sink.id)
                guard let rows: Double = flow.rowsIn, rows > 0 else { return sum }
                return sum + (changes(of: sink, after: time) ?? 0) * ((flow.bytesIn ?? 0) / rows + Self.rowOverhead)
            }
        }
        /// Returns the seconds until the first node has no room for its share of the backlog.
        func time(_ room: (MemberFacts.Budget) -> Int?) -> Double? {
            let limits: [Double] = measures.nodes.compactMap { node in
                node.room.flatMap(room).map {
                    Double($0 - node.backlogs) * Double(measures.workers.count) / Double(node.workers)
                }
            }
            guard let limit: Double = limits.min(), sinks.allSatisfy({ survey.flow($0.id).rowsIn != nil }) else {
                return nil
            }
            var (early, late): (Double, Double) = (0, 1e10)
            guard bytes(after: late) > limit else { return .infinity }
            for _ in 0..<60 {
                let middle: Double = (early + late) / 2
                if bytes(after: middle) > limit { late = middle } else { early = middle }
            }
            return late
        }
        let (names, size): (String, String) = (survey.quoted(sinks.map(\.id)), Figure.bytes(bytes(after: length)))
        return [
            buffer(
                "the memory for the backlog of \(names)", after: time(\.backlogsInMemory),
                "The backlog grows by \(size) in all. Beyond its memory it goes to disk, and nothing is lost."),
            buffer(
                "the disk for the backlog of \(names)",
                after: time { room in room.backlogsOnDisk.map { max($0, room.backlogsInMemory ?? 0) } },
                "Beyond --backlog-disk, it stays in memory until the node has none left. The changes can be computed again."
            ),
        ]
    }

    /// The forecast for the views' memory. While a stopped table's watermark (its progress in event time) stands still,
    /// operators cannot drop old state, but rows of their other inputs keep arriving.
    var growth: [Effect] {
        guard case .source = part else { return [] }
        let motions: [OperatorID: Impact] = motions
        let still: Set<RelationID> = Set(stopped.map(\.id))
        var rates: [RelationID: Double] = [:]
        for node in survey.catalog.nodes where !survey.expirySources(of: node).isDisjoint(with: still) {
            let live: [OperatorID] = node.inputs.filter { motions[$0]?.moves == true }
            guard !live.isEmpty else { continue }
            let rows: Double = live.reduce(0) { $0 + (measures.operators[$1]?.rowsOut ?? 0) }
            // A few entries take more room than their size.
            let load: Measures.Load? = measures.operators[node.id].flatMap { $0.entries >= 1_000 ? $0 : nil }
            let size: Double =
                load.map { Double($0.bytes) / Double($0.entries) } ?? Double(16 * node.types.count) + Self.rowOverhead
            rates[node.owner, default: 0] += rows * size
        }
        let total: Double = rates.values.reduce(0, +)
        let room: Double = measures.nodes.reduce(0) { $0 + Double(($1.room?.views ?? 0) - $1.memory) }
        return rates.sorted { $0.key < $1.key }.map { id, rate in
            let own: Double? = survey.catalog[id]?.memory.map {
                Double($0) * Double(measures.nodes.count) - Double(survey.flow(id).memory ?? 0)
            }
            return buffer(
                "the memory of \(survey.quoted(id))",
                after: rate > 0 ? min(room / total, (own ?? .infinity) / rate) : nil,
                "It cannot drop old state while the watermark stands still, and grows by up to \(Figure.bytes(rate)) a second. At the limit it is suspended, and nothing is lost."
            )
        }
    }

    /// The forecast for the log's disk, which fills because the log keeps all records that a stopped view needs.
    var logDisk: [Effect] {
        guard case .view = part else { return [] }
        let topics: [(String, Double)] = survey.catalog.ordered.compactMap { table in
            table.schema.map { ($0.topic, survey.flow(table.id).bytesIn ?? 0) }
        }
        let rate: Double = Dictionary(topics, uniquingKeysWith: max).values.reduce(0, +)
        return [
            buffer(
                "the log's disk", after: measures.logRoom.map { rate > 0 ? Double($0) / rate : .infinity },
                "No record that the view needs is deleted, and \(Figure.bytes(rate)) come each second, before they are compressed. A full log refuses appends."
            )
        ]
    }

    // MARK: Catching up

    var catchUp: [Effect] {
        guard case .sink = part else { return [catchUpOfWorkers] }
        return sinks.map { sink in
            var effect: Effect = Effect(
                aspect: "catch-up", subject: sink.name, outcome: "unknown",
                detail: "It has not written enough to tell its target's speed.")
            let flow: Measures.Flow = survey.flow(sink.id)
            guard let speed: Double = flow.speed, speed > 0, let waiting: Double = changes(of: sink, after: length)
            else { return effect }
            // Changes that cancel each other cannot pile up.
            let rate: Double = sink.isAppendOnly ? flow.rowsIn ?? 0 : 0
            effect.detail =
                "\(Figure.number(waiting)) changes wait, and the target has taken \(Figure.number(speed)) a second. It may take larger batches faster."
            (effect.outcome, effect.after) = speed > rate ? ("takes", waiting / (speed - rate)) : ("never", nil)
            return effect
        }
    }

    private var catchUpOfWorkers: Effect {
        var effect: Effect = Effect(
            aspect: "catch-up", subject: "the views", outcome: "unknown", detail: "No rates are measured yet.")
        var tables: [Relation] = stopped
        var first: [OperatorID] = stopped.compactMap { survey.dependencies.own[$0.id] }.flatMap { $0 }
        if case .view(let view) = part {
            tables = (survey.dependencies.tables[view.id] ?? []).compactMap { survey.catalog[$0] }
            first =
                survey.dependencies.own[view.id]
                ?? survey.catalog.ordered.filter { $0.dependencies.contains(view.id) }.flatMap {
                    survey.dependencies.own[$0.id] ?? []
                }
        }
        let rates: [(String, Double)] = tables.compactMap { table in
            rate(of: table.id).map { (table.schema?.topic ?? "", $0) }
        }
        guard let demand: Double = measures.capacity?.demand, rates.count == tables.count else { return effect }
        let records: Double = Dictionary(rates, uniquingKeysWith: max).values.reduce(0, +) * length
        let behind: Set<OperatorID> = survey.dependencies.behind(first, withinStage: false)
        let (own, all): (Double, Double) = (survey.work(of: behind), survey.work(of: measures.operators.keys))
        guard records == 0 || own > 0 && tables.contains(where: { survey.flow($0.id).rowsIn ?? 0 > 0 }) else {
            effect.detail = "No records have come lately, so their cost is not known."
            return effect
        }
        let workers: Double = Double(measures.workers.count)
        // Each possible bottleneck has the share of its time that the stopped work takes, and the share of all work.
        var narrows: [(own: Double, all: Double)] = [(own / workers, max(demand, all) / workers)]
        for table in tables {
            let readers: Double = min(workers, Double(survey.flow(table.id).readersMax ?? .max))
            let stage: Set<OperatorID> = survey.dependencies.behind(
                survey.dependencies.own[table.id]?.suffix(1) ?? [], withinStage: true)
            narrows.append((survey.work(of: stage.intersection(behind)) / readers, survey.work(of: stage) / readers))
        }
        if let skew: Skew = measures.skew, case .key(let id) = skew.reason, behind.contains(id) {
            let hot: Double = skew.share * measures.workers[skew.worker].busy
            narrows.append((hot, hot))
        }
        effect.detail =
            "\(Figure.number(records)) records wait, and the workers are busy for \(Figure.percent(all / workers)) of the time now."
        guard narrows.allSatisfy({ $0.all < 1 }) else {
            effect.outcome = "never"
            return effect
        }
        (effect.outcome, effect.after) = ("takes", narrows.map { length * $0.own / (1 - $0.all) }.max())
        effect.detail += " Large batches may be quicker, and a slow source takes longer."
        return effect
    }
}

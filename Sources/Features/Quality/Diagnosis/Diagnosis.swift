internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import SQL
internal import Session

// The analysis behind `EXPLAIN WHY`. It turns the cluster's measurements into a ranked list of causes for which a view
// or a sink lags or uses much memory, each with advice for the user.

/// One thing that makes a view or a sink late or large.
package struct Cause {
    enum Problem: String { case late, large, none }

    enum Kind: String {
        case source, `operator`, worker, partitions, sink, log, node, build, stopped, expectation, capacity, disk,
            function, plan
        case hotKey = "hot key"
        case failedRows = "failed rows"
    }

    enum Help: String { case nodes, partitions, tasks, nothing }

    var problem: Problem = .late
    var kind: Kind?
    var subject: String?
    /// The share of the time or the memory in question that this cause accounts for.
    var share: Double?
    var finding: String
    var helps: Help = .nothing
    var advice: String?
}

/// Finds what makes views and sinks late or large.
///
/// All views advance together, in numbered steps called epochs, so one slow operator delays every view. The causes of
/// slow epochs are therefore computed once, and reported for each late view.
package struct Diagnosis {
    let survey: Survey
    private var text: OperatorText
    private let waits: [RelationID: [(calls: Measures.Calls, wait: Measures.Calls.Wait)]]
    private var ofEpochs: [Cause]?
    /// The sinks that are late by themselves, for each view that they read.
    private var lateSinks: [RelationID: [Cause]] = [:]

    /// A relation counts as late from a delay of so many microseconds, or from its freshness target if that is shorter.
    private static let lateMin: Int64 = 1_000_000

    private var measures: Measures { survey.measures }

    package init(_ survey: Survey) {
        self.survey = survey
        text = OperatorText(survey.catalog.limited(to: survey.rights), nodes: survey.dependencies.nodes)
        waits = survey.measures.waits(survey.catalog.state)
        for sink in survey.catalog.ordered where sink.kind == .sink {
            guard var cause: Cause = target(of: sink) else { continue }
            cause.finding += " No view waits for it."
            for input in sink.dependencies { lateSinks[input, default: []].append(cause) }
        }
    }

    private static func limit(of relation: Relation) -> Int64 { min(relation.freshness ?? .max, lateMin) }

    /// Returns the causes that make the relation late or large, the worst first.
    package mutating func causes(of relation: Relation) -> [Cause] {
        let (flow, limit): (Measures.Flow, Int64) = (survey.flow(relation.id), Self.limit(of: relation))
        var found: [Cause] = standstill(of: relation)
        if let id: RelationID = flow.heldBy, survey.catalog[id]?.expectation != nil {
            found.append(
                Cause(
                    kind: .expectation, subject: survey.name(id),
                    finding: "The expectation \(survey.quoted(id)) is violated, and holds it at its last good epoch.",
                    advice: "Query the expectation for the rows that violate it, and correct them."))
        }
        if let trouble: LogTrouble = measures.logTrouble {
            found.append(
                Cause(
                    kind: .log, subject: "the log", finding: "\(trouble.kind.text.capitalised).",
                    advice: "See dataprism status."))
        }
        let delay: Int64 = max(flow.uncovered ?? 0, flow.slowest ?? 0)
        if delay > limit, flow.failure == nil, flow.isAside == nil, measures.logTrouble == nil {
            if ofEpochs == nil { ofEpochs = epochs() }
            found += ofEpochs ?? []
        }
        found += (survey.dependencies.tables[relation.id] ?? []).sorted().compactMap { source($0, limit: limit) }
        found +=
            survey.watermarks(holdingBack: relation) + answers(for: relation, limit: limit)
            + survey.failedRows(holdingBack: relation)
        if let own: Cause = target(of: relation) {
            let isWorst: Bool = measures.connectors[relation.id]?.lag ?? 0 > delay && flow.failure == nil
            found.insert(own, at: isWorst ? 0 : found.count)
        }
        return found + (lateSinks[relation.id] ?? []) + size(of: relation)
    }

    /// Returns the summary for a relation that is not late.
    mutating func summary(of relation: Relation) -> Cause {
        let flow: Measures.Flow = survey.flow(relation.id)
        var finding: String = "\(survey.quoted(relation.id)) keeps up."
        if let latency: Int64 = flow.latency { finding += " Its newest records took \(Figure.time(latency))." }
        if let count: Int64 = flow.lag, count > 0,
            let sink = SinkDefinition(relation, survey.catalog.state)
        {
            let interval: String = Figure.time(seconds: survey.connectors.interval(of: sink) / .seconds(1))
            finding += " Changes wait for its next batch. Its option \"interval\" is \(interval)."
        }
        if let (id, load) = costliest(of: survey.dependencies.own[relation.id] ?? []).first, load.busy >= 0.05 {
            finding += " Most of its work is \(describe(id, load)): \(Figure.number(load.busy)) processors."
        }
        if let (id, load) = largest(of: relation).first, load.bytes >= Self.mentionedBytesMin {
            finding += " Its largest state is that of \(describe(id, load)): \(Figure.bytes(Double(load.bytes)))."
        }
        return Cause(problem: .none, finding: finding)
    }

    // MARK: Operators

    private func costliest(of ids: some Sequence<OperatorID>) -> [(OperatorID, Measures.Load)] {
        ids.compactMap { id in measures.operators[id].map { (id, $0) } }.filter { $0.1.busy > 0 }
            .sorted { ($0.1.busy, $0.0) > ($1.1.busy, $1.0) }
    }

    private func maySeeSQL(of owner: RelationID) -> Bool {
        text.definitions(behind: owner).allSatisfy { survey.allows(.steer($0)) }
    }

    /// Names an operator, with its SQL if the client may see the definitions that the SQL comes from.
    private mutating func describe(_ id: OperatorID, _ load: Measures.Load) -> String {
        guard let node: GraphNode = survey.dependencies.nodes[id] else { return "an operator" }
        let owner: String = survey.quoted(node.owner)
        let showsSQL: Bool = maySeeSQL(of: node.owner)
        switch node.kind {
        case .source: return "reading the records of \(owner)"
        case .view, .sink: return "storing the rows of \(owner)"
        case .project:
            let sql: String? = showsSQL ? text.sql(of: id, column: load.slowest) : nil
            return sql.map { "the expression \($0) in \(owner)" } ?? "an expression in \(owner)"
        default:
            let sql: String? = showsSQL ? text.part(of: id) : nil
            return "the \(node.kind.name)\(sql.map { " (\($0))" } ?? "") in \(owner)"
        }
    }

    private mutating func slow(_ id: OperatorID, _ load: Measures.Load, of total: Double) -> Cause {
        let subject: String = describe(id, load)
        var finding: String = "\(subject.capitalised) takes \(Figure.percent(load.busy / total)) of the work"
        if load.rowsIn > 0, !measures.isInBatch {
            finding += ", \(Figure.number(load.busy * 1e6 / load.rowsIn)) µs for each row"
        }
        if load.rowsOut > 10 * load.rowsIn, load.rowsIn > 0 {
            finding += ", and makes \(Figure.number(load.rowsOut / load.rowsIn)) rows of each"
        }
        let (helps, advice): (Cause.Help, String) = remedy(for: id)
        var cheaper: String = "Or make it cheaper, or filter its rows first."
        if case .source = survey.dependencies.nodes[id]?.kind { cheaper = "Or send smaller records." }
        return Cause(
            kind: .operator, subject: subject, share: load.busy / total, finding: finding + ".", helps: helps,
            advice: "\(advice) \(cheaper)")
    }

    /// Returns the advice on how to spread an operator's work over more workers.
    private func remedy(for id: OperatorID) -> (Cause.Help, String) {
        if case .key = measures.skew?.reason {
            return (.nothing, "More nodes do not help while one key has most rows. Spread it.")
        }
        // Up to the first exchange, rows stay on the worker that has read their partition.
        var node: GraphNode? = survey.dependencies.nodes[id]
        while let input: OperatorID = node?.inputs.first, node?.kind.isExchange == false {
            node = survey.dependencies.nodes[input]
        }
        guard case .source(let table) = node?.kind, let count: Int = survey.flow(table).readersMax,
            count <= measures.workers.count
        else { return (.nodes, "More nodes or processors help.") }
        let advice: String =
            count < measures.workers.count
            ? "More partitions help" : "More nodes help only together with more partitions"
        return (.partitions, "\(advice): \(survey.quoted(table)) has \(count), and one worker reads each.")
    }

    // MARK: Epochs

    private mutating func epochs() -> [Cause] {
        if let place: Int = measures.nodes.firstIndex(where: { !$0.answers }) {
            return [
                Cause(
                    kind: .node, subject: survey.node(place),
                    finding: "\(survey.node(place).capitalised) does not answer.",
                    advice: "The others take over once it is removed. See dataprism admin members.")
            ]
        }
        var found: [Cause] = []
        if measures.isRecovering {
            found.append(
                Cause(
                    kind: .node, subject: "the cluster",
                    finding: "The cluster starts or recovers, and catches up with the log.",
                    advice: "Wait. dataprism status shows how far it is."))
        }
        let main: [OperatorID] = measures.operators.filter { $0.value.place == .main }.map(\.key)
        let (work, busy): (Double, [Double]) = (survey.work(of: main), measures.workers.map(\.busy))
        let longest: Int64 = measures.flows.values.map { max($0.uncovered ?? 0, $0.slowest ?? 0) }.max() ?? 0
        // The workers explain a delay only if they were at work for a good part of it.
        guard (busy.max() ?? 0) >= 0.25 * min(1, Double(longest) / 10e6) else {
            return found.isEmpty ? [Self.waiting] : found
        }
        if measures.isInBatch, work < 0.3 * busy.reduce(0, +) { return found + [Self.inBatch] }
        var operators: [Cause] = []
        for (id, load) in costliest(of: main).prefix(3) where load.busy >= 0.25 * work {
            operators.append(slow(id, load, of: work))
        }
        guard work >= 0.3 * busy.reduce(0, +) else { return found + [otherWork(work)] + operators }
        if let skew: Skew = measures.skew {
            let (cause, isFirst): (Cause, Bool) = uneven(skew)
            operators.insert(cause, at: isFirst ? 0 : operators.count)
        }
        guard operators.isEmpty else { return found + operators }
        let share: Double = busy.reduce(0, +) / Double(max(1, busy.count))
        return found + [
            Cause(
                kind: .capacity, subject: "all workers", share: share,
                finding: "The workers are busy for \(Figure.percent(share)) of the time, and no operator stands out.",
                helps: .nodes, advice: "More nodes or processors help. dataprism.capacity says how many are needed.")
        ]
    }

    private static let inBatch: Cause = Cause(
        kind: .worker, subject: "a worker", finding: "A worker is in the middle of one long piece of work.",
        advice: "Ask again when the worker has finished, to see which operator took the time.")

    private static let waiting: Cause = Cause(
        kind: .log, subject: "the log",
        finding: "The workers are mostly idle: they wait for the log, or for other nodes.",
        advice:
            "After a start or a recovery, this ends within seconds. Otherwise check the log's disk or brokers, and the network."
    )

    private func otherWork(_ work: Double) -> Cause {
        let busy: Double = measures.workers.reduce(0) { $0 + $1.busy }
        let share: Double = 1 - work / busy
        if let (id, load) = costliest(of: measures.operators.filter { $0.value.place == .aside }.keys).first,
            load.busy > work / 4, let owner: RelationID = survey.dependencies.nodes[id]?.owner
        {
            return Cause(
                kind: .build, subject: survey.name(owner), share: share,
                finding: "The workers also build \(survey.quoted(owner)).", helps: .nodes,
                advice: "Wait until it is built.")
        }
        return Cause(
            kind: .worker, subject: measures.skew.map { survey.worker($0.worker) } ?? "all workers", share: share,
            finding:
                "\(Figure.percent(share)) of the workers' time goes to other things than operators, such as queries and snapshots.",
            helps: .nodes, advice: "See dataprism.queries. More nodes or processors help.")
    }

    /// Explains why one worker is busier than the others, and says whether that matters more than any operator.
    private mutating func uneven(_ skew: Skew) -> (Cause, isFirst: Bool) {
        let (worker, count): (String, Int) = (survey.worker(skew.worker), measures.workers.count)
        let busy: Double = measures.workers[skew.worker].busy
        let others: Double = (measures.workers.reduce(0) { $0 + $1.busy } - busy) / Double(max(1, count - 1))
        let load: String =
            "\(worker) is busy for \(Figure.percent(busy)) of the time"
            + (count > 1 ? ", and the others for \(Figure.percent(others))." : ".")
        switch skew.reason {
        case .key(let id):
            guard var cause: Cause = hotKey(id) else { break }
            cause.finding += " So \(load)"
            return (cause, count > 1)
        case .partitions(let table, let partitions, let share):
            let areFew: Bool = partitions < count
            let finding: String =
                areFew
                ? "\(survey.quoted(table).capitalised) has \(partitions) partition\(partitions == 1 ? "" : "s") for \(count) workers."
                : "\(Figure.percent(share)) of the records of \(survey.quoted(table)) are in the partitions of one worker."
            let others: String =
                survey.flow(table).readersMax == nil
                ? "Other workers help only when records pile up." : "More nodes do not help."
            let cause: Cause = Cause(
                kind: .partitions, subject: survey.name(table), share: skew.share, finding: "\(finding) So \(load)",
                helps: areFew ? .partitions : .nothing,
                advice: areFew
                    ? "\(others) Give it a topic with at least \(count) partitions."
                    : "\(others) Spread its records: send smaller requests, or more different keys.")
            return (cause, areFew)
        case .other: break
        }
        let cause: Cause = Cause(
            kind: .worker, subject: worker, share: busy, finding: load.capitalised,
            advice: "No key or partition explains that. Look for other load on its machine.")
        return (cause, false)
    }

    /// Reports the key that has most rows of an exchange. A key's value is data, so it is shown only to clients that
    /// may read all inputs of the relation.
    mutating func hotKey(_ id: OperatorID) -> Cause? {
        guard let hot: HotKey = measures.operators[id]?.hot, let node: GraphNode = survey.dependencies.nodes[id],
            case .exchange(let key, _) = node.kind, let owner: Relation = survey.catalog[node.owner]
        else { return nil }
        guard !key.isEmpty else {
            return Cause(
                kind: .hotKey, subject: "(no key)", share: 1,
                finding:
                    "\(survey.quoted(owner.id).capitalised) brings all rows to one worker, because it has no key to spread them by.",
                advice: "More nodes do not help. Add a GROUP BY, a PARTITION BY or an equality to its join.")
        }
        let inputs: [RelationID] = owner.schema == nil ? owner.dependencies : [owner.id]
        let isShown: Bool = maySeeSQL(of: owner.id) && inputs.allSatisfy { survey.allows(.read($0)) }
        let value: String =
            key.count == 1 ? String(hot.text.dropFirst().dropLast(hot.text.last == ")" ? 1 : 0)) : hot.text
        let columns: String = (isShown ? text.sql(of: id) : nil) ?? ""
        let subject: String =
            !isShown
            ? "(hidden)"
            : key.count > 1 ? "(\(columns)) = \(value)" : value.isEmpty ? "\(columns) IS NULL" : "\(columns) = \(value)"
        return Cause(
            kind: .hotKey, subject: subject, share: hot.share,
            finding:
                "\(Figure.percent(hot.share)) of the rows in \(survey.quoted(owner.id)) have \(isShown ? subject : "the same key").",
            advice:
                "More nodes do not help, because one worker has all rows of a key. Filter it out, or add a column to the key."
        )
    }

    // MARK: The relation itself

    /// Explains why a relation takes no part in the epochs: it has stopped, is too slow, or is being built.
    private mutating func standstill(of relation: Relation) -> [Cause] {
        let flow: Measures.Flow = survey.flow(relation.id)
        guard flow.failure != nil || flow.isAside == true else { return [] }
        // The view that has stopped or is slow may be one that it reads.
        var first: Relation = relation
        while let input: RelationID = first.dependencies.first(where: {
            survey.flow($0).isAside == true || survey.flow($0).failure != nil && survey.catalog[$0]?.schema == nil
        }), let next: Relation = survey.catalog[input] { first = next }
        let name: String = survey.quoted(first.id).capitalised
        if let failure: String = survey.flow(first.id).failure ?? flow.failure {
            return [
                Cause(
                    kind: .stopped, subject: survey.name(first.id),
                    finding: "\(name) is not kept up to date\(survey.error(failure, of: first.id)).",
                    advice: "Fix the cause. If the relation is suspended, RESUME it afterwards.")
            ]
        }
        let loads: [(OperatorID, Measures.Load)] = costliest(of: survey.dependencies.own[first.id] ?? [])
        let total: Double = loads.reduce(0) { $0 + $1.1.busy }
        let hasRows: Bool = survey.flow(first.id).freshness != nil
        let build: Cause = Cause(
            kind: .build, subject: survey.name(first.id),
            finding: hasRows
                ? "\(name) was too slow, and shows its last rows until its backfill has caught up."
                : "\(name) is being built.",
            helps: .nodes, advice: "dataprism.views shows its progress.")
        guard let (id, load) = loads.first, load.busy >= 0.4 * total else { return [build] }
        let cause: Cause = slow(id, load, of: total)
        return hasRows ? [cause, build] : [build, cause]
    }

    // MARK: Sources and sinks

    private func source(_ id: RelationID, limit: Int64) -> Cause? {
        let (flow, status, name) = (survey.flow(id), measures.connectors[id], survey.quoted(id))
        var cause: Cause = Cause(kind: .source, subject: survey.name(id), finding: "")
        if status?.state == .paused {
            cause.finding = "The source \(name) is paused."
            cause.advice = "Resume it with ALTER SOURCE … RESUME."
        } else if flow.failure != nil || status?.isFailing == true {
            cause.finding =
                "The source \(name) cannot be read\(survey.error(flow.failure ?? status?.lastError, of: id))."
            cause.advice = "Run CHECK CONNECTOR to test the system that it reads."
        } else if let behind: Int64 = flow.outside, behind > limit {
            let waiting: String = status?.behind?.records.map { ", with \($0) records" } ?? ""
            cause.finding = "The source \(name) is \(Figure.time(behind)) behind the other side\(waiting)."
            let options: [ConnectorOption] =
                survey.connectors.description(of: status?.connector ?? "")?.source?.allOptions ?? []
            let tasks: Int = status?.tasks?.count ?? 1
            if status?.connector == "kafka", tasks >= flow.partitions ?? 1 {
                (cause.helps, cause.advice) = (.partitions, "Each partition has a task already. More partitions help.")
            } else if options.contains(where: { $0.name == "tasks" }), status?.behind?.heldBytes == nil {
                (cause.helps, cause.advice) = (.tasks, "More tasks help. It has \(tasks).")
            } else {
                cause.advice = "Only one task can read this source. Check the system that it reads, and the network."
            }
        } else if let silence = measures.anomalies.first(where: { $0.table == id && $0.kind == .silent }) {
            cause.finding = survey.allows(.see(id)) ? silence.message + "." : "A source has fallen silent."
            cause.advice = "Check whether the programs that send its records still run."
        } else {
            return nil
        }
        return cause
    }

    private func answers(for relation: Relation, limit: Int64) -> [Cause] {
        (waits[relation.id] ?? []).compactMap { calls, wait in
            let age: Int64 = WallClock.microseconds - wait.since
            guard age > limit else { return nil }
            let state: String =
                calls.isDown || calls.underWay == 0 && calls.lastError != nil
                ? "Its calls fail\(survey.error(calls.lastError, of: calls.function))."
                : "\(calls.underWay) calls are under way."
            return Cause(
                kind: .function, subject: survey.name(calls.function),
                finding:
                    "Rows wait for \(wait.count) answers of \(survey.quoted(calls.function)), the oldest for \(Figure.time(age)). \(state)",
                advice: calls.isDown
                    ? "Fix the service that the function calls. Nothing is lost meanwhile."
                    : "Raise its concurrency, batch or rate_limit.")
        }
    }

    /// Returns a cause if the relation is a sink whose own target is paused, failing or slow, and otherwise nil.
    private func target(of sink: Relation) -> Cause? {
        let flow: Measures.Flow = survey.flow(sink.id)
        guard sink.kind == .sink, let status: ConnectorStatus = measures.connectors[sink.id], flow.failure == nil,
            flow.isAside == nil, flow.heldBy == nil
        else { return nil }
        let name: String = survey.quoted(sink.id)
        var cause: Cause = Cause(kind: .sink, subject: survey.name(sink.id), finding: "")
        if status.state == .paused {
            cause.finding = "The sink \(name) is paused."
            cause.advice = "Resume it with ALTER SINK … RESUME."
            if sink.orders?.isPaused != true {
                cause.finding = "The sink \(name) is paused\(survey.error(status.lastError, of: sink.id))."
                cause.advice = "It goes on when its owner has the rights that it needs. Nothing is lost meanwhile."
            }
            return cause
        }
        if status.isFailing {
            cause.finding = "The sink \(name) cannot write\(survey.error(status.lastError, of: sink.id))."
            cause.advice = "Fix its target. Nothing is lost meanwhile."
            return cause
        }
        // While batches follow each other, the next batch is assumed to take as long as the last one.
        let last: Int64 = status.lag == 0 ? 0 : (flow.latency ?? 0) - (flow.slowest ?? 0)
        let (delay, limit): (Int64, Int64) = (max(status.lag ?? 0, last), Self.limit(of: sink))
        guard delay > limit, let definition = SinkDefinition(sink, survey.catalog.state) else {
            return nil
        }
        let interval: Int64 = Int64(survey.connectors.interval(of: definition) / .microseconds(1))
        guard delay > limit + interval else {
            guard measures.isBroken(sink) == true else { return nil }
            cause.finding = "The sink \(name) writes only every \(Figure.time(interval))."
            cause.advice = "Give it a shorter interval, or a longer freshness target."
            return cause
        }
        // The speed of former batches says nothing about one that takes far longer.
        if let speed: Double = flow.speed, let usual: Int64 = flow.latency, delay <= interval + 4 * usual {
            cause.finding =
                "The target of the sink \(name) is slow: changes wait for \(Figure.time(delay)). "
                + "It takes \(Figure.number(speed)) rows a second, and \(Figure.number(flow.rowsIn ?? 0)) come."
        } else {
            cause.finding =
                "The target of the sink \(name) is slow, or hangs: it has not confirmed changes from \(Figure.time(delay)) ago."
        }
        let options: [ConnectorOption] = survey.connectors.description(of: status.connector)?.sink?.options ?? []
        if !options.contains(where: { $0.name == "tasks" }) {
            cause.advice = "More nodes or tasks do not help. Make the target faster, or send it fewer rows."
        } else if definition.tasks < measures.nodes.count {
            (cause.helps, cause.advice) = (
                .tasks,
                "More tasks help if the target can take more. It has \(definition.tasks), and may have one on each node."
            )
        } else {
            (cause.helps, cause.advice) = (
                .tasks, "Make the target faster. More tasks help if it can take more, but each needs a node."
            )
        }
        return cause
    }

    // MARK: Size

    /// From so many bytes on, a relation is large whatever its limit.
    private static let largeMin: Int = 64 << 20

    /// The summary of a relation names its largest operator if that keeps at least so many bytes.
    private static let mentionedBytesMin: Int = 1 << 20

    /// The relation's own operators, ordered by their memory, with the largest first.
    private func largest(of relation: Relation) -> [(OperatorID, Measures.Load)] {
        (survey.dependencies.own[relation.id] ?? [])
            .compactMap { id in measures.operators[id].map { (id, $0) } }.sorted { $0.1.bytes > $1.1.bytes }
    }

    private mutating func size(of relation: Relation) -> [Cause] {
        let flow: Measures.Flow = survey.flow(relation.id)
        let cold: [Cause] =
            ([relation.id] + (survey.dependencies.tables[relation.id] ?? []).filter { $0 != relation.id }.sorted())
            .compactMap(disk)
        return flow.disk == nil ? cold + memory(of: relation, flow) : cold
    }

    private func disk(of id: RelationID) -> Cause? {
        guard let bytes: Int = survey.flow(id).disk else { return nil }
        return Cause(
            problem: .large, kind: .disk, subject: "the state of \(survey.quoted(id))",
            finding:
                "The state of \(survey.quoted(id)) has outgrown memory, so it is slower. It has \(Figure.bytes(Double(bytes))) on disk.",
            helps: .nodes,
            advice:
                "More memory, more nodes or a faster disk help. Or keep less: use fewer columns, a filter, a window that ends, or a join with bounds on its event times."
        )
    }

    private mutating func memory(of relation: Relation, _ flow: Measures.Flow) -> [Cause] {
        let room: Int = min(relation.memory ?? .max, measures.nodes.compactMap(\.room?.views).min() ?? .max)
        guard let memory: Int = flow.memory, let most: Int = flow.nodeMemory,
            memory >= Self.largeMin || most >= room / 4,
            memory > 0
        else { return [] }
        var total: String = " All of \(survey.quoted(relation.id)) takes \(Figure.bytes(Double(memory)))"
        if let growth: Double = flow.growth, growth > 0, room < .max {
            let seconds: Double = Double(max(0, room - most)) / (growth * Double(most) / Double(memory))
            total += ", and reaches its limit in \(Figure.time(seconds: seconds)) at this pace"
        }
        let loads: [(OperatorID, Measures.Load)] = largest(of: relation)
        let rows: Int = memory - loads.reduce(0) { $0 + $1.1.bytes }
        guard let (id, load) = loads.first, load.bytes > rows, let node: GraphNode = survey.dependencies.nodes[id]
        else {
            let isSink: Bool = relation.kind == .sink
            let what: String = isSink ? "\(flow.lag ?? 0) changes wait for its target" : "It has \(flow.rows ?? 0) rows"
            return [
                Cause(
                    problem: .large, kind: isSink ? .sink : .operator,
                    subject: "the rows of \(survey.quoted(relation.id))",
                    share: Double(rows) / Double(memory), finding: "\(what).\(total).",
                    helps: isSink ? .nothing : .nodes,
                    advice: isSink
                        ? "The memory is freed when the target accepts these changes."
                        : "More nodes help. Or keep fewer rows: see the option keep.")
            ]
        }
        let (subject, sources): (String, Set<RelationID>) = (describe(id, load), survey.expirySources(of: node))
        var end: String = "It drops old ones as the watermark of \(survey.quoted(sources)) moves."
        if sources.isEmpty {
            end = "Nothing lets it drop old ones."
        } else if case .join(let join) = node.kind, (join.leftExpiry == nil) != (join.rightExpiry == nil) {
            end =
                "Only one of its sides drops old rows as the watermark of \(survey.quoted(sources)) moves. The other side keeps all its rows."
        }
        let cause: Cause = Cause(
            problem: .large, kind: .operator, subject: subject, share: Double(load.bytes) / Double(memory),
            finding:
                "\(subject.capitalised) keeps \(load.entries) entries in \(Figure.bytes(Double(load.bytes))). \(end)\(total).",
            helps: .nodes,
            advice:
                "More nodes help. Or keep less: use fewer columns, a filter, a window that ends, or a join with bounds on its event times."
        )
        guard node.kind.anyJoin != nil || node.kind.name == "index",
            let input: OperatorID = node.inputs.first(where: { measures.operators[$0]?.hot?.share ?? 0 >= 0.5 }),
            var hot: Cause = hotKey(input)
        else { return [cause] }
        hot.problem = .large
        return [cause, hot]
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The forecast behind `EXPLAIN STOP`, with which an operator asks what would happen if a source, a view, a sink's
/// target, a node or the log stopped for a while, say for an hour of maintenance.
///
/// Nothing is really stopped. From the dataflow graph and the present rates, this type works out which relations
/// freeze, which freshness targets ("promises") break, and whether the other nodes can take over a lost node's work.
/// Outage+Buffers.swift adds the buffers that fill up, and the time to catch up. Times are in seconds.
struct Outage {
    enum Part {
        case source(Relation)
        case view(Relation)
        case sink(Relation)
        /// The node with this index in ``Measures/nodes``.
        case node(Int)
        case log
    }

    struct Effect {
        var aspect: String
        var subject: String
        var outcome: String
        var after: Double?
        var detail: String
    }

    let survey: Survey
    let part: Part
    let length: Double
    /// The tables that get no records, and the sinks whose targets are away.
    let stopped: [Relation]
    /// Whether the whole pipeline stands still, as when the log or the only node stops.
    let isWhole: Bool
    /// How much each source's external system retains. Tables that share a source have a single entry.
    var upstreamRetentions: [(table: Relation, upstreamRetention: UpstreamRetention)] = []
    /// For a node's outage, the time until the other nodes have noticed it and loaded its state, or nil if unknown.
    var takeOver: Double?
    /// The age of the newest snapshot. nil if there is none.
    var snapshotAge: Double?

    var measures: Measures { survey.measures }
    private var relations: [Relation] { survey.catalog.listed.filter { !$0.isInlined } }

    init(_ part: Part, for length: Double, _ survey: Survey, sharing: [RelationID]) {
        (self.survey, self.part, self.length) = (survey, part, length)
        let all: [Relation] = survey.catalog.ordered
        switch part {
        case .source(let table):
            let topics: Set<String> = Set((sharing + [table.id]).compactMap { survey.catalog[$0]?.schema?.topic })
            (stopped, isWhole) = (all.filter { $0.schema.map { topics.contains($0.topic) } == true }, false)
        case .sink(let sink):
            let target: [String]? = Self.target(of: sink, survey)
            (stopped, isWhole) = (
                all.filter { $0.id == sink.id || target != nil && Self.target(of: $0, survey) == target }, false
            )
        case .view: (stopped, isWhole) = ([], false)
        case .node where survey.measures.nodes.count > 1: (stopped, isWhole) = ([], false)
        case .node, .log: (stopped, isWhole) = (all.filter { $0.schema != nil }, true)
        }
    }

    /// Identifies a sink's target. Sinks with equal results write to the same server or place.
    private static func target(of sink: Relation, _ survey: Survey) -> [String]? {
        guard sink.kind == .sink, let own = SinkDefinition(sink, survey.catalog.state) else {
            return nil
        }
        let place: [String] = ["url", "brokers", "host", "port", "endpoint", "bucket", "path"].map {
            own.options[$0] ?? ""
        }
        return place.allSatisfy(\.isEmpty) ? nil : [own.connector] + place
    }

    var effects: [Effect] {
        if case .node(let place) = part, !isWhole { return withoutNode(place) }
        let dispositions: [(Relation, Effect)] = dispositions
        let buffers: [Effect] = (outside + backlogs + growth + logDisk).sorted {
            ($0.after ?? .infinity, $0.outcome == "unknown" ? 0 : 1) < (
                $1.after ?? .infinity, $1.outcome == "unknown" ? 0 : 1
            )
        }
        let promises: [Effect] = dispositions.filter { $0.1.outcome != "goes on" }.compactMap { promise(of: $0.0) }
        return dispositions.map(\.1) + promises.sorted { $0.after ?? .infinity < $1.after ?? .infinity } + buffers
            + catchUp
    }

    func disposition(_ relation: Relation, _ outcome: String, _ detail: String) -> Effect {
        let aspect: String = relation.schema != nil ? "table" : relation.kind == .sink ? "sink" : "view"
        return Effect(aspect: aspect, subject: relation.name, outcome: outcome, detail: detail)
    }

    /// The records per second that a table would get.
    func rate(of table: RelationID) -> Double? {
        let flow: Measures.Flow = survey.flow(table)
        return flow.rowsIn == 0 ? flow.usualRate ?? 0 : flow.rowsIn
    }

    // MARK: What freezes

    enum Impact: Equatable {
        /// The outage does not reach the operator. `moves` says whether the operator gets new rows at all.
        case untouched(moves: Bool)
        /// Only some of the operator's rows stop changing. The text, as that of `frozen`, gives the reason.
        case partly(String)
        case frozen(String)

        var moves: Bool {
            switch self {
            case .untouched(let moves): moves
            case .partly: true
            case .frozen: false
            }
        }

        var isTouched: Bool { if case .untouched = self { false } else { true } }
    }

    /// The outage's impact on each operator. No edge of the graph leads to an alert, so each alert in a chain of alerts
    /// needs another pass.
    var motions: [OperatorID: Impact] {
        let all: [Relation] = survey.catalog.relations(with: .alert)
        var alerts: [RelationID: Impact] = [:]
        var found: [OperatorID: Impact] = motions(alerts: [:])
        for _ in all {
            let before: [RelationID: Impact] = alerts
            for table in all { alerts[table.id] = table.alert.flatMap { motion(of: $0, found) } }
            guard alerts != before else { break }
            found = motions(alerts: alerts)
        }
        return found
    }

    /// With one of these words, a query's rows may change while its inputs do not.
    private static let restless: Set<Substring> = [
        "now", "current_timestamp", "localtimestamp", "current_date", "clock_timestamp", "statement_timestamp",
        "dataprism",
    ]

    /// Returns the outage's impact on an alert, or nil if the outage does not reach the alert.
    private func motion(of alert: Alert, _ motions: [OperatorID: Impact]) -> Impact? {
        var (open, seen): ([Relation], Set<RelationID>) = (survey.catalog.watched(by: alert), [])
        var inputs: [Impact] = []
        var text: String = alert.query
        while let input: Relation = open.popLast() {
            guard seen.insert(input.id).inserted else { continue }
            if case .view(let view) = part, view.id == input.id {
                inputs.append(.frozen(""))
            } else if let node: OperatorID = input.node {
                inputs.append(motions[node] ?? .untouched(moves: false))
            } else {
                open += input.dependencies.compactMap { survey.catalog[$0] }
                text += " " + input.statement
            }
        }
        guard inputs.contains(where: \.isTouched) else { return nil }
        guard !inputs.contains(where: \.moves),
            Self.restless.isDisjoint(with: text.lowercased().split { !$0.isLetter && $0 != "_" })
        else {
            return .partly("The alert sees the old rows of what stops. Time or its other inputs can still fire it.")
        }
        return .frozen("The alert sees no new rows, so it neither fires nor resolves.")
    }

    private func motions(alerts: [RelationID: Impact]) -> [OperatorID: Impact] {
        var motions: [OperatorID: Impact] = [:]
        var (still, cut): (Set<RelationID>, Set<OperatorID>) = (Set(stopped.map(\.id)), [])
        var reason: String = "It gets no new rows."
        if case .view(let view) = part {
            // A view that is inlined has no operators of its own, so all that read it stop.
            let frozen: [Relation] =
                view.node == nil ? survey.catalog.ordered.filter { $0.dependencies.contains(view.id) } : [view]
            (still, cut, reason) = ([], Set(frozen.compactMap(\.node)), "It keeps its last rows.")
        }
        for node in survey.catalog.nodes {
            let inputs: [Impact] = node.inputs.map { motions[$0] ?? .untouched(moves: false) }
            switch node.kind {
            case _ where cut.contains(node.id): motions[node.id] = .frozen(reason)
            case .source(let table):
                motions[node.id] =
                    still.contains(table) ? .frozen(reason) : alerts[table] ?? .untouched(moves: rate(of: table) != 0)
            case .watermark(let tables):
                let held: [RelationID] = tables.filter(still.contains)
                motions[node.id] =
                    held.isEmpty
                    ? .untouched(moves: false)
                    : .frozen("Its new rows wait for the watermark of \(survey.quoted(held)).")
            case .sink(let sink) where still.contains(sink.id):
                motions[node.id] = .frozen("Its changes wait for the target. No view waits for it.")
            default: motions[node.id] = motion(of: node, inputs)
            }
        }
        return motions
    }

    private func motion(of node: GraphNode, _ inputs: [Impact]) -> Impact {
        var followsClock: Bool = false
        if case .temporal = node.kind { followsClock = true }
        guard let touched: Impact = inputs.first(where: \.isTouched) else {
            return .untouched(moves: followsClock || inputs.contains(where: \.moves))
        }
        let frozen: Impact? = inputs.first { $0.isTouched && !$0.moves }
        switch node.kind {
        case .temporal where !touched.moves:
            return .partly("It gets no new rows, but its rows still come and go with now().")
        case .gate(let gate) where inputs.last?.isTouched == true:
            guard gate.kind == .keeps else {
                return inputs.first?.moves == true ? inputs.last ?? touched : frozen ?? touched
            }
        case .join(let join) where frozen != nil && inputs.contains(where: \.moves):
            let hasExpiries: Bool = join.leftExpiry != nil && join.rightExpiry != nil
            let live: Int = inputs[0].moves ? 0 : 1
            let showsUnmatched: Bool = join.kind == .full || live == 0 && (join.kind == .left || join.kind == .anti)
            guard !showsUnmatched, hasExpiries || isByTime(join, node, live: live) else {
                return .partly("New rows of its other inputs are joined with the old rows of the stopped one.")
            }
            return .frozen("Its join is by time, so new rows of the other side soon find no partners.")
        case .lookup where frozen != nil && inputs.contains(where: \.moves):
            return .partly("New rows of its other inputs are joined with the old rows of the stopped one.")
        case .asOf(let join) where join.waits && inputs.first?.moves == false:
            return frozen ?? .frozen("Its rows come only with those of its left side, which has no new ones.")
        default: break
        }
        guard inputs.contains(where: \.moves) else {
            guard inputs.contains(where: { !$0.isTouched }), node.kind.name != "gate" else { return touched }
            return .frozen("Its other inputs get no records now. It changes only if they do.")
        }
        return inputs.first { $0.isTouched && $0.moves } ?? .partly("Only the rows of its other inputs go on.")
    }

    /// Whether a row of the `live` input finds partners only up to the event time that the other one has reached.
    private func isByTime(_ join: OperatorKind.Join, _ node: GraphNode, live: Int) -> Bool {
        let width: Int = survey.dependencies.nodes[node.inputs[0]]?.types.count ?? 0
        /// Returns the input whose event time is the only one of `columns`, or nil if there is no such input.
        func side(of columns: Set<Int>) -> Int? {
            guard columns.count == 1, let column: Int = columns.first else { return nil }
            let side: Int = column < width ? 0 : 1
            return isEventTime(column - side * width, of: node.inputs[side]) ? side : nil
        }
        if zip(join.leftKeys, join.rightKeys).contains(where: { side(of: [$0]) != nil && side(of: [width + $1]) != nil }
        ) {
            return true
        }
        var open: [Expression] = join.condition.map { [$0] } ?? []
        while let part: Expression = open.popLast() {
            if case .and(let parts) = part { open += parts }
            guard case .call(let key, let operands, _) = part, operands.count == 2, let first: Character = key.first,
                ["<", "<=", ">", ">="].contains(key.prefix { $0 != "(" })
            else { continue }
            let (less, more): (Int, Int) = first == "<" ? (0, 1) : (1, 0)
            if side(of: operands[less].columns) == live, side(of: operands[more].columns) == 1 - live { return true }
        }
        return false
    }

    /// Whether a column is a table's event time, or a time that is computed from that alone.
    private func isEventTime(_ column: Int, of id: OperatorID) -> Bool {
        var column: Int = column
        var next: GraphNode? = survey.dependencies.nodes[id]
        while let node: GraphNode = next, node.types.indices.contains(column),
            [.timestamp, .timestamptz, .date].contains(node.types[column])
        {
            next = node.inputs.first.flatMap { survey.dependencies.nodes[$0] }
            switch node.kind {
            case .source(let table): return survey.catalog[table]?.schema?.eventTime?.column == column
            case .project(let expressions):
                guard expressions[column].columns.count == 1, let read: Int = expressions[column].columns.first else {
                    return false
                }
                column = read
            case .aggregate(let aggregate):
                guard column < aggregate.groupBy.count else { return false }
                column = aggregate.groupBy[column]
            case .join, .asOf, .lookup:
                guard let width: Int = next?.types.count, column >= width else { break }
                column = column - width
                next = node.inputs.last.flatMap { survey.dependencies.nodes[$0] }
            default: break
            }
        }
        return false
    }

    private var dispositions: [(Relation, Effect)] {
        let motions: [OperatorID: Impact] = isWhole ? [:] : motions
        return relations.map { relation in
            if isWhole {
                var detail: String =
                    relation.schema == nil
                    ? "It keeps its last rows, and queries see these." : "It takes no records. Pushes are refused."
                if relation.alert != nil { detail = "This alert neither fires nor resolves." }
                if measures.connectors[relation.id].map({ $0.state != .passive }) == true {
                    detail = "Its source is not read."
                }
                if case .node = part { detail = "No other node is there to take over, or to answer queries." }
                return (
                    relation, disposition(relation, "freezes", relation.kind == .sink ? "It writes nothing." : detail)
                )
            }
            switch relation.node.flatMap({ motions[$0] }) {
            case .frozen(let reason): return (relation, disposition(relation, "freezes", reason))
            case .partly(let reason): return (relation, disposition(relation, "partly", reason))
            case .untouched, nil:
                return (relation, disposition(relation, "goes on", "It does not depend on what stops."))
            }
        }
    }

    // MARK: Promises

    private func promise(of relation: Relation) -> Effect? {
        guard let promise: Int64 = relation.freshness else { return nil }
        var effect: Effect = Effect(aspect: "promise", subject: relation.name, outcome: "holds", detail: "")
        let below: Set<RelationID> = survey.dependencies.tables[relation.id] ?? []
        var behind: Int64 = survey.flow(relation.id).freshness ?? 0
        if case .source = part {
            let tables: [RelationID] = stopped.map(\.id).filter(below.contains)
            guard tables.contains(where: { measures.connectors[$0].map { $0.state != .passive } == true }) else {
                let patience: Int64? = tables.compactMap { survey.flow($0).patience }.min()
                effect.detail =
                    "Nothing is appended, so it lacks nothing. "
                    + (patience.map { "The table is reported as silent after \(Figure.time($0))." }
                        ?? "Records have not come regularly, so no silence is reported.")
                return effect
            }
            behind = tables.compactMap { survey.flow($0).outside }.max() ?? 0
        } else if !isWhole, below.allSatisfy({ rate(of: $0) == 0 }), behind == 0 {
            effect.detail = "No records come now. It breaks \(Figure.time(promise)) after the next one."
            return effect
        }
        // A lag of up to a second is ignored, because it differs from moment to moment.
        let after: Double = Double(max(0, promise - (behind > 1_000_000 ? behind : 0))) / 1e6
        (effect.outcome, effect.after) = (after <= length ? "breaks" : "holds", after)
        effect.detail = "Its freshness target is \(Figure.time(promise))."
        return effect
    }

    // MARK: A node of several

    private func withoutNode(_ place: Int) -> [Effect] {
        let rest: [Int] = measures.nodes.indices.filter { $0 != place }
        let workers: Double = Double(rest.reduce(0) { $0 + measures.nodes[$1].workers })
        let demand: Double? = measures.capacity?.demand
        let total: Double = measures.nodes.reduce(0) { $0 + Double($1.memory) }
        let memory: [Effect] = rest.map { other in
            let node: Measures.Node = measures.nodes[other]
            let need: Double = total * Double(node.workers) / workers
            var effect: Effect = Effect(
                aspect: "memory", subject: node.name ?? "", outcome: "unknown",
                detail: "It does not say what it may keep.")
            guard let room: Int = node.room?.views, measures.nodes.allSatisfy(\.answers) else { return effect }
            let over: [Relation] = relations.filter {
                Double(survey.flow($0.id).memory ?? 0) * Double(node.workers) / workers > Double($0.memory ?? .max)
            }
            effect.outcome = need <= Double(room) && over.isEmpty ? "fits" : "does not fit"
            effect.detail = "Its views would take \(Figure.bytes(need)), and may take \(Figure.bytes(Double(room)))."
            if need > Double(room) { effect.detail += " The largest view is suspended then." }
            if !over.isEmpty {
                effect.detail += " These exceed their own limits, and are suspended: \(survey.quoted(over.map(\.id)))."
            }
            return effect
        }
        var end: Effect = Effect(aspect: "catch-up", subject: "the other nodes", outcome: "unknown", detail: "")
        var pause: Double?
        if let demand, demand >= workers {
            (end.outcome, end.detail) = (
                "never", "The work takes \(Figure.number(demand)) workers, and \(Figure.number(workers)) are left."
            )
        } else if let demand, let takeOver, let snapshotAge {
            let load: Double = demand / workers
            pause = takeOver + snapshotAge * load
            (end.outcome, end.after) = ("takes", (takeOver + snapshotAge * load) / (1 - load))
            end.detail =
                "They notice it, load its state from the newest snapshot, and read the records since. They are then busy for \(Figure.percent(load)) of the time."
        } else {
            end.detail =
                snapshotAge == nil
                ? "There is no snapshot, so they read the whole log again." : "No rates are measured yet."
        }
        let promises: [Effect] = relations.compactMap { relation in
            guard let promise: Double = relation.freshness.map({ Double($0) / 1e6 }) else { return nil }
            let outcome: String =
                end.outcome == "never" ? "breaks" : pause.map { $0 > promise ? "breaks" : "holds" } ?? "unknown"
            let detail: String = pause.map { ", and pauses for about \(Figure.time(seconds: $0))" } ?? ""
            return Effect(
                aspect: "promise", subject: relation.name, outcome: outcome, after: outcome == "breaks" ? promise : nil,
                detail: "Its freshness target is \(Figure.time(seconds: promise))\(detail).")
        }
        let dispositions: [Effect] = relations.map { relation in
            guard relation.schema != nil else {
                return disposition(relation, "pauses", "It goes on when the other nodes have taken over.")
            }
            let nodes: [Substring] = measures.connectors[relation.id]?.node?.split { $0 == "," || $0 == " " } ?? []
            return nodes.contains { $0 == measures.nodes[place].name ?? "" }
                ? disposition(relation, "pauses", "Its task moves to another node.")
                : disposition(relation, "goes on", "The other nodes take its records.")
        }
        return dispositions + promises + memory + [end]
    }
}

package import Dataflow

// Runs a TRACE statement, which tells the user which records have produced some rows of a view, or why a row is
// missing. Views keep no such lineage, so the `Tracer` reads the records from the log and runs the view's operators
// again, keeping each operator's output in a `TraceStep`.
//
// To keep that small, it pushes the user's condition from the view down to the tables, as a list of tests (*terms*) for
// each operator, and handles only the rows that pass them, a *slice*. The files Tracer+Records and Tracer+Drops then
// search the steps for the answer.

/// The source from which a ``Tracer`` gets its rows. All rows are as of the same position in the log.
package protocol TraceInput: AnyObject {
    /// For each partition, the records in a slice. Columns that are not `needed` may be NULL.
    func records(of table: RelationID, in slice: TraceSlice, needed: Set<Int>, addsWatermarks: Bool) async throws
        -> [[Delta]]
    /// How the watermark of each partition has moved.
    func watermarks(of table: RelationID) async throws -> [[(time: Int64, value: Int64)]]
    /// Returns the rows of a view in the slice, as the view serves them. It may return further rows.
    func rows(of view: RelationID, in slice: TraceSlice) async throws -> [Delta]
    /// Is called with each further amount of memory that the trace uses, which may be 0. It throws to end the trace.
    func take(_ bytes: Int) throws(QueryError)
}

/// One use of an operator, with its rows in a slice.
final class TraceStep {
    let node: GraphNode
    /// The view or table that the operator works for.
    let relation: RelationID
    var inputs: [TraceStep] = []
    var history: TraceHistory = TraceHistory()
    /// The operator's final rows within the slice. For a source, these are all records.
    var rows: [Delta] = []
    /// The operator's final rows, including those outside the slice that it has made of its inputs.
    var made: [Delta] = []
    /// The rows that failed, with the columns ``TableSchema/rowErrorColumns``.
    var errors: [Delta] = []
    /// The side of a join that was read only for the keys of the other side.
    var follower: Int?

    init(_ node: GraphNode, for relation: RelationID) {
        self.node = node
        self.relation = relation
    }
}

/// Replays a slice of a view, one operator after the other, and keeps what each gives.
///
/// It needs a thread of its own with a deep stack.
package final class Tracer {
    typealias Terms = [SliceNeeds.Term]

    let plan: TracePlan
    let input: any TraceInput
    let needs: SliceNeeds
    /// The time of the log's clock at the position that is traced, which is the view's `now()`.
    let clock: Int64?
    /// How many of the newest append times get a history entry of their own. Older changes are merged.
    let timesMax: Int
    var text: OperatorText
    var findings: TraceFindings = TraceFindings()
    private var sets: [Int: Set<UInt64>] = [:]
    private var stepCount: Int = 0
    private var scans: [(node: OperatorID, terms: Terms, needed: Set<Int>, history: TraceHistory)] = []

    /// The limit on the steps of a trace. An operator counts once for each path that leads to it.
    private static let stepsMax: Int = 2_000

    package init(_ plan: TracePlan, input: any TraceInput, clock: Int64?, changesMax: Int) {
        self.plan = plan
        self.input = input
        self.clock = clock
        timesMax = min(max(changesMax, 200), 10_000)
        needs = SliceNeeds([:], Array(plan.nodes.values)) { _ in false }
        text = OperatorText(plan.catalog, nodes: plan.nodes)
    }

    /// - Parameter served: the answer to the plan's query.
    package func run(served: [Delta]) async throws -> TraceFindings {
        guard let root: OperatorID = plan.root else { return TraceFindings(stops: [plan.relation.id]) }
        let shown: [Int] = plan.query.columns.compactMap { column in
            plan.relation.columns.firstIndex { $0.name == column.name }
        }
        var terms: Terms = plan.terms
        // A condition on aggregate results alone cannot be pushed below the aggregate, so all groups would be replayed.
        // The keys of the rows that the query has found narrow the slice instead.
        let nodes: [GraphNode] = plan.nodes.values.sorted { $0.id < $1.id }.filter { !$0.inputs.isEmpty }
        let lost: Int = SliceNeeds([root: terms], plan.nodes.values.filter(\.inputs.isEmpty) + nodes) {
            if case .aggregate = $0.kind { true } else { false }
        }.lost.count
        if lost > 0, lost == terms.count, !served.isEmpty, let types: [DataType] = plan.nodes[root]?.types {
            terms += try self.terms(plan.relation.key, types, among: plan.relation.key, of: served)
        }
        let last: TraceStep = try await step(root, terms, for: plan.relation.id)
        let prefilter: TraceSlice.Prefilter = try slice(terms).prefilter(keepsFailures: false)
        let rows: [Delta] = last.rows.map(prefilter).filter { $0.count > 0 }
        findings.records = try records(behind: rows, of: last)
        findings.isFaithful = (rows.map { $0.selecting(shown) } + served.map { $0.negated() }).net.isEmpty
        findings.horizon = last.history.horizon
        findings.changes = last.history.changes.sorted { $0.key < $1.key }.map { time, changes in
            (time, changes.map { prefilter($0).selecting(shown) }.net)
        }
        try findDrops(in: last, terms, isMissing: served.isEmpty)
        return findings
    }

    func slice(_ terms: Terms) -> TraceSlice { TraceSlice(terms: terms, sets: sets) }

    /// Terms for rows that have, in each of `columns`, a value that `rows` have in the column of `others`.
    func terms(_ columns: [Int], _ types: [DataType], among others: [Int], of rows: [Delta]) throws -> Terms {
        try zip(columns, others).map { column, other in
            var hashes: Set<UInt64> = []
            for batch in rows { hashes.formUnion(TraceSlice.hashes(of: batch.columns[other], count: batch.count)) }
            try input.take(16 * hashes.count)
            let root: Int = -1 - sets.count
            sets[root] = hashes
            return SliceNeeds.Term(term: RowSlice.Term(.column(column, type: types[column]), .among([])), root: root)
        }
    }

    // MARK: From the view to the tables

    /// - Parameter needed: the columns that are read of its rows. nil for all.
    private func step(_ id: OperatorID, _ terms: Terms, needed: Set<Int>? = nil, for reader: RelationID) async throws
        -> TraceStep
    {
        stepCount += 1
        guard stepCount <= Self.stepsMax, let node: GraphNode = plan.nodes[id] else {
            throw QueryError(
                code: .statementTooComplex,
                message: "the trace has more than \(Self.stepsMax) steps; trace a view that this one reads")
        }
        let step: TraceStep = TraceStep(node, for: plan.catalog[node.owner]?.schema == nil ? reader : node.owner)
        switch node.kind {
        case .view(let view) where node.inputs.isEmpty:
            findings.stops.insert(view.id)
            step.rows = try slice(terms).rows(of: try await input.rows(of: view.id, in: slice(terms)))
            step.history = TraceHistory(horizon: .max, changes: [.max: step.rows])
            return step
        case .view(let view):
            return try await self.step(node.inputs[0], terms, needed: needed, for: id == plan.root ? reader : view.id)
        case .exchange, .broadcast: return try await self.step(node.inputs[0], terms, needed: needed, for: reader)
        case .source(let table), .records(let table):
            step.history = try await scan(node, of: table, terms, needed: needed)
            step.rows = step.history.all
            return step
        case .watermark(let tables):
            step.history = try await watermark(of: tables)
            return step
        case .upsert(let key, _): step.inputs = [try await records(for: node, key: key, terms)]
        case .versions(let versions):
            let own: Terms = SliceNeeds.terms(terms, on: versions.key, as: versions.key)
            step.inputs = [try await self.step(node.inputs[0], own, for: reader)]
        case .join(let join): try await addSides(to: step, join, terms)
        case .asOf(let join): try await addSides(to: step, join.onKeys, terms)
        default:
            let read: Set<Int>? = node.kind.columnsRead(for: needed)
            for (id, own) in zip(node.inputs, needs.inputs(of: node, terms) + [[]]) {
                step.inputs.append(try await self.step(id, own, needed: read, for: reader))
            }
        }
        (step.history, step.errors) = try run(node, over: step.inputs.map { ($0.node.types, $0.history) })
        step.made = step.history.all.net
        let prefilter: TraceSlice.Prefilter = try slice(terms).prefilter()
        step.rows = step.made.map(prefilter).filter { $0.count > 0 }
        step.history.changes = step.history.changes.mapValues { $0.map(prefilter).filter { $0.count > 0 } }
            .filter { !$0.value.isEmpty }
        return step
    }

    /// Traces both inputs of a join. The side that the user's condition restricts is traced first. The other side is
    /// then read only for the join keys that the first side has ever had.
    private func addSides(to step: TraceStep, _ join: OperatorKind.Join, _ terms: Terms) async throws {
        let ids: [OperatorID] = step.node.inputs
        let types: [[DataType]] = ids.map { plan.nodes[$0]?.types ?? [] }
        let sides: [Terms] = SliceNeeds.sides(of: join, terms, types[0].count)
        let leader: Int? = join.leader(sides)
        let (first, second): (Int, Int) = (leader ?? 0, 1 - (leader ?? 0))
        let one: TraceStep = try await self.step(ids[first], sides[first], for: step.relation)
        // With terms on other columns than the keys, the second side could lack a partner that exists.
        var rest: Terms = SliceNeeds.terms(sides[second], on: join.keys[second], as: join.keys[second])
        if leader != nil {
            rest += try self.terms(join.keys[second], types[second], among: join.keys[first], of: one.history.all)
            step.follower = second
        }
        let other: TraceStep = try await self.step(ids[second], rest, for: step.relation)
        step.inputs = first == 0 ? [one, other] : [other, one]
    }

    /// All records of the keys that may have met the terms at any time.
    private func records(for upsert: GraphNode, key: [Int], _ terms: Terms) async throws -> TraceStep {
        var own: Terms = SliceNeeds.terms(terms, on: key, as: key)
        if own.isEmpty, let term: SliceNeeds.Term = terms.first {
            // A record may update only some columns of its row, so a row can meet all terms although none of its
            // records does.
            let isWhole: Bool = plan.catalog[upsert.owner]?.schema.map(Self.hasWholeRecords) == true
            let first: Terms = isWhole ? terms : term.columns.count == 1 ? [term] : []
            let found: TraceStep = try await step(upsert.inputs[0], first, needed: Set(key), for: upsert.owner)
            own = try self.terms(key, upsert.types, among: key, of: found.rows)
        }
        return try await step(upsert.inputs[0], own, for: upsert.owner)
    }

    private static func hasWholeRecords(_ table: TableSchema) -> Bool {
        table.formatName == table.format.rawValue && table.connector != "postgres"
    }

    private func scan(_ node: GraphNode, of table: RelationID, _ terms: Terms, needed: Set<Int>?) async throws
        -> TraceHistory
    {
        let width: Int = plan.catalog[table]?.columns.count ?? 0
        let read: Set<Int> = (needed ?? Set(0..<width)).union(slice(terms).columns).union(width..<node.types.count)
        if let known = scans.first(where: { $0.node == node.id && $0.terms == terms && read.isSubset(of: $0.needed) }) {
            return known.history
        }
        let records: [[Delta]] = try await input.records(
            of: table, in: slice(terms), needed: read, addsWatermarks: node.kind == .records(table: table))
        let history: TraceHistory = TraceHistory(records: records, timeColumn: width + 2, most: timesMax)
        scans.append((node.id, terms, read, history))
        return history
    }

    /// A row for each time at which the least watermark of these tables has moved.
    private func watermark(of tables: [RelationID]) async throws -> TraceHistory {
        var partitions: [[(time: Int64, value: Int64)]] = []
        for table in tables { partitions += try await input.watermarks(of: table) }
        let moves = partitions.enumerated().flatMap { place, moves in moves.map { ($0.time, place, $0.value) } }
        var reached: [Int64] = partitions.map { _ in .min }
        var last: Int64 = .min
        var history: TraceHistory = TraceHistory()
        for (time, place, value) in moves.sorted(by: <) {
            reached[place] = max(reached[place], min(value, .max - 1))
            guard let least: Int64 = reached.min(), least > last else { continue }
            last = least
            history.changes[time] = [Delta(columns: tables.map { _ in .bigints([least]) }, count: 1)]
        }
        return history
    }
}

extension OperatorKind {
    /// Returns the input columns that the operator reads if `needed` are read of its output. nil stands for all
    /// columns.
    fileprivate func columnsRead(for needed: Set<Int>?) -> Set<Int>? {
        switch self {
        case .filter(let condition): needed?.union(condition.columns)
        case .project(let values): Set(values.flatMap(\.columns))
        case .aggregate(let aggregate): Set(aggregate.groupBy + aggregate.calls.flatMap(\.columnsRead))
        default: nil
        }
    }
}

extension OperatorKind.Join {
    var keys: [[Int]] { [leftKeys, rightKeys] }

    /// The first side with a term that the keys do not carry to the other side.
    func leader(_ sides: [Tracer.Terms]) -> Int? {
        (0...1).first { SliceNeeds.terms(sides[$0], on: keys[$0], as: keys[$0]).count < sides[$0].count }
    }
}

extension OperatorKind.AsOf {
    /// An ordinary left join on the same keys, which needs the same input rows as this ASOF join.
    var onKeys: OperatorKind.Join { OperatorKind.Join(kind: .left, leftKeys: leftKeys, rightKeys: rightKeys) }
}

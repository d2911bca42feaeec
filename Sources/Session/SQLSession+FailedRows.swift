internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Queries over materialized views in which rows have failed.
///
/// A query cannot hold back single results as a view does, because a view keeps only the text of its failed rows. So a query
/// fails as a whole if it would take such a row for absent, as it does if one of its own expressions fails.
extension SQLSession {
    /// What becomes of a query's rows.
    package enum RowsUse {
        /// A client gets them.
        case shown
        /// They decide what a statement writes.
        case written
    }

    /// Refuses the query if a failed row could make its rows wrong. Returns a notice if it may only lack rows, or counts what a
    /// view shows.
    func checkFailedRows(
        of plan: QueryPlan, _ relations: [RelationID], _ read: ViewRead, for use: RowsUse, in catalog: Catalog
    )
        async throws(SessionError) -> String?
    {
        let views: [RelationID] = relations.filter { catalog[$0]?.kind == .materializedView }
        // The dead letters of earlier epochs are not kept, and stale rows have their own warning.
        guard !views.isEmpty, settings.asOf == nil, read.stoppedTables.isEmpty else { return nil }
        let reading = MissingRowEffects(of: plan)
        let isStrict: Bool = use == .written || plan.inlined != nil
        for view in views.compactMap({ catalog[$0] }) {
            let isRefused: Bool = reading.negated.contains(view.id) || isStrict && reading.counted.contains(view.id)
            let isEmpty: Bool = read.rows[view.id]?.allSatisfy { $0.count == 0 } == true
            // Other queries are spared the second read.
            guard isRefused || use == .shown && (reading.counted.contains(view.id) || isEmpty),
                let source: RelationID = try await viewWithFailedRows(upTo: view, after: read.epoch, catalog)
            else { continue }
            let shown: Catalog = catalog.limited(to: rights)
            let reason: String = "\"\(shown.name(of: view.id))\" lacks rows that have failed or are held back"
            let letters: String = shown.name(of: source.deadLetters)
            guard isRefused else { return "\(reason); see \(letters)" }
            throw SessionError(
                .execution, .objectNotInPrerequisiteState,
                "\(reason), and they could change the result of this statement",
                hint:
                    "Correct or delete the rows in \(letters). Or make this query a materialized view, which holds back only the results that they could change."
            )
        }
        return nil
    }

    /// The nearest view with dead letters, among a view and those that it reads.
    private func viewWithFailedRows(upTo view: Relation, after epoch: Epoch, _ catalog: Catalog)
        async throws(SessionError) -> RelationID?
    {
        for node in catalog.nodes(upTo: Set([view.node].compactMap(\.self))).reversed() {
            guard case .view(let own) = node.kind, catalog[own.id].map(catalog.state.mayFailRows) == true else {
                continue
            }
            let plan: QueryPlan = .hasFailedRows(own.id)
            let read: ViewRead = try await platform.read(
                [own.id.deadLetters], for: plan, after: Frontier(epoch: epoch), needsClock: false,
                timeout: min(settings.waitLimit, deadline - .now), watched: nil)
            if let failure: QueryError = read.failure { throw SessionError(failure) }
            do throws(QueryError) {
                if try QueryRunner.run(read.query ?? plan, scans: read.rows).rowCount > 0 { return own.id }
            } catch { throw SessionError(error) }
        }
        return nil
    }
}

/// Finds the scans of a query in which a missing row leaves other rows wrong.
private struct MissingRowEffects {
    /// The relations in which a missing row can let a wrong row through: the query shows rows that have no partner there, or
    /// tests an aggregate of them, as `HAVING` and `EXCEPT` do.
    private(set) var negated: Set<RelationID> = []
    /// The relations whose rows it aggregates or ranks.
    private(set) var counted: Set<RelationID> = []

    init(of plan: QueryPlan) {
        for part in (plan.recursions ?? []).flatMap({ [$0.base, $0.step] }) + [plan] { add(part.graph) }
    }

    private mutating func add(_ graph: Graph) {
        var scans: [OperatorID: Set<RelationID>] = [:]
        // For each operator, the scans that have been aggregated or ranked on the way to it.
        var totals: [OperatorID: Set<RelationID>] = [:]
        for node in graph.nodes {
            let tested: Set<RelationID> = Set(node.inputs.flatMap { totals[$0] ?? [] })
            totals[node.id] = tested
            switch node.kind {
            case .filter, .repeated: negated.formUnion(tested)
            case .join(let join) where !join.leftKeys.isEmpty || join.condition?.columns.isEmpty == false:
                negated.formUnion(tested)
            default: break
            }
            let inputs: [Set<RelationID>] = node.inputs.map { scans[$0] ?? [] }
            scans[node.id] = Set(inputs.joined())
            switch node.kind {
            case .scan(let relation): scans[node.id] = [relation]
            case .join(let join) where join.kind == .full: negated.formUnion(inputs.joined())
            case .join(let join) where join.kind == .left || join.kind == .anti: negated.formUnion(inputs[1])
            case .asOf: negated.formUnion(inputs[1])
            case .aggregate(let aggregate) where !aggregate.calls.isEmpty: totals[node.id] = inputs[0]
            case .topN, .over, .session, .process: totals[node.id] = inputs[0]
            default: break
            }
            counted.formUnion(totals[node.id] ?? [])
        }
    }
}

extension QueryPlan {
    /// Gives one row if a view has dead letters. Rows that wait for a recorded function do not count.
    fileprivate static func hasFailedRows(_ view: RelationID) -> QueryPlan {
        let types: [DataType] = TableSchema.rowErrorColumns.map(\.type)
        let operands: [Expression] = [
            .column(0, type: .text), .literal(.text(RecordedFunction.waiting.text), type: .text),
        ]
        let steps: [(kind: OperatorKind, types: [DataType])] = [
            (.scan(relation: view.deadLetters), types),
            (.filter(.call("<>(text,text)", operands, type: .boolean)), types),
            (.project([.literal(.boolean(true), type: .boolean)]), [.boolean]),
            (.aggregate(.init(groupBy: [0], calls: [], inputIsAppendOnly: true)), [.boolean]),
        ]
        let nodes: [GraphNode] = steps.enumerated().map { index, step in
            GraphNode(
                id: OperatorID(index + 1), kind: step.kind, inputs: index == 0 ? [] : [OperatorID(index)],
                types: step.types,
                owner: "")
        }
        return QueryPlan(
            graph: Graph(nodes: nodes), output: OperatorID(nodes.count),
            columns: [ColumnSchema(name: "found", type: .boolean)])
    }
}

internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The part of `EXPLAIN WHY` that advises `REPLAN`. A view's plan was chosen when the view was created. If a plan for
// the present data would keep far fewer intermediate rows in its joins, the user should hear of it.

extension Diagnosis {
    /// The least saving of memory, in bytes, for which building the view again is worthwhile.
    private static let savingMin: Int = 4 << 20

    /// Returns the advice to replan if at least half of the view's memory belongs to joins over other joins' results,
    /// and a new plan would not keep these joins. Otherwise returns nothing.
    func betterPlan(for view: Relation, _ context: Action.Context) async -> [Cause] {
        let nodes: [OperatorID: GraphNode] = survey.dependencies.nodes
        func isJoined(_ id: OperatorID) -> Bool {
            switch nodes[id]?.kind {
            case .join: true
            case .exchange, .project, .filter: nodes[id]?.inputs.contains(where: isJoined) == true
            default: false
            }
        }
        func bytes(_ joins: [GraphNode]) -> Int {
            joins.reduce(0) { $0 + (survey.measures.operators[$1.id]?.bytes ?? 0) }
        }
        let joins: [GraphNode] = (survey.dependencies.own[view.id] ?? []).compactMap { nodes[$0] }
            .filter { $0.kind.anyJoin != nil && $0.inputs.contains(where: isJoined) }
        let memory: Int = max(survey.flow(view.id).memory ?? 0, bytes(joins))
        let least: Int = max(memory / 2, Self.savingMin)
        guard view.isQueryable, survey.allows(.steer(view.id)), bytes(joins) >= least else { return [] }
        let catalog: Catalog = await context.services.catalog().0
        let new: [GraphNode]?
        do { new = try await context.drafts.newPlan(of: view, catalog, context.sessions) } catch { return [] }
        guard let new, case let kept = Set(catalog.nodes(upTo: Set(new.flatMap(\.inputs))).map(\.id)),
            case let saved = bytes(joins.filter { !kept.contains($0.id) }), saved >= least
        else { return [] }
        return [
            Cause(
                problem: .large, kind: .plan, subject: "the plan of \(survey.quoted(view.id))",
                share: Double(saved) / Double(memory),
                finding:
                    "Its joins keep \(Figure.bytes(Double(saved))) with intermediate rows. For today's rows, there is a better plan.",
                advice: "Run REPLAN \(SQLText.typed(view)). Its readers see no change.")
        ]
    }
}

internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

extension Diagnosis {
    /// Fewer bytes are not worth a new build.
    private static let savingMin: Int = 4 << 20

    /// A cause, if most of the view's memory is rows between joins that a new plan would not have.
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

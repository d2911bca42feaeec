internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `REPLAN`. A materialized view's query plan, such as its order of joins, is chosen when the view is
/// created, and may become poor as the data grows. `REPLAN` plans one view or all views again with fresh statistics. If
/// a plan differs, the view is rebuilt with it beside the running version and then switched over, so readers see the
/// same rows throughout.
struct Replan: CustomStatement {
    static let form: String = "REPLAN view | ALL"

    /// The view to plan again, or nil for all views.
    private let name: NameSyntax?

    private static let columns: [ColumnSchema] = ["view", "plan"].map { ColumnSchema(name: $0, type: .text) }

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("MATERIALIZED VIEW")
        name = parser.take("ALL") ? nil : try parser.name()
    }

    private static func hasPlan(_ view: Relation) -> Bool {
        view.kind == .materializedView && view.inactive == nil
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let named: Relation? = try name.map { name throws(Failure) in
            try binder.relation(name, "materialized view", where: Self.hasPlan)
        }
        let before: Catalog = binder.catalog
        var action = Action(name: "REPLAN", needs: [named.map { .steer($0.id) } ?? .right(.operate)], isReadOnly: false)
        { context in
            var rows: [[Datum]] = []
            // Views are planned one after the other, so that only one view needs its memory twice.
            for view in await context.services.catalog().0.ordered
            where Self.hasPlan(view) && view.name == named?.name ?? view.name {
                let outcome: String
                do { outcome = try await Self.replan(view.name, context) ? "new" : "same" } catch let error
                    as SessionError
                {
                    guard named == nil, error.code != .queryCanceled else { throw error }
                    outcome = "kept: \(error.message)"
                }
                if context.rights?.allows(.see(view.id), in: before) != false {
                    rows.append([.text(view.name), .text(outcome)])
                }
            }
            return StatementResult(.rows(Rows(Self.columns, rows), of: .show))
        }
        action.columns = Self.columns
        return .action(action)
    }

    /// Returns whether the view has another plan now.
    private static func replan(_ name: String, _ context: Action.Context) async throws -> Bool {
        let catalog: Catalog = await context.services.catalog().0
        let use = StatisticsCache.Use(context.sessions.statistics, ageMax: .zero)
        guard let view: Relation = catalog[named: name],
            try await use.newPlan(of: view, catalog, context.sessions) != nil
        else { return false }
        let draft = ReleaseDraft(replanning: view, statistics: use.statistics)
        _ = try await context.rebuild(draft)
        return true
    }
}

internal import Dataflow

/// A user can change a materialized view *from now on*, so that earlier records keep the old query's results and only
/// later records get the new query. For that, ``PlanMerge`` must merge both queries into one plan, which fails if, say,
/// the keys of a join differ. This extension writes the reason for the user's error message: it compares the two plans,
/// and describes the operator that prevents the merge.
extension Plan {
    /// The lowest operator with state in which this version differs from the former one. The text completes "…, because".
    /// nil if the two differ only in what a merge can choose for each row.
    func obstacle(toMergingWith former: Plan) throws(Failure) -> String? {
        try DeepStack.checkWanted()
        let old: Plan = try Stage(former).core
        let new: Plan = try Stage(self).core
        guard old.operatorName == new.operatorName, old.inputs.count == new.inputs.count else {
            return "it has \(new.operatorName) in the place of \(old.operatorName), "
                + "and the state that the earlier records have left does not fit that operator"
        }
        for (oldInput, newInput) in zip(old.inputs, new.inputs) {
            if let found: String = try newInput.obstacle(toMergingWith: oldInput) { return found }
        }
        if let was: Int = old.rankLimit, let limit: Int = new.rankLimit, was != limit {
            return "the LIMIT of its ranking changes from \(was) to \(limit). "
                + "Earlier and later rows compete for the same places, so one limit must hold for all"
        }
        // The versions number their columns differently, but have the same origins for them.
        guard try old.logic() != new.logic() else { return nil }
        switch new {
        case .aggregate:
            return "the keys of its GROUP BY change, and its new groups cannot stand beside the earlier ones, "
                + "because they are ranked, joined, or made of several inputs"
        case .join, .asOf:
            return "the keys of \(new.operatorName) change, so an earlier row and a later one have no rule for matching"
        default:
            return "the partitions, the order or the functions of \(new.operatorName) change. "
                + "Earlier and later rows are neighbours there, so one rule must hold for all"
        }
    }

    private var rankLimit: Int? {
        switch self {
        case .topN(_, _, _, let limit, _): limit
        case .analytic(_, .top(let top)): top.limit
        default: nil
        }
    }

    private var operatorName: String {
        switch self {
        case .leaf(let leaf): "the rows of \"\(leaf.name)\""
        case .values: "constant rows"
        case .join(_, _, let join):
            switch join.kind {
            case .inner: "an inner join"
            case .left: "a LEFT JOIN"
            case .full: "a FULL JOIN"
            case .semi: "an EXISTS or IN"
            case .anti: "a NOT EXISTS"
            }
        case .asOf: "a join as of a time"
        case .aggregate: "a GROUP BY or DISTINCT"
        case .topN, .analytic(_, .top): "a ranking or LIMIT"
        case .unionAll(let parts): "a UNION of \(parts.count) parts"
        case .repeated: "an INTERSECT ALL or EXCEPT ALL"
        case .analytic(_, .expand): "a function that returns rows"
        case .analytic(_, .session): "a session window"
        case .analytic(_, .process): "a processor"
        case .analytic(_, .over), .rowNumber: "a window function"
        case .analytic(_, .temporal): "a condition on now()"
        case .analytic(_, .recursion): "a recursion"
        case .cross, .filter, .project, .shared: "a step without state"
        }
    }

    /// The properties of an operator on which all its versions must agree.
    private struct Logic: Equatable {
        var columns: [Expression] = []
        var order: [SortKey] = []
        var analytic: Analytic?
    }

    private func logic() throws(Failure) -> Logic {
        var origins: [Expression] = []
        for input in inputs { origins += try input.origins() }
        var logic = Logic()
        func number(_ column: Int) -> Int { logic.columns.place(of: origins[column]) }
        switch self {
        case .aggregate(_, let groupBy, _): logic.columns = groupBy.map { origins[$0] }
        case .join(let left, _, _), .asOf(let left, _, _):
            let keys: [[Int]] = joinKeys ?? [[], []]
            logic.columns = (keys[0] + keys[1].map { $0 + left.types.count }).map { origins[$0] }
        case .topN(_, let partitionBy, let orderBy, _, _):
            logic.columns = partitionBy.map { origins[$0] }
            let order: [SortKey] = orderBy.map { $0.mappingColumn(number) }
            logic.order = order
        case .analytic(_, let analytic):
            let own: Analytic = analytic.mappingColumns(number)
            logic.analytic = own
        default: break
        }
        return logic
    }
}

internal import Dataflow

/// Rewrites a query's ``Plan``, the tree of filters, joins and aggregates that the binder has made of the SQL, into an
/// equivalent plan that is cheaper to run. ``Lowering`` then turns the result into operators. The optimiser applies a
/// fixed sequence of rules, each of which is a type of its own. Some rules apply only to materialized views (the mode
/// `maintained`). This file also has the helpers with which the rules walk and rebuild a plan.
enum Optimiser {
    static func optimise(_ plan: Plan, for mode: QueryBinder.Mode) throws(Failure) -> Plan {
        let types: [DataType] = try PlanCheck.types(of: plan, after: "binding")
        var plan: Plan = plan
        func run(_ name: String, _ rule: (Plan) throws(Failure) -> Plan) throws(Failure) {
            plan = try rule(plan)
            guard try PlanCheck.types(of: plan, after: name) == types else {
                throw PlanCheck.defect("other results", after: name)
            }
        }
        try run("SharedPlans", SharedPlans.apply)
        if WrittenPlan.isWanted {
            try run("WrittenPlan") { plan throws(Failure) in try WrittenPlan.apply(plan, mode) }
            return plan
        }
        try run("FilterPushdown", FilterPushdown.apply)
        try run("NearestRow", NearestRow.apply)
        try run("JoinBounds", JoinBounds.apply)
        try run("ProductRule") { ProductRule.apply($0, mode) }
        if mode == .maintained { try run("TemporalFilters", TemporalFilters.apply) }
        try run("GroupKeyReduction", GroupKeyReduction.apply)
        try run("ColumnPruning", ColumnPruning.apply)
        try run("ProjectMerge", ProjectMerge.apply)
        try run("LateValues") { ProjectMerge.apply(LateValues(mode: mode).apply($0)) }
        if mode == .maintained {
            try run("MovingBoundary") { ProjectMerge.apply(MovingBoundary.apply($0)) }
        }
        try run("SessionGroups") { SessionGroups.apply(UnboundedRowNumber.apply($0)) }
        return plan
    }
}

/// Rule: a row number without a limit is an ordinary window function.
enum UnboundedRowNumber {
    static func apply(_ plan: Plan) -> Plan {
        let inputs = plan.inputs.map(apply)
        guard case .rowNumber(_, let partitionBy, let orderBy, _) = plan else { return plan.with(inputs: inputs) }
        let call = OverCall(function: .rowNumber, arguments: [], frame: .standard, type: .bigint)
        return .analytic(
            inputs[0], .over(OperatorKind.Over(partitionBy: partitionBy, orderBy: orderBy, tieBy: [], calls: [call])))
    }
}

extension Plan {
    var inputs: [Plan] {
        switch self {
        case .leaf, .values: []
        case .filter(let input, _), .project(let input, _), .aggregate(let input, _, _), .rowNumber(let input, _, _, _),
            .topN(let input, _, _, _, _), .repeated(let input), .shared(let input, _):
            [input]
        case .cross(let left, let right, _), .join(let left, let right, _), .asOf(let left, let right, _):
            [left, right]
        case .unionAll(let inputs): inputs
        case .analytic(let input, _): [input]
        }
    }

    /// The expressions of the operation itself.
    var expressions: [Expression] {
        switch self {
        case .filter(_, let condition): [condition]
        case .project(_, let expressions): expressions
        case .join(_, _, let join): [join.condition].compactMap { $0 }
        case .analytic(_, .expand(let expand)): expand.functions.flatMap(\.arguments)
        default: []
        }
    }

    /// The same operation with other ``expressions``.
    func mappingExpressions(_ change: (Expression) -> Expression) -> Plan {
        switch self {
        case .filter(let input, let condition): return .filter(input, change(condition))
        case .project(let input, let expressions): return .project(input, expressions.map(change))
        case .join(let left, let right, var join):
            join.condition = join.condition.map(change)
            return .join(left, right, join)
        case .analytic(let input, .expand(var expand)):
            for index in expand.functions.indices {
                expand.functions[index].arguments = expand.functions[index].arguments.map(change)
            }
            return .analytic(input, .expand(expand))
        default: return self
        }
    }

    /// The same operation over other inputs.
    func with(inputs: [Plan]) -> Plan {
        switch self {
        case .leaf, .values: self
        case .filter(_, let condition): .filter(inputs[0], condition)
        case .project(_, let expressions): .project(inputs[0], expressions)
        case .cross(_, _, let location): .cross(inputs[0], inputs[1], location: location)
        case .join(_, _, let join): .join(inputs[0], inputs[1], join)
        case .asOf(_, _, let join): .asOf(inputs[0], inputs[1], join)
        case .repeated: .repeated(inputs[0])
        case .shared(_, let isFence): .shared(inputs[0], isFence: isFence)
        case .aggregate(_, let groupBy, let calls): .aggregate(inputs[0], groupBy: groupBy, calls: calls)
        case .rowNumber(_, let partitionBy, let orderBy, let location):
            .rowNumber(inputs[0], partitionBy: partitionBy, orderBy: orderBy, location: location)
        case .topN(_, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            .topN(inputs[0], partitionBy: partitionBy, orderBy: orderBy, limit: limit, emitsRowNumber: emitsRowNumber)
        case .unionAll: .unionAll(inputs)
        case .analytic(_, let analytic): .analytic(inputs[0], analytic)
        }
    }
}

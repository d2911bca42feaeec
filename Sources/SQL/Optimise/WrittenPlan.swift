internal import Dataflow

/// Compiles a plan without the optimiser's rewrites: each condition is checked where and as it is written, and a join
/// compares all pairs.
///
/// Such a plan is slow, but it is the reference with which the results of an optimised plan can be compared.
enum WrittenPlan {
    @TaskLocal static var isWanted: Bool = false

    /// Applies only the rules without which a plan cannot be lowered.
    static func apply(_ plan: Plan, _ mode: QueryBinder.Mode) throws(Failure) -> Plan {
        var written: Plan = withNestedLoops(plan)
        if mode == .maintained { written = try TemporalFilters.apply(written) }
        return SessionGroups.apply(UnboundedRowNumber.apply(ProjectMerge.apply(ColumnPruning.apply(written))))
    }

    private static func withNestedLoops(_ given: Plan) -> Plan {
        let plan: Plan = given.with(inputs: given.inputs.map(withNestedLoops))
        switch plan {
        case .cross(let left, let right, let location):
            return .join(left, right, Plan.Join(kind: .inner, location: location))
        case .join:
            // Neither lowering nor the operator finds keys and bounds inside `condition IS TRUE`.
            return plan.mappingExpressions {
                .coalesce([$0, .literal(.boolean(false), type: .boolean)], type: .boolean)
            }
        default: return plan
        }
    }
}

extension SQLCompiler {
    /// Binds a query or a view without the planner's rewrites, so that their results can be compared with it.
    package static func bindAsWritten(_ statement: ParsedStatement, catalog: Catalog) throws(SQLError) -> BoundStatement
    {
        let binder = StatementBinder(catalog: catalog, connectors: [], text: statement.text)
        do throws(Failure) {
            return try DeepStack.run { () throws(Failure) in
                try WrittenPlan.$isWanted.withValue(true) {
                    Result { () throws(Failure) in
                        try statement.binding { () throws(Failure) in try binder.bind(statement.syntax) }
                    }
                }.get()
            }
        } catch {
            throw statement.map.error(error)
        }
    }
}

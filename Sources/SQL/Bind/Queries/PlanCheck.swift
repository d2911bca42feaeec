internal import Dataflow

/// Checks a query's logical plan before it runs, so that the user gets an error instead of a crash or wrong rows.
///
/// The binder leaves a placeholder (``Slot``) for each sub-query, aggregate and the like, and later replaces it with a
/// column. `check` finds placeholders that are left, and reports the SQL construct as unsupported in that position.
/// `types(of:after:)` catches defects of the binder and the optimizer, such as a reference to a column that does not
/// exist.
enum PlanCheck {
    /// `binder` is the one of the plan's SELECT. nil for a whole query, which must have no outer columns left.
    static func check(_ plan: Plan, _ binder: ExpressionBinder?) throws(Failure) {
        // A shared part of the plan was already checked when it was bound.
        if case .shared = plan { return }
        for input in plan.inputs { try check(input, binder) }
        let expressions = plan.expressions
        if let use = expressions.slots(.subquery).min() {
            throw .unsupported("a sub-query in this place", at: binder?.subqueries.dropFirst(use).first?.location)
        }
        if binder == nil, !expressions.slots(.outer).isEmpty {
            throw .unsupported("an outer column in this place of a sub-query", at: nil)
        }
        if !expressions.slots(.set).isEmpty {
            throw .unsupported("a function that returns a set in this place", at: nil)
        }
        if let use = expressions.slots(.window).min() {
            throw .unsupported("a window function in this place", at: binder?.windows.dropFirst(use).first?.location)
        }
        if !expressions.slots(.aggregate).isEmpty { throw .unsupported("an aggregate in this place", at: nil) }
    }
}

/// Checks that the binder and each rule leave a plan that operators can run.
extension PlanCheck {
    static let hint: String =
        "This is a defect of Dataprism. Please report the statement, and write it in another way meanwhile."

    static func defect(_ what: String, after rule: String) -> Failure {
        Failure(.internalError, "the plan has \(what) after \(rule)", hint: hint)
    }

    /// Each column that is read must exist and have its type. So must keys.
    static func types(of plan: Plan, after rule: String) throws(Failure) -> [DataType] {
        let inputs: [[DataType]] = try plan.inputs.map { input throws(Failure) in try types(of: input, after: rule) }
        let all: [DataType] = inputs.count == 1 ? inputs[0] : Array(inputs.joined())
        var fits: Bool = true
        for expression in plan.expressions {
            expression.forEachInput {
                if case .column(let index, let type) = $0, !all.indices.contains(index) || all[index] != type {
                    fits = false
                }
            }
        }
        guard fits else { throw defect("a column that its input lacks", after: rule) }
        func match(_ left: [Int], _ right: [Int]) -> Bool {
            left.elementsEqual(right) {
                inputs[0].indices.contains($0) && inputs[1].indices.contains($1) && inputs[0][$0] == inputs[1][$1]
            }
        }
        var read: [Int] = []
        switch plan {
        case .filter(_, let condition): fits = condition.type == .boolean
        case .join(_, _, let join): fits = match(join.leftKeys, join.rightKeys)
        case .asOf(_, _, let join): fits = match(join.leftKeys, join.rightKeys)
        case .unionAll: fits = inputs.allSatisfy { $0 == inputs[0] }
        case .repeated: fits = all.last == .bigint
        case .aggregate(_, let groupBy, let calls): read = groupBy + calls.flatMap(\.columnsRead)
        case .rowNumber(_, let keys, let order, _), .topN(_, let keys, let order, _, _):
            read = keys + order.map(\.column)
        case .analytic(_, let analytic):
            _ = analytic.mappingColumns { column in
                read.append(column)
                return column
            }
        case .leaf, .values, .project, .cross, .shared: break
        }
        guard fits, read.allSatisfy(all.indices.contains) else { throw defect("a key that does not fit", after: rule) }
        return plan.with(inputs: inputs.map { .values([], types: $0) }).types
    }
}

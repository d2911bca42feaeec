internal import Dataflow

/// A sub-query that is used as a value, as in `SELECT (SELECT name FROM …)`, must give at most one row, and more rows
/// are an error. This type builds the plan steps that enforce this: an aggregate that yields the sub-query's value and
/// its row count, and a check that fails the outer row if the count is above one.
enum SingleRow {
    /// PostgreSQL's message for a scalar sub-query.
    static let subquery = "more than one row returned by a subquery used as an expression"

    static let functionKey = "single_row(bigint,text)"

    /// True for at most one row, and NULL if no number is known. For more rows, it fails.
    static func check(_ rows: Expression, message: String) -> Expression {
        .call(functionKey, [rows, .literal(.text(message), type: .text)], type: .boolean)
    }

    /// A plan by groups, before it is known which of them are needed. The group columns come first.
    struct Groups {
        var plan: Plan
        /// The values of the group's only row, over the plan.
        var values: [Expression]
        var rows: Expression
    }

    static func groups(_ input: Plan, by groupBy: [Int], values: [Int]) -> Groups {
        let types = input.types
        // Types without a smallest value are carried as text.
        var columns = groupBy.map { Expression.column($0, type: types[$0]) }
        for value in values { columns.append(minimal(.column(value, type: types[value]))) }
        var calls = values.indices.map {
            AggregateCall(function: .min, argument: groupBy.count + $0, type: columns[groupBy.count + $0].type)
        }
        calls.append(AggregateCall(function: .count, argument: nil, type: .bigint))
        let aggregate = Plan.aggregate(
            .project(input, columns), groupBy: Array(groupBy.indices), calls: calls)
        return Groups(
            plan: aggregate,
            values: values.indices.map { index in
                original(.column(groupBy.count + index, type: calls[index].type), type: types[values[index]])
            }, rows: .column(groupBy.count + values.count, type: .bigint))
    }

    private static func hasLeast(_ type: DataType) -> Bool { type != .boolean }

    private static func minimal(_ value: Expression) -> Expression {
        guard !hasLeast(value.type), let cast = FunctionRegistry.cast(from: value.type, to: .text) else { return value }
        return .call(cast.functionKey, [value], type: .text)
    }

    private static func original(_ value: Expression, type: DataType) -> Expression {
        guard value.type != type, let cast = FunctionRegistry.cast(from: value.type, to: type) else { return value }
        return .call(cast.functionKey, [value], type: type)
    }
}

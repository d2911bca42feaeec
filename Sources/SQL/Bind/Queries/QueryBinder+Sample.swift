internal import Dataflow

// Binds TABLESAMPLE as a filter that keeps each row by chance, or by a hash of the row if REPEATABLE gives a seed.
// Dataprism stores no pages, so both methods, SYSTEM and BERNOULLI, draw single rows.

extension QueryBinder {
    func sample(_ table: Source, _ percent: ExpressionSyntax, _ seed: ExpressionSyntax?) throws(Failure) -> Source {
        guard mode == .adHoc || allowsSystem else {
            throw .unsupported(
                "TABLESAMPLE", at: percent.location,
                hint: "A view must give the same rows each time it is computed, so nothing in it may be random.")
        }
        let binder: ExpressionBinder = ExpressionBinder(scope: Scope(), clause: "TABLESAMPLE", queries: self)
        let number: ColumnSchema = ColumnSchema(name: "TABLESAMPLE", type: .double)
        let share: Expression = try binder.assigned(percent, to: number)
        if case .double(let value)? = share.literalValue, !(0...100).contains(value) {
            throw Failure(.invalidParameterValue, "sample percentage must be between 0 and 100", at: percent.location)
        }
        guard let seed else {
            let random: Expression = try binder.call(CallSyntax(name: "random", arguments: []), percent.location)
                .expression
            return (.filtered(table.plan, [try .formula("a * 100 < b", random, share)]), table.scope)
        }
        // A hash of the row stands for its random number.
        let rows: ExpressionBinder = ExpressionBinder(scope: table.scope, clause: "TABLESAMPLE")
        let fields: [ExpressionSyntax] = table.scope.columns.indices.suffix(50).map { ExpressionSyntax(.input($0)) }
        let row: Expression = try rows.call(CallSyntax(name: "concat", arguments: fields), percent.location).expression
        let test: Expression = try .formula(
            "'0' || md5(concat(a, b)) < lpad(to_hex((c * 42949672.96)::bigint), 9, '0')", row,
            try binder.assigned(seed, to: number), share)
        return (.filtered(table.plan, [test]), table.scope)
    }
}

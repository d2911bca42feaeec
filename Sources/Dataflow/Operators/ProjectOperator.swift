/// The operator for a `SELECT` list. It computes one output column for each expression, for inserted and retracted rows
/// alike. If an expression fails on a row, the row goes to the operator's errors instead. An *update*, which is a
/// retraction followed by an insertion, is dropped if it changes none of the output columns.
final class ProjectOperator: Operator {
    private let expressions: [CompiledExpression]
    /// For each expression, whether it is more than a column or a constant.
    private let computes: [Bool]
    /// The input columns that are passed on unchanged.
    private let chosen: [Int]
    private let plugins: [String]
    private let onlyChooses: Bool
    /// Whether the old and the new row of an update may become equal here, because some input columns are left out.
    private var mayEmptyUpdates: Bool = false
    private var clock: (() -> Int64)?
    /// The nanoseconds that each expression has taken. nil unless they are measured.
    private(set) var times: [Int64]?

    init(_ expressions: [Expression]) throws(GraphError) {
        var compiled: [CompiledExpression] = []
        for expression in expressions { compiled.append(try CompiledExpression(expression)) }
        self.expressions = compiled
        plugins = expressions.plugins
        computes = expressions.map { !$0.children.isEmpty }
        chosen = compiled.compactMap(\.columnIndex)
        onlyChooses = chosen.count == compiled.count
    }

    /// Tells the operator whether its input has updates, and how many columns the input has.
    func takesUpdates(_ hasUpdates: Bool, width: Int) { mayEmptyUpdates = hasUpdates && Set(chosen).count < width }

    /// Starts to time each expression, if several of them compute something.
    func time(by clock: (() -> Int64)?) {
        guard clock != nil, times == nil, computes.count(where: { $0 }) > 1 else { return }
        (self.clock, times) = (clock, computes.map { _ in 0 })
    }

    private func evaluate(_ delta: Delta, _ failures: inout [RowError]) -> [Column] {
        if onlyChooses { return Column.list(chosen.count, rows: delta.count) { delta.columns[chosen[$0]] } }
        var before: Int64 = clock?() ?? 0
        return Column.list(expressions.count, rows: delta.count) { place in
            let column: Column = expressions[place].evaluate(delta.columns, count: delta.count, errors: &failures)
            if computes[place], let now: Int64 = clock?() {
                times?[place] += now - before
                before = now
            }
            return column
        }
    }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        var failures: [RowError] = []
        let result = Delta(columns: evaluate(delta, &failures), weights: delta.weights, count: delta.count)
        if refusesRetractions(in: delta, calling: plugins) { return }
        if failures.isEmpty {
            // Partial rows may differ in a column that a later error shows.
            guard mayEmptyUpdates, !holdsErrors || isReadWhole else { return emit(result) }
            if let changes = result.withoutEmptyUpdates() { emit(changes) }
            return
        }
        var first: [Int: RowError] = [:]
        for failure in failures where first[failure.row] == nil { first[failure.row] = failure }
        report(first.values.sorted { $0.row < $1.row }, of: delta)
        let kept = (0..<delta.count).filter { first[$0] == nil }.map { Int32($0) }
        if !kept.isEmpty { kept.withUnsafeBufferPointer { emit(result.gather($0)) } }
    }
}

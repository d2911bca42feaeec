/// The operator for `WHERE`. It passes on the inserted or retracted rows for which a condition is true, and keeps no
/// state. If the condition fails on a row, the row goes to the operator's errors instead.
final class FilterOperator: Operator {
    private let condition: CompiledExpression
    private let plugins: [String]
    private var partial: PartialRows = PartialRows()

    init(_ expression: Expression) throws(GraphError) {
        condition = try CompiledExpression(expression)
        plugins = [expression].plugins
    }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        var failures: [RowError] = []
        let isTrue = condition.evaluate(delta.columns, count: delta.count, errors: &failures)
        if refusesRetractions(in: delta, calling: plugins) { return }
        report(failures, of: delta)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count) { kept in
            var count = 0
            isTrue.withValues(as: UInt8.self) { values in
                if let validity = isTrue.validity {
                    for row in 0..<delta.count {
                        kept[count] = Int32(row)
                        count &+= values[row] != 0 && validity.isValid(row) ? 1 : 0
                    }
                } else {
                    for row in 0..<delta.count {
                        kept[count] = Int32(row)
                        count &+= Int(values[row])
                    }
                }
            }
            if count == delta.count {
                emit(delta)
            } else if count > 0 {
                emit(partial.gather(UnsafeBufferPointer(rebasing: kept[0..<count]), of: delta, presentNeeds))
            }
        }
    }
}

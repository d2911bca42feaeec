/// Repeats each row as often as one of its columns says, and drops that column. So a plan can compute how many copies
/// of a row a result must have, and then produce them. No row is really copied: each row has a *weight*, its number of
/// copies, which is multiplied by the count. The operator keeps no state.
final class RepeatOperator: Operator {
    private let count: Int

    init(count: Int) { self.count = count }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        let counts = delta.columns[count]
        var columns = delta.columns
        columns.remove(at: count)
        let weights = counts.withValues(as: Int64.self) { counts in
            Column(type: .bigint, count: delta.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<delta.count { out[row] = counts[row] * delta.weight(at: row) }
            }
        }
        emit(Delta(columns: columns, weights: weights, count: delta.count))
    }
}

/// The state of min or max over numerics that are never retracted. Most numerics are *narrow*: they fit into a
/// fixed-size ``Decimal``. *Wide* numerics do not fit, so a second state keeps them, each as an array of one element
/// whose bytes hold the whole number. The result is the better value of the two states.
final class NumericExtremeState: AggregateState {
    private let narrow: AggregateState
    private var wide: AggregateState?
    private let isMax: Bool
    private var end = 0

    init(_ narrow: AggregateState, isMax: Bool) {
        self.narrow = narrow
        self.isMax = isMax
    }

    override func grow(to end: Int) {
        self.end = max(end, self.end)
        narrow.grow(to: end)
        wide?.grow(to: end)
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let argument, argument.wides != nil else { return narrow.update(slots, argument, weights) }
        let state = stateOfWides()
        let rows = (0..<Int32(slots.count))
        let isWide = argument.withValues(as: Decimal.self) { values in values.map(\.isWide) }
        for (target, wanted) in [(narrow, false), (state, true)] {
            let picked = rows.filter { isWide[Int($0)] == wanted }
            if picked.isEmpty { continue }
            let values = picked.withUnsafeBufferPointer { argument.gather($0) }
            picked.map { slots[Int($0)] }.withUnsafeBufferPointer { slots in
                let column = wanted ? values.boxed() : values
                guard let weights else { return target.update(slots, column, nil) }
                picked.map { weights[Int($0)] }.withUnsafeBufferPointer { target.update(slots, column, $0) }
            }
        }
    }

    private func stateOfWides() -> AggregateState {
        if let wide { return wide }
        let state = ExtremeState.make(isMax: isMax, .array(of: .numeric), isAppendOnly: true)
        state.grow(to: end)
        wide = state
        return state
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        let first = narrow.results(slots, &failures)
        guard let wide else { return first }
        let second = wide.results(slots, &failures).unboxed()
        let choice = (0..<slots.count).map { row -> Int32 in
            if first.isNull(row) || second.isNull(row) { return first.isNull(row) ? 1 : 0 }
            let order = RowOrder.compareValues(first, row, second, row)
            // If both are equal, the narrow number has fewer digits.
            return order == 0 || (order > 0) == isMax ? 0 : 1
        }
        return choice.withUnsafeBufferPointer { Column.choosing([first, second], $0) }
    }

    override func clear(_ slot: Int32) {
        narrow.clear(slot)
        wide?.clear(slot)
    }

    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        narrow.pass(slot, &bytes)
        var hasWides = wide != nil
        bytes.pass(&hasWides)
        if hasWides { stateOfWides().pass(slot, &bytes) }
    }

    override var byteCount: Int { narrow.byteCount + (wide?.byteCount ?? 0) }
}

/// Wraps a filter or a projection that calls a volatile function, such as `random()`, so that each row draws its own
/// value exactly once. Without this wrapper, three equal rows could travel as one row with the count (*weight*) 3, and
/// share one value. And a row that is inserted and then retracted would get two different values, which no longer
/// cancel. So the wrapper first cancels such pairs, and then passes equal rows to the inner operator one by one.
final class DrawingOperator: Operator {
    private let inner: Operator
    private let types: [DataType]
    /// Whether rows wait for the end of the *epoch*, the pipeline's present step, because the input may retract rows,
    /// as an outer join does.
    private let waits: Bool
    private var held: [Delta] = []
    private var heldBytes: Int = 0

    init(_ inner: Operator, types: [DataType], waits: Bool) {
        (self.inner, self.types, self.waits) = (inner, types, waits)
    }

    override var stateBytes: Int { heldBytes }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        guard waits else { return draw(delta, emit) }
        held.append(delta)
        heldBytes += delta.byteCount
    }

    override func flush(_ emit: (Delta) -> Void) {
        let all: [Delta] = exchange(&held, with: [])
        let isNet: Bool = all.allSatisfy { $0.weights == nil }
        for delta in isNet ? all : Consolidation.consolidate(all, types: types) where stop?.isSet != true {
            draw(delta, emit)
        }
        heldBytes = 0
    }

    private func draw(_ delta: Delta, _ emit: (Delta) -> Void) {
        (inner.errors, inner.stop) = (errors, stop)
        guard delta.weights != nil else { return inner.process(delta, port: 0, emit: emit) }
        var rows: [Int32] = []
        func pass() {
            let columns: [Column] = rows.withUnsafeBufferPointer { rows in delta.columns.map { $0.gather(rows) } }
            inner.process(Delta(columns: columns, count: rows.count), port: 0, emit: emit)
            rows.removeAll(keepingCapacity: true)
        }
        for row in 0..<delta.count {
            for _ in 0..<max(delta.weight(at: row), 0) {
                rows.append(Int32(row))
                guard rows.count == Delta.rowsMax else { continue }
                pass()
                if stop?.endsWork() == true { return }
            }
        }
        if !rows.isEmpty { pass() }
    }
}

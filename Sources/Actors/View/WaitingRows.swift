package import Dataflow

/// A row that waits for the answer of a recorded function is kept among the row errors, but it is no dead letter.
extension Delta {
    /// Of row errors: those of rows that wait, or else the others.
    package func rowErrors(waiting: Bool) -> Delta {
        let code: [UInt8] = Array(RecordedFunction.waiting.text.utf8)
        return kept { row in columns[0].withRaw(row) { $0.elementsEqual(code) } == waiting }
    }

    var waitingRows: Int {
        let own: Delta = rowErrors(waiting: true)
        return (0..<own.count).reduce(0) { $0 + Int(own.weight(at: $1)) }
    }
}

/// For a sink of a view's dead letters.
final class WithoutWaitingRows: Outlet {
    private let outlet: any Outlet

    init(_ outlet: any Outlet) { self.outlet = outlet }

    func consume(_ delta: Delta) {
        let dead: Delta = delta.rowErrors(waiting: false)
        if dead.count > 0 { outlet.consume(dead) }
    }
}

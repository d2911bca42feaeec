package import Dataflow

// Tells rows that wait for a recorded function (a call of a model or a service) from rows that have failed. Both are
// kept among a view's row errors, but only failed rows may be counted and shown as dead letters.

extension Delta {
    /// Filters row errors: returns those that wait for an answer if `waiting` is set, and otherwise the others.
    package func rowErrors(waiting: Bool) -> Delta {
        let code: [UInt8] = Array(RecordedFunction.waiting.text.utf8)
        return kept { row in columns[0].withRaw(row) { $0.elementsEqual(code) } == waiting }
    }

    fileprivate var totalWeight: Int { (0..<count).reduce(0) { $0 + Int(weight(at: $1)) } }
}

/// Counts a relation's row errors by kind: rows that wait for a recorded function, and dead letters.
package struct RowErrorCounts: Sendable {
    private(set) var waiting: Int = 0
    private(set) var dead: Int = 0
    /// The dead letters that have one of the ``FailureHold/resultMessages``.
    private var ofResults: Int = 0

    private static let resultMessages: [[UInt8]] = FailureHold.resultMessages.map { Array($0.utf8) }

    package init(_ errors: [Delta] = []) { for delta in errors { add(delta) } }

    mutating func add(_ errors: Delta) {
        let own: Int = errors.rowErrors(waiting: true).totalWeight
        waiting += own
        dead += errors.totalWeight - own
        ofResults +=
            errors.kept { row in
                errors.columns[1].withRaw(row) { message in Self.resultMessages.contains { $0.elementsEqual(message) } }
            }.totalWeight
    }

    /// The kinds of failure among these dead letters that can stop a whole view or sink from advancing
    /// (``FailureHold``).
    package var holds: Set<FailureHold> { FailureHold.setOff(by: dead, ofResults: ofResults) }
}

/// Filters the output for a sink of a view's dead letters, so that it gets no rows that only wait for an answer.
final class WithoutWaitingRows: RowOutput {
    private let rowOutput: any RowOutput

    init(_ rowOutput: any RowOutput) { self.rowOutput = rowOutput }

    func consume(_ delta: Delta) {
        let dead: Delta = delta.rowErrors(waiting: false)
        if dead.count > 0 { rowOutput.consume(dead) }
    }
}

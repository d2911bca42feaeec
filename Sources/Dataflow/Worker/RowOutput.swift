/// Receives the rows of a view or sink as they leave the engine, in their order and batches. Rows that cancel each
/// other are still included.
package protocol RowOutput: AnyObject {
    /// Called on the worker's thread.
    func consume(_ delta: Delta)
}

/// Hands the same rows to several outputs.
final class FanOutOutput: RowOutput {
    private let rowOutputs: [any RowOutput]

    init(_ rowOutputs: [any RowOutput]) {
        self.rowOutputs = rowOutputs
    }

    func consume(_ delta: Delta) {
        for rowOutput in rowOutputs { rowOutput.consume(delta) }
    }
}

/// Makes a worker's outputs when nodes are installed.
package protocol OutputProvider {
    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput
    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput
    /// Receives the evaluation errors of a view's or sink's rows, as rows of ``TableSchema/rowErrorColumns``.
    func errorOutput(owner: RelationID) -> any RowOutput
}

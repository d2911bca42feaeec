/// The way in which computed rows leave a ``Worker``. The worker's caller supplies one such object for each view and
/// sink, for example to store a view's rows. The object receives the changes in the order and batches in which they
/// were computed. An insertion and a retraction that cancel each other are both included.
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

/// Supplies the ``RowOutput``s for the views and sinks that are being installed on a worker.
package protocol OutputProvider {
    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput
    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput
    /// Receives the evaluation errors of a view's or sink's rows, as rows of ``TableSchema/rowErrorColumns``.
    func errorOutput(owner: RelationID) -> any RowOutput
}

/// Receives the rows of a view or sink as they leave the engine, in their order and batches. Rows that cancel each
/// other are still included.
package protocol Outlet: AnyObject {
    /// Called on the worker's thread.
    func consume(_ delta: Delta)
}

/// Hands the same rows to several outlets.
final class ManyOutlet: Outlet {
    private let outlets: [any Outlet]

    init(_ outlets: [any Outlet]) {
        self.outlets = outlets
    }

    func consume(_ delta: Delta) {
        for outlet in outlets { outlet.consume(delta) }
    }
}

/// Makes a worker's outlets when nodes are installed.
package protocol OutletProvider {
    func outlet(view: OperatorKind.View, types: [DataType]) -> any Outlet
    func outlet(sink: OperatorKind.Sink, types: [DataType]) -> any Outlet
    /// Receives the evaluation errors of a view's or sink's rows, as rows of ``TableSchema/rowErrorColumns``.
    func errorOutlet(owner: RelationID) -> any Outlet
}

package import Dataflow

// Tries out the operators of a new view or sink on a throwaway worker. `CatalogChanges` does this before it stores a
// change of the catalog, because every later start would fail on a stored graph that cannot be installed. If a real
// installation fails anyway, the same trial finds the operators that are at fault.

extension ControlState {
    /// Installs new operators on a throwaway worker, and returns why that fails, or nil if it works.
    package func installError(of new: [GraphNode]) -> GraphError? {
        let read = Set(new.flatMap(\.inputs)).subtracting(new.map(\.id))
        // Plain sources stand in for the existing inputs, because only their types matter.
        let inputs = catalog.nodes(among: read).map {
            GraphNode(id: $0.id, kind: .source(table: $0.owner), inputs: [], types: $0.types, owner: $0.owner)
        }
        do throws(GraphError) {
            try Worker(index: 0, workerCount: 1).install(inputs + new, rowOutputs: TrialOutputs())
            return nil
        } catch {
            return error
        }
    }
}

/// Provides the outputs of a trial installation, which never produces rows.
private final class TrialOutputs: OutputProvider {
    private final class DiscardOutput: RowOutput {
        func consume(_ delta: Delta) {}
    }

    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput { DiscardOutput() }
    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { DiscardOutput() }
    func errorOutput(owner: RelationID) -> any RowOutput { DiscardOutput() }
}

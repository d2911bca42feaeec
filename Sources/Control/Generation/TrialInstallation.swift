package import Dataflow

extension ControlState {
    /// Why workers cannot install these operators behind those that they read. nil if they can.
    package func installError(of new: [GraphNode]) -> GraphError? {
        let read = Set(new.flatMap(\.inputs)).subtracting(new.map(\.id))
        // Of what is there only the types matter.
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

/// Takes the rows of a trial installation. There are none.
private final class TrialOutputs: OutputProvider {
    private final class DiscardOutput: RowOutput {
        func consume(_ delta: Delta) {}
    }

    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput { DiscardOutput() }
    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { DiscardOutput() }
    func errorOutput(owner: RelationID) -> any RowOutput { DiscardOutput() }
}

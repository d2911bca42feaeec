// Delivers *dead letters* to the sinks that export them. A dead letter is a record that a table has refused, or a row
// on which a view has failed. Dead letters do not flow through the graph, so the worker hands them to the sink's output
// directly.

/// The operator of a sink of dead letters. It only holds the sink's output, and ignores the rows of its inputs.
final class DeadLetterSink: Operator {
    let rowOutput: any RowOutput
    let kind: OperatorKind.Sink.DeadLetters

    init(_ rowOutput: any RowOutput, _ kind: OperatorKind.Sink.DeadLetters) {
        self.rowOutput = rowOutput
        self.kind = kind
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {}
}

extension Worker.Node {
    /// Returns the node's output, if the node is a sink that takes these dead letters.
    func rowOutput(for kind: OperatorKind.Sink.DeadLetters) -> (any RowOutput)? {
        guard let sink = operation as? DeadLetterSink, sink.kind == kind else { return nil }
        return sink.rowOutput
    }
}

extension Worker {
    /// Takes the records that a source has refused, as rows of ``TableSchema/deadLetterColumns``.
    package func push(deadLetters: Delta, source: OperatorID) {
        for node in nodes[source]?.consumers.map(\.node) ?? [] where !node.stop.isSet {
            node.rowOutput(for: .ofTable)?.consume(deadLetters)
        }
    }

    /// The output of a relation, if it is a sink that takes row errors.
    func sinkOfErrors(_ id: RelationID) -> (any RowOutput)? {
        owned[id]?.lazy.compactMap { $0.rowOutput(for: .ofView) }.first
    }
}

/// A sink that takes dead letters. They go straight to its outlet, and the rows of its inputs go nowhere.
final class DeadLetterSink: Operator {
    let outlet: any Outlet
    let kind: OperatorKind.Sink.DeadLetters

    init(_ outlet: any Outlet, _ kind: OperatorKind.Sink.DeadLetters) { (self.outlet, self.kind) = (outlet, kind) }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {}
}

extension Worker.Node {
    /// Its outlet, if it is a sink that takes these dead letters.
    func outlet(for kind: OperatorKind.Sink.DeadLetters) -> (any Outlet)? {
        guard let sink = operation as? DeadLetterSink, sink.kind == kind else { return nil }
        return sink.outlet
    }
}

extension Worker {
    /// Takes the records that a source has refused, as rows of ``TableSchema/deadLetterColumns``.
    package func push(deadLetters: Delta, source: OperatorID) {
        for node in nodes[source]?.consumers.map(\.node) ?? [] where !node.stop.isSet {
            node.outlet(for: .ofTable)?.consume(deadLetters)
        }
    }

    /// The outlet of a relation, if it is a sink that takes row errors.
    func sinkOfErrors(_ id: RelationID) -> (any Outlet)? {
        owned[id]?.lazy.compactMap { $0.outlet(for: .ofView) }.first
    }
}

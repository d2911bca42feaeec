// Three trivial operators at the edges of the graph with which a *worker* thread computes views: one forwards rows, one
// emits the rows of a `VALUES` list, and one delivers rows to a view or a sink.

/// Passes rows on unchanged. It serves for sources, scans and unions.
final class PassOperator: Operator {
    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) { emit(delta) }
}

/// Emits constant rows once, on the first worker.
final class ValuesOperator: Operator {
    private var rows: Delta?

    init(_ rows: [[Datum]], types: [DataType], isOwner: Bool) {
        guard isOwner, !rows.isEmpty else { return }
        let columns = types.indices.map { index -> Column in
            let builder = ColumnBuilder(type: types[index], capacity: rows.count)
            for row in rows { builder.append(row[index]) }
            return builder.finish()
        }
        self.rows = Delta(columns: columns, count: rows.count)
    }

    override func flush(_ emit: (Delta) -> Void) {
        guard let rows else { return }
        self.rows = nil
        rows.forEachBatch(emit)
    }
}

/// Hands rows to an output, and to the operators that read them.
final class OutputOperator: Operator {
    private let rowOutput: any RowOutput

    init(_ rowOutput: any RowOutput) { self.rowOutput = rowOutput }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        rowOutput.consume(delta)
        emit(delta)
    }
}

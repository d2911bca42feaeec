internal import Dataflow

/// The part of TRACE that goes from a view's rows back to the records that have produced them. At each operator, the
/// input rows are found by their values, so the operators need not record any lineage.
extension Tracer {
    func records(behind rows: [Delta], of step: TraceStep) throws -> TraceFindings.Records {
        guard !rows.isEmpty else { return [:] }
        try input.take(0)
        switch step.node.kind {
        case .source(let table), .records(let table): return [table: rows]
        case .view(let view): return [view.id: rows]
        case .values: return [:]
        default:
            var found: TraceFindings.Records = [:]
            for (input, own) in zip(step.inputs, try inputs(behind: rows, of: step)) {
                found.merge(try records(behind: own, of: input), uniquingKeysWith: +)
            }
            return found
        }
    }

    private func inputs(behind rows: [Delta], of step: TraceStep) throws -> [[Delta]] {
        let first: [Delta] = step.inputs[0].rows
        let width: Int = step.inputs[0].node.types.count
        func same(_ columns: [Int], among others: [Delta]) -> [Delta] {
            others.having(columns, in: RowValueSet(rows, columns, equality: .sql))
        }
        switch step.node.kind {
        case .project(let expressions):
            let values: [CompiledExpression] = try expressions.map { try $0.compiled() }
            let wanted: RowValueSet = RowValueSet(rows, expressions.indices)
            let found: [Delta] = first.map { batch in
                DecimalScratch.scoped {
                    var failures: [RowError] = []
                    let made: [Column] = values.map {
                        $0.evaluate(batch.columns, count: batch.count, errors: &failures)
                    }
                    var passes: [Bool] = wanted.contains(made, count: batch.count)
                    for failure in failures { passes[failure.row] = false }
                    return batch.kept(passes)
                }
            }
            return [found.filter { $0.count > 0 }]
        case .aggregate(let aggregate):
            return [first.having(aggregate.groupBy, in: RowValueSet(rows, aggregate.groupBy.indices, equality: .sql))]
        case .unionAll: return step.inputs.map { $0.rows.having(0..<width, in: RowValueSet(rows, 0..<width)) }
        // Any row of an input may have led to the rows of a recursion.
        case .recursion: return step.inputs.map(\.rows)
        case .over(let over): return [same(over.partitionBy, among: first)]
        case .process(let process): return [same(process.partitionBy, among: first)]
        case .session(let session):
            return [same(session.partitionBy + [width], among: step.made).map { $0.selecting(Array(0..<width)) }]
        case .repeated(let count):
            return [first.having((0..<width).filter { $0 != count }, in: RowValueSet(rows, 0..<width - 1))]
        case .upsert(let key, _):
            return [versions(rows, among: first, key: key, width: plan.catalog[step.node.owner]?.columns.count ?? 0)]
        case .versions(let spec): return [versions(rows, among: first, key: spec.key, width: spec.width)]
        case .join(let join): return try sides(behind: rows, of: step, join)
        case .asOf(let join): return try sides(behind: rows, of: step, join.onKeys)
        default: return [rows.map { $0.selecting(Array(0..<width)) }]
        }
    }

    /// For a table with a key, returns the records that have written these rows, found by partition and offset. A
    /// record that updates only some columns also needs the other records of its key.
    private func versions(_ rows: [Delta], among records: [Delta], key: [Int], width: Int) -> [Delta] {
        let own: [Delta] = records.having(width...width + 1, in: RowValueSet(rows, width...width + 1))
        let partial: RowValueSet = RowValueSet(own.having(weight: UpsertWeight.keepsAny), key, equality: .sql)
        return own + records.having(key, in: partial)
    }

    private func sides(behind rows: [Delta], of step: TraceStep, _ join: OperatorKind.Join) throws -> [[Delta]] {
        let types: [[DataType]] = step.inputs.map(\.node.types)
        let width: Int = types[0].count
        var pairs: [Delta] = rows
        switch join.kind {
        case .anti: return [rows]
        case .semi where join.condition == nil:
            let keys: RowValueSet = RowValueSet(rows, join.leftKeys, equality: .sql)
            return [rows, step.inputs[1].rows.having(join.rightKeys, in: keys)]
        case .semi:
            var inner: OperatorKind.Join = join
            inner.kind = .inner
            var node: GraphNode = step.node
            (node.kind, node.types) = (.join(inner), types[0] + types[1])
            let sides: [TraceHistory] = [rows.net, step.inputs[1].rows].map { TraceHistory(changes: [.min: $0]) }
            pairs = try run(node, over: Array(zip(types, sides))).0.all
        case .left:
            // These NULLs stand for no row.
            guard let place: Int = join.rightKeys.indices.first(where: { !join.nullSafe.contains($0) }) else { break }
            pairs = rows.map { batch in batch.kept { !batch.columns[width + join.rightKeys[place]].isNull($0) } }
        case .inner, .full: break
        }
        return [
            step.inputs[0].rows.having(0..<width, in: RowValueSet(rows, 0..<width)),
            step.inputs[1].rows.having(types[1].indices, in: RowValueSet(pairs, width..<width + types[1].count)),
        ]
    }
}

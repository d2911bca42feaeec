// Rows that have only what is read give the same views and the same errors as whole rows.
import Dataflow
import Reading
import Testing

@Suite struct PartialRowsTests {
    private let schema = TextTable(["d", "e", "f"].map { ColumnSchema(name: $0, type: .jsonb) }, .json).schema

    /// A part of a jsonb column.
    private func path(_ column: Int, _ rng: inout EngineRandom) -> Expression {
        var value = Expression.column(column, type: .jsonb)
        for _ in 0..<rng.below(3) {
            let key = Datum.text(rng.pick(RandomRecords.keys))
            let (name, argument): (String, Expression) = rng.pick([
                ("->(jsonb,text)", .literal(key, type: .text)), ("->(jsonb,text)", .literal(.text("a"), type: .text)),
                ("->(jsonb,integer)", .literal(.integer(Int32(rng.below(3)) - 1), type: .integer)),
                ("#>(jsonb,text[])", .literal(.array([.text("b"), key], .text), type: .array(of: .text))),
            ])
            value = .call(name, [value, argument], type: .jsonb)
        }
        return value
    }

    private func use(_ value: Expression, _ rng: inout EngineRandom) -> Expression {
        rng.pick([
            value, .isNull(value), .call("jsonb_typeof(jsonb)", [value], type: .text),
            .call("->>(jsonb,text)", [value, .literal(.text(rng.pick(RandomRecords.keys)), type: .text)], type: .text),
            .call("jsonb_array_length(jsonb)", [value], type: .integer),
        ])
    }

    private func graph(_ rng: inout EngineRandom) -> [GraphNode] {
        var types = schema.sourceColumns.map(\.type)
        var nodes = [WorkerTests.node(1, .source(table: "t"), [], types, "t")]
        func add(_ kind: OperatorKind) { nodes.append(WorkerTests.node(nodes.count + 1, kind, [nodes.count], types)) }
        var documents = [0, 1]
        if rng.chance(50) { add(.filter(.not(.isNull(path(rng.pick(documents), &rng))))) }
        if rng.chance(50) {
            let call = OperatorKind.Expand.Call(
                key: "jsonb_array_elements(jsonb)", arguments: [path(0, &rng)], types: [.jsonb])
            documents.append(types.count)
            types.append(.jsonb)
            add(.expand(OperatorKind.Expand(functions: [call], keepsEmpty: rng.chance(30))))
        }
        let shown = (0..<2).map { _ in use(path(rng.pick(documents), &rng), &rng) }
        types = shown.map(\.type)
        add(.project(shown))
        add(.view(.init(id: "v", key: [])))
        return nodes
    }

    @Test func viewsAndErrorsAreThoseOfWholeRows() throws {
        var (rows, errors, spared) = (0, 0, 0)
        for seed in TestTier.seeds(80, 400) {
            var random = RandomRecords(rng: EngineRandom(seed: seed), odd: 0)
            let nodes = graph(&random.rng)
            let records = (0..<30).map { _ in random.record(schema) }
            let whole = SourceDecoder(schema: schema, partition: 0).decode(records).rows
            let results = try [false, true].map { isPartial in
                let worker = Worker(index: 0, workerCount: 1)
                let rowOutputs = Cluster.RowOutputs()
                try worker.install(nodes, rowOutputs: rowOutputs)
                let decoder = SourceDecoder(schema: schema, partition: 0)
                worker.beginEpoch(watermarks: [:])
                if isPartial {
                    decoder.needs = worker.needs(of: OperatorID(1))
                    let partial = decoder.decode(records).rows
                    if partial.columns[0].byteCount < whole.columns[0].byteCount { spared += 1 }
                    worker.push(partial, source: OperatorID(1)) { whole }
                } else {
                    worker.push(whole, source: OperatorID(1))
                }
                worker.finishSources()
                let failed = rowOutputs.errors.flatMap(\.rawRows).map { "\($0)" }.sorted()
                return (rows: (rowOutputs.views["v"] ?? []).flatMap(\.rawRows), errors: failed)
            }
            #expect(results[0] == results[1], "seed \(seed)")
            rows += results[0].rows.count
            errors += results[0].errors.count
        }
        #expect(rows > TestTier.size(200, 2_000))
        #expect(errors > TestTier.size(100, 1_000))
        #expect(spared > TestTier.size(20, 200))
    }
}

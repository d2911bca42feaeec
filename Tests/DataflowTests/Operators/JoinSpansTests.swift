// Joins that search large keys by their inequalities, beside the same join with its condition hidden from the search: finds pairs
// and errors that a search skips, rows that stay in the index, and boundaries that move past rows unnoticed.
import Dataflow
import Testing

@Suite struct JoinSpansTests {
    /// Both sides have a key, a number and a divisor.
    static let types: [DataType] = [.bigint, .bigint, .bigint]

    static let conditions: [Expression] = {
        func call(_ name: String, _ a: Expression, _ b: Expression) -> Expression {
            .call("\(name)(bigint,bigint)", [a, b], type: ["+", "/"].contains(name) ? .bigint : .boolean)
        }
        func column(_ index: Int) -> Expression { .column(index, type: .bigint) }
        let (left, right, three) = (column(1), column(4), Expression.literal(.bigint(3), type: .bigint))
        let failing = call(">", call("/", column(2), column(5)), .literal(.bigint(0), type: .bigint))
        return [
            call(">", left, right), call(">=", right, left), call("<", call("/", left, column(2)), right),
            call(">=", left, call("/", right, column(5))),
            .and([call(">", right, left), call("<=", right, call("+", left, three))]),
            .and([call(">", right, left), call("<=", call("/", right, column(5)), left)]),
            .and([call("<", left, right), failing]), .and([failing, call("<", left, right)]),
        ]
    }()

    static func graph(_ kind: OperatorKind.Join.Kind, _ condition: Expression) -> [GraphNode] {
        let join = OperatorKind.Join(kind: kind, leftKeys: [0], rightKeys: [0], condition: condition)
        let output = kind.isWide ? types + types : types
        let (l, r) = (OperatorID(1), OperatorID(2))
        return [
            GraphNode(id: l, kind: .source(table: "l"), inputs: [], types: types, owner: "l"),
            GraphNode(id: r, kind: .source(table: "r"), inputs: [], types: types, owner: "r"),
            GraphNode(id: OperatorID(3), kind: .exchange(key: [0]), inputs: [l], types: types, owner: "v"),
            GraphNode(id: OperatorID(4), kind: .exchange(key: [0]), inputs: [r], types: types, owner: "v"),
            GraphNode(
                id: OperatorID(5), kind: .join(join), inputs: [OperatorID(3), OperatorID(4)], types: output, owner: "v"),
            GraphNode(
                id: OperatorID(6), kind: .view(.init(id: "v", key: [])), inputs: [OperatorID(5)], types: output,
                owner: "v"),
        ]
    }

    @Test(arguments: [OperatorKind.Join.Kind.inner, .left, .full, .semi, .anti], conditions.indices)
    func equalsTheJoinOfAllPairs(_ kind: OperatorKind.Join.Kind, _ number: Int) throws {
        for seed in TestTier.seeds(1, 3, from: 1) {
            var rng = EngineRandom(seed: seed)
            let searching = Cluster(workers: Int(seed), seed: seed, moves: seed == 3)
            let plain = Cluster(workers: 1, seed: seed)
            try searching.install(Self.graph(kind, Self.conditions[number]))
            try plain.install(Self.graph(kind, .coalesce([Self.conditions[number]], type: .boolean)))
            var sides: [[Row]] = [[], []]
            func row(key: Datum) -> Row {
                [
                    key, rng.chance(5) ? .null : .bigint(Int64(rng.below(40))),
                    .bigint(rng.chance(4) ? 0 : rng.pick([1, 2])),
                ]
            }
            for epoch in 0..<14 {
                var changes: [[(row: Row, weight: Int64)]] = [[], []]
                for port in 0..<2 {
                    // One side has large keys. They go altogether once, so that their slots are used again.
                    let count = port == (seed == 2 ? 1 : 0) ? 90 : 4
                    if epoch == 7 { changes[port] = exchange(&sides[port], with: []).map { ($0, -1) } }
                    if epoch % 8 == 0 {
                        sides[port] = (0..<count).map { row(key: .bigint(Int64($0 % 2))) }
                        changes[port] = sides[port].map { ($0, 1) }
                    }
                    for _ in 0..<min(3, sides[port].count) {
                        let place = rng.below(sides[port].count)
                        let new = row(key: rng.chance(90) ? sides[port][place][0] : .bigint(Int64(rng.below(2))))
                        changes[port] += [(exchange(&sides[port][place], with: new), -1), (new, 1)]
                    }
                }
                for cluster in [searching, plain] {
                    cluster.run([OperatorID(1): changes[0], OperatorID(2): changes[1]])
                }
                let (rows, expected) = (searching.rows("v"), plain.rows("v"))
                let isRight = rows == expected && searching.errors == plain.errors
                try #require(
                    isRight,
                    "seed \(seed), epoch \(epoch): \(rows.difference(from: expected)) \(searching.errors.difference(from: plain.errors))"
                )
            }
        }
    }
}

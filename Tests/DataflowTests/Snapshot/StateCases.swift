import Dataflow

/// Every kind of operator that keeps state, with input for it, and a comparison of a cluster that moves with one that
/// does not.
enum StateCases {
    struct Case: Sendable, CustomStringConvertible {
        var description: String
        var nodes: [GraphNode]
        /// The sources, and whether their rows only come.
        var sources: [OperatorID: (types: [DataType], isAppendOnly: Bool)]
        var orderedBy: [OperatorID: [Int]] = [:]
        var hasClock = false
    }

    private static func node(_ id: Int, _ kind: OperatorKind, _ inputs: [Int], _ types: [DataType]) -> GraphNode {
        GraphNode(id: OperatorID(id), kind: kind, inputs: inputs.map { OperatorID($0) }, types: types, owner: "v")
    }

    /// One operator behind an exchange by a key, if there is one, and before a view.
    private static func one(
        _ name: String, _ kind: OperatorKind, _ types: [DataType], _ output: [DataType], by key: [Int]?,
        isAppendOnly: Bool = false
    ) -> Case {
        let placed = key.map { [node(2, .exchange(key: $0), [1], types)] } ?? []
        return Case(
            description: name + (isAppendOnly ? ", append-only" : ""),
            nodes: [node(1, .source(table: "t"), [], types)] + placed + [
                node(3, kind, [key == nil ? 1 : 2], output), node(4, .view(.init(id: "v", key: [])), [3], output),
            ], sources: [OperatorID(1): (types, isAppendOnly)])
    }

    static let all: [Case] = aggregates + ordered + others + joins + nearest + partials

    // MARK: aggregates

    private static func aggregate(
        _ name: String, _ types: [DataType], _ groupBy: [Int], _ calls: [AggregateCall], isAppendOnly: Bool
    ) -> [Case] {
        // Groups stay in memory only if they have no distinct values.
        ([calls] + (groupBy.isEmpty ? [] : [calls.filter { !$0.isDistinct }])).map { calls in
            one(
                "\(calls.count) " + name,
                .aggregate(.init(groupBy: groupBy, calls: calls, inputIsAppendOnly: isAppendOnly)), types,
                groupBy.map { types[$0] } + calls.map(\.type), by: groupBy, isAppendOnly: isAppendOnly)
        }
    }

    private static let aggregates: [Case] = Values.types.flatMap { type -> [Case] in
        let types: [DataType] = [type, type, .boolean]
        return [true, false].flatMap { isAppendOnly in
            [[0], []].flatMap { groupBy in
                aggregate(
                    "aggregates of \(type.name) by \(groupBy)", types, groupBy,
                    AggregateReference.calls(of: type, argument: 1, filter: 2), isAppendOnly: isAppendOnly)
            }
        }
    }

    private static let ordered: [Case] = {
        let types: [DataType] = [.bigint, .numeric, .text, .double, .integer, .boolean, .double]
        func call(
            _ function: AggregateCall.Function, _ argument: Int, others: [Int]? = nil, isDistinct: Bool = false,
            _ type: DataType
        ) -> AggregateCall {
            AggregateCall(function: function, argument: argument, others: others, isDistinct: isDistinct, type: type)
        }
        var calls: [AggregateCall] = [
            call(.boolAnd, 5, .boolean), call(.boolOr, 5, isDistinct: true, .boolean), call(.bitAnd, 4, .integer),
            call(.bitXor, 4, isDistinct: true, .integer), call(.varPop, 1, .numeric), call(.stddevSamp, 4, .numeric),
            call(.varSamp, 3, .double), call(.corr, 3, others: [6], .double), call(.regrSlope, 3, others: [6], .double),
            call(.arrayAgg, 1, .array(of: .numeric)), call(.arrayAgg, 2, isDistinct: true, .array(of: .text)),
        ]
        var joined = call(.stringAgg, 2, others: [2], .text)
        joined.orderBy = [SortKey(column: 1, descending: true, nullsFirst: false)]
        calls.append(joined)
        return [true, false].flatMap {
            aggregate("aggregates of other kinds", types, [0], calls, isAppendOnly: $0)
        }
    }()

    /// Each worker groups what it has; the groups are put together behind an exchange.
    private static let partials: [Case] = [true, false].map { isAppendOnly in
        let types: [DataType] = [.bigint, .bigint, .integer]
        let (one, two): ([DataType], [DataType]) = ([.bigint, .bigint, .bigint], [.bigint, .numeric, .bigint])
        let calls = [
            AggregateCall(function: .count, argument: nil, type: .bigint),
            AggregateCall(function: .max, argument: 1, type: .bigint),
        ]
        let finals = [
            AggregateCall(function: .sum, argument: 1, type: .numeric),
            AggregateCall(function: .max, argument: 2, type: .bigint),
        ]
        return Case(
            description: "aggregates in two phases" + (isAppendOnly ? ", append-only" : ""),
            nodes: [node(1, .source(table: "t"), [], types)]
                + (isAppendOnly ? [] : [node(2, .exchange(key: [2]), [1], types)]) + [
                    node(
                        3,
                        .aggregate(
                            .init(
                                groupBy: [0], calls: calls, inputIsAppendOnly: isAppendOnly,
                                apart: isAppendOnly ? nil : [2])), [isAppendOnly ? 1 : 2], one),
                    node(4, .exchange(key: [0]), [3], one),
                    node(5, .aggregate(.init(groupBy: [0], calls: finals, inputIsAppendOnly: false)), [4], two),
                    node(6, .view(.init(id: "v", key: [0])), [5], two),
                ], sources: [OperatorID(1): (types, isAppendOnly)])
    }

    // MARK: others

    private static let others: [Case] = {
        let types: [DataType] = [.bigint, .timestamp, .numeric]
        let order = [SortKey(column: 1, descending: true, nullsFirst: false)]
        var cases: [Case] = []
        for isAppendOnly in [true, false] {
            for ranking in [OperatorKind.TopN.Ranking.rowNumber, .rank, .denseRank] {
                for limit in [2, 20] {
                    cases.append(
                        one(
                            "top \(limit) by \(ranking)",
                            .topN(
                                .init(
                                    partitionBy: [0], orderBy: order, limit: limit, ranking: ranking,
                                    emitsRowNumber: true, inputIsAppendOnly: isAppendOnly)), types, types + [.bigint],
                            by: [0], isAppendOnly: isAppendOnly))
                }
            }
            cases += [
                one(
                    "sessions", .session(.init(partitionBy: [0], time: 1, gap: 1_000_000, emitsEnd: isAppendOnly)),
                    types, types + (isAppendOnly ? [.timestamp, .timestamp] : [.timestamp]), by: [0],
                    isAppendOnly: isAppendOnly),
                one(
                    "window functions",
                    .over(
                        .init(
                            partitionBy: [0], orderBy: order,
                            calls: [
                                OverCall(function: .rowNumber, arguments: [], frame: .standard, type: .bigint),
                                OverCall(
                                    function: .aggregate(AggregateCall(function: .sum, argument: 2, type: .numeric)),
                                    arguments: [2], frame: .standard, type: .numeric),
                            ])), types, types + [.bigint, .numeric], by: [0], isAppendOnly: isAppendOnly),
                one(
                    "distinct", .aggregate(.init(groupBy: [0, 2], calls: [], inputIsAppendOnly: isAppendOnly)), types,
                    [.bigint, .numeric], by: [0], isAppendOnly: isAppendOnly),
            ]
            var temporal = one(
                "a filter by the clock",
                .temporal(
                    .init(
                        bounds: [
                            .init(kind: .from, column: 1, offset: 2_000_000),
                            .init(kind: .before, column: 1, offset: 7_000_000),
                        ])), types, types, by: nil, isAppendOnly: isAppendOnly)
            temporal.hasClock = true
            cases.append(temporal)
        }
        var upsert = one("the latest rows", .upsert(key: [0]), types, types, by: [0])
        upsert.orderedBy = [OperatorID(1): [0]]
        cases.append(upsert)
        cases.append(one("a view of a table", .filter(.literal(.boolean(true), type: .boolean)), types, types, by: nil))
        return cases
    }()

    private static let joins: [Case] = [true, false].flatMap { isAppendOnly in
        [OperatorKind.Join.Kind.inner, .left, .full, .semi, .anti].flatMap { kind in
            [0, 1, 2].compactMap { form -> Case? in
                // By keys; of all pairs, with one side on all workers; the same with an index.
                if form > 0, kind == .full { return nil }
                let (left, right): ([DataType], [DataType]) = ([.text, .numeric, .bigint], [.numeric, .bigint])
                let below = Expression.call(
                    "<(bigint,bigint)", [.column(2, type: .bigint), .column(4, type: .bigint)], type: .boolean)
                let join = OperatorKind.Join(
                    kind: kind, leftKeys: form == 0 ? [1] : [], rightKeys: form == 0 ? [0] : [], condition: below,
                    range: form == 2 ? .init(upper: .init(left: 2, right: 1), lower: nil) : nil)
                let output = kind.isWide ? left + right : left
                return Case(
                    description: "\(kind) join, form \(form)" + (isAppendOnly ? ", append-only" : ""),
                    nodes: [
                        node(1, .source(table: "l"), [], left), node(2, .source(table: "r"), [], right),
                        node(3, .exchange(key: form == 0 ? [1] : [0]), [1], left),
                        node(4, form == 0 ? .exchange(key: [0]) : .broadcast, [2], right),
                        node(5, .join(join), [3, 4], output),
                        node(6, .project([.column(0, type: .text)]), [5], [.text]),
                        node(7, .view(.init(id: "v", key: [])), [6], [.text]),
                    ], sources: [OperatorID(1): (left, isAppendOnly), OperatorID(2): (right, isAppendOnly)])
            }
        }
    }

    private static let nearest: [Case] = [DataType.timestamp, .numeric].map { time in
        let types: [DataType] = [.boolean, time, .bigint]
        let join = OperatorKind.AsOf(
            leftKeys: [0], rightKeys: [0], leftTime: 1, rightTime: 1,
            comparison: time == .numeric ? .before : .atOrAfter,
            isOuter: true, waits: false)
        return Case(
            description: "a join with the nearest \(time.name)",
            nodes: [
                node(1, .source(table: "l"), [], types), node(2, .source(table: "r"), [], types),
                node(3, .exchange(key: [0]), [1], types), node(4, .exchange(key: [0]), [2], types),
                node(5, .asOf(join), [3, 4], types + types),
                node(6, .view(.init(id: "v", key: [])), [5], types + types),
            ], sources: [OperatorID(1): (types, false), OperatorID(2): (types, false)])
    }

    // MARK: comparison

    /// What is different after some epoch; nil if nothing is. `seen` learns of the moves.
    static func difference(_ item: Case, seed: UInt64, epochs: Int = 8, seen: (Cluster.Moves) -> Void = { _ in }) throws
        -> String?
    {
        let (moving, still) = (Cluster(workers: 2, seed: seed, moves: true), Cluster(workers: 2, seed: seed))
        // Weights would soon end the growth of a join.
        if seed % 2 == 0 { moving.needlessWeights = 0 }
        for cluster in [moving, still] { try cluster.install(item.nodes, orderedBy: item.orderedBy) }
        var changes = item.sources.map { id, source in
            (id, Changes(source.types, isAppendOnly: source.isAppendOnly, seed: seed &+ UInt64(id.rawValue)))
        }.sorted { $0.0 < $1.0 }
        for epoch in 1...epochs {
            var input: [OperatorID: [(row: Row, weight: Int64)]] = [:]
            for index in changes.indices { input[changes[index].0] = changes[index].1.epoch(25) }
            for cluster in [moving, still] { cluster.run(input, clock: item.hasClock ? Int64(epoch) * 1_500_000 : nil) }
            let (rows, expected) = (moving.rows("v"), still.rows("v"))
            if rows != expected {
                return "\(item), seed \(seed), epoch \(epoch): \(rows.difference(from: expected))"
            }
            if moving.errors != still.errors { return "\(item), seed \(seed), epoch \(epoch): other errors" }
        }
        moving.moves.map(seen)
        return nil
    }
}

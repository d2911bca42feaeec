// The latest row per key against a dictionary, after every epoch: finds rows retracted twice, or values of a moment within the epoch.
import Dataflow
import Testing

@Suite struct UpsertOperatorTests {
    static let source = OperatorID(1)

    @Test(arguments: Values.types, [1, 2, 4])
    func theLatestRowOfEachKey(_ type: DataType, _ workers: Int) throws {
        let types: [DataType] = [type, .bigint, .text]
        for seed in TestTier.seeds(2, 10, from: 1) {
            let cluster = Cluster(workers: workers, seed: seed)
            try cluster.install(
                [
                    GraphNode(id: Self.source, kind: .source(table: "t"), inputs: [], types: types, owner: "t"),
                    GraphNode(
                        id: OperatorID(2), kind: .exchange(key: [0]), inputs: [Self.source], types: types, owner: "t"),
                    GraphNode(
                        id: OperatorID(3), kind: .upsert(key: [0]), inputs: [OperatorID(2)], types: types, owner: "t"),
                    GraphNode(
                        id: OperatorID(4), kind: .view(.init(id: "v", key: [0])), inputs: [OperatorID(3)],
                        types: types, owner: "t"),
                ], orderedBy: [Self.source: [0]])
            var rng = EngineRandom(seed: seed)
            var latest: [String: Row] = [:]
            for epoch in 1...8 {
                let before = Bag(Array(latest.values))
                let changes = (0..<rng.below(40)).map { _ -> (row: Row, weight: Int64) in
                    let key = Values.random(type, using: &rng)
                    if rng.chance(25) { return ([key, .null, .null], -1) }
                    return ([key, Values.random(.bigint, using: &rng), Values.random(.text, using: &rng)], 1)
                }
                for (row, weight) in changes { latest[Values.key(row[0])] = weight > 0 ? row : nil }
                cluster.run([Self.source: changes])
                let (rows, expected) = (cluster.rows("v"), Bag(Array(latest.values)))
                let isRight = rows == expected
                #expect(isRight, "seed \(seed), epoch \(epoch): \(rows.difference(from: expected))")
                guard isRight else { return }
                let emitted = cluster.lastBatches("v").reduce(0) { $0 + $1.count }
                let came = expected.entries.count { before.entries[$0.key] == nil }
                let went = before.entries.count { expected.entries[$0.key] == nil }
                #expect(emitted == came + went)
            }
            #expect(cluster.stateEntries == latest.count)
        }
    }

    /// The rows have a key and a version, then the partition, offset, append time and place of their record.
    @Test(arguments: [nil, 1])
    func aKeyInSeveralPartitionsHasTheRowThatWasAppendedLast(newestBy: Int?) throws {
        let types: [DataType] = [.bigint, .bigint, .integer, .bigint, .timestamp, .integer]
        let arrivals: [(version: Int64, time: Int64, place: Int32)] = [(9, 10, 5), (9, 20, 0), (1, 20, 1)]
        let records: [Row] = arrivals.enumerated().map {
            [
                .bigint(7), .bigint($1.version), .integer(Int32(2 - $0)), .bigint(0), .timestamp($1.time),
                .integer($1.place),
            ]
        }
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let cluster = Cluster(workers: 1, seed: 1)
            try cluster.install([
                WorkerTests.node(1, .source(table: "t"), [], types, "t"),
                WorkerTests.node(2, .upsert(key: [0], newestBy: newestBy), [1], types, "t"),
                WorkerTests.node(3, .view(.init(id: "v", key: [0])), [2], types, "t"),
            ])
            for number in order { cluster.run([Self.source: [(records[number], 1)]]) }
            cluster.run([Self.source: [([.bigint(7), .null, .integer(3), .bigint(0), .timestamp(5), .integer(0)], -1)]])
            #expect(cluster.rows("v").entries.values.map(\.row) == [records[newestBy == nil ? 2 : 1]], "\(order)")
        }
    }
}

// Sessions of rows that stand for several, against the rows themselves: finds a session that ends too early or takes in a neighbour,
// and a row that is told twice when sessions grow together.
import Dataflow
import Testing

@Suite struct SessionOperatorTests {
    private static let gap: Int64 = 10
    /// key, first time, last time, number.
    private static let types: [DataType] = [.integer, .timestamp, .timestamp, .bigint]

    private static func graph(until: Int?) -> [GraphNode] {
        let session = OperatorKind.Session(partitionBy: [0], time: 1, until: until, gap: gap, emitsEnd: false)
        let spec = OperatorKind.Aggregate(
            groupBy: [0, 4],
            calls: [
                AggregateCall(function: .count, argument: nil, type: .bigint),
                AggregateCall(function: .max, argument: 2, type: .timestamp),
                AggregateCall(function: .sum, argument: 3, type: .numeric),
            ], inputIsAppendOnly: false)
        let output: [DataType] = [.integer, .timestamp, .bigint, .timestamp, .numeric]
        return [
            WorkerTests.node(1, .source(table: "t"), [], types, "t"),
            WorkerTests.node(2, .exchange(key: [0]), [1], types),
            WorkerTests.node(3, .session(session), [2], types + [.timestamp]),
            WorkerTests.node(4, .aggregate(spec), [3], output),
            WorkerTests.node(5, .view(.init(id: "v", key: [])), [4], output),
        ]
    }

    @Test(arguments: [1, 2] as [Int], TestTier.seeds(4, 20, from: 1))
    func rowsThatStandForSeveral(workers: Int, seed: UInt64) throws {
        var rng = EngineRandom(seed: seed)
        let (combined, plain) = (Cluster(workers: workers, seed: seed), Cluster(workers: workers, seed: seed))
        try combined.install(Self.graph(until: 2))
        try plain.install(Self.graph(until: nil))
        let spread = [60, 400, 4000][rng.below(3)]
        for epoch in 1...6 {
            var rows: [(row: Row, weight: Int64)] = []
            var groups: [(row: Row, weight: Int64)] = []
            for _ in 0..<(1 + rng.below(60)) {
                let key = Datum.integer(Int32(rng.below(3)))
                // All of them are in one pane, which is no longer than the gap.
                let pane = Int64(rng.below(spread)) / Self.gap * Self.gap
                let times = (0...rng.below(4)).map { _ in pane + Int64(rng.below(Int(Self.gap))) }.sorted()
                for time in times { rows.append(([key, .timestamp(time), .timestamp(time), .bigint(1)], 1)) }
                groups.append(
                    ([key, .timestamp(times[0]), .timestamp(times[times.count - 1]), .bigint(1)], Int64(times.count)))
            }
            if rng.chance(20) {
                rows.append(([.integer(1), .null, .null, .bigint(1)], 1))
                groups.append(([.integer(1), .null, .null, .bigint(1)], 1))
            }
            combined.run([OperatorID(1): groups])
            plain.run([OperatorID(1): rows])
            #expect(
                combined.rows("v") == plain.rows("v"),
                "seed \(seed), epoch \(epoch): \(combined.rows("v").difference(from: plain.rows("v")))")
        }
        #expect(!plain.rows("v").entries.isEmpty)
    }
}

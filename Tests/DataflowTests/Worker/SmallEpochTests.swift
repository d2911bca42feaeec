// Counts the operators and messages of an epoch with one change. None may grow with views that it does not concern.
import Dataflow
import Testing

@Suite struct SmallEpochTests {
    /// People with an id, a team, the time when they were seen, and a score.
    private static let types = [DataType](repeating: .bigint, count: 4)

    private struct Cost: Equatable {
        var operators = 0
        var batches = 0
        var barriers = 0
    }

    private final class Rig {
        let cluster = Cluster(workers: 2, seed: 1)
        private var lastID = 3

        init() throws {
            try cluster.install([
                WorkerTests.node(1, .source(table: "t"), [], types, "t"),
                WorkerTests.node(2, .exchange(key: [0]), [1], types, "t"),
                WorkerTests.node(3, .upsert(key: [0]), [2], types, "t"),
            ])
        }

        /// A view of one value, behind some exchanges.
        func addView(_ name: RelationID = "v", of value: Expression, exchanges: Int = 1) throws {
            let kinds: [OperatorKind] =
                [.project([value])] + repeatElement(.exchange(key: [0]), count: exchanges) + [
                    .view(.init(id: name, key: []))
                ]
            try cluster.install(
                kinds.enumerated().map {
                    WorkerTests.node(lastID + $0 + 1, $1, [$0 == 0 ? 3 : lastID + $0], [.bigint], name)
                })
            lastID += kinds.count
        }

        /// Runs an epoch in which one person gets these values.
        @discardableResult
        func set(team: Int64, seen: Int64, score: Int64 = 1) -> Cost {
            let row = Values.delta([[7, team, seen, score].map(Datum.bigint)], types, weights: nil)
            let changed: Set = [OperatorID(1)]
            let workers = cluster.workers
            var cost = Cost()
            for worker in workers { worker.beginEpoch(watermarks: [:], changed: changed) }
            workers[0].push(row, source: OperatorID(1))
            for worker in workers { worker.finishSources() }
            while !workers[0].isEpochComplete {
                var next = Int.max
                var mail: [OutboundMessage] = []
                for worker in workers { worker.drainOutbox { mail.append($0) } }
                for sent in mail {
                    if case .barrier(_, let stage) = sent.message {
                        next = min(next, stage)
                    } else {
                        cost.batches += 1
                        workers[sent.target].receive(sent.message)
                    }
                }
                for worker in workers { worker.receive(.barrier(cost.barriers, next: next)) }
                cost.barriers += 1
            }
            cost.operators = workers.reduce(0) { $0 + $1.activeCount }
            return cost
        }

        /// Gives all buffers their size.
        func warmUp() {
            for number: Int64 in [3] + repeatElement([2, 1], count: 100).joined() { set(team: number, seen: 0) }
        }
    }

    private static func column(_ index: Int) -> Expression { .column(index, type: .bigint) }

    private func costs(besides others: Int) throws -> (seen: Cost, team: Cost) {
        let rig = try Rig()
        try rig.addView(of: Self.column(1))
        for _ in 0..<others { try rig.addView("other", of: Self.column(3), exchanges: 5) }
        rig.warmUp()
        return (rig.set(team: 1, seen: 1), rig.set(team: 2, seen: 1))
    }

    @Test func viewsThatAChangeDoesNotConcernCostNothing() throws {
        let few = try costs(besides: 1)
        let many = try costs(besides: 200)
        #expect(many.seen.operators == 4, "the source, both ends of its exchange and the table")
        #expect(many.team.operators <= 9 && many.team.batches <= 2 && many.team.barriers == 2)
        #expect(few == many)
    }

    @Test(arguments: [1, 40]) func allViewsShareOneBarrierForEachDepth(views: Int) throws {
        let rig = try Rig()
        for _ in 0..<views { try rig.addView(of: Self.column(1), exchanges: 3) }
        rig.warmUp()
        #expect(rig.set(team: 2, seen: 0).barriers <= 4)
        #expect(rig.cluster.rows("v").entries.values.map(\.row) == [[.bigint(2)]])
    }

    /// The weights of the batches behind an exchange, in the second of two equal epochs.
    private func batches(of weights: [[Int64]], workers: Int = 2) throws -> [[Int64]] {
        let cluster = Cluster(workers: workers, seed: 1)
        try cluster.install([
            WorkerTests.node(1, .source(table: "t"), [], [.bigint], "t"),
            WorkerTests.node(2, .exchange(key: [0]), [1], [.bigint], "v"),
            WorkerTests.node(3, .view(.init(id: "v", key: [])), [2], [.bigint], "v"),
        ])
        let worker = cluster.workers[0]
        for _ in 0..<2 {
            worker.beginEpoch(watermarks: [:])
            for batch in weights {
                let rows = Values.delta(batch.map { _ in [.bigint(7)] }, [.bigint], weights: batch == [1] ? nil : batch)
                worker.receive(.rows(edge: OperatorID(2), rows))
            }
            worker.finishSources()
            worker.receive(.barrier(0, next: ExchangeMessage.lastStage))
        }
        let all: [Delta] = cluster.rowOutputs[0].views["v"] ?? []
        return all.dropFirst(weights.count).map { (0..<$0.count).map($0.weight) }
    }

    @Test func smallBatchesLeaveAnExchangeTogetherAndInOrder() throws {
        #expect(try batches(of: [[1], [-1, 2], [3]]) == [[1, -1, 2, 3]])
        for alone in [[UpsertWeight.truncation], Array(repeating: 5, count: 100)] {
            #expect(try batches(of: [[1], [2], alone, [3], [4]]) == [[1, 2], alone, [3, 4]])
        }
    }

    @Test func amongManyWorkersPartsBecomeWholeBatches() throws {
        let parts = (2...8).map { [Int64](repeating: $0, count: 700) }
        let found = try batches(of: parts, workers: 6)
        #expect(found.map(\.count) == [3500, 1400])
        #expect(Array(found.joined()) == Array(parts.joined()))
    }

    /// Its error shows the whole row, so the update must reach it.
    @Test func anUpdateEndsAtTheOperatorThatMayFail() throws {
        let rig = try Rig()
        try rig.addView(of: WorkerTests.quotient)
        rig.warmUp()
        #expect(rig.set(team: 1, seen: 1).operators == 5)
        rig.set(team: 0, seen: 1)
        rig.set(team: 0, seen: 2)
        #expect(rig.cluster.errors.entries.values.map(\.row[2]) == [.text("(7,0,2,1)")])
        rig.set(team: 4, seen: 3)
        #expect(rig.cluster.errors.entries.isEmpty)
    }
}

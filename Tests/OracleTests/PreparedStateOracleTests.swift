import Testing

/// Restarts from a prepared state that has followed a long chain of snapshots, against a pipeline that never restarts.
///
/// It finds rows of older files that newer ones should have replaced, changes of large keys that are lost, and derived views
/// that keep the rows of a changed group.
@Suite struct PreparedStateOracleTests {
    static let views = [
        "SELECT k, count(*) AS n, sum(x) AS total FROM t GROUP BY k HAVING count(*) > 1",
        "SELECT k, sum(x) AS total, min(x) AS least, count(*) AS n FROM t GROUP BY k",
        "SELECT id, k FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY x, id) AS place FROM t) q WHERE place <= 3",
        "SELECT a.id, b.id AS other FROM t a LEFT JOIN t b ON a.k = b.x",
        "SELECT a.x, b.k FROM t a JOIN t b ON a.x = b.id",
        "SELECT id, sum(x) OVER (PARTITION BY k ORDER BY id) AS running FROM t",
    ]

    @Test(arguments: TestTier.seeds(2, 12))
    func aRestartGivesTheSameRows(_ seed: UInt64) throws {
        var rng = SeededGenerator(seed: seed)
        let steady = try harness(seed, moves: false)
        let restarting = try harness(seed, moves: true)
        restarting.moves?.restartPercent = 15
        restarting.moves?.transferPercent = 15
        for epoch in 0..<40 {
            let records = (0..<(epoch == 0 ? 150 : 1 + rng.below(8))).map { _ in
                let id = rng.below(120)
                let isTombstone = rng.chance(20)
                let values = isTombstone ? "" : #","k":\#(rng.below(9)),"x":\#(rng.below(40))"#
                return PipelineHarness.TopicRecord(
                    table: "t", partition: id % 2, text: #"{"id":\#(id)\#(values)}"#, isTombstone: isTombstone)
            }
            try steady.run(records)
            try restarting.run(records)
            for view in Self.views.indices {
                try #require(
                    restarting.rows("v\(view)") == steady.rows("v\(view)"), "epoch \(epoch): \(Self.views[view])")
            }
        }
    }

    private func harness(_ seed: UInt64, moves: Bool) throws -> PipelineHarness {
        let harness = PipelineHarness(workers: 2, seed: seed, partitions: ["t": 2], moves: moves)
        try harness.create("CREATE TABLE t (id int PRIMARY KEY, k int, x int)")
        for (number, view) in Self.views.enumerated() {
            try harness.create("CREATE MATERIALIZED VIEW v\(number) AS \(view)")
        }
        return harness
    }
}

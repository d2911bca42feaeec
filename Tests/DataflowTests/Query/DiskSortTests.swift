// Answers that exceed memory: finds a merge that loses, repeats or misplaces rows, or that does not cancel retractions across runs.
import Dataflow
import Testing

@Suite struct DiskSortTests {
    /// Many rows are equal, or equal in SQL but printed differently. The later batches take some earlier rows back.
    private static func batches(seed: UInt64, takesBack: Bool) -> [Delta] {
        var rng = EngineRandom(seed: seed)
        let added: [Delta] = (0..<40).map { _ in
            let rows: [Row] = (0..<500).map { _ in
                let number = Int.random(in: 0..<(seed % 2 == 0 ? 5 : 5000), using: &rng)
                let one = Bool.random(using: &rng) ? Decimal(mantissa: 1, scale: 0) : Decimal(mantissa: 10, scale: 1)
                let amount = number % 4 == 0 ? Datum.null : .numeric(one)
                return [.bigint(Int64(number)), amount, .text(String(repeating: "\(number % 7)", count: 400))]
            }
            return Values.delta(rows, QueryRunnerTests.types)
        }
        return added + (takesBack ? added.prefix(25).map { $0.negated() } : [])
    }

    @Test(arguments: [1, 2, 3, 4] as [UInt64], [false, true])
    func theAnswerIsThatOfASortInMemory(_ seed: UInt64, takesBack: Bool) throws {
        let all = Self.batches(seed: seed, takesBack: takesBack)
        let plan = QueryRunnerTests.plan(
            columns: 2, orderBy: [SortKey(column: 1, descending: seed < 3, nullsFirst: seed % 2 == 0)],
            limit: seed == 3 ? 5000 : nil, offset: Int(seed) * 100)
        var rest = all[...]
        let result = try QueryRunner.run(
            plan, scans: ["v": []], more: { _ in rest.popFirst().map { [$0] } }, disk: ColdStateTests.disk,
            hold: { QueryRunner.tooMuchMemory($0, limit: 5 << 20) })
        let (file, places) = try #require(result.onDisk)
        let read = QueryResult(columns: plan.columns, batches: try places.map { try file.rows(at: $0) })
        let expected = try QueryRunner.run(plan, scans: ["v": all])
        #expect(expected.rowCount >= 5000)
        #expect(
            QueryRunnerTests.rows(read).map { Values.printed($0) }
                == QueryRunnerTests.rows(expected).map { Values.printed($0) })
    }
}

import Testing

/// A rewrite keeps the meaning: each plan gives the rows of the same statement planned without rewrites.
///
/// Method: from a seed come a time zone, a date style, rows with NULL, NaN, infinite values and the ends of ranges, and
/// statements. It would catch a condition that is solved by an algebra which holds only for ordinary values.
/// `ORACLE_SEED` is the first seed, and `ORACLE_REWRITES` the number of seeds.
@Suite("Plans with and without rewrites")
struct RewriteOracleTests {
    static let count = OracleScale.count("ORACLE_REWRITES", first: 25, second: 120, full: 2_000)

    @Test("conditions of joins, long lists and comparisons with the clock")
    func conditions() throws { try search { try $0.differenceInConditions(queries: 10) } }

    @Test("whole pipelines")
    func pipelines() throws { try search { try $0.differenceInPipeline() } }

    private func search(_ difference: (RewriteCheck) throws -> String?) throws {
        let seeds = OracleScale.seed..<OracleScale.seed + UInt64(Self.count)
        var comparisons = 0
        var failures = 0
        for seed in seeds where failures < 5 {
            let check = RewriteCheck(seed: seed)
            let found: String?
            do { found = try difference(check) } catch { found = "\(error)" }
            comparisons += check.comparisons
            guard let found else { continue }
            failures += 1
            Issue.record("ORACLE_SEED=\(seed) ORACLE_REWRITES=1: \(check.settings)\n\(found)")
        }
        print(
            "rewrites: seeds \(seeds.lowerBound) to \(seeds.upperBound - 1), \(comparisons) results with rows compared")
        #expect(failures > 0 || comparisons >= Self.count - 1, "most cases were left out")
    }
}

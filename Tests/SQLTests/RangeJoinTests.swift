import Testing

/// Finds a condition that gives the right rows, but only by comparing all pairs.
@Suite("Joins by range")
struct RangeJoinTests {
    @Test(
        "ranges and bands with an open end are found in an index",
        arguments: ["a.r @> b.x", "a.r && b.r", "a.x < b.x OR b.x IS NULL"])
    func openBands(_ condition: String) throws {
        var pipeline = Pipeline()
        try pipeline.run("CREATE TABLE t (x integer, r int4range)")
        let plan = try pipeline.explain("CREATE MATERIALIZED VIEW v AS SELECT a.x FROM t a JOIN t b ON \(condition)")
        #expect(plan.contains("Join by range"))
    }

    @Test("a nested loop is called so, also if one side is constant", arguments: ["t", "(VALUES (2), (3))"])
    func nestedLoops(_ side: String) throws {
        var pipeline = Pipeline()
        try pipeline.run("CREATE TABLE t (x integer)")
        let plan = try pipeline.explain(
            "CREATE MATERIALIZED VIEW v AS SELECT a.x FROM t a JOIN \(side) b(x) ON a.x % b.x = 0")
        #expect(plan.contains("Nested loop over all pairs"))
    }
}

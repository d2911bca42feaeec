import Testing

/// Statements in the manner of TPC-DS and of product analytics, over a shop whose rows come, change and go, against PostgreSQL.
///
/// A line of the `.txt` files beside this one is a statement: retail reports, cohorts, funnels and sessions, gaps and islands, pivots,
/// running balances, calendars, documents. After each of six epochs its rows must be PostgreSQL's, as a query and as a view that has followed the
/// changes. `make test` takes every third one. It finds a construct that is right by itself, but not beside the others of a real report.
@Suite("Analysts' statements against PostgreSQL")
struct AnalystOracleTests {
    private static let folder = "Tests/OracleTests/Analysts"
    /// One of so many statements runs.
    private static let share = OracleScale.count("ANALYSTS", first: 10, second: 3, full: 1)

    @Test("the same rows, names and types", arguments: Files.list(folder).filter { $0.hasSuffix(".txt") })
    func equal(file: String) throws {
        let lines = try Files.read(file).split(separator: "\n").map(String.init)
        #expect(lines.count >= 20)
        try Self.stage.check(lines.enumerated().filter { $0.offset % Self.share == 0 }.map(\.element))
    }

    static let stage = StatementStage(tables: Shop.tables, epochs: Shop.epochs)
}

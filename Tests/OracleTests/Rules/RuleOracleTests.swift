import Actors
import Connectors
import Dataflow
import PostgresOracle
import SQL
import Testing

/// Each numbered rule of docs/sql.md ("Differences from PostgreSQL") with what both engines say.
///
/// It finds a rule that is no longer true, on either side, and a rule without a test.
@Suite("Deliberate differences from PostgreSQL")
struct RuleOracleTests {
    struct Rule {
        var number: Int
        var sql: String
        /// A value's text or an SQLSTATE.
        var ours: String
        var postgres: String
    }

    static let rulesMax = 15

    static let rules = [
        Rule(
            number: 1, sql: "width_bucket(12345678901234567890, 0.5, 12345678901234567897.25, 3)", ours: "3",
            postgres: "4"),
        Rule(number: 2, sql: "'294276-12-31'::timestamp", ours: "22008", postgres: "294276-12-31 00:00:00"),
        Rule(number: 3, sql: "'January 8, 1999'::date", ours: "22007", postgres: "1999-01-08"),
        Rule(number: 4, sql: "'aa' ~ '(a)\\1'", ours: "0A000", postgres: "t"),
        Rule(
            number: 5, sql: "age(timestamp 'infinity', timestamp '2000-01-01') > interval '1 year'", ours: "22008",
            postgres: "t"),
        Rule(
            number: 5, sql: "timezone(interval '-596523:14:09', timestamptz '2000-01-01 00:00:00+00')", ours: "22009",
            postgres: "2068-01-19 03:14:07"),
        Rule(
            number: 5, sql: "width_bucket('1e300'::float8, '1e100', '5e301', 2147483647)", ours: "42949673",
            postgres: "-2147483648"),
        Rule(
            number: 5,
            sql:
                "(SELECT count(*) OVER (ORDER BY x RANGE interval '2147483647 months -2147483648 days' PRECEDING) FROM (VALUES (timestamp '2024-01-01')) v(x))",
            ours: "1", postgres: "22008"),
        Rule(number: 6, sql: "jsonb_path_exists('{\"a\": 1}', '$.**')", ours: "0A000", postgres: "t"),
        Rule(
            number: 7, sql: "(SELECT sum(x) FROM (VALUES (1e20::float8), (1), (-1e20)) AS t (x))", ours: "1",
            postgres: "0"),
        Rule(
            number: 7, sql: "(SELECT min(x) FROM (VALUES (interval '30 days'), (interval '1 month')) AS t (x))",
            ours: "30 days", postgres: "1 mon"),
        Rule(
            number: 8, sql: "pg_typeof(current_time)", ours: "time without time zone", postgres: "time with time zone"),
        Rule(
            number: 9, sql: "(SELECT \(longName) FROM (SELECT 1 AS \(longName)) AS t)", ours: "42622", postgres: "1"),
        Rule(
            number: 10, sql: "length((repeat('[', 600) || repeat(']', 600))::jsonb::text)", ours: "54001",
            postgres: "1200"
        ),
        Rule(number: 13, sql: "'a '::varchar = 'a'::char(3)", ours: "f", postgres: "t"),
        Rule(
            number: 14,
            sql: "(SELECT count(*) FROM (SELECT r FROM (VALUES (ROW(1.0, 1)), (ROW(1.00, 1))) v (r) GROUP BY r) g)",
            ours: "2", postgres: "1"),
        Rule(number: 13, sql: "pg_typeof('a'::varchar)", ours: "text", postgres: "character varying"),
        Rule(number: 12, sql: "length(repeat('a', 2000000))", ours: "54000", postgres: "2000000"),
        Rule(number: 12, sql: "(SELECT count(*) FROM generate_series(1, 1000001))", ours: "54000", postgres: "1000001"),
    ]

    private static let longName = String(repeating: "a", count: 64)
    /// The rule about the value `null` of jsonb, which has a test of its own.
    private static let nullRule = 11

    @Test("an INSERT keeps the jsonb value null")
    func jsonNull() throws {
        let postgres = try PostgresOracle()
        try postgres.run("CREATE TABLE t (a jsonb); INSERT INTO t VALUES ('null'), (NULL), ('[null]')")
        #expect(
            RowTexts.rows(try postgres.query("SELECT a FROM t"), ordered: true) == ["null", RowTexts.null, "[null]"])
        let rows = try Self.inserted("CREATE TABLE t (a jsonb)", "INSERT INTO t VALUES ('null'), (NULL), ('[null]')")
        #expect(rows == [[.jsonb("null")], [.null], [.jsonb("[null]")]])
    }

    /// The rows that an INSERT appends.
    static func inserted(_ table: String, _ insert: String) throws -> [[Datum]] {
        var catalog = Catalog()
        for statement in try SQLCompiler.parse(table) {
            if case .create(let deployment, _) = try SQLCompiler.bind(
                statement, catalog: catalog, connectors: ConnectorRegistry.shared.descriptions)
            {
                catalog.apply(deployment)
            }
        }
        guard let statement = try SQLCompiler.parse(insert).first,
            case .write(let plan) = try SQLCompiler.bind(
                statement, catalog: catalog, connectors: ConnectorRegistry.shared.descriptions)
        else { throw OracleError(message: "not an INSERT: \(insert)") }
        return (plan.rewrite?.values ?? []).map { row in
            row.compactMap { if case .literal(let datum, _) = $0 { datum } else { nil } }
        }
    }

    @Test("each rule has a test, and each test both answers", .needsPostgres15)
    func answers() throws {
        let postgres = try PostgresOracle()
        let harness = PipelineHarness(workers: 1, seed: 0, partitions: [:])
        for rule in Self.rules {
            #expect(Self.theirs(rule.sql, postgres) == rule.postgres, "rule \(rule.number): \(rule.sql)")
            #expect(Self.ours(rule.sql, harness) == rule.ours, "rule \(rule.number): \(rule.sql)")
        }
        let written = try Self.written()
        #expect(written == Array(1...written.count) && written.count <= Self.rulesMax)
        #expect(Set(written) == Set(Self.rules.map(\.number) + [Self.nullRule]))
    }

    private static func theirs(_ sql: String, _ postgres: PostgresOracle) -> String {
        do throws(PostgresError) {
            return RowTexts.rows(try postgres.query("SELECT \(sql)"))[0]
        } catch {
            return error.sqlState
        }
    }

    private static func ours(_ sql: String, _ harness: PipelineHarness) -> String {
        do {
            return RowTexts.rows(try harness.query("SELECT \(sql)").batches)[0]
        } catch let error as SQLError {
            return error.code.text
        } catch let error as QueryError {
            return error.code.text
        } catch {
            return "\(error)"
        }
    }

    /// The numbers of the rules, in the order of the page.
    private static func written() throws -> [Int] {
        let page = try Files.read("docs/sql.md")
        guard let start = page.firstRange(of: "## Differences from PostgreSQL\n") else { return [] }
        let rest = page[start.upperBound...]
        let section = rest[..<(rest.firstRange(of: "\n## ")?.lowerBound ?? rest.endIndex)]
        return section.split(separator: "\n").compactMap { line in line.firstIndex(of: ".").flatMap { Int(line[..<$0]) }
        }
    }
}

import Dataflow
import PostgresOracle
import SQL
import Testing

/// Tables and how their rows change from epoch to epoch: where statements are compared with PostgreSQL, as queries after every epoch and
/// as maintained views that follow the changes.
///
/// Behind `--pg ` a statement may have another text for PostgreSQL, where that has not the same words.
struct StatementStage: Sendable {
    var tables: [StreamTable]
    var epochs: [[StreamChange]]

    func check(_ statements: [String]) throws {
        let postgres = try epochs.indices.map { epoch in try loaded(Array(epochs[...epoch])) }
        let queries = try harness(
            tables.map {
                "CREATE MATERIALIZED VIEW \($0.name)_rows AS SELECT *, _partition, _offset, _append_time, 0 AS _place FROM \($0.name)"
            })
        var expected: [[Answer]] = []
        for (number, changes) in epochs.enumerated() {
            try queries.run(changes.map { $0.record(of: tables[$0.table]) })
            var answers: [Answer] = []
            for statement in statements {
                let (sql, theirs) = Self.texts(statement)
                let answer = Self.answer(of: postgres[number], theirs)
                let ours = Self.answer(of: queries, sql)
                if ours != answer {
                    Issue.record("query, epoch \(number + 1): \(sql)\n\(answer.difference(from: ours))")
                }
                answers.append(answer)
            }
            expected.append(answers)
        }
        for (index, statement) in statements.enumerated() where !Statements.isQueryOnly(Self.texts(statement).ours) {
            try checkView(Self.texts(statement).ours, expected.map { $0[index] })
        }
    }

    private static func texts(_ statement: String) -> (ours: String, theirs: String) {
        let parts = statement.components(" --pg ")
        let ours = String(parts[0])
        return (ours, parts.count > 1 ? String(parts[1]) : ours)
    }

    // MARK: answers

    enum Answer: Equatable {
        case rows(columns: [String], [String])
        /// The position where the statement itself is wrong.
        case error(String, position: Int?, message: String)

        static func == (a: Answer, b: Answer) -> Bool {
            switch (a, b) {
            case (.rows(let names, let rows), .rows(let others, let otherRows)): names == others && rows == otherRows
            case (.error(let code, let position, _), .error(let other, let otherPosition, _)):
                code == other && position == otherPosition
            default: false
            }
        }

        func difference(from other: Answer) -> String {
            guard case .rows(let columns, let rows) = self, case .rows(columns, let others) = other else {
                return "PostgreSQL: \(self.text)\nours:       \(other.text)"
            }
            return RowTexts.difference(expected: rows, actual: others) ?? ""
        }

        private var text: String {
            switch self {
            case .rows(let columns, let rows): "\(columns) \(rows.prefix(4))"
            case .error(let code, let position, let message): "error \(code) at \(position ?? 0): \(message)"
            }
        }
    }

    private static func answer(of postgres: PostgresOracle, _ sql: String) -> Answer {
        do throws(PostgresError) {
            let rows = try postgres.query(WindowRewrite.postgres(sql))
            let columns = zip(rows.columns, rows.types).map { "\($0) \(types[$1] ?? "type \($1)")" }
            return .rows(columns: columns, RowTexts.rows(rows, ordered: sql.hasSuffix("-- ordered")))
        } catch {
            return .error(error.sqlState, position: error.position, message: error.message)
        }
    }

    private static func answer(of harness: PipelineHarness, _ sql: String) -> Answer {
        do {
            let plan = try harness.plan(sql).at(clock: Workload.baseTime)
            let result = try harness.run(plan) { "\($0)_rows" }
            return .rows(
                columns: result.columns.map { "\($0.name) \($0.type.name)" },
                RowTexts.rows(result.batches, ordered: sql.hasSuffix("-- ordered")))
        } catch let error as SQLError {
            return .error(error.code.text, position: error.position, message: error.message)
        } catch let error as QueryError {
            return .error(error.code.text, position: nil, message: error.message)
        } catch {
            return .error("", position: nil, message: "\(error)")
        }
    }

    private func checkView(_ sql: String, _ expected: [Answer]) throws {
        let harness = try self.harness([])
        // A view's columns have different names.
        var names = ""
        if case .rows(let columns, _)? = expected.last {
            names = "(\(columns.indices.map { "c\($0)" }.joined(separator: ", ")))"
        }
        do {
            try harness.create("CREATE MATERIALIZED VIEW view \(names) AS \(sql)")
        } catch let error as SQLError {
            let isRefused = expected.allSatisfy { if case .error(error.code.text, _, _) = $0 { true } else { false } }
            // An error of constants is one of the rows that meet it, of which there may be none yet.
            if !isRefused { Issue.record("view: \(sql)\n\(error)") }
            return
        }
        for (number, (changes, answer)) in zip(epochs, expected).enumerated() {
            try harness.run(changes.map { $0.record(of: tables[$0.table]) })
            switch answer {
            case .rows(_, let rows):
                let actual = RowTexts.rows(harness.deltas("view"))
                if let difference = RowTexts.difference(expected: rows.sorted(), actual: actual) {
                    Issue.record("view, epoch \(number + 1): \(sql)\n\(difference)")
                }
                if harness.errorCount > 0 { Issue.record("view, epoch \(number + 1): row errors: \(sql)") }
            case .error(let code, _, _):
                if !harness.errors.contains(where: { RowTexts.rows([$0]).contains { $0.hasPrefix(code) } }) {
                    Issue.record("view, epoch \(number + 1): no row error \(code): \(sql)")
                }
            }
        }
    }

    private static let types: [UInt32: String] = [
        16: "boolean", 17: "bytea", 20: "bigint", 21: "smallint", 23: "integer", 25: "text", 1043: "text", 700: "real",
        701: "double precision", 1042: "character", 1082: "date", 1083: "time without time zone",
        1114: "timestamp without time zone", 1184: "timestamp with time zone", 1186: "interval", 1700: "numeric",
        2950: "uuid", 3802: "jsonb", 114: "json", 199: "json[]", 1007: "integer[]", 1016: "bigint[]", 1009: "text[]",
        1231: "numeric[]",
        1022: "double precision[]", 1000: "boolean[]", 1115: "timestamp without time zone[]", 3807: "jsonb[]",
        1182: "date[]", 2206: "text", 3904: "int4range", 3926: "int8range", 3906: "numrange", 3912: "daterange",
        3908: "tsrange", 3910: "tstzrange", 3905: "int4range[]",
    ]

    // MARK: tables and rows

    private static func microseconds(_ text: String) -> Int64 {
        let parts = text.split { " -:.".contains($0) }.compactMap { Int64($0) }
        return ((parts[3] * 60 + parts[4]) * 60 + parts[5]) * 1_000_000
    }

    private func loaded(_ epochs: [[StreamChange]]) throws -> PostgresOracle {
        let postgres = try PostgresOracle()
        var state = StreamState(tables)
        for change in epochs.joined() { state.apply(change, microseconds: Self.microseconds) }
        try state.load(into: postgres)
        for table in tables where !table.key.isEmpty {
            let key = table.key.map { table.columns[$0].name }.joined(separator: ", ")
            try postgres.run("ALTER TABLE \(table.name) ADD PRIMARY KEY (\(key))")
        }
        return postgres
    }

    private func harness(_ views: [String]) throws -> PipelineHarness {
        let harness = PipelineHarness(
            workers: 2, seed: 7,
            partitions: Dictionary(uniqueKeysWithValues: tables.map { ($0.name, $0.partitions) }))
        for statement in tables.map(\.declaration) + views { try harness.create(statement) }
        return harness
    }
}

import Dataflow
import PostgresOracle
import SQL

/// Runs the same statements with and without the planner's rewrites, on rows with extreme values, in a random style.
final class RewriteCheck {
    /// How many results with rows were compared.
    private(set) var comparisons: Int = 0

    private let seed: UInt64
    private var choices: Choices
    private let zone: String
    private let readsDayFirst: Bool

    /// 2024-03-31 01:30 UTC.
    private static let clock: Int64 = 1_711_848_600_000_000

    init(seed: UInt64) {
        self.seed = seed
        var choices = Choices(seed: seed ^ 0x5EED)
        zone = choices.pick(["UTC", "UTC", "Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe"])
        readsDayFirst = choices.chance(40)
        self.choices = choices
    }

    /// The settings, for a report.
    var settings: String { "SET TimeZone = '\(zone)'; SET DateStyle = 'ISO, \(readsDayFirst ? "DMY" : "MDY")'" }

    /// Creates the tables, and for each a view `m_…` that queries read.
    private func harness(_ tables: [StreamTable], asWritten: Bool) throws -> PipelineHarness {
        let harness = PipelineHarness(
            workers: asWritten ? 1 : 1 + Int(seed % 3), seed: seed,
            partitions: Dictionary(uniqueKeysWithValues: tables.map { ($0.name, $0.partitions) }))
        for table in tables {
            try harness.create(table.declaration)
            try harness.create("CREATE MATERIALIZED VIEW m_\(table.name) AS SELECT * FROM \(table.name)")
        }
        harness.style = TextStyle(zone: zone == "UTC" ? nil : TimeZones.setting(zone), readsDayFirst: readsDayFirst)
        harness.plansAsWritten = asWritten
        harness.clock = Self.clock
        return harness
    }

    /// Each case has only some of the extreme values, so that many conditions fail for no row.
    private func values(adding ordinary: [String: [String]]) -> [String: [String]] {
        var all = ordinary
        for type in SQLTypes.extreme.keys.sorted() where choices.chance(60) {
            let chosen = SQLTypes.extreme[type, default: []].filter { _ in choices.chance(50) }
            all[type, default: []] += chosen + chosen
        }
        return all
    }

    /// nil if a row fails.
    private static func rows(of query: String, _ harness: PipelineHarness) throws -> [String]? {
        do {
            return RowTexts.rows(try harness.run(try harness.plan(query).at(clock: clock)).batches)
        } catch is QueryError {
            return nil
        }
    }

    private func compare(_ what: String, expected: [String], actual: [String]?) -> String? {
        guard let actual else { return "\(what) fails" }
        if !expected.isEmpty { comparisons += 1 }
        return RowTexts.difference(expected: expected, actual: actual).map { "\(what): \($0)" }
    }

    // MARK: pipelines

    /// The first difference in the views and queries of a ``PipelineGenerator``. nil if there is none.
    func differenceInPipeline() throws -> String? {
        let tables = DataGenerator.tables(&choices)
        let epochs = DataGenerator.epochs(tables, &choices, values: values(adding: SQLTypes.tame))
        let streams = tables.map(\.stream)
        let rewritten = try harness(streams, asWritten: false)
        let written = try harness(streams, asWritten: true)
        var views: [PipelineCase.View] = []
        for view in PipelineGenerator.views(tables, &choices) where !view.features.contains(PipelineGenerator.failing) {
            do {
                for harness in [rewritten, written] {
                    if view.isQuery {
                        _ = try harness.plan(view.sql)
                    } else {
                        try harness.create("CREATE MATERIALIZED VIEW \(view.name) AS \(view.sql)")
                    }
                }
                views.append(view)
            } catch let error as SQLError where error.code != .internalError {
                // Later views may read this one.
                break
            }
        }
        for changes in epochs {
            for harness in [rewritten, written] { try harness.run(changes.map { $0.record(of: streams[$0.table]) }) }
            // Which rows fail may depend on the order of conditions.
            guard rewritten.errorCount == 0, written.errorCount == 0 else { continue }
            for view in views {
                let both: [[String]?] = try [written, rewritten].map { harness in
                    view.isQuery ? try Self.rows(of: view.sql, harness) : RowTexts.rows(harness.deltas(view.name))
                }
                guard let expected = both[0], let actual = both[1] else { continue }
                if let found = compare("\(view.name): \(view.sql)", expected: expected, actual: actual) { return found }
            }
        }
        return nil
    }

    // MARK: conditions

    /// The first difference in some queries of a ``ConditionGenerator``, also from PostgreSQL. nil if there is none.
    func differenceInConditions(queries count: Int) throws -> String? {
        // Streams drop their state as the watermark passes. Tables with a key take rows back.
        let areStreams = choices.chance(50)
        let tables = ["a", "b"].map { name in
            PipelineCase.Table(
                name: name, columns: ConditionGenerator.columns, key: areStreams ? [] : [0], partitions: 1,
                eventTime: areStreams ? [1, 3_600] : nil
            ).stream
        }
        let epochs = changes(areStreams: areStreams)
        let postgres = try PostgresOracle()
        try postgres.run(settings)
        var state = StreamState(tables)
        for change in epochs.joined() { state.apply(change) }
        try state.load(into: postgres)
        var generator = ConditionGenerator(seed: seed)
        for _ in 0..<count {
            let query = generator.query()
            if let found = try difference(in: query, tables, epochs, postgres) {
                let rows = [0, 1].map { state.rows(of: $0).map { $0.map { $0 ?? "NULL" }.joined(separator: ", ") } }
                return
                    "\(query.sql)\n\(found)\na:\n\(rows.map { $0.joined(separator: "\n") }.joined(separator: "\nb:\n"))"
            }
        }
        return nil
    }

    /// Each epoch ends with a new row for each table, so that neither is ever empty.
    private func changes(areStreams: Bool) -> [[StreamChange]] {
        let values = values(adding: ConditionGenerator.values)
        var position = 0
        return (0..<4).map { _ in
            ((0..<choices.below(5)).map { _ in choices.below(2) } + [2, 3]).map { step in
                position += 1
                // Half an hour later with each row, and never later than the lateness allows.
                let time = Self.clock + Int64(position - 12 - choices.below(3)) * 1_800_000_000
                var row: [String?] = ConditionGenerator.columns.map { column in
                    choices.chance(12) ? nil : choices.pick(values[column[1], default: []])
                }
                row[0] = String(areStreams || step > 1 ? position : 1 + choices.below(position))
                row[1] = TextFormat.string(.timestamp(time))
                row[2] = String(choices.below(2))
                return StreamChange(
                    table: step % 2, partition: 0, row: row, isDelete: !areStreams && step < 2 && choices.chance(40))
            }
        }
    }

    private func difference(
        in query: ConditionGenerator.Query, _ tables: [StreamTable], _ epochs: [[StreamChange]],
        _ postgres: PostgresOracle
    ) throws -> String? {
        func text(_ sql: String, prefix: String) -> String {
            sql.replacing("{a}", with: prefix + "a").replacing("{b}", with: prefix + "b")
        }
        let rewritten = try harness(tables, asWritten: false)
        let written = try harness(tables, asWritten: true)
        let create = "CREATE MATERIALIZED VIEW v AS \(text(query.sql, prefix: ""))"
        try rewritten.create(create)
        if query.isConjunction { try written.create(create) }
        let select = text(query.sql, prefix: "m_")
        var expected: [String]?
        for (number, changes) in epochs.enumerated() {
            for harness in [rewritten, written] { try harness.run(changes.map { $0.record(of: tables[$0.table]) }) }
            if let refusal = written.refusals.first { return "a record is refused: \(refusal)" }
            let view = RowTexts.rows(rewritten.deltas("v"))
            let what = "after epoch \(number + 1), the"
            if query.isConjunction,
                let found = compare("\(what) view", expected: RowTexts.rows(written.deltas("v")), actual: view)
            {
                return found
            }
            let isClean = try Self.rows(of: text(query.parts, prefix: "m_"), written) != nil
            expected = isClean ? try Self.rows(of: select, written) : nil
            guard let expected else { continue }
            if let found = try compare("\(what) view", expected: expected, actual: view)
                ?? compare("\(what) query", expected: expected, actual: Self.rows(of: select, rewritten))
            {
                return found
            }
        }
        guard let expected else { return nil }
        let now = "TIMESTAMPTZ '\(TextFormat.string(.timestamptz(Self.clock)))'"
        let answer: PostgresRows
        do throws(PostgresError) {
            answer = try postgres.query(text(query.sql, prefix: "").replacing("now()", with: now))
        } catch {
            // PostgreSQL computes a difference of times from the year 2000, so it overflows for other ones.
            return error.sqlState.hasPrefix("22") ? nil : "\(error)"
        }
        // It would print a time in the session's zone.
        guard !answer.types.contains(Self.timestamptzOID) else { return nil }
        return compare(
            "the plan without rewrites, beside PostgreSQL", expected: RowTexts.rows(answer), actual: expected)
    }

    private static let timestamptzOID: UInt32 = 1184
}

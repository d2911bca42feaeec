internal import ArgumentParser
internal import Actors
internal import Commands
internal import Dataflow
internal import Foundation
internal import SQL

/// `dataprism test record`, which writes a regression test from real data. It fetches recent records from a running
/// node, replaces the values of sensitive columns, and runs the local pipeline files on these records. It then prints a
/// test case with the records as `given` steps, and the resulting rows as `expect` steps.
struct RecordCaseCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "record", abstract: "Prints a case that is made of a running node's records.",
        discussion: """
            It takes the newest records of the slice from each table. A table with a key gives its present rows, whenever
            they came. The case expects what the pipeline file makes of these records now.

            Examples:
              dataprism test record orders.sql --mask name --mask email >> orders.test
              dataprism test record orders.sql --view revenue --from '2026-03-01 10:00' --to '2026-03-01 10:05' \\
                --where "orders: region = 'north'" --name 'the wrong sum of 1 March'
            """)

    @Argument(help: PipelineSource.help)
    var file: String?

    @OptionGroup var variables: VariableFlags

    @Option(help: ArgumentHelp("A view to expect rows of (default: all); may be repeated.", valueName: "view"))
    var view: [String] = []

    @Option(help: ArgumentHelp("Only records that were appended at this time or later.", valueName: "time"))
    var from: String?

    @Option(help: ArgumentHelp("Only records that were appended before this time.", valueName: "time"))
    var to: String?

    @Option(
        name: .customLong("where"),
        help: ArgumentHelp("Only such records of a table; may be repeated.", valueName: "table: condition"))
    var conditions: [String] = []

    @Option(help: ArgumentHelp("The most records of each table.", valueName: "count"))
    var limit: Int = 100

    @Option(
        help: ArgumentHelp(
            "A column whose values are replaced, in one table or in all; may be repeated.", valueName: "[table.]column")
    )
    var mask: [String] = []

    @Option(help: ArgumentHelp("The name of the case (default: the time of its last record).", valueName: "text"))
    var name: String?

    @OptionGroup var plugins: PluginFlags
    @OptionGroup var flags: ClientFlags

    private static let limitMax: Int = 30_000

    private var source: PipelineSource {
        get throws { try PipelineSource(file, flags.environment, variables) }
    }

    func run() async throws {
        try plugins.load(with: [source.project])
        let catalog: Catalog = try CasePlan.catalog(of: source)
        let views: [Relation] = try chosen(of: catalog)
        var read: Set<RelationID> = Set(views.map(\.id))
        for relation in catalog.ordered.reversed() where read.contains(relation.id) {
            read.formUnion(relation.dependencies)
        }
        var topics: Set<String> = []
        let tables: [Relation] = catalog.ordered.filter { relation in
            read.contains(relation.id) && relation.schema.map { topics.insert(CasePlan.topic(of: $0)).inserted } == true
        }
        try check(tables)
        var (masks, given, newest): (Masks, [String], String?) = (Masks(), [], nil)
        for table in tables {
            let rows: [[String?]] = try await records(of: table)
            guard let last: [String?] = rows.last else { continue }
            newest = max(newest ?? "", last[table.columns.count] ?? "")
            let cells: [[String?]] = Self.inTime(rows, of: table).map { row in
                zip(table.columns, row).map { isMasked($0, of: table) ? masks.mask($1, of: $0.type) : $1 }
            }
            given += Self.block("given \(table.name)", table.columns.map(\.name), cells)
        }
        guard let newest else {
            throw CommandFailure("the slice has no records, so there is no case to record; choose a wider slice")
        }
        let head: [String] =
            ["case \(TableText.printable(name ?? "recorded at \(newest)"))", "  clock \(newest)"] + given
        print(([""] + head + (try await expectations(of: views, after: head, catalog))).joined(separator: "\n"))
    }

    private func chosen(of catalog: Catalog) throws(ConfigurationFailure) -> [Relation] {
        let all: [Relation] = catalog.ordered.filter { $0.isMaintained }
        if let unknown: String = view.first(where: { name in !all.contains { $0.name == name } }) {
            throw ConfigurationFailure("view: \(file ?? "the project") has no materialized view \"\(unknown)\"")
        }
        let views: [Relation] = all.filter { view.isEmpty ? $0.isQueryable : view.contains($0.name) }
        guard !views.isEmpty else { throw ConfigurationFailure("\(file ?? "the project") has no materialized view") }
        return views
    }

    private func isMasked(_ column: ColumnSchema, of table: Relation, by names: [String]? = nil) -> Bool {
        (names ?? mask).contains { $0 == column.name || $0 == "\(table.name).\(column.name)" }
    }

    /// Checks the flags against the tables, so that a misspelt mask cannot let the real values through.
    private func check(_ tables: [Relation]) throws(ConfigurationFailure) {
        let names: String = tables.map(\.name).joined(separator: ", ")
        guard (1...Self.limitMax).contains(limit) else {
            throw ConfigurationFailure("limit: \(limit); it must be 1 to \(Self.limitMax)")
        }
        for name in mask {
            let columns: [ColumnSchema] = tables.flatMap { table in
                table.columns.filter { isMasked($0, of: table, by: [name]) }
            }
            guard !columns.isEmpty else {
                throw ConfigurationFailure("mask: there is no column \"\(name)\" in \(names)")
            }
            if let column: ColumnSchema = columns.first(where: { Masks.value(1, of: $0.type) == nil }) {
                throw ConfigurationFailure(
                    "mask: values of the type \(column.typeName), as in \"\(name)\", cannot be masked")
            }
        }
        for condition in conditions where !tables.contains(where: { condition.hasPrefix($0.name + ":") }) {
            throw ConfigurationFailure("where: write TABLE: CONDITION, with one of \(names)")
        }
    }

    /// Sorts the rows by event time if any of them would otherwise be refused as late in the test case. The node may
    /// have accepted such a row because it came in another partition, or by a later correction. A test case has
    /// neither.
    private static func inTime(_ rows: [[String?]], of table: Relation) -> [[String?]] {
        guard let lateness: Int64 = table.schema?.eventTime?.lateness else { return rows }
        let times: [Double] = rows.map { $0[table.columns.count + 1].flatMap { Double($0) } ?? 0 }
        var newest: Double = -.infinity
        let hasLate: Bool = times.contains {
            newest = max(newest, $0)
            return newest - $0 > Double(lateness) / 1e6
        }
        return hasLate ? rows.indices.sorted { (times[$0], $0) < (times[$1], $1) }.map { rows[$0] } : rows
    }

    /// Fetches a table's newest rows from the node, the oldest first. Each row ends with its append time, and with its
    /// event time in seconds if it has one.
    private func records(of table: Relation) async throws -> [[String?]] {
        var terms: [String] = conditions.filter { $0.hasPrefix(table.name + ":") }.map {
            "(\($0.dropFirst(table.name.count + 1))\n)"
        }
        for case (let time?, let sign) in [(from, ">="), (to, "<")] where table.schema?.primaryKey.isEmpty == true {
            terms.append("_append_time \(sign) '\(time.replacingScalars { $0 == "'" ? "''" : nil })'::timestamptz")
        }
        var values: [String] = (table.columns.map(\.name) + ["_append_time"]).map { SQLText.identifier($0) }
        if let time: Int = table.schema?.eventTime?.column { values.append("extract(epoch FROM \(values[time]))") }
        let columns: [String] = values.enumerated().map { "\($1)::text AS \"\($0)\"" }
        let query: String = """
            SELECT \(columns.joined(separator: ", ")) FROM \(SQLText.relation(table.name))
            WHERE \((terms + ["true"]).joined(separator: " AND "))
            ORDER BY _append_time DESC, _partition DESC, _offset DESC LIMIT \(limit + 1)
            """
        let rows: [[String?]] = try await flags.client(for: source.project).long(query).body.utf8.split(separator: 0x0A)
            .compactMap {
                OrderedRow(Substring($0))?.values
            }
        if rows.count > limit {
            complain("\(table.name) has more records in the slice; these are the last \(limit) (--limit)")
        }
        return rows.prefix(limit).reversed()
    }

    private func expectations(of views: [Relation], after head: [String], _ catalog: Catalog) async throws -> [String] {
        let probes: [String] = views.map { "expect \($0.name) is empty" }
        let file: CaseFile = try CaseFile((head + probes).joined(separator: "\n"), path: "the recorded case")
        let plan: CasePlan = try CasePlan(file.cases[0], of: file, catalog)
        let run: CaseRun = try await CaseRun.withStore { try await CaseRun(plan, .batch, store: $0) }
        let rows: [String] = zip(plan.expectations, run.found).flatMap { expectation, found in
            Self.block(
                "expect \(expectation.subject)", expectation.columns.map(\.name), found.sorted(by: CaseResult.precedes))
        }
        return rows
            + run.unexpected.flatMap { Self.block("expect \($0.name)", [$0.columns[0]], $0.rows.map { [$0[0]] }) }
    }

    private static func block(_ head: String, _ names: [String], _ rows: [[String?]]) -> [String] {
        rows.isEmpty ? ["  \(head) is empty"] : ["  " + head] + CaseFile.lines(names, rows).map { "    " + $0 }
    }
}

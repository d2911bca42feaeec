internal import Actors
internal import Commands
internal import Connectors
internal import Dataflow
internal import Foundation
internal import Log
internal import Reading
internal import Releases
internal import SQL
internal import Session
internal import SystemTables

/// One of a user's test cases for `dataprism test`, compiled so that it is ready to run. A ``CaseFile`` has the case as
/// text. This type compiles the pipeline's SQL into a catalog, and checks the case's names and values against that
/// catalog. It encodes the rows of each `given` step as log records, and turns each `expect` step into a query with its
/// expected rows. ``CaseRun`` carries out the steps.
struct CasePlan: Sendable {
    enum Step: Sendable {
        /// Sets the clock to this time, in microseconds since 1970.
        case clock(Int64)
        case records(RecordSet, topic: String)
        case expect(Expectation)
    }

    struct Expectation: Sendable {
        let line: Int
        let subject: String
        /// The query that gives the actual rows. It is nil for a sink, whose rows are the sum of its changes.
        let query: QueryPlan?
        let relations: [RelationID]
        /// The places and names of the columns that are compared.
        var columns: [(place: Int, name: String)] = []
        var rows: [[String?]] = []
    }

    let name: String
    let catalog: Catalog
    private(set) var steps: [Step] = []
    /// The alerts that the case's expectations depend on.
    private(set) var alerts: [CaseAlert.Plan] = []

    /// Until a case sets the clock, it is the year 2100. So no record is refused for a time too far in the future.
    static let firstClock: Int64 = 4_102_444_800_000_000

    var expectations: [Expectation] { steps.compactMap { if case .expect(let one) = $0 { one } else { nil } } }

    /// The relations that the case's expectations and alerts read.
    var scanned: Set<RelationID> { Set(expectations.flatMap(\.relations) + alerts.flatMap(\.relations)) }

    /// Compiles a pipeline's tables, views and sinks into a catalog. Other statements, such as the rules that can block
    /// a deployment, are ignored.
    static func catalog(of source: PipelineSource) throws(ConfigurationFailure) -> Catalog {
        let text: PipelineText = try ConfigurationFailure.of { try PipelineText(source, forTests: true) }
        // A project is also checked as a whole, so that CI finds a wrong rule or grant without a node.
        if source.isProject { _ = try ConfigurationFailure.of { try Pipeline(text) } }
        var catalog: Catalog = .forFiles
        do throws(SQLError) {
            for parsed in try SQLCompiler.parse(text.text, own: Features.all.statements) {
                if source.isProject, try parsed.draft(catalog, ConnectorRegistry.shared.descriptions) != nil {
                    throw SQLError(
                        code: .invalidTableDefinition, message: "a test cannot ask a source for its columns",
                        position: parsed.position,
                        hint:
                            "Name them here, or write a CREATE TABLE with this name and the columns into tests/sources.sql."
                    )
                }
                switch try SQLCompiler.bind(parsed, catalog: catalog, connectors: ConnectorRegistry.shared.descriptions)
                {
                case .create(let deployment, _): catalog.apply(deployment)
                case .change(let operations, _): for operation in operations { catalog.apply(operation) }
                // A data-quality rule (an SQL expectation) that excludes rows may come after the views that it changes.
                case .action(let draft as ReleaseDraft):
                    let plan: ReleasePlan = try ReleasePlan(
                        draft, catalog, ConnectorRegistry.shared.descriptions, by: Release.Act(user: "", time: 0))
                    for operation in try plan.atOnce().operations { catalog.apply(operation) }
                    catalog.remove(Set(catalog.relations(with: .inactive).map(\.id)))
                default: break
                }
            }
        } catch {
            throw ConfigurationFailure(text.describe(PipelineText.Problem(error)))
        }
        return catalog
    }

    /// Returns the topic of a table in a test. The generator's tables share a topic on a node, but here each gets its
    /// own.
    static func topic(of table: TableSchema) -> String { table.format == .native ? table.id.rawValue : table.topic }

    init(_ one: CaseFile.Case, of file: CaseFile, _ catalog: Catalog) throws(ConfigurationFailure) {
        (name, self.catalog) = (one.name, catalog)
        var clock: Int64?
        for step in one.steps {
            var line: Int = step.line
            do {
                switch step.kind {
                case .clock:
                    let time: Int64 = try Self.time(step.subject, after: clock)
                    steps.append(.clock(time))
                    clock = time
                    continue
                case .given, .delete: steps.append(try records(step, &line, clock: clock ?? Self.firstClock))
                case .expect:
                    steps.append(.expect(try expectation(step, &line)))
                    line = step.line
                    alerts = try CaseAlert.plans(behind: expectations.flatMap(\.relations), in: catalog)
                }
                clock = clock ?? Self.firstClock
            } catch let error as RowError {
                throw file.failure(line, error.message)
            } catch let error as SQLError {
                throw file.failure(line, error.message + (error.hint.map { "\n  hint: \($0)" } ?? ""))
            } catch {
                throw file.failure(line, "\(error)")
            }
        }
    }

    private static func time(_ text: String, after clock: Int64?) throws -> Int64 {
        var time: Int64?
        if text.hasPrefix("+") {
            guard case .interval(let span) = try TextFormat.parse(text, as: .interval), span.months == 0 else {
                throw CommandFailure("months have different lengths; write days, or the new time")
            }
            time = Int64(
                exactly: Int128(clock ?? firstClock) + Int128(span.days) * 86_400_000_000 + Int128(span.microseconds))
        } else if case .timestamptz(let value) = try TextFormat.parse(text, as: .timestamptz) {
            time = value
        }
        guard let time, (0..<1 << 60).contains(time) else { throw CommandFailure("the clock cannot show \(text)") }
        if let clock, time < clock {
            throw CommandFailure(
                "the clock cannot go back from \(TextFormat.string(.timestamptz(clock))); set it before the first record"
            )
        }
        return time
    }

    private func relation(_ name: String) -> Relation? { catalog[named: name] ?? catalog[named: name.lowercased()] }

    private static func places(of names: [String], in columns: [ColumnSchema], of subject: String) throws -> [Int] {
        try names.map { name in
            if let place: Int = columns.firstIndex(where: { $0.name == name }) { return place }
            throw CommandFailure(
                "\(subject) has no column \"\(name)\", only \(columns.map(\.name).joined(separator: ", "))")
        }
    }

    // MARK: Records

    private func records(_ step: CaseFile.Step, _ line: inout Int, clock: Int64) throws -> Step {
        guard let subject: Relation = relation(step.subject), let table: TableSchema = subject.schema else {
            let names: String = catalog.ordered.filter { $0.schema != nil }.map(\.name).joined(separator: ", ")
            throw CommandFailure("the pipeline has no table \"\(step.subject)\", only \(names)")
        }
        let places: [Int] = try Self.places(of: step.table.names, in: table.columns, of: step.subject)
        if step.kind == .delete, table.primaryKey.isEmpty || Set(places) != Set(table.primaryKey) {
            throw CommandFailure("\"delete\" needs a table with a key, and just the columns of that key")
        }
        var records: RecordSet = RecordSet()
        if step.table.rows.isEmpty {
            let body: [UInt8] = try step.path.map(CaseFile.contents) ?? Array(step.records.joined(separator: "\n").utf8)
            records = try Ingest(body, tables: [table], formats: ConnectorRegistry.shared.formats).records
        }
        for row in step.table.rows {
            line = row.line
            let cells: [(place: Int, text: String?)] = row.cells.map { (places[$0.key], $0.value) }.sorted {
                $0.0 < $1.0
            }
            let bytes: [UInt8] = try Self.record(of: table, cells)
            records.append(key: step.kind == .delete ? bytes : nil, value: step.kind == .delete ? nil : bytes)
        }
        records = InputRules(of: subject, catalog.state).screened(records, clock: clock) ?? records
        if let name: String = step.origin {
            records = records.marked(
                only: Array(repeating: try Ingest.origin(named: name, [table]), count: records.count))
        }
        return .records(records, topic: Self.topic(of: table))
    }

    static func record(of table: TableSchema, _ cells: [(place: Int, text: String?)]) throws -> [UInt8] {
        let columns: [Column] = try cells.map { try column($0.text, table.columns[$0.place].type) }
        var bytes: [UInt8] = []
        table.logForm.recordWriter(of: table, cells.map(\.place), columns)(0, &bytes)
        return bytes
    }

    private static func column(_ text: String?, _ type: DataType) throws -> Column {
        guard let text else { return Column(nulls: 1, of: type) }
        return Column.repeating(try TextFormat.parse(text, as: type), type: type, count: 1)
    }

    // MARK: Expectations

    private func expectation(_ step: CaseFile.Step, _ line: inout Int) throws -> Expectation {
        let (found, columns): (Expectation, [ColumnSchema]) = try source(step.subject, line: step.line)
        var expectation: Expectation = found
        let names: [String] = step.table.names
        let places: [Int] =
            names.isEmpty ? Array(columns.indices) : try Self.places(of: names, in: columns, of: step.subject)
        expectation.columns = places.map { ($0, columns[$0].name) }
        for row in step.table.rows {
            line = row.line
            expectation.rows.append(
                try places.enumerated().map { index, place in
                    let text: String? = row.cells[index] ?? nil
                    return Self.text(try Self.column(text, columns[place].type), 0)
                })
        }
        return expectation
    }

    /// Where the rows of a relation or a query come from.
    private func source(_ subject: String, line: Int) throws -> (Expectation, [ColumnSchema]) {
        if let sink: Relation = relation(subject), sink.kind == .sink {
            return (Expectation(line: line, subject: subject, query: nil, relations: [sink.id]), sink.columns)
        }
        let isQuery: Bool = ["select ", "with "].contains(where: subject.lowercased().hasPrefix)
        let name: String = relation(subject)?.name ?? subject
        let statements: [ParsedStatement] =
            isQuery ? try SQLCompiler.parse(subject) : [try RowQuery(relation: name).statement()]
        guard statements.count == 1,
            case .query(let plan, let relations) = try SQLCompiler.bind(statements[0], catalog: catalog)
        else { throw CommandFailure("this is not one query") }
        guard plan.readsSystem != true else {
            throw CommandFailure("this reads the state of a node, and a case has none; expect the relation itself")
        }
        return (Expectation(line: line, subject: subject, query: plan, relations: relations), plan.columns)
    }

    /// Returns a value as the text that is compared, without trailing zeros of a `numeric` or trailing blanks of a
    /// `character`.
    static func text(_ column: Column, _ row: Int) -> String? {
        guard !column.isNull(row) else { return nil }
        var text: String = TableText.text(column, row)
        if column.type == .numeric, text.contains(".") {
            while text.last == "0" { text.removeLast() }
            if text.last == "." { text.removeLast() }
        }
        while column.type == .character, text.last == " " { text.removeLast() }
        return text
    }
}

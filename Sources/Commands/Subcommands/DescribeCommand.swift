internal import Actors
package import ArgumentParser
internal import Connectors
internal import Dataflow
internal import Foundation
internal import Reading

/// `dataprism describe`, which writes the CREATE TABLE statement for a file, and shows how the file is read.
package struct DescribeCommand: AsyncParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: "describe",
        abstract: "Writes the CREATE TABLE statement for a file and shows how the file is read.",
        discussion: """
            Works for CSV, JSON, Avro, Parquet and log files, plain or compressed. It tries the statement on the file. The findings
            and the first rows are printed as SQL comments, so you can save the output as a pipeline file. Use --option
            to set what cannot be detected, as in WITH (…): format, delimiter, quote, escape, null, encoding, decimal,
            date_order, header. With --connection, or --option connector=NAME, a node looks at that source instead.

            Examples:
              dataprism describe orders.csv
              dataprism describe orders.csv > orders.sql && dataprism dev orders.sql
              dataprism describe export.txt --option encoding=latin1 --option delimiter=tab
              dataprism describe --connection shop --option table=public.orders
            """)

    @Argument(help: "The file.", completion: .file())
    var file: String?

    @Option(help: ArgumentHelp("The connection of a source to describe.", valueName: "name"))
    var connection: String?

    @Option(name: .customLong("option"), help: ArgumentHelp("An option of the table.", valueName: "name=value"))
    var options: [String] = []

    @OptionGroup var flags: ClientFlags

    /// How many rows are shown.
    private static let rowsMax = 3
    private static let sentRowsMax: Int = 10

    package func run() async throws {
        guard let file else {
            guard !options.isEmpty else { throw ValidationError("name a file, or a source with --option") }
            let (findings, json): ([ConnectorCommand.Finding], String) = try await ConnectorCommand.check(
                connection, options, flags)
            if flags.json { print(json, terminator: "") } else { ConnectorCommand.show(findings, asSQL: true) }
            if !findings.contains(where: { $0.kind == "statement" }) { throw ExitCode(1) }
            return
        }
        guard connection == nil else { throw ValidationError("name a file or --connection, not both") }
        var given: [String: String] = [:]
        for option in options {
            let (name, value) = try Self.parse(option)
            given[name] = value
        }
        print(try Self.report(on: file, options: given, json: flags.json))
    }

    package static func parse(_ option: String) throws(ValidationError) -> (name: String, value: String) {
        let format = ConnectorOption(
            "format", .oneOf(["csv", "json", "raw", "avro", "parquet"]), "The format of the records.")
        let known = [format] + ConnectorOption.reading + CSVRecordFormat().description.options
        let parts = option.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, let found = known.first(where: { $0.name == parts[0] }) else {
            let names = known.map(\.name).sorted().joined(separator: ", ")
            throw ValidationError("--option \(option): write NAME=VALUE, with one of these names: \(names)")
        }
        if let expected = found.type.refusal(of: parts[1]) {
            throw ValidationError("--option \(option): \(parts[0]) must be \(expected)")
        }
        return (parts[0], parts[1])
    }

    /// The report about a file.
    ///
    /// - Parameter name: the name under which a client has uploaded the file. With it, the statement creates a table
    ///   that takes pushes, and not one that reads the file.
    package static func report(
        on file: String, options: [String: String] = [:], json: Bool = false, pushedAs name: String? = nil
    ) throws(CommandFailure)
        -> String
    {
        let path = URL(fileURLWithPath: file).standardizedFileURL.path
        let found: InputDescription?
        var rows: SourceBatch?
        do throws(ConnectorError) {
            found = try FileSniffer.describe(path, options: options)
            if let found { rows = try FileSniffer.rows(of: path, found, count: name == nil ? rowsMax : sentRowsMax) }
        } catch {
            throw CommandFailure(error.message)
        }
        guard let found else { throw CommandFailure("\(file): the file holds no records") }
        let statement = statement(found, path: name ?? path, isPushed: name != nil)
        return json ? self.json(statement, found, rows).text : text(statement, found, rows)
    }

    /// The table gets the file's name up to the first dot.
    static func tableName(_ path: String) -> String {
        let name = ColumnName.folded(String(URL(fileURLWithPath: path).lastPathComponent.prefix { $0 != "." }))
        return ColumnName.written(name.isEmpty ? "records" : name)
    }

    private static func statement(_ found: InputDescription, path: String, isPushed: Bool) -> String {
        let width = found.columns.map { TableText.width($0.name) }.max() ?? 0
        var lines = ["CREATE TABLE \(tableName(path)) ("]
        for (index, column) in found.columns.enumerated() {
            let blanks = String(repeating: " ", count: width - TableText.width(column.name))
            let comma = index + 1 < found.columns.count ? "," : ""
            let reason = column.reason.map { "  -- " + $0 } ?? ""
            lines.append("    \(column.name)\(blanks) \(column.type.name)\(comma)\(reason)")
        }
        var settings =
            (isPushed ? [] : [("connector", "file"), ("path", path)]) + [("format", found.schema.formatName)]
        settings += found.schema.options.filter { $0.key != "format" }.sorted { $0.key < $1.key }.map {
            ($0.key, $0.value)
        }
        let texts = settings.map { "\($0) = '\($1.replacing("'", with: "''"))'" }
        return (lines + [") WITH (\(texts.joined(separator: ", ")));"]).joined(separator: "\n")
    }

    /// The statement, followed by the findings as comments.
    private static func text(_ statement: String, _ found: InputDescription, _ rows: SourceBatch?) -> String {
        var lines = found.findings
        if let refusal = found.layout.refusal { lines.append("this file cannot be read: \(refusal)") }
        if let rows {
            let columns = found.schema.columns
            let first = Delta(columns: Array(rows.rows.columns.prefix(columns.count)), count: rows.rows.count)
            if rows.rows.count > 0 {
                lines += ["", "the first rows:"]
                lines += AnswerStyle().lines(SQLAnswer(columns, [first], summary: ""), columns: width).dropLast()
            }
            lines += refusals(rows).map { "refused: \($0)" }
        }
        return ([statement, ""] + lines.map { $0.isEmpty ? "--" : "-- " + TableText.printable($0) }).joined(
            separator: "\n")
    }

    private static var width: Int { isatty(STDOUT_FILENO) == 1 ? Screen.current.columns - 3 : .max }

    private static func refusals(_ rows: SourceBatch) -> [String] {
        (0..<rows.dead.count).map { row in
            "\(TableText.text(rows.dead.columns[5], row)): \(TableText.text(rows.dead.columns[6], row).prefix(100))"
        }
    }

    private static func json(_ statement: String, _ found: InputDescription, _ rows: SourceBatch?) -> JSON {
        var texts: [JSON] = []
        if let batch = rows?.rows {
            for row in 0..<batch.count {
                var bytes: [UInt8] = []
                let count = found.schema.columns.count
                JSONFormat.appendRow(
                    found.schema.columns.map(\.name), Array(batch.columns.prefix(count)), row: row, to: &bytes)
                texts.append(.encoded(bytes))
            }
        }
        let findings = found.findings + (found.layout.refusal.map { [$0] } ?? [])
        return [
            "statement": JSON(statement),
            "columns": .array(found.schema.columns.map { ["name": JSON($0.name), "type": JSON($0.type.name)] }),
            "findings": .array(findings.map { JSON($0) }), "rows": .array(texts),
            "refused": .array((rows.map(refusals) ?? []).map { JSON($0) }),
        ]
    }

    package init() {}
}

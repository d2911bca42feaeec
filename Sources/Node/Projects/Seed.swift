internal import Actors
internal import Commands
internal import Connectors
internal import Dataflow
internal import Foundation
internal import Reading
internal import SQL
internal import Session

/// A project often needs a little reference data, such as a list of regions. The user keeps such data as a CSV file,
/// called a *seed*, in the project's folder `seeds`. This type reads the file, infers the column types, and generates a
/// `CREATE MATERIALIZED VIEW … VALUES` statement for ``PipelineText``. So an edited seed is deployed like any other
/// changed view.
enum Seed {
    /// Returns the name of a seed's view, such as `regions` or `sales.regions`.
    static func name(_ path: String) -> String {
        ((path as NSString).lastPathComponent as NSString).deletingPathExtension
    }

    /// Returns the statement that creates the seed's view. `types` has the types that are given and not inferred, by
    /// column.
    static func statement(_ path: String, types: [String: String]) throws -> String {
        let size: Int = try CaseFile.contents(of: path).count
        guard size <= SQLSession.textBytesMax else {
            throw CommandFailure(
                "\(path) has \(size) bytes; the limit for seeds is \(SQLSession.textBytesMax). Load it into a table with dataprism push"
            )
        }
        let (columns, rows): ([ColumnSchema], [String]) = try read(path, asText: Set(types.keys))
        let names: [String] = columns.map { SQLText.identifier($0.name) }
        let list: [String] = zip(names, columns).map { "\($0)::\(types[$1.name] ?? $1.typeName) AS \($0)" }
        // The rows are sorted, so that moving a line in the file does not change the view.
        let values: [String] = rows.isEmpty ? [names.map { _ in "NULL" }.joined(separator: ",")] : rows.sorted()
        let view: [String] = name(path).split(separator: ".").map { SQLText.typed(ColumnName.folded(String($0))) }
        return """
            CREATE MATERIALIZED VIEW \(view.joined(separator: ".")) AS SELECT \(list.joined(separator: ", ")) FROM (VALUES
            (\(values.joined(separator: "),\n(")))
            ) AS seed (\(names.joined(separator: ", ")))\(rows.isEmpty ? " WHERE false" : "")
            """
    }

    /// Reads the file's columns, and each row as a comma-separated list of SQL literals.
    private static func read(_ path: String, asText: Set<String>) throws -> ([ColumnSchema], [String]) {
        do {
            guard
                var found: InputDescription = try FileSniffer.describe(
                    path, options: ["format": "csv", "header": "true"])
            else { throw CommandFailure("\(path) is empty; its first line must name the columns") }
            let names: [String] = found.schema.columns.map(\.name)
            for name in asText.sorted() {
                guard let place: Int = names.firstIndex(of: name) else {
                    throw CommandFailure("\(path) has no column \"\(name)\", only \(names.joined(separator: ", "))")
                }
                found.schema.columns[place].type = .text
            }
            var cutter: BatchCutter = BatchCutter(try PushInput(path), as: found.schema, converts: false)
            var lines: [Int] = []
            while let batch: BatchCutter.Batch = try cutter.next() { lines += batch.lines.map(\.ofInput) }
            found.layout = cutter.layout ?? found.layout
            guard let all: SourceBatch = try FileSniffer.rows(of: path, found, count: lines.count + 1) else {
                return (found.schema.columns, [])
            }
            if all.dead.count > 0 {
                let line: Int = lines.dropFirst(Int(TableText.text(all.dead.columns[1], 0)) ?? 0).first ?? 1
                throw CommandFailure("\(path):\(line): \(TableText.text(all.dead.columns[5], 0))")
            }
            let rows: [String] = (0..<all.rows.count).map { row in
                all.rows.columns.prefix(names.count).map {
                    $0.isNull(row) ? "NULL" : SQLText.literal(TableText.text($0, row))
                }.joined(separator: ",")
            }
            return (found.schema.columns, rows)
        } catch let error as ConnectorError {
            throw CommandFailure(error.message)
        }
    }
}

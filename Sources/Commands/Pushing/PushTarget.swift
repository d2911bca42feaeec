internal import Actors
internal import Connectors
package import Dataflow
internal import Foundation
internal import Reading

/// A table's topic, format and columns, as a node reports them to `dataprism push`. From them, the command decides how
/// to cut its input into batches, and whether to convert it.
package struct PushTarget: Codable {
    /// The most bytes of a pushed body, both as sent and decompressed.
    package static let bodyBytesMax: Int = 64 << 20

    let topic: String
    let format: String
    private let columns: [ColumnSchema]
    private let key: [Int]
    /// The table's options for reading text. Its other options are left out, because they may name secrets.
    private let options: [String: String]

    package init(_ table: TableSchema) {
        (topic, format, key) = (table.topic, table.formatName, table.primaryKey)
        columns = table.columns.map {
            ColumnSchema(name: $0.name, type: $0.type, isNullable: $0.isNullable || $0.defaultValue != nil)
        }
        let known: [String] = (ConnectorOption.reading + CSVRecordFormat().description.options).map(\.name)
        options = table.options.filter { known.contains($0.key) }
    }

    private func schema(_ format: String, _ given: [String: String]) -> TableSchema {
        var table: TableSchema = TableSchema(
            name: topic, topic: topic, columns: columns, format: format == "csv" ? .csv : .json, connector: "file",
            options: options.merging(given) { $1 }, rules: ReadingRules.newest)
        (table.primaryKey, table.options["format"]) = (key, format)
        return table
    }

    /// Returns the cutter for an input. Returns nil if only the node can read the table's format, so that the input
    /// must be sent as one body.
    ///
    /// - Parameter given: the user's options, with the format.
    func cutter(for input: PushInput, _ given: [String: String]) throws -> BatchCutter? {
        let found: String = try given["format"] ?? format(of: input, given)
        guard found == format || format == "json" && found != "raw" && options["decimal"] == nil else {
            throw CommandFailure(
                "\(input.name) is \(found), but the table reads only \(format); if the file really is \(format), add --format \(format)"
            )
        }
        let converts: Bool = found == "csv" && format == "json"
        if !converts, let name: String = given.keys.filter({ $0 != "format" && $0 != "encoding" }).min() {
            throw CommandFailure("option \(name): the table reads \(format) by its own options; set it there")
        }
        guard let own: any RecordFormat = ConnectorRegistry.shared.formats[format], own.description.isText,
            !(own is any PackedFormat)
        else { return nil }
        return BatchCutter(input, as: schema(found, given), converts: converts)
    }

    private func format(of input: PushInput, _ given: [String: String]) throws -> String {
        guard format == "json" || format == "csv" else { return format }
        if input.start.starts(with: "PAR1".utf8) { return "parquet" }
        if input.start.starts(with: "Obj\u{1}".utf8) { return "avro" }
        let text: [UInt8] = try input.beginning(for: schema("json", given))
        // A few zero bytes do not make the input binary, because a stray zero spoils only its own record.
        guard text.prefix(1_024).count(where: { $0 == 0 }) < 3 else {
            throw CommandFailure(
                "\(input.name) is neither text, Parquet nor Avro; save it as CSV or JSON, or name its --format")
        }
        let ending: Substring? = input.name.lowercased().split(separator: ".").last { $0 != "gz" && $0 != "zst" }
        if ["csv", "tsv"].contains(ending) { return "csv" }
        if ["json", "ndjson", "jsonl"].contains(ending) { return "json" }
        return text.first { $0 > 0x20 }.map { "{[".utf8.contains($0) ? "json" : "csv" } ?? format
    }
}

internal import Actors
internal import Dataflow
internal import Foundation
internal import Log
internal import NIOHTTP1
internal import Reading

// Lets an API source read answers that are not JSON, such as CSV or Protobuf. Each answer is written to a temporary
// file and read with the file connector's readers, so that an API supports the same formats as files do.

/// A record of a page.
struct PageRecord: Equatable {
    /// A JSON object, which may follow a prefix that marks its format, or a refusal, which begins with a zero byte.
    var bytes: [UInt8]
    var isDeletion: Bool = false

    /// The index at which the record's JSON object begins, or nil if it has no object.
    var start: Int? { bytes.first == 0 ? nil : bytes.firstIndex(of: UInt8(ascii: "{")) }
}

/// Reads the answers of an API in any other format than JSON. Each is read as a file is, and gives records as the log
/// holds them, with the names of their fields.
struct AnswerFiles {
    private let files: TableFiles
    private let parameterColumn: String?
    /// The bytes that precede an object in the log.
    let mark: [UInt8]

    /// Returns nil if the format is JSON.
    init?(_ whole: TableSchema, _ format: any RecordFormat) {
        let schema: TableSchema = whole.received
        guard schema.formatName != "json" else { return nil }
        parameterColumn = schema.options[BusPart.parameter.name]
        mark = schema.format == .csv ? [CSVRecordFormat.objectMark] : []
        var table: TableSchema = schema
        table.columns.removeAll { $0.name == schema.options[BusPart.parameter.name] }
        table.primaryKey = schema.primaryKey.compactMap { place in table.columns.firstIndex(of: schema.columns[place]) }
        table = table.timeless
        if schema.format == .csv, !table.columns.isEmpty {
            // With these field names, the reader turns each CSV line into a JSON object.
            table.lineage = table.lineage ?? Lineage(predecessor: table.id)
            table.lineage?.fields.ofLines = schema.columns.map(\.name)
        }
        files = TableFiles(table, format: format, in: .all)
    }

    private func reading<Value>(_ answer: APIClient.Answer, _ read: (String) throws(ConnectorError) -> Value)
        throws(ConnectorError) -> Value
    {
        let file: ScratchFile = try ScratchFile()
        defer { withExtendedLifetime(file) {} }
        // As in a push, Protobuf is one message unless its type says otherwise.
        var length: [UInt8] = []
        if files.format is ProtobufFormat, answer.headers.first(name: "Content-Type")?.contains("delimited") != true {
            length.append(unsigned: UInt64(answer.body.count))
        }
        try file.write(length + answer.body)
        // The error is not final, because the next answer may be readable.
        do { return try read(file.path) } catch {
            throw ConnectorError(error.message.replacing(file.path, with: APIClient.shown(answer.url)))
        }
    }

    func records(_ answer: APIClient.Answer) throws(ConnectorError) -> [PageRecord] {
        let all: RecordSet = try reading(answer) { (path) throws(ConnectorError) in
            try files.cursor(path).read(bytesMax: 1 << 30, recordsMax: .max, collecting: true)
        }
        let found: [PageRecord] = all.records.map {
            PageRecord(bytes: $0.value ?? $0.key ?? [], isDeletion: $0.value == nil)
        }
        guard all.bytes.count < 1 << 30 else {
            throw ConnectorError("\(APIClient.shown(answer.url)) has more than 1 GiB of records: ask for smaller pages")
        }
        // An error page must not be taken for a valid answer without records, which could delete all rows of the table.
        let isMarkup: Bool =
            !mark.isEmpty && answer.headers.first(name: "Content-Type")?.hasPrefix("text/html") == true
            && answer.body.first == UInt8(ascii: "<")
        guard
            isMarkup
                || !found.isEmpty
                    && !found.contains(where: { $0.isDeletion || $0.start == mark.count || $0.bytes.first == 1 })
        else { return found }
        throw ConnectorError(
            "\(APIClient.shown(answer.url)) has no records in the format \(files.schema.formatName): "
                + String(decoding: answer.body.prefix(200), as: UTF8.self))
    }

    /// Adds a record with its parameter.
    func add(_ record: PageRecord, parameter: String, to records: inout RecordSet) {
        var bytes: [UInt8] = record.bytes
        if let parameterColumn, let start: Int = record.start, mark.isEmpty || bytes.starts(with: mark),
            let end: Int = bytes.lastIndex(of: UInt8(ascii: "}")), end > start
        {
            let comma: String = end > start + 1 ? "," : ""
            bytes.insert(contentsOf: "\(comma)\(parameterColumn.asJSON):\(parameter.asJSON)".utf8, at: end)
        }
        records.append(key: record.isDeletion ? bytes : nil, value: record.isDeletion ? nil : bytes)
    }

    /// Finds the first records, or the columns if the table has none.
    func look(at answer: APIClient.Answer, parameter: String, samplesMax: Int, _ findings: inout Findings)
        throws(ConnectorError)
    {
        guard !answer.body.isEmpty else { return }
        guard !files.schema.columns.isEmpty else {
            return try reading(answer) { (path) throws(ConnectorError) in
                try files.look(at: path, samplesMax: samplesMax, &findings)
            }
        }
        var first: RecordSet = RecordSet()
        for record in try records(answer).prefix(samplesMax) { add(record, parameter: parameter, to: &first) }
        findings.records = first
    }
}

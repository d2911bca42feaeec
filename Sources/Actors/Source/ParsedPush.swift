package import Dataflow
internal import Lake
package import Log
package import Reading

/// The parsed values of a small *push*, a request in which a client sends records to a table. Such records would
/// otherwise be parsed three times: to choose their partitions by key, to tell the client which ones are refused, and
/// by the workers that compute the views. So they are parsed once, and the values travel with the records in memory.
package final class ParsedPush: ParsedForm {
    package let table: RelationID
    package let byteCount: Int
    /// See ``TableSchema/form``.
    let form: UInt64
    private let all: RecordValues
    /// The rows of ``all`` that belong to this part of the push. nil means all rows.
    private let rows: [Int32]?

    /// Workers parse larger pushes faster: they share the work, and build only the columns that views read.
    private static let recordsMax: Int = 256
    private static let parsers = TableTools<Parser>()

    private final class Parser {
        let form: UInt64
        /// The table's decoder. nil if a default value depends on the append time, which is not known yet.
        let decoder: SourceDecoder?

        init(_ schema: TableSchema) {
            form = schema.form
            let readsClock: Bool = schema.columns.contains { $0.defaultValue?.readsClock == true }
            decoder = readsClock ? nil : SourceDecoder(timeless: schema)
        }

        func values(of records: RecordSet) -> RecordValues? {
            guard let decoder else { return nil }
            let before: [String: Int64] = decoder.unknownFields
            guard let rows: Delta = decoder.decode(records)?.rows, rows.count == records.count, rows.weights == nil
            else { return nil }
            return RecordValues(
                columns: Array(rows.columns.prefix(decoder.schema.columns.count)),
                unknownFields: decoder.unknownFields.merging(before, uniquingKeysWith: -).filter { $0.value > 0 })
        }
    }

    private init(_ all: RecordValues, rows: [Int32]?, table: RelationID, form: UInt64) {
        self.all = all
        self.rows = rows
        self.table = table
        self.form = form
        byteCount = all.columns.reduce(0) { $0 + $1.byteCount + 256 }
    }

    /// Parses a push. Returns nil unless the records are few, and each is a valid row.
    package static func parse(_ records: RecordSet, as schema: TableSchema) -> ParsedPush? {
        guard records.count <= recordsMax, records.bytes.count <= TableTools<Parser>.recordBytesMax,
            records.lengths.allSatisfy({ $0.value >= 0 })
        else { return nil }
        return parsers.use(for: records, of: schema) {
            Parser(schema)
        } _: { parser in
            parser.values(of: records).map { ParsedPush($0, rows: nil, table: schema.id, form: parser.form) }
        }
    }

    package var values: RecordValues {
        rows?.withUnsafeBufferPointer { rows in
            RecordValues(columns: all.columns.map { $0.gather(rows) }, unknownFields: [:])
        } ?? all
    }

    /// Splits the push as ``RecordSet/split(by:into:placesFrom:)`` splits its records. Returns nil if it has unknown
    /// fields, because it is not known which parts have them. Each partition must count its own: a table that adds such
    /// a column decides by these counts which records to read again.
    func split(by parts: [UInt16], into count: Int) -> [ParsedPush]? {
        guard count > 1 else { return [self] }
        guard all.unknownFields.isEmpty else { return nil }
        var rows: [[Int32]] = Array(repeating: [], count: count)
        for (row, part) in parts.enumerated() { rows[Int(part)].append(Int32(row)) }
        return rows.map { ParsedPush(all, rows: $0, table: table, form: form) }
    }
}

extension ParsedPush: Equatable {
    package static func == (a: ParsedPush, b: ParsedPush) -> Bool { a === b }
}

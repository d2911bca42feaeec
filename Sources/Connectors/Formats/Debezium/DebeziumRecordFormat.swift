package import Dataflow
package import Reading

/// The format `debezium`, which reads and writes changes of a database's rows in Debezium's JSON: `{"before": row,
/// "after": row, "op": "c", …}`, by itself or as `payload` beside a `schema`.
package struct DebeziumRecordFormat: RecordFormat {
    package let description = FormatDescription(
        name: "debezium", help: "Changes of rows in [Debezium's JSON](input.md#debezium), with or without a schema.",
        options: [
            ConnectorOption(
                "decimal_handling", .oneOf(["precise", "string"]),
                "Debezium's `decimal.handling.mode`, for records without a schema."),
            ConnectorOption(
                "binary_handling", .oneOf(["bytes", "base64", "base64-url-safe", "hex"]),
                "Debezium's `binary.handling.mode`.", standard: "bytes"),
        ],
        output: .init(mediaType: "application/x-ndjson", ending: ".ndjson"))

    package init() {}

    package func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout? {
        JSONLayoutFinder(sample, isWhole: isWhole, for: table).objects()
    }

    package func reader(_ input: FormatInput) -> any RecordReader { DebeziumReader(input) }

    package func writer(_ output: FormatOutput) -> (any RowWriter)? { DebeziumWriter(output) }
}

private final class DebeziumReader: RecordReader {
    private typealias Bytes = UnsafeRawBufferPointer

    private let cutter: JSONCutter
    private let hasKey: Bool
    private let isKeyedByMessage: Bool
    private let truncates: Bool
    /// Whether a column is named like the mark of a deletion. In a change with an operation, it is only a column.
    private let hasMarkColumn: Bool
    /// The decoders for the values of rows and of keys. They are nil if the table takes values as they are.
    private let rows: DebeziumRows?
    private let keys: DebeziumRows?
    private var fields = JSONFields()

    init(_ input: FormatInput) {
        cutter = JSONCutter(input.layout)
        hasKey = !input.table.primaryKey.isEmpty
        isKeyedByMessage = input.isKeyedByMessage
        truncates = input.table.rules.readsMarkers
        hasMarkColumn =
            input.table.rules.readsMarkers
            && input.table.columns.contains { $0.name == TombstoneMarker.name }
        let decodes: Bool = input.table.rules.decodesDebeziumValues
        // A stored table converts its records before they are appended, so an older table can start to decode values
        // without changing its earlier rows. Only a virtual table, which reads in place, converts the same records
        // again.
        rows = decodes || input.table.options["storage"] != "virtual" ? DebeziumRows(input) : nil
        keys = decodes ? DebeziumRows(input) : nil
    }

    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        cutter.next(in: text, from: start, isLast: isLast)
    }

    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        do throws(RecordRefusal) {
            let change = rows == nil ? record : RegistryPrefix.json(in: record)
            if rows != nil, let reason = RegistryPrefix.refusal(of: change, as: "JSON") {
                throw RecordRefusal(reason)
            }
            return try add(change, key, to: &builder)
        } catch {
            return builder.addRefusal(record, because: error.message)
        }
    }

    func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome {
        guard let key else { return .nothing }
        do throws(RecordRefusal) {
            return try delete(key, in: &builder)
        } catch {
            return builder.addRefusal(key, because: error.message)
        }
    }

    /// The schema and the payload, if the object that was read last is Kafka Connect's wrapper. Both must be its only
    /// fields, because a row may have a column `payload`, too.
    private var wrapped: (schema: Bytes, payload: Bytes)? {
        guard fields.fields.count == 2, let schema = fields["schema"], let payload = fields["payload"] else {
            return nil
        }
        return (schema, payload)
    }

    private func add(
        _ record: Bytes, _ key: Bytes?, to builder: inout RecordBuilder
    ) throws(RecordRefusal) -> RecordBuilder.Outcome {
        if truncates, record.first == 1 { throw RecordRefusal("not a JSON object") }
        guard fields.read(record) else { return builder.addObject(record) }
        let wrapped = wrapped
        if let wrapped, !fields.read(wrapped.payload) { throw RecordRefusal("its payload is no JSON object") }
        guard let operation = fields["op"] else {
            // This is a bare row without the envelope, as Debezium's ExtractNewRecordState makes it.
            rows?.use(wrapped?.schema, isEnvelope: false)
            return try add(row: wrapped?.payload ?? record, before: nil, isUpdate: true, isRow: false, to: &builder)
        }
        rows?.use(wrapped?.schema, isEnvelope: true)
        let before = fields["before"].flatMap { $0.first == UInt8(ascii: "{") ? $0 : nil }
        switch operation.count == 3 && operation[0] == UInt8(ascii: "\"") ? Unicode.Scalar(operation[1]) : " " {
        case "c", "r",
            "u" where hasKey:
            guard let after = fields["after"], after.first == UInt8(ascii: "{") else {
                throw RecordRefusal("it has no row in \"after\"")
            }
            return try add(
                row: after, before: before, isUpdate: operation[1] == UInt8(ascii: "u"), isRow: hasMarkColumn,
                to: &builder)
        case "d" where hasKey:
            guard let before, !isKeyedByMessage else {
                if let key { return try delete(key, in: &builder) }
                return .nothing
            }
            guard let rows else { return try delete(before, in: &builder) }
            try rows.decode(before, before: nil, onlyKey: true)
            return rows.text.withUnsafeBytes { builder.addDeletion(key: $0) }
        case "u", "d": throw RecordRefusal("the record changes a row, but the table has no primary key")
        case "t" where truncates:
            guard hasKey else {
                throw RecordRefusal("the record truncates the table, but the table has no primary key")
            }
            guard builder.isInOneOrder else {
                throw RecordRefusal(
                    "the database's table was truncated, but this one keeps its rows, because Kafka has no order across "
                        + "partitions. Give the topic one partition, and use storage = 'stored'")
            }
            return builder.addTruncation()
        default:
            let name = String(decoding: operation, as: UTF8.self)
            throw RecordRefusal("Debezium's operation \(name) is not known here")
        }
    }

    private func add(
        row: Bytes, before: Bytes?, isUpdate: Bool, isRow: Bool, to builder: inout RecordBuilder
    ) throws(RecordRefusal) -> RecordBuilder.Outcome {
        guard let rows else { return builder.addObject(row) }
        try rows.decode(row, before: before, onlyKey: false, isUpdate: isUpdate)
        let start: Int = builder.bytes.count
        let outcome: RecordBuilder.Outcome = rows.text.withUnsafeBytes { builder.addObject($0, isRow: isRow) }
        // A row may also have become a deletion or a refusal.
        if !rows.kept.isEmpty, outcome == .value, builder.bytes[start] != 0 {
            builder.bytes.insert(contentsOf: UnchangedColumns.prefix(rows.kept), at: start)
        }
        return outcome
    }

    private func delete(
        _ key: Bytes, in builder: inout RecordBuilder
    ) throws(RecordRefusal) -> RecordBuilder.Outcome {
        let key = keys == nil ? key : builder.withoutRegistryPrefix(key) ?? key
        guard !isKeyedByMessage, fields.read(key) else { return builder.addDeletion(key: key) }
        let wrapped = wrapped
        let row = wrapped?.payload ?? key
        guard let keys, row.first == UInt8(ascii: "{") else { return builder.addDeletion(key: row) }
        keys.use(wrapped?.schema, isEnvelope: false)
        try keys.decode(row, before: nil, onlyKey: true)
        return keys.text.withUnsafeBytes { builder.addDeletion(key: $0) }
    }
}

/// Writes changes without a schema. A row that replaces the one with its key is a creation, too.
private final class DebeziumWriter: RowWriter {
    private let names: [String]
    private var document: [UInt8] = []

    init(_ output: FormatOutput) { names = output.columns.map(\.name) }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        bytes.append(
            contentsOf: (isRemoved ? #"{"op":"d","after":null,"before":"# : #"{"op":"c","before":null,"after":"#).utf8)
        appendKey(names, columns, row: row, to: &bytes)
        bytes.append(UInt8(ascii: "}"))
    }

    func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "{"))
        for index in columns.indices {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            var name = names[index]
            name.withUTF8 { JSONFormat.appendString($0, to: &bytes) }
            bytes.append(UInt8(ascii: ":"))
            let column = columns[index]
            guard column.type == .json || column.type == .jsonb, !column.isNull(row) else {
                JSONFormat.append(column, row: row, to: &bytes)
                continue
            }
            // Debezium has documents in strings.
            document.removeAll(keepingCapacity: true)
            TextFormat.append(column, row: row, to: &document)
            document.withUnsafeBufferPointer { JSONFormat.appendString($0, to: &bytes) }
        }
        bytes.append(UInt8(ascii: "}"))
    }
}

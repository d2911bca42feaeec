package import Dataflow
package import Log
internal import Reading

/// The format of the values of a topic's records.
enum KafkaFormat: String, CaseIterable {
    case json, csv
    /// The table's only column has the whole value.
    case raw
    /// Changes of a database's rows, as Debezium writes them.
    case debezium
}

/// What Kafka stores with a record's value. An option names the column for it.
enum KafkaPart: String, CaseIterable {
    case key, headers, partition, offset, time

    var option: ConnectorOption { ConnectorOption(name, .text, help) }
    var name: String { "\(rawValue)_column" }

    private var help: String {
        switch self {
        case .key: "The column for the record's key."
        case .headers: "The `json` or `jsonb` column for the record's headers, as an object."
        case .partition: "The column for the record's partition in Kafka."
        case .offset: "The column for the record's offset in Kafka."
        case .time: "The column for the record's time in Kafka."
        }
    }

    /// The types that its column may have; nil for all.
    var types: [DataType]? {
        switch self {
        case .key: nil
        case .headers: [.json, .jsonb]
        case .partition: [.integer, .bigint, .numeric, .text]
        case .offset: [.bigint, .numeric, .text]
        case .time: [.timestamp, .timestamptz, .text]
        }
    }
}

/// Brings records of Kafka into the form of the log's, in which the parts of a record are fields among others. One task at a time uses it.
package final class KafkaRecordForm {
    private struct Column {
        var part: KafkaPart
        var name: [UInt8]
        var type: DataType
    }

    private let schema: TableSchema
    private let format: KafkaFormat
    private let form: RecordForm
    private let columns: [Column]
    /// Whether the record's key, as it is, is the table's primary key.
    private let isKeyed: Bool
    /// Of a table by format `raw`.
    private let valueColumn: ColumnSchema?
    private var fields = JSONFields()
    private var object: [UInt8] = []
    private var text: [UInt8] = []

    /// What a record becomes; its bytes are appended.
    private enum Outcome {
        case value, deletion
        /// It has neither key nor value.
        case nothing
    }

    package init(_ schema: TableSchema) {
        let options = OptionValues(schema, KafkaConnector.tables)
        self.schema = schema
        format = schema.format == .csv ? .csv : KafkaFormat(rawValue: options.text("format") ?? "") ?? .json
        columns = KafkaPart.allCases.compactMap { part in
            guard let name = options.text(part.name), let column = schema.columns.first(where: { $0.name == name })
            else { return nil }
            return Column(part: part, name: Array(name.utf8), type: column.type)
        }
        isKeyed =
            schema.primaryKey.count == 1
            && schema.columns[schema.primaryKey[0]].name == options.text(KafkaPart.key.name)
        let parts = Set(KafkaPart.allCases.compactMap { options.text($0.name) })
        var read = schema
        // Fields of CSV are in the order of the columns: those of the parts stand behind them.
        if schema.format == .csv { read.columns.removeAll { parts.contains($0.name) } }
        form = RecordForm(InputLayout.unseen(read))
        valueColumn = schema.columns.first { !parts.contains($0.name) }
    }

    var hasHeaders: Bool { columns.contains { $0.part == .headers } }

    /// - Parameter partition: the records' in Kafka.
    package func records(_ found: KafkaRecords, partition: Int) -> RecordSet {
        var bytes: [UInt8] = []
        var lengths: [RecordSet.Lengths] = []
        bytes.reserveCapacity(found.records.bytes.count)
        lengths.reserveCapacity(found.records.count)
        found.records.bytes.withUnsafeBytes { all in
            var position = 0
            func take(_ length: Int32) -> UnsafeRawBufferPointer? {
                guard length >= 0 else { return nil }
                defer { position += Int(length) }
                return UnsafeRawBufferPointer(rebasing: all[position..<position + Int(length)])
            }
            for (number, length) in found.records.lengths.enumerated() {
                let key = take(length.key)
                let value = take(length.value)
                let record = Record(
                    key: key, value: value, partition: partition, offset: found.offsets[number],
                    time: found.times[number], headers: found.headers.isEmpty ? [] : found.headers[number])
                let start = bytes.count
                var outcome = append(record, to: &bytes)
                if bytes.count - start > SourceDecoder.recordBytesMax {
                    // It becomes a dead letter anyway, and the log may not take it whole.
                    let reason =
                        "the record has \(bytes.count - start) bytes; the limit is \(SourceDecoder.recordBytesMax)"
                    bytes.removeSubrange(start...)
                    RefusedRecord.append(value ?? key ?? .init(start: nil, count: 0), because: reason, to: &bytes)
                    outcome = .value
                }
                let count = Int32(bytes.count - start)
                switch outcome {
                case .value: lengths.append(.init(key: -1, value: count))
                case .deletion: lengths.append(.init(key: count, value: -1))
                case .nothing: lengths.append(.init(key: -1, value: -1))
                }
            }
        }
        return RecordSet(bytes: bytes, lengths: lengths)
    }

    /// A record that becomes a dead letter with this message.
    static func refusal(_ message: String) -> RecordSet {
        var bytes: [UInt8] = []
        RefusedRecord.append(UnsafeRawBufferPointer(start: nil, count: 0), because: message, to: &bytes)
        var records = RecordSet()
        records.append(value: bytes)
        return records
    }

    private struct Record {
        var key: UnsafeRawBufferPointer?
        var value: UnsafeRawBufferPointer?
        var partition: Int
        var offset: Int64
        /// In microseconds since 1970; −1 for none.
        var time: Int64
        var headers: [KafkaHeader]
    }

    private func append(_ record: Record, to bytes: inout [UInt8]) -> Outcome {
        guard let value = record.value else {
            if format == .raw, schema.primaryKey.isEmpty { return appendRaw(record, to: &bytes) }
            return appendKey(record.key, to: &bytes)
        }
        switch format {
        case .json: return appendObject(value, record, to: &bytes)
        case .csv: return appendLine(value, record, to: &bytes)
        case .raw: return appendRaw(record, to: &bytes)
        case .debezium: return appendChange(value, record, to: &bytes)
        }
    }

    // MARK: values

    private func formed(_ value: UnsafeRawBufferPointer, to bytes: inout [UInt8]) -> Outcome {
        form.append(value, to: &bytes) == .deletion ? .deletion : .value
    }

    private func refuse(_ value: UnsafeRawBufferPointer, _ message: String, to bytes: inout [UInt8]) -> Outcome {
        RefusedRecord.append(value, because: message, to: &bytes)
        return .value
    }

    /// The object with the parts in the places of fields of the same names.
    private func appendObject(_ value: UnsafeRawBufferPointer, _ record: Record, to bytes: inout [UInt8]) -> Outcome {
        // One that is no object is refused later, as it is.
        guard !columns.isEmpty, fields.read(value) else { return formed(value, to: &bytes) }
        beginObject(record)
        for field in fields.fields where !columns.contains(where: { field.name.elementsEqual($0.name) }) {
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            object.append(UInt8(ascii: "\""))
            object.append(contentsOf: field.name)
            object.append(contentsOf: "\":".utf8)
            object.append(contentsOf: field.value)
        }
        object.append(UInt8(ascii: "}"))
        return object.withUnsafeBytes { formed($0, to: &bytes) }
    }

    private func appendRaw(_ record: Record, to bytes: inout [UInt8]) -> Outcome {
        beginObject(record)
        if let valueColumn {
            appendName(Array(valueColumn.name.utf8))
            appendText(record.value, as: valueColumn.type)
        }
        object.append(UInt8(ascii: "}"))
        bytes.append(contentsOf: object)
        return .value
    }

    private func appendLine(_ value: UnsafeRawBufferPointer, _ record: Record, to bytes: inout [UInt8]) -> Outcome {
        var end = value.count
        while end > 0, value[end - 1] == 0x0A || value[end - 1] == 0x0D { end -= 1 }
        let start = bytes.count
        let outcome = formed(UnsafeRawBufferPointer(rebasing: value[..<end]), to: &bytes)
        // A zero byte begins what was refused.
        guard outcome == .value, start == bytes.count || bytes[start] != 0 else { return outcome }
        for column in schema.columns.compactMap({ column in columns.first { $0.name.elementsEqual(column.name.utf8) } })
        {
            bytes.append(UInt8(ascii: ","))
            if setText(column.part, record) { Self.appendField(text, to: &bytes) }
        }
        return .value
    }

    private static func appendField(_ field: some Sequence<UInt8>, to bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "\""))
        for byte in field {
            if byte == UInt8(ascii: "\"") { bytes.append(byte) }
            bytes.append(byte)
        }
        bytes.append(UInt8(ascii: "\""))
    }

    /// What Kafka Connect has put beside a schema into the object that was read last. A row may have a column
    /// `payload`, too.
    private var payload: UnsafeRawBufferPointer? {
        fields.fields.count == 2 && fields["schema"] != nil ? fields["payload"] : nil
    }

    /// What Debezium tells is `{"before": row, "after": row, "op": "c", …}`, by itself or as `payload` beside a schema.
    private func appendChange(_ value: UnsafeRawBufferPointer, _ record: Record, to bytes: inout [UInt8]) -> Outcome {
        guard fields.read(value) else { return formed(value, to: &bytes) }
        var row = value
        if let payload {
            row = payload
            guard fields.read(payload) else { return refuse(value, "its payload is no JSON object", to: &bytes) }
        }
        // Rows without their changes, as ExtractNewRecordState makes them.
        guard let operation = fields["op"] else { return appendObject(row, record, to: &bytes) }
        let (before, after) = (fields["before"], fields["after"])
        let hasKey = !schema.primaryKey.isEmpty
        switch String(decoding: operation, as: UTF8.self) {
        case "\"c\"", "\"r\"",
            "\"u\"" where hasKey:
            guard let after, after.first == UInt8(ascii: "{") else {
                return refuse(value, "it has no row in \"after\"", to: &bytes)
            }
            return appendObject(after, record, to: &bytes)
        case "\"d\"" where hasKey:
            return appendKey(!isKeyed && before?.first == UInt8(ascii: "{") ? before : record.key, to: &bytes)
        case "\"u\"", "\"d\"":
            return refuse(value, "the record changes a row, but the table has no primary key", to: &bytes)
        case let other:
            return refuse(value, "Debezium's operation \(other) is not known here", to: &bytes)
        }
    }

    // MARK: keys

    /// The key's columns as an object. A key that is no object is the value of the one column.
    private func appendKey(_ key: UnsafeRawBufferPointer?, to bytes: inout [UInt8]) -> Outcome {
        guard var key else { return .nothing }
        if format == .debezium, !isKeyed, fields.read(key), let payload { key = payload }
        let column = schema.primaryKey.count == 1 ? schema.primaryKey[0] : nil
        if format == .csv {
            guard let column else {
                return refuse(key, "a key of several columns cannot be read beside CSV", to: &bytes)
            }
            for index in schema.columns.indices {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                if index == column { Self.appendField(key, to: &bytes) }
            }
            return .deletion
        }
        guard let column, isKeyed || key.first != UInt8(ascii: "{") else {
            bytes.append(contentsOf: key)
            return .deletion
        }
        object.removeAll(keepingCapacity: true)
        object.append(UInt8(ascii: "{"))
        appendName(Array(schema.columns[column].name.utf8))
        if !isKeyed, key.first == UInt8(ascii: "\"") {
            object.append(contentsOf: key)
        } else {
            appendText(key, as: schema.columns[column].type)
        }
        object.append(UInt8(ascii: "}"))
        bytes.append(contentsOf: object)
        return .deletion
    }

    // MARK: parts

    /// Begins an object with the parts of a record.
    private func beginObject(_ record: Record) {
        object.removeAll(keepingCapacity: true)
        object.append(UInt8(ascii: "{"))
        for column in columns {
            appendName(column.name)
            if column.part == .key {
                appendText(record.key, as: column.type)
            } else if !setText(column.part, record) {
                object.append(contentsOf: "null".utf8)
            } else if column.part == .headers {
                object.append(contentsOf: text)
            } else {
                text.withUnsafeBufferPointer { JSONFormat.appendString($0, to: &object) }
            }
        }
    }

    private func appendName(_ name: [UInt8]) {
        if object.count > 1 { object.append(UInt8(ascii: ",")) }
        name.withUnsafeBufferPointer { JSONFormat.appendString($0, to: &object) }
        object.append(UInt8(ascii: ":"))
    }

    /// Bytes of Kafka as a value of the object.
    private func appendText(_ bytes: UnsafeRawBufferPointer?, as type: DataType) {
        guard let bytes else { return object.append(contentsOf: "null".utf8) }
        let isDocument = bytes.first == UInt8(ascii: "{") || bytes.first == UInt8(ascii: "[")
        switch type {
        case .json where isDocument, .jsonb where isDocument: object.append(contentsOf: bytes)
        case .bytea:
            object.append(contentsOf: "\"\\\\x".utf8)
            for byte in bytes {
                object.append(Self.digits[Int(byte >> 4)])
                object.append(Self.digits[Int(byte & 15)])
            }
            object.append(UInt8(ascii: "\""))
        default: JSONFormat.appendString(bytes.bindMemory(to: UInt8.self), to: &object)
        }
    }

    private static let digits = Array("0123456789abcdef".utf8)

    /// Sets ``text`` to a part; false if the record has none.
    private func setText(_ part: KafkaPart, _ record: Record) -> Bool {
        text.removeAll(keepingCapacity: true)
        switch part {
        case .key:
            guard let key = record.key else { return false }
            text.append(contentsOf: key)
        case .headers:
            text.append(UInt8(ascii: "{"))
            for header in record.headers {
                if text.count > 1 { text.append(UInt8(ascii: ",")) }
                Self.appendString(header.name, to: &text)
                text.append(UInt8(ascii: ":"))
                if let value = header.value {
                    Self.appendString(String(decoding: value, as: UTF8.self), to: &text)
                } else {
                    text.append(contentsOf: "null".utf8)
                }
            }
            text.append(UInt8(ascii: "}"))
        case .partition: text.append(contentsOf: "\(record.partition)".utf8)
        case .offset: text.append(contentsOf: "\(record.offset)".utf8)
        case .time:
            guard record.time >= 0 else { return false }
            withUnsafeBytes(of: record.time) { TextFormat.append(.timestamp, $0, to: &text) }
        }
        return true
    }

    private static func appendString(_ string: String, to text: inout [UInt8]) {
        var string = string
        string.withUTF8 { JSONFormat.appendString($0, to: &text) }
    }
}

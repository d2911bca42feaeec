internal import Actors
package import Dataflow
package import Log
package import Reading

// Turns the records of a Kafka topic into records for Dataprism's log, both for sources that copy a topic and for
// sources that read it in place. A record's key, headers, partition, offset and time can each fill a column.

/// The parts that Kafka stores beside a record's value. For each part, an option names the column that gets it.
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

    /// Checks that the column which the option names exists and has one of `types`.
    func check(_ options: [String: String], _ columns: [ColumnSchema], types: [DataType]?) throws(OptionProblem) {
        guard let given: String = options[name] else { return }
        guard let column = columns.first(where: { $0.name == given }) else {
            throw OptionProblem("column \"\(given)\" of option \"\(name)\" does not exist", option: name)
        }
        guard let types, !types.contains(column.type) else { return }
        throw OptionProblem(
            "column \"\(given)\" is of type \(column.type.name), but option \"\(name)\" needs \(types.map(\.name).joined(separator: " or "))",
            option: name)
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

/// Converts the records of a Kafka topic to log records. The table's format reads the values, and the other parts
/// (``KafkaPart``) become columns. Only one task at a time may use an instance.
package final class KafkaMessages {
    private let reader: any RecordReader
    private let input: FormatInput
    /// The part for each of the input's given columns.
    private let parts: [KafkaPart]
    private let escapesHeaders: Bool
    private var keys: KafkaKeyReader
    private let declined: DeclinedColumns
    /// Finds the records that a table with a primary key will refuse, if its topic is read in place. It is nil for
    /// other tables, and for a table whose versioned reading rules keep the old row when its replacement is refused.
    let refusals: KafkaRefusals?

    package init(_ schema: TableSchema, _ format: any RecordFormat) {
        let named = KafkaPart.allCases.compactMap { part in
            schema.columns.first { $0.name == schema.options[part.name] }.map { (part: part, column: $0) }
        }
        input = FormatInput(
            messagesOf: schema, given: named.map(\.column), keyColumn: schema.options[KafkaPart.key.name])
        reader = format.reader(input)
        parts = named.map(\.part)
        keys = KafkaKeyReader(schema)
        declined = DeclinedColumns(schema)
        refusals = schema.isExternal && schema.rules.removesOutdatedRows ? KafkaRefusals(schema) : nil
        escapesHeaders = schema.rules.escapesBinaryHeaders
    }

    var hasHeaders: Bool { parts.contains(.headers) }

    /// Fetches the schemas that these records need.
    func prepare(for found: KafkaRecords) async throws(ConnectorError) {
        if reader is any FetchingReader { try await reader.prepare(for: keys.withReadableKeys(found.records)) }
    }

    /// See ``SchemaReader/note``.
    var note: String? { (reader as? SchemaReader)?.note }

    /// Converts the records of one Kafka partition.
    ///
    /// - Parameter isOnly: whether the topic has no other partition.
    package func records(_ found: KafkaRecords, partition: Int, isOnly: Bool = false) -> RecordSet {
        var builder = RecordBuilder(input)
        builder.isInOneOrder = isOnly
        var lengths: [RecordSet.Lengths] = []
        builder.bytes.reserveCapacity(found.records.bytes.count)
        lengths.reserveCapacity(found.records.count)
        let (reader, parts) = (reader, parts)
        let records: RecordSet = keys.withReadableKeys(found.records)
        let completesRows: Bool = keys.completesRows
        let schemas = reader as? SchemaReader
        records.bytes.withUnsafeBytes { all in
            var position = 0
            func take(_ length: Int32) -> UnsafeRawBufferPointer? {
                guard length >= 0 else { return nil }
                defer { position += Int(length) }
                return UnsafeRawBufferPointer(rebasing: all[position..<position + Int(length)])
            }
            for (number, length) in records.lengths.enumerated() {
                let key = take(length.key)
                let value = take(length.value)
                for index in parts.indices {
                    set(&builder.given[index], to: parts[index], of: number, in: found, key: key, partition: partition)
                }
                let start: Int = builder.bytes.count
                var own = RecordSet.Lengths(reading: value, key: key, with: reader, into: &builder)
                if completesRows, let key, value != nil {
                    let added: Int = (schemas?.key ?? []).withUnsafeBytes {
                        keys.complete(&builder.bytes, from: start, with: $0.isEmpty ? key : $0)
                    }
                    if own.value < 0 { own.key += Int32(added) } else { own.value += Int32(added) }
                }
                if !declined.isEmpty {
                    let removed: Int32 = removeDeclinedFields(from: &builder.bytes, behind: start)
                    if own.value < 0 { own.key -= removed } else { own.value -= removed }
                }
                lengths.append(own)
            }
        }
        return RecordSet(bytes: builder.bytes, lengths: lengths)
    }

    /// Removes the fields that the user has chosen not to copy from the record that begins at `start`, if it is an
    /// object. Returns by how many bytes the record has become shorter.
    private func removeDeclinedFields(from bytes: inout [UInt8], behind start: Int) -> Int32 {
        let rest: [UInt8] = bytes[start...].withUnsafeBytes { record in
            IcebergProjection.rewriting(record) { _, field in
                declined.contains(String(decoding: field.name, as: UTF8.self)) ? nil : Array(field.value)
            }
        }
        let removed: Int = bytes.count - start - rest.count
        bytes.replaceSubrange(start..., with: rest)
        return Int32(removed)
    }

    /// A record that becomes a dead letter with this message.
    static func refusal(_ message: String) -> RecordSet {
        var bytes: [UInt8] = []
        RefusedRecord.append(UnsafeRawBufferPointer(start: nil, count: 0), because: message, to: &bytes)
        var records = RecordSet()
        records.append(value: bytes)
        return records
    }

    private func set(
        _ column: inout RecordBuilder.Given, to part: KafkaPart, of number: Int, in found: KafkaRecords,
        key: UnsafeRawBufferPointer?, partition: Int
    ) {
        column.value.removeAll(keepingCapacity: true)
        column.isNull = false
        switch part {
        case .key: if let key { column.value.append(contentsOf: key) } else { column.isNull = true }
        case .headers: append(found.headers.isEmpty ? [] : found.headers[number], to: &column.value)
        case .partition: column.value.append(contentsOf: "\(partition)".utf8)
        case .offset: column.value.append(contentsOf: "\(found.offsets[number])".utf8)
        case .time:
            // In microseconds since 1970; −1 for none.
            let time = found.times[number]
            column.isNull = time < 0
            if time >= 0 { withUnsafeBytes(of: time) { TextFormat.append(.timestamp, $0, to: &column.value) } }
        }
    }

    /// Appends headers as an object. A value that is no text is written as `bytea` is, such as `\x00000001`.
    private func append(_ headers: [KafkaHeader], to text: inout [UInt8]) {
        text.append(UInt8(ascii: "{"))
        for header in headers {
            if text.count > 1 { text.append(UInt8(ascii: ",")) }
            Self.appendString(header.name, to: &text)
            text.append(UInt8(ascii: ":"))
            guard let value = header.value else {
                text.append(contentsOf: "null".utf8)
                continue
            }
            let string = String(decoding: value, as: UTF8.self)
            if escapesHeaders, value.contains(0) || !string.utf8.elementsEqual(value) {
                value.withUnsafeBytes { RecordBuilder.appendBytea($0, to: &text) }
            } else {
                Self.appendString(string, to: &text)
            }
        }
        text.append(UInt8(ascii: "}"))
    }

    private static func appendString(_ string: String, to text: inout [UInt8]) {
        var string = string
        string.withUTF8 { JSONFormat.appendString($0, to: &text) }
    }
}

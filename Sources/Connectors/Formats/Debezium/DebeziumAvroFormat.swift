internal import Actors
internal import Dataflow
internal import Reading

/// The format `debezium_avro`: database changes that Debezium has encoded in Avro. A source converts each message to
/// the JSON that Debezium would have sent with its schema, and then reads it with ``DebeziumRecordFormat``, so both
/// forms mean the same. A sink writes its changes in the same envelope, with `before`, `after` and `op`.
struct DebeziumAvroFormat: SchemaFormat, SchemaWriting {
    let outbound: OutboundAccess
    let needsMark: Bool = false
    let language: SchemaText.Language = .avro
    let description: FormatDescription = FormatDescription(
        name: "debezium_avro", help: "Changes of rows in [Debezium's Avro](formats.md#debezium-over-avro).",
        options: SchemaRegistry.options + DebeziumRecordFormat().description.options,
        output: .init(mediaType: "application/avro", ending: ".avro", options: SchemaRegistry.options + [.subject]) {
            (connector, options) throws(OptionProblem) in
            try check(options, isOfFiles: SchemaSink.filing.contains(connector))
        }, isText: false
    ) { (table, _) throws(OptionProblem) in try check(table.options, isOfFiles: table.readsFiles) }

    private static func check(_ options: [String: String], isOfFiles: Bool) throws(OptionProblem) {
        try SchemaRegistry.check(options)
        guard options["schema_registry"] == nil || isOfFiles else { return }
        throw OptionProblem(
            "format \"debezium_avro\" is for messages, such as Kafka's, and needs the option \"schema_registry\"",
            option: "format")
    }

    func reader(_ input: FormatInput) -> any RecordReader {
        SchemaReader(self, input, rows: DebeziumRecordFormat().reader(input))
    }

    func decoder(_ schema: SchemaText, isRegistered: Bool, for table: TableSchema) throws(ConnectorError)
        -> any MessageDecoder
    {
        ChangeDecoder(try AvroSchema(schema))
    }

    func layout(of fields: [SinkField], named name: String, options: [String: String]) -> any RowLayout {
        let row: any RowLayout = AvroFormat.layout(
            of: fields, named: options.isEmpty ? name : name + "_value", Self.type)
        guard !options.isEmpty else { return row }
        let text: String =
            #"{"type":"record","name":"\#(name)","namespace":"dataprism","fields":["#
            + #"{"name":"before","type":["null",\#(row.schema.text)],"default":null},"#
            + #"{"name":"after","type":["null","\#(name)_value"],"default":null},{"name":"op","type":"string"}]}"#
        return ChangeLayout(schema: SchemaText(language: .avro, text: text), row: row)
    }

    /// Avro's type, with the name by which Kafka Connect knows it.
    private static func type(of field: SinkField) -> String {
        let plain: String = AvroFormat.type(of: field)
        let names: [SinkField.Kind: String] = [
            .date: "io.debezium.time.Date", .time: "io.debezium.time.MicroTime", .document: "io.debezium.data.Json",
            .timestamp: "io.debezium.time.MicroTimestamp", .timestamptz: "io.debezium.time.MicroTimestamp",
            .uuid: "io.debezium.data.Uuid", .decimal: "org.apache.kafka.connect.data.Decimal",
        ]
        guard let name: String = names[field.kind] else { return plain }
        let scale: String = field.kind == .decimal ? #","connect.parameters":{"scale":"\#(field.digits.scale)"}"# : ""
        return #"\#(plain.dropLast()),"connect.name":"\#(name)"\#(scale)}"#
    }
}

private struct ChangeLayout: RowLayout {
    let schema: SchemaText
    let row: any RowLayout
    let afterID: [UInt8] = []

    func writer(isMessages: Bool) -> any RowWriter { ChangeWriter(row.writer(isMessages: true)) }
}

/// Writes changes in Debezium's Avro. As in JSON, a row that replaces the row with its key is written as a creation.
private final class ChangeWriter: RowWriter {
    private let values: any RowWriter

    init(_ values: any RowWriter) { self.values = values }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        // A union begins with 0 for null, and 2 for the row. A text of one byte begins with 2.
        if !isRemoved { bytes.append(0) }
        bytes.append(2)
        values.append(columns, row: row, isRemoved: false, to: &bytes)
        if isRemoved { bytes.append(0) }
        bytes.append(2)
        bytes.append(UInt8(ascii: isRemoved ? "d" : "c"))
    }
}

/// Converts a message to Debezium's JSON, with the `schema` that describes its values and the `payload`.
private final class ChangeDecoder: MessageDecoder {
    private let values: AvroDecoder
    private let front: [UInt8]
    let columns: [ColumnSchema]

    init(_ schema: AvroSchema) {
        values = AvroDecoder(schema, isConnect: true)
        let top: [(name: String, node: Int)] = schema.fields(of: schema.root)
        let after: Int? = top.contains { $0.name == "op" } ? top.first { $0.name == "after" }?.node : nil
        let fields: [(name: String, node: Int)] = after.map(schema.fields(of:)) ?? top
        let texts: [String] = fields.map { #"{"field":\#($0.name.asJSON)\#(Self.notes($0.node, schema))}"# }
        let row: String = #""fields":[\#(texts.joined(separator: ","))]"#
        let encodings: [String: DebeziumEncoding] = DebeziumEncoding.fields(
            of: Array("{\(row)}".utf8), isEnvelope: false)
        let whole: String = after == nil ? row : #""fields":[{"field":"after",\#(row)}]"#
        front = Array(#"{"schema":{\#(whole)},"payload":"#.utf8)
        columns = fields.map { name, node in
            let plain: DataType = schema.type(of: node)
            let notes: String = Self.notes(node, schema)
            guard let type: DataType = Self.type(encodings[name], notes) else {
                return ColumnSchema(name: name, type: plain)
            }
            return ColumnSchema(name: name, type: schema.nodes[node].kind == .array ? .array(of: type) : type)
        }
    }

    private static func notes(_ node: Int, _ schema: AvroSchema) -> String {
        switch schema.nodes[node].kind {
        case .array:
            let item: Int = schema.bare(schema.members[schema.nodes[node].members.lowerBound].node)
            return #","items":{"field":""\#(notes(item, schema))}"#
        case .bytes, .fixed: return #","type":"bytes""# + (schema.connectNotes[node] ?? "")
        default: return schema.connectNotes[node] ?? ""
        }
    }

    private static func type(_ encoding: DebeziumEncoding?, _ notes: String) -> DataType? {
        switch encoding {
        case .days, .isoDate: .date
        case .instant: .timestamp
        case .timeOfDay: .time
        case .duration: .interval
        case .document: .jsonb
        case .decimal, .scaledDecimal: .numeric
        case .bits: .text
        case .geometry: .bytea
        default: notes.contains("time.ZonedTimestamp") ? .timestamptz : notes.contains("data.Uuid") ? .uuid : nil
        }
    }

    func append(_ message: UnsafeRawBufferPointer, to text: inout [UInt8]) throws(RecordRefusal) {
        text += front
        try values.append(message, to: &text)
        text.append(UInt8(ascii: "}"))
    }
}

internal import Actors
internal import Dataflow
internal import Reading

/// Debezium's changes in Avro. Each becomes the JSON that Debezium would have sent with its schema, so both forms mean
/// the same.
struct DebeziumAvroFormat: SchemaFormat {
    let reach: Reach
    let language: SchemaText.Language = .avro
    let description: FormatDescription = FormatDescription(
        name: "debezium_avro", help: "Changes of rows in [Debezium's Avro](formats.md#debezium-over-avro).",
        options: SchemaRegistry.options + DebeziumRecordFormat().description.options, isText: false,
        rules: ReadingRules.origins
    ) { (table, _) throws(OptionProblem) in
        try SchemaRegistry.check(table.options)
        guard table.options["schema_registry"] == nil || SchemaSink.filing.contains(table.connector) else { return }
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
}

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

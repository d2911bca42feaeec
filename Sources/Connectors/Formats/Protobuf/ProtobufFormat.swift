internal import Actors
internal import Dataflow
internal import Reading

/// The format `protobuf` of sources and sinks: messages with or without a schema registry, and files in which each
/// message follows its length.
struct ProtobufFormat: SchemaFormat, SchemaWriting, PackedFormat {
    let outbound: OutboundAccess
    let language: SchemaText.Language = .protobuf
    let description: FormatDescription = FormatDescription(
        name: "protobuf", title: "Protobuf", help: "[Protobuf](formats.md#protobuf), with or without a registry.",
        options: options,
        output: .init(
            mediaType: "application/x-protobuf; delimited=true", ending: ".binpb",
            options: options + [.subject, .exact],
            check: SchemaSink.check),
        isText: false
    ) { (table, _) throws(OptionProblem) in
        try check(table)
        guard table.options["schema"] == nil, table.options["schema_registry"] == nil else { return }
        throw OptionProblem(
            "format \"protobuf\" needs the option \"schema\"", hint: "Add schema = 'file:/PATH/orders.proto'.",
            option: "format")
    }

    private static let options: [ConnectorOption] =
        SchemaRegistry.options + [
            .schema, ConnectorOption("message", .text, "The type of the messages.", standard: "the schema's first"),
        ]

    static let unknownFields: String =
        "messages have fields that the schema lacks: update it. Until then, the log keeps their bytes as \"_unknown_fields\""

    func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout? {
        var layout: InputLayout = assumedLayout(for: table)
        if sample.firstRange(of: #""_unknown_fields":"#.utf8) != nil { layout.notes.append(Self.unknownFields) }
        return layout
    }

    func reader(_ input: FormatInput) -> any RecordReader {
        input.layout == nil ? SchemaReader(self, input, rows: UnpackedReader(input)) : UnpackedReader(input)
    }

    func decoder(_ schema: SchemaText, isRegistered: Bool, for table: TableSchema) throws(ConnectorError)
        -> any MessageDecoder
    {
        try compile(schema, isRegistered: isRegistered, table.options).reading(for: table)
    }

    /// Compiles a schema. The imports of a schema file are looked up in that file's folder.
    private func compile(_ schema: SchemaText, isRegistered: Bool, _ options: [String: String]) throws(ConnectorError)
        -> ProtobufSchema
    {
        let message: String? = isRegistered ? nil : options["message"]
        return try ProtobufSchema(schema, message: message, isRegistered: isRegistered) {
            (name) throws(ConnectorError) in
            guard let own: String = options["schema"], own.hasPrefix("file:"), let slash = own.lastIndex(of: "/") else {
                return nil
            }
            // Only the table's own schema may import files, because a registry's schema must not choose which files the
            // node reads.
            guard try ownSchema(options)?.text == schema.text else { return nil }
            return try outbound.secrets.publicText(own[...slash] + name)
        }
    }

    func unpacker(of input: PackedInput, for table: TableSchema) throws(ConnectorError) -> any Unpacker {
        guard let schema: SchemaText = try ownSchema(table.options) else {
            throw ConnectorError("cannot be read without the option \"schema\"", isFinal: true)
        }
        return DelimitedMessages(input, try compile(schema, isRegistered: false, table.options).reading(for: table))
    }

    func layout(of fields: [SinkField], named name: String, options: [String: String]) throws(ConnectorError)
        -> any RowLayout
    {
        let names: [String] = SinkField.identifiers(fields.map(\.name))
        let schema: SchemaText = try ownSchema(options) ?? ProtobufLayout.schema(Array(zip(names, fields)), named: name)
        return try ProtobufLayout(schema, compile(schema, isRegistered: false, options), Array(zip(names, fields)))
    }
}

/// Reads a file in which each message follows its length, and makes a JSON line of each message.
private final class DelimitedMessages: Unpacker {
    private var window: PackedWindow
    private let schema: ProtobufSchema

    init(_ input: PackedInput, _ schema: ProtobufSchema) { (window, self.schema) = (PackedWindow(input), schema) }

    var isWhole: Bool { window.isEmpty }
    var columns: [ColumnSchema] { schema.columns }

    func unpack(to lines: inout [UInt8]) throws(ConnectorError) -> Bool {
        let start: Int = lines.count
        while lines.count - start < PackedWindow.linesBytes {
            guard try window.take({ [schema] in try Self.append(next: &$0, schema, to: &lines) }) != nil else { break }
        }
        return lines.count > start
    }

    private static func append(next cursor: inout BinaryCursor, _ schema: ProtobufSchema, to lines: inout [UInt8])
        throws
    {
        let message: UnsafeRawBufferPointer = try cursor.take(Int(clamping: cursor.unsigned()))
        do throws(RecordRefusal) {
            try schema.append(message, to: &lines)
        } catch {
            error.shown(message).withUnsafeBytes { RefusedRecord.append($0, because: error.message, to: &lines) }
        }
        lines.append(0x0A)
    }
}

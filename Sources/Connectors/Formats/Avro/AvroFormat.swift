internal import Actors
internal import Dataflow
internal import Reading

/// The format `avro` of sources and sinks: container files, and messages with or without a schema registry. This file
/// declares the format's options, derives a sink's Avro schema from its columns, and encodes its rows.
struct AvroFormat: SchemaFormat, SchemaWriting, PackedFormat {
    let outbound: OutboundAccess
    let language: SchemaText.Language = .avro
    let description: FormatDescription = FormatDescription(
        name: "avro", title: "Avro", help: "[Avro](formats.md#avro): files, and messages with or without a registry.",
        options: SchemaRegistry.options + [.schema], endings: [".avro"],
        output: .init(
            mediaType: "application/avro", ending: ".avro", options: SchemaRegistry.options + [.subject, .exact],
            check: SchemaSink.check),
        isText: false
    ) { (table, _) throws(OptionProblem) in try check(table) }

    func reader(_ input: FormatInput) -> any RecordReader {
        input.layout == nil ? SchemaReader(self, input, rows: UnpackedReader(input)) : UnpackedReader(input)
    }

    func decoder(_ schema: SchemaText, isRegistered: Bool, for table: TableSchema) throws(ConnectorError)
        -> any MessageDecoder
    {
        try AvroDecoder(schema, for: table)
    }

    func unpacker(of input: PackedInput, for table: TableSchema) -> any Unpacker {
        AvroFile(input, for: table)
    }

    /// Every field may be null, and has that as its default. So a registry accepts a sink with more or fewer columns.
    func layout(of fields: [SinkField], named name: String, options: [String: String]) -> any RowLayout {
        Self.layout(of: fields, named: name, Self.type)
    }

    static func layout(of fields: [SinkField], named name: String, _ typeOf: (SinkField) -> String) -> any RowLayout {
        let texts: [String] = zip(SinkField.identifiers(fields.map(\.name)), fields).map { name, field in
            let type: String = typeOf(field)
            let whole: String = field.isList ? #"{"type":"array","items":["null",\#(type)]}"# : type
            return #"{"name":"\#(name)","type":["null",\#(whole)],"default":null}"#
        }
        let text: String =
            #"{"type":"record","name":"\#(name)","namespace":"dataprism","fields":[\#(texts.joined(separator: ","))]}"#
        return Layout(schema: SchemaText(language: .avro, text: text), fields: fields)
    }

    static func type(of field: SinkField) -> String {
        func logical(_ base: String, _ name: String) -> String { #"{"type":"\#(base)","logicalType":"\#(name)"}"# }
        return switch field.kind {
        case .boolean: #""boolean""#
        case .integer: #""int""#
        case .bigint: #""long""#
        case .real: #""float""#
        case .double: #""double""#
        case .bytes: #""bytes""#
        case .text: #""string""#
        case .document: #"{"type":"string","sqlType":"JSON"}"#
        case .uuid: logical("string", "uuid")
        case .date: logical("int", "date")
        case .time: logical("long", "time-micros")
        case .timestamp: logical("long", "local-timestamp-micros")
        case .timestamptz: logical("long", "timestamp-micros")
        case .decimal:
            #"{"type":"bytes","logicalType":"decimal","precision":\#(field.digits.precision),"scale":\#(field.digits.scale)}"#
        }
    }

    private struct Layout: RowLayout {
        let schema: SchemaText
        let fields: [SinkField]
        let afterID: [UInt8] = []

        func writer(isMessages: Bool) -> any RowWriter { AvroWriter(fields, schema: schema.text) }
    }
}

private final class AvroWriter: RowWriter {
    private let fields: [SinkField]
    private let schema: String
    private var scratch: [UInt8] = []
    let rowEnd: [UInt8] = []

    /// The two branches of each field's union.
    private static let (null, present): (UInt8, UInt8) = (0, 2)

    init(_ fields: [SinkField], schema: String) { (self.fields, self.schema) = (fields, schema) }

    func packer() -> (any RowPacker)? { AvroPacker(schema: schema) }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        for (column, field) in zip(columns, fields) {
            guard !column.isNull(row) else {
                bytes.append(Self.null)
                continue
            }
            column.withRaw(row) { raw in
                guard field.isList else { return append(raw, field, to: &bytes) }
                let array: ArrayBytes = ArrayBytes(raw, element: field.type)
                bytes.append(Self.present)
                if array.count > 0 { bytes.append(signed: array.count) }
                for index in 0..<array.count { append(array.raw(index), field, to: &bytes) }
                bytes.append(0)
            }
        }
        if fields.count > columns.count { bytes += [Self.present, isRemoved ? 1 : 0] }
    }

    private func append(_ raw: UnsafeRawBufferPointer?, _ field: SinkField, to bytes: inout [UInt8]) {
        guard let raw else { return bytes.append(Self.null) }
        bytes.append(Self.present)
        switch field.kind {
        case .boolean, .real, .double: bytes.append(contentsOf: raw)
        case .integer, .bigint, .date, .time, .timestamp, .timestamptz: bytes.append(signed: SinkField.integer(raw))
        case .bytes: bytes.append(counted: raw)
        case .text, .uuid, .document:
            scratch.removeAll(keepingCapacity: true)
            TextFormat.append(field.type, raw, to: &scratch)
            bytes.append(counted: scratch)
        case .decimal:
            guard let number: Int128 = field.unscaled(raw, &scratch) else { return bytes[bytes.count - 1] = Self.null }
            let bits: Int = Int128.bitWidth - (number < 0 ? ~number : number).leadingZeroBitCount
            withUnsafeBytes(of: number.bigEndian) { bytes.append(counted: $0.suffix(bits / 8 + 1)) }
        }
    }
}

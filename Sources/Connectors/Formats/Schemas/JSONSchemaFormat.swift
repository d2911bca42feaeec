internal import Actors
internal import Dataflow
internal import Reading

/// The format `json_schema`: JSON messages that begin with the id of a JSON Schema in a schema registry. Reading a
/// message needs no schema. The schema serves to find a source's columns, and a sink registers one for its rows.
struct JSONSchemaFormat: SchemaWriting, DescribedFormat {
    let outbound: OutboundAccess
    let description: FormatDescription = FormatDescription(
        name: "json_schema", help: "JSON with a [schema in a registry](formats.md#the-schema-registry).",
        options: SchemaRegistry.options,
        output: .init(mediaType: "application/json", ending: ".ndjson", options: SchemaRegistry.options + [.subject]) {
            (connector, options) throws(OptionProblem) in
            try SchemaSink.check(connector, options)
            guard options["schema_registry"] == nil else { return }
            throw OptionProblem("format \"json_schema\" needs the option \"schema_registry\"", option: "format")
        }
    ) { (table, _) throws(OptionProblem) in try SchemaRegistry.check(table.options) }

    func reader(_ input: FormatInput) -> any RecordReader { JSONRecordFormat().reader(input) }

    func columns(of table: TableSchema, in findings: Findings) async throws(ConnectorError) -> FoundColumns? {
        let schema: SchemaText? = try await SchemaRegistry(table.options, outbound)?.newest(of: table.valueSubject)
        guard let schema, schema.language == .json else { return nil }
        return JSONB.reading(Array(schema.text.utf8)) { root in
            guard let properties: JSONB = root["properties"], properties.kind == .object else {
                return FoundColumns([])
            }
            return FoundColumns(
                (0..<properties.count).map {
                    ColumnSchema(
                        name: String(decoding: properties.key($0), as: UTF8.self), type: Self.type(properties.value($0))
                    )
                })
        }
    }

    private static func type(_ property: JSONB) -> DataType {
        let choices: [JSONB] = ((property["oneOf"] ?? property["anyOf"])?.elements ?? [property]).filter {
            $0["type"]?.string != "null"
        }
        guard choices.count == 1, let type: JSONB = choices[0]["type"] else { return .jsonb }
        let names: [String] = (type.elements ?? [type]).compactMap(\.string).filter { $0 != "null" }
        let formats: [String?: DataType] = ["date-time": .timestamptz, "date": .date, "uuid": .uuid]
        return switch names {
        case ["string"]: formats[choices[0]["format"]?.string] ?? .text
        case ["integer"]: .bigint
        case ["number"]: .numeric
        case ["boolean"]: .boolean
        default: .jsonb
        }
    }

    func layout(of fields: [SinkField], named name: String, options: [String: String]) -> any RowLayout {
        let properties: [String] = fields.map { field in
            let types: String? =
                switch field.type {
                case _ where field.isList: #""array""#
                case .json, .jsonb: nil
                case .boolean: #""boolean""#
                case .smallint, .integer, .bigint: #""integer""#
                // NaN and the infinities are strings.
                case .numeric, .real, .double: #""number","string""#
                default: #""string""#
                }
            return field.name.asJSON + ":" + (types.map { #"{"type":["null",\#($0)]}"# } ?? "{}")
        }
        let text: String =
            #"{"$schema":"http://json-schema.org/draft-07/schema#","title":"\#(name)","type":"object","#
            + #""additionalProperties":false,"properties":{\#(properties.joined(separator: ","))}}"#
        return Layout(schema: SchemaText(language: .json, text: text), names: fields.map(\.name))
    }

    private final class Layout: RowLayout, RowWriter {
        let schema: SchemaText
        let afterID: [UInt8] = []
        private let names: [String]

        init(schema: SchemaText, names: [String]) { (self.schema, self.names) = (schema, names) }

        func writer(isMessages: Bool) -> any RowWriter { self }

        func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
            JSONFormat.appendRow(names, columns, row: row, to: &bytes)
            guard isRemoved, names.count > columns.count else { return }
            bytes.removeLast()
            bytes += ",\"\(names[columns.count])\":true}".utf8
        }
    }
}

extension String {
    /// The text as a JSON string, including the quotes.
    var asJSON: String { JSONFormat.quoted(self) }
}

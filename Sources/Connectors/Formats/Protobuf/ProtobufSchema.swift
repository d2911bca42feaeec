internal import Actors
internal import CProtobuf
internal import Dataflow
internal import Reading

/// A `.proto` schema that a user or a schema registry has supplied, compiled at run time by the Protobuf library.
/// Sources use it to decode messages to JSON and to find their columns, and sinks to look up the fields that they
/// write.
final class ProtobufSchema: VersionedDecoder {
    private let own: OpaquePointer = dp_proto_new()
    private let isRegistered: Bool
    private(set) var typePath: [Int32] = []

    struct Field: Sendable {
        let name: String
        let number: Int
        /// The field's type, such as `int32` or the full name of a message.
        let type: String
        let isRepeated: Bool
        let sql: DataType
    }

    /// Limits on nesting and on imports, because the library's parser has no limit of its own.
    private static let (depthMax, importsMax): (Int, Int) = (30, 200)

    /// Compiles a schema.
    ///
    /// - Parameter message: the name of the message type, or nil for the schema's first type.
    /// - Parameter load: returns the text of a file that the schema imports.
    init(
        _ schema: SchemaText, message: String?, isRegistered: Bool,
        load: (String) throws(ConnectorError) -> String?
    ) throws(ConnectorError) {
        self.isRegistered = isRegistered
        for (name, text) in schema.references + [("schema", schema.text)] { try add(name, text) }
        var imports: Int = 0
        while let problem: String = dp_proto_compile(own, "schema").map(String.init(cString:)) {
            imports += 1
            guard imports < Self.importsMax, let name: String = dp_proto_missing(own).map(String.init(cString:)),
                let text: String = try load(name)
            else { throw ConnectorError("the Protobuf schema has an error: \(problem)", isFinal: true) }
            try add(name, text)
        }
        if let problem: UnsafePointer<CChar> = dp_proto_choose(own, message) {
            throw ConnectorError("the Protobuf schema cannot be used: \(String(cString: problem))", isFinal: true)
        }
    }

    deinit { dp_proto_free(own) }

    private func add(_ name: String, _ text: String) throws(ConnectorError) {
        var depth: Int = 0
        for byte in text.utf8 {
            depth = max(0, depth + (byte == UInt8(ascii: "{") ? 1 : byte == UInt8(ascii: "}") ? -1 : 0))
            guard depth <= Self.depthMax else { throw ConnectorError("\(name) is nested too deeply", isFinal: true) }
        }
        dp_proto_add(own, name, text)
    }

    /// The type's place in its file and in each enclosing type, and its fields.
    var shape: (places: [Int], fields: [Field]) {
        JSONB.reading(Array(String(cString: dp_proto_describe(own)).utf8)) { json in
            let fields: [Field] = (json["fields"]?.elements ?? []).map {
                Field(
                    name: $0["name"]?.string ?? "", number: $0["number"]?.integer ?? 0, type: $0["type"]?.string ?? "",
                    isRepeated: $0["repeated"]?.isTrue == true, sql: DataType(name: $0["sql"]?.string ?? "") ?? .jsonb)
            }
            return ((json["places"]?.elements ?? []).compactMap(\.integer), fields)
        } ?? ([], [])
    }

    /// Sets the decoder up for a table, and returns it. For tables with the rules ``ReadingRules/exact`` or later, no
    /// field is lost, and no unset field appears as set.
    func reading(for table: TableSchema) -> ProtobufSchema {
        if table.rules.keepsBranchesApart { dp_proto_be_exact(own) }
        return self
    }

    var hasMetUnknownFields: Bool { dp_proto_met_unknown(own) != 0 }

    var columns: [ColumnSchema] { shape.fields.map { ColumnSchema(name: $0.name, type: $0.sql) } }

    var fields: [SchemaField] { shape.fields.map { SchemaField(name: $0.name, type: $0.sql, number: $0.number) } }

    /// The full name of the type.
    private var typeName: String {
        JSONB.reading(Array(String(cString: dp_proto_describe(own)).utf8)) { $0["name"]?.string ?? "" } ?? ""
    }

    func fields(in version: any VersionedDecoder) -> [SchemaField] {
        guard let version = version as? ProtobufSchema else { return [] }
        let name: String = typeName
        if dp_proto_choose(version.own, name) == nil { return version.fields }
        // The first type of a file may have got another name or package, unless this file has the other name too.
        guard shape.places == [0], dp_proto_choose(version.own, nil) == nil else { return [] }
        defer { dp_proto_choose(own, name) }
        return dp_proto_choose(own, version.typeName) == nil ? [] : version.fields
    }

    func append(_ message: UnsafeRawBufferPointer, to text: inout [UInt8]) throws(RecordRefusal) {
        var cursor: BinaryCursor = BinaryCursor(message)
        if isRegistered {
            var places: [Int32] = []
            for _ in 0..<max(0, try cursor.signed()) { places.append(Int32(clamping: try cursor.signed())) }
            if let problem = dp_proto_choose_at(own, places, places.count) {
                throw RecordRefusal(String(cString: problem))
            }
            typePath = places
        }
        var (json, length): (UnsafePointer<CChar>?, Int) = (nil, 0)
        let rest: UnsafeRawBufferPointer = cursor.rest
        if let problem = dp_proto_decode(
            own, rest.baseAddress, rest.count, SourceDecoder.recordBytesMax, &json, &length)
        {
            throw RecordRefusal(String(cString: problem))
        }
        text.append(contentsOf: UnsafeRawBufferPointer(start: json, count: length))
    }
}

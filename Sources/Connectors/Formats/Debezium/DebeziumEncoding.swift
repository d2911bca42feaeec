internal import Dataflow

/// How Debezium has encoded the values of a field, such as a date as days since 1970, according to the schema in the
/// record. ``DebeziumValues`` needs this to decode the values. For an array, the encoding is that of its elements.
enum DebeziumEncoding: Equatable {
    /// There is no schema, so the column's type decides.
    case unknown
    /// The value is already written as a table reads it.
    case plain
    /// Days since 1970, and a date that ends with `Z`.
    case days, isoDate
    /// Units since 1970, since midnight, and of a duration.
    case instant(TimeUnit), timeOfDay(TimeUnit), duration(TimeUnit)
    /// A JSON document in a string.
    case document
    /// Base64: of any bytes, of bits with the lowest first, and of a whole number with the highest byte first.
    case bytes, bits(length: Int?), decimal(scale: Int)
    /// An object with such a number in `value` and its `scale`.
    case scaledDecimal
    /// An object with bytes in `wkb`.
    case geometry

    private static let named: [String: DebeziumEncoding] = [
        "time.Date": .days, "data.Date": .days, "time.IsoDate": .isoDate,
        "time.Timestamp": .instant(.milliseconds), "data.Timestamp": .instant(.milliseconds),
        "time.MicroTimestamp": .instant(.microseconds), "time.NanoTimestamp": .instant(.nanoseconds),
        "time.Time": .timeOfDay(.milliseconds), "data.Time": .timeOfDay(.milliseconds),
        "time.MicroTime": .timeOfDay(.microseconds), "time.NanoTime": .timeOfDay(.nanoseconds),
        "time.MicroDuration": .duration(.microseconds), "time.NanoDuration": .duration(.nanoseconds),
        "data.Json": .document, "data.VariableScaleDecimal": .scaledDecimal,
        "geometry.Geometry": .geometry, "geometry.Geography": .geometry, "geometry.Point": .geometry,
    ]

    private init(_ field: JSONB) {
        if let items = field["items"] {
            self.init(items)
            return
        }
        func parameter(_ name: String) -> Int? { field["parameters"]?[name]?.string.flatMap { Int($0) } }
        // Such as io.debezium.time.Date and org.apache.kafka.connect.data.Date.
        let name = (field["name"]?.string ?? "").split(separator: ".").suffix(2).joined(separator: ".")
        switch name {
        case "data.Decimal": self = .decimal(scale: parameter("scale") ?? 0)
        case "data.Bits": self = .bits(length: parameter("length"))
        default: self = Self.named[name] ?? (field["type"]?.string == "bytes" ? .bytes : .plain)
        }
    }

    /// The encodings of a row's fields, by name. Empty if the text is no schema.
    static func fields(of schema: [UInt8], isEnvelope: Bool) -> [String: DebeziumEncoding] {
        func fields(_ parent: JSONB?) -> [(name: String, field: JSONB)] {
            guard let list = parent?["fields"], list.kind == .array else { return [] }
            return (0..<list.count).map(list.element).compactMap { field in field["field"]?.string.map { ($0, field) } }
        }
        return JSONB.reading(schema) { schema in
            let row = isEnvelope ? fields(schema).first { $0.name == "after" || $0.name == "before" }?.field : schema
            return Dictionary(fields(row).map { ($0.name, DebeziumEncoding($0.field)) }) { first, _ in first }
        } ?? [:]
    }

    /// The name of a field, which may be written with escapes.
    static func name(written: UnsafeRawBufferPointer) -> String {
        JSONB.reading([0x22] + written + [0x22]) { $0.string ?? "" } ?? ""
    }
}

extension JSONB {
    /// Parses a JSON text, and returns what `body` makes of it. Returns nil if the text is not JSON.
    static func reading<Value>(_ text: [UInt8], _ body: (JSONB) -> Value) -> Value? {
        do throws(RowFailure) {
            let bytes = try text.withUnsafeBufferPointer { (text) throws(RowFailure) in try JSONBParser.parse(text) }
            return bytes.withUnsafeBufferPointer { body(JSONB($0)) }
        } catch {
            return nil
        }
    }

    subscript(name: String) -> JSONB? {
        var name = name
        return kind == .object ? name.withUTF8 { member($0) } : nil
    }

    var string: String? { kind == .string ? String(decoding: text, as: UTF8.self) : nil }
    var integer: Int? { kind == .number ? Int(String(decoding: text, as: UTF8.self)) : nil }
    var elements: [JSONB]? { kind == .array ? (0..<count).map(element) : nil }
}

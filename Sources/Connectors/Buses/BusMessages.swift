internal import Actors
internal import CXXHash
internal import Dataflow
internal import Glibc
internal import Log
internal import Reading

// Turns the messages that a broker's client library delivers into records for Dataprism's log. AMQP, MQTT, NATS and the
// API source share this code. It decompresses bodies, fills the columns that a user wants for a message's headers or
// *route* (its routing key, topic or subject), and drops messages whose ids have come before.

/// A received message. Its pointers are valid only as long as the client library keeps the message.
struct BusMessage {
    var body: UnsafeRawBufferPointer
    /// The message's routing key, topic or subject.
    var route: UnsafeRawBufferPointer
    /// The message's time, in microseconds since 1970.
    var time: Int64?
    var sequence: Int64?
    /// How the publisher says that it has compressed the body.
    var encoding: BusEncoding?
}

enum BusEncoding: String {
    case gzip, zstd, deflate

    func inflate(_ body: UnsafeRawBufferPointer) throws(InflateError) -> [UInt8] {
        let inflater: any Inflater = BodyEncoding(rawValue: rawValue)?.inflater ?? GzipInflater(isBare: true)
        // As in HTTP, deflate has zlib's header of two bytes.
        return try inflater.inflate(
            Array(body.dropFirst(self == .deflate ? 2 : 0)), named: rawValue, bytesMax: SourceDecoder.recordBytesMax)
    }
}

/// The parts that a broker sends beside a message's body. For each part, an option names the column that gets it.
enum BusPart: String, CaseIterable {
    case routingKey = "routing_key"
    case topic, subject, parameter, headers, time, sequence

    var name: String { "\(rawValue)_column" }
    var isRoute: Bool { self == .routingKey || self == .topic || self == .subject || self == .parameter }

    var option: ConnectorOption {
        let help: String =
            self == .headers
            ? "The `json` or `jsonb` column for the message's headers, as an object."
            : "The column for the message's \(rawValue.replacing("_", with: " "))."
        return ConnectorOption(name, .text, help)
    }

    /// The types that its column may have; nil for all.
    var types: [DataType]? {
        switch self {
        case .routingKey, .topic, .subject, .parameter: nil
        case .headers: [.json, .jsonb]
        case .time: [.timestamp, .timestamptz, .text]
        case .sequence: [.bigint, .numeric, .text]
        }
    }

    /// The columns that the options of a table ask for.
    static func given(_ table: TableSchema) -> [ColumnSchema] {
        allCases.compactMap { part in
            table.options[part.name].map {
                ColumnSchema(
                    name: $0, type: part == .time ? .timestamptz : part == .headers ? .jsonb : part.types?[0] ?? .text,
                    isNullable: true)
            }
        }
    }

    /// Checks that each column that an option names exists, and has a type that can hold its part.
    @Sendable static func check(_ schema: TableSchema) throws(OptionProblem) {
        var taken: [String] = []
        for part in allCases {
            guard let name: String = schema.options[part.name] else { continue }
            guard let column: ColumnSchema = schema.columns.first(where: { $0.name == name }) else {
                throw OptionProblem("column \"\(name)\" of option \"\(part.name)\" does not exist", option: part.name)
            }
            if let types: [DataType] = part.types, !types.contains(column.type) {
                throw OptionProblem(
                    "column \"\(name)\" is of type \(column.type.name), but option \"\(part.name)\" needs \(types.map(\.name).joined(separator: " or "))",
                    option: part.name)
            }
            guard !taken.contains(name) else {
                throw OptionProblem("two options name the column \"\(name)\"", option: part.name)
            }
            taken.append(name)
        }
    }
}

/// Converts a broker's messages to log records, and leaves out each message whose id has come before. Use an instance
/// from one thread only.
final class BusMessages {
    /// Whether the table uses any of a message's headers.
    let wantsHeaders: Bool
    /// How many messages were added since the last ``take()``, with those that were left out.
    private(set) var count: Int = 0
    /// The ids that came last, or nil if the table's options name no id.
    var ids: RecentIDs?
    /// If this is not nil, the bodies are collected here as samples, and no records are made.
    var samples: [[UInt8]]?
    /// How many messages had no id.
    private(set) var nameless: Int = 0
    /// The time of the last message that had one.
    private(set) var lastTime: Int64?

    private let reader: any RecordReader
    private let input: FormatInput
    private let parts: [BusPart]
    private var builder: RecordBuilder
    private var lengths: [RecordSet.Lengths] = []
    private var headers: [UInt8] = []
    private let keepsHeaders: Bool
    private let isText: Bool
    /// Whether the table wants each body as it is.
    private let isRaw: Bool
    private var idField: FieldPath?
    private let idHeader: [UInt8]?
    /// The id of the next message.
    private var id: UInt64?

    private let schemas: SchemaReader?
    /// Copies of the first message whose schema must be fetched from a registry, and of all messages after it.
    /// `waiting` has their routes and bodies, and `details` has the rest.
    private var waiting: RecordSet = RecordSet()
    private var details: [(time: Int64?, sequence: Int64?, headers: [UInt8], id: UInt64?)] = []

    private static let bytesMax: Int = 4 << 20

    init(_ schema: TableSchema, _ format: any RecordFormat) {
        let named: [(part: BusPart, column: ColumnSchema)] = BusPart.allCases.compactMap { part in
            schema.columns.first { $0.name == schema.options[part.name] }.map { (part, $0) }
        }
        input = FormatInput(
            messagesOf: schema, given: named.map(\.column), keyColumn: named.first { $0.part.isRoute }?.column.name)
        (reader, builder, parts) = (format.reader(input), RecordBuilder(input), named.map(\.part))
        schemas = reader as? SchemaReader
        (isText, isRaw) = (format.description.isText, schema.formatName == "raw")
        idField = schema.options["id_field"].map(FieldPath.init)
        idHeader = schema.options["id_header"].map { Array($0.utf8) }
        keepsHeaders = parts.contains(.headers)
        wantsHeaders = keepsHeaders || idHeader != nil
    }

    var isFull: Bool { builder.bytes.count + waiting.bytes.count >= Self.bytesMax }

    /// Adds a header of the next message. A value that is not text is written in the notation of `bytea`.
    func header(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        header(name, id: value) { Self.appendText(value, to: &$0) }
    }

    /// Adds a header of the next message. `append` writes the header's value as JSON.
    func header(_ name: UnsafeRawBufferPointer, id value: UnsafeRawBufferPointer?, _ append: (inout [UInt8]) -> Void) {
        if let idHeader, name.elementsEqual(idHeader) {
            var text: [UInt8] = []
            if value == nil { append(&text) }
            id = value.map(Self.hash) ?? text.withUnsafeBytes { FieldPath.unquoted($0).flatMap(Self.hash) }
        }
        guard keepsHeaders else { return }
        if !headers.isEmpty { headers.append(UInt8(ascii: ",")) }
        Self.appendText(name, to: &headers)
        headers.append(UInt8(ascii: ":"))
        append(&headers)
    }

    static func appendText(_ value: UnsafeRawBufferPointer, to text: inout [UInt8]) {
        let isText: Bool =
            value.allSatisfy { $0 &- 1 < 0x7F } || !value.contains(0) && String(validating: value, as: UTF8.self) != nil
        guard isText else { return RecordBuilder.appendBytea(value, to: &text) }
        JSONFormat.appendString(value.assumingMemoryBound(to: UInt8.self), to: &text)
    }

    private static func hash(_ id: UnsafeRawBufferPointer) -> UInt64? {
        id.isEmpty ? nil : XXH3_64bits(id.baseAddress, id.count)
    }

    /// Adds a message, and decompresses it if necessary. If the route is the table's key, a message without a body
    /// deletes the row.
    func add(_ message: BusMessage) {
        // No text begins with gzip's magic number, so such a body is compressed even if the publisher does not say so.
        let isGzip: Bool = isText && message.body.count > 2 && message.body[0] == 0x1F && message.body[1] == 0x8B
        guard !isRaw, !message.body.isEmpty, let encoding: BusEncoding = isGzip ? .gzip : message.encoding else {
            return add(plain: message)
        }
        do throws(InflateError) {
            let body: [UInt8] = try encoding.inflate(message.body)
            body.withUnsafeBytes {
                add(plain: BusMessage(body: $0, route: message.route, time: message.time, sequence: message.sequence))
            }
        } catch {
            (headers, id) = ([], nil)
            refuse(message.body, because: "the compressed message \(error.message)")
        }
    }

    private func add(plain message: BusMessage) {
        guard samples == nil else {
            count += 1
            return samples?.append(Array(message.body)) ?? ()
        }
        guard let schemas, waiting.count > 0 || !schemas.isReady(for: message.body) else { return read(message) }
        waiting.append(key: Array(message.route), value: Array(message.body))
        details.append((message.time, message.sequence, exchange(&headers, with: []), id.take()))
        count += 1
    }

    /// Reads the messages that wait for their schemas. Call it before ``take()``.
    func settle() async throws(ConnectorError) {
        guard waiting.count > 0 else { return }
        try await reader.prepare(for: waiting)
        count -= waiting.count
        let none: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
        var rest = exchange(&details, with: [])[...]
        exchange(&waiting, with: RecordSet()).forEachRecord { route, body in
            guard let next = rest.popFirst() else { return }
            (headers, id) = (next.headers, next.id)
            read(BusMessage(body: body ?? none, route: route ?? none, time: next.time, sequence: next.sequence))
        }
    }

    private func read(_ message: BusMessage) {
        for index in parts.indices { set(&builder.given[index], to: parts[index], of: message) }
        let start: Int = builder.bytes.count
        let key: UnsafeRawBufferPointer? = input.isKeyedByMessage ? message.route : nil
        let body: UnsafeRawBufferPointer? = key != nil && message.body.isEmpty ? nil : message.body
        let length: RecordSet.Lengths = RecordSet.Lengths(reading: body, key: key, with: reader, into: &builder)
        if idField != nil {
            id = builder.bytes.withUnsafeBytes {
                idField?.find(in: UnsafeRawBufferPointer(rebasing: $0[start...])).flatMap(FieldPath.unquoted)
                    .flatMap(Self.hash)
            }
        }
        if let id, ids?.insert(id) == false {
            builder.bytes.removeSubrange(start...)
        } else {
            lengths.append(length)
            if id == nil, ids != nil { nameless += 1 }
        }
        (count, id, lastTime) = (count + 1, nil, message.time ?? lastTime)
        headers.removeAll(keepingCapacity: true)
    }

    /// Adds a dead letter that tells of lost messages.
    func addGap(_ text: String) {
        refuse(.init(start: nil, count: 0), because: text)
        notes.append(text)
    }

    private func refuse(_ body: UnsafeRawBufferPointer, because reason: String) {
        let start: Int = builder.bytes.count
        let outcome: RecordBuilder.Outcome = builder.addRefusal(body, because: reason)
        lengths.append(RecordSet.Lengths(outcome, bytes: builder.bytes.count - start))
        count += 1
    }

    /// Notes for the source's status.
    var notes: [String] = []

    func take() -> RecordSet {
        if let note: String = schemas?.note, !notes.contains(note) { notes.append(note) }
        let records: RecordSet = RecordSet(bytes: exchange(&builder.bytes, with: []), lengths: lengths)
        builder.bytes.reserveCapacity(records.bytes.count)
        lengths.removeAll(keepingCapacity: true)
        count = 0
        return records
    }

    private func set(_ column: inout RecordBuilder.Given, to part: BusPart, of message: BusMessage) {
        column.value.removeAll(keepingCapacity: true)
        column.isNull = false
        switch part {
        case .routingKey, .topic, .subject, .parameter: column.value.append(contentsOf: message.route)
        case .headers:
            column.value.append(UInt8(ascii: "{"))
            column.value.append(contentsOf: headers)
            column.value.append(UInt8(ascii: "}"))
        case .time, .sequence:
            guard let number: Int64 = part == .time ? message.time : message.sequence else {
                return column.isNull = true
            }
            withUnsafeBytes(of: number) {
                TextFormat.append(part == .time ? .timestamptz : .bigint, $0, to: &column.value)
            }
        }
    }
}

extension UnsafeRawBufferPointer {
    /// The bytes of a C string, without the terminating zero.
    init(cString text: UnsafePointer<CChar>?) {
        self.init(start: text, count: text.map { strlen($0) } ?? 0)
    }
}

internal import Actors
internal import CCrypto
internal import Dataflow
internal import Reading

/// Decodes Avro's binary records straight to JSON text, which is the form in which the log stores them. It builds no
/// values in between. No record can make the decoder use more than ``SourceDecoder/recordBytesMax`` or nest deeper than
/// ``AvroSchema/depthMax``.
final class AvroDecoder: VersionedDecoder {
    let schema: AvroSchema
    /// Whether values are written as Kafka Connect's JSON has them: times as numbers, and bytes in Base64.
    private let isConnect: Bool
    private var limit: Int = 0
    private var digits: [UInt8] = []

    /// Whether the JSON shows which branch of a union a value has, where that would be ambiguous
    /// (``ReadingRules/exact``).
    private let marksBranches: Bool
    private let scratch: UnsafeMutablePointer<UInt8> = .allocate(capacity: AvroDecoder.scratchBytes)

    private static var scratchBytes: Int { 4096 }

    deinit { scratch.deallocate() }

    init(_ schema: AvroSchema, isConnect: Bool = false, marksBranches: Bool = false) {
        (self.schema, self.isConnect, self.marksBranches) = (schema, isConnect, marksBranches)
    }

    convenience init(_ schema: SchemaText, for table: TableSchema) throws(ConnectorError) {
        self.init(
            try AvroSchema(schema, columns: table.columns.map(\.name)), marksBranches: table.rules.keepsBranchesApart
        )
    }

    /// The columns for the schema's fields. A field's default becomes its column's default, so that records whose
    /// schemas lack the field get that value.
    var columns: [ColumnSchema] {
        zip(schema.fields(of: schema.root), schema.nodes[schema.bare(schema.root)].members).map { field, member in
            let type: DataType = schema.type(of: field.node)
            let value: Datum? = schema.defaults[member].flatMap { JSONB.reading($0) { datum($0, field.node) } ?? nil }
            return ColumnSchema(name: field.name, type: type, defaultValue: value.map { .literal($0, type: type) })
        }
    }

    var typePath: [Int32] { [] }

    var fields: [SchemaField] {
        zip(schema.fields(of: schema.root), schema.nodes[schema.bare(schema.root)].members).map { field, member in
            let names: [String] = schema.writtenNames[member] ?? []
            return SchemaField(
                name: names.first ?? field.name, type: schema.type(of: field.node), aliases: Array(names.dropFirst()))
        }
    }

    func fields(in version: any VersionedDecoder) -> [SchemaField] { version.fields }

    /// Converts a default value. Returns nil for null, and for a default that does not fit its type.
    private func datum(_ json: JSONB, _ node: Int) -> Datum? {
        do { return try text(ofDefault: json, node).map { try TextFormat.parse($0, as: schema.type(of: node)) } } catch
        {
            return nil
        }
    }

    /// Returns a field's default value as SQL writes it.
    private func text(ofDefault json: JSONB, _ place: Int) throws -> String? {
        guard json.kind != .null else { return nil }
        let (node, type): (AvroSchema.Node, DataType) = (schema.nodes[place], schema.type(of: place))
        var bytes: [UInt8] = []
        if type.element != nil, let elements: [JSONB] = json.elements {
            let item: Int = schema.bare(schema.members[node.members.lowerBound].node)
            let texts: [String] = try elements.map { element in
                guard let text: String = try text(ofDefault: element, item) else { return "NULL" }
                return "\"" + text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"") + "\""
            }
            return "{\(texts.joined(separator: ","))}"
        } else if let number: Int = json.integer {
            try append(number, node.meaning, to: &bytes)
        } else if node.kind == .bytes || node.kind == .fixed, let string: String = json.string {
            let raw: [UInt8] = string.unicodeScalars.map { UInt8(truncatingIfNeeded: $0.value) }
            guard node.kind == .bytes || raw.count == node.size else { return nil }
            try raw.withUnsafeBytes { try append(bytes: $0, node.meaning, to: &bytes) }
        } else {
            json.append(to: &bytes)
        }
        return node.kind == .union
            ? String(decoding: bytes, as: UTF8.self) : bytes.withUnsafeBytes { FieldPath.text(of: $0) }
    }

    func append(_ message: UnsafeRawBufferPointer, to text: inout [UInt8]) throws(RecordRefusal) {
        var cursor: BinaryCursor = BinaryCursor(message)
        try append(next: &cursor, to: &text)
        guard cursor.rest.isEmpty else { throw RecordRefusal("\(cursor.rest.count) bytes are left over") }
    }

    func append(next cursor: inout BinaryCursor, to text: inout [UInt8]) throws(RecordRefusal) {
        limit = text.count + SourceDecoder.recordBytesMax
        try append(schema.root, &cursor, to: &text, depth: 0)
    }

    private func append(
        _ place: Int, _ cursor: inout BinaryCursor, to text: inout [UInt8], depth: Int
    ) throws(RecordRefusal) {
        guard text.count <= limit, depth <= AvroSchema.depthMax else {
            throw RecordRefusal("it is nested too deeply, or grows to more than \(SourceDecoder.recordBytesMax) bytes")
        }
        let node: AvroSchema.Node = schema.nodes[place]
        switch node.kind {
        case .null: text.append(contentsOf: "null".utf8)
        case .boolean: text.append(contentsOf: (try cursor.take(1)[0] == 0 ? "false" : "true").utf8)
        case .int, .long: try append(cursor.signed(), isConnect ? .plain : node.meaning, to: &text)
        case .float, .double:
            let raw: UnsafeRawBufferPointer = try cursor.take(node.kind == .float ? 4 : 8)
            let start: Int = text.count
            if raw.count == 4 {
                RealText.append(raw.loadUnaligned(as: Float.self), to: &text)
            } else {
                DoubleText.append(raw.loadUnaligned(as: Double.self), to: &text)
            }
            // NaN and Infinity are not JSON numbers, and need quotes.
            guard text[text.count - 1] > UInt8(ascii: "9") else { return }
            text.insert(UInt8(ascii: "\""), at: start)
            text.append(UInt8(ascii: "\""))
        case .string: JSONFormat.appendString(try cursor.counted().assumingMemoryBound(to: UInt8.self), to: &text)
        case .bytes: try append(bytes: cursor.counted(), node.meaning, to: &text)
        case .fixed: try append(bytes: cursor.take(node.size), node.meaning, to: &text)
        case .symbols: append(name: try choice(of: node, &cursor), to: &text)
        case .union:
            let (branch, start): (AvroSchema.Member, Int) = (try choice(of: node, &cursor), text.count)
            try append(branch.node, &cursor, to: &text, depth: depth + 1)
            guard marksBranches, node.isMixed else { return }
            if depth > 0, text[start] == UInt8(ascii: "\"") { text.insert(UnpackedReader.plainMark, at: start) }
            guard node.hasSeveralObjects, schema.nodes[branch.node].kind == .record else { return }
            text.removeLast()
            text.append(contentsOf: (text.count > start + 1 ? #","_type":"# : #""_type":"#).utf8)
            append(name: branch, to: &text)
            text.append(UInt8(ascii: "}"))
        case .record:
            text.append(UInt8(ascii: "{"))
            var index: Int = node.members.lowerBound
            while true {
                index = try appendPlainFields(of: node, from: index, &cursor, to: &text)
                guard index < node.members.upperBound else { break }
                if index > node.members.lowerBound { text.append(UInt8(ascii: ",")) }
                append(name: schema.members[index], to: &text)
                text.append(UInt8(ascii: ":"))
                try append(schema.members[index].node, &cursor, to: &text, depth: depth + 1)
                index += 1
            }
            text.append(UInt8(ascii: "}"))
        case .array, .map:
            text.append(UInt8(ascii: node.kind == .map ? "{" : "["))
            let start: Int = text.count
            while case let count:Int = try cursor.signed(), count != 0 {
                // A negative count is followed by the block's size.
                if count < 0 { _ = try cursor.signed() }
                for _ in 0..<count.magnitude {
                    if text.count > start { text.append(UInt8(ascii: ",")) }
                    if node.kind == .map {
                        JSONFormat.appendString(try cursor.counted().assumingMemoryBound(to: UInt8.self), to: &text)
                        text.append(UInt8(ascii: ":"))
                    }
                    try append(schema.members[node.members.lowerBound].node, &cursor, to: &text, depth: depth + 1)
                }
            }
            text.append(UInt8(ascii: node.kind == .map ? "}" : "]"))
        }
    }

    /// A fast path that writes consecutive whole numbers and short texts, which most fields are, with one append.
    /// Returns the index of the first field that it has not written.
    private func appendPlainFields(
        of record: AvroSchema.Node, from first: Int, _ cursor: inout BinaryCursor, to text: inout [UInt8]
    ) throws(RecordRefusal) -> Int {
        let out: UnsafeMutablePointer<UInt8> = scratch
        var used: Int = 0
        defer { if used > 0 { text.append(contentsOf: UnsafeBufferPointer(start: out, count: used)) } }
        for index in first..<record.members.upperBound {
            var ahead: BinaryCursor = cursor
            var node: AvroSchema.Node = schema.nodes[schema.members[index].node]
            if node.kind == .union, !node.isMixed { node = schema.nodes[try choice(of: node, &ahead).node] }
            let name: Range<Int> = schema.members[index].name
            guard used + name.count + 24 <= Self.scratchBytes else { return index }
            var end: Int = used
            func put(_ byte: UInt8) {
                out[end] = byte
                end &+= 1
            }
            if index > record.members.lowerBound { put(UInt8(ascii: ",")) }
            schema.texts.withUnsafeBufferPointer { for place in name { put($0[place]) } }
            put(UInt8(ascii: ":"))
            switch (node.kind, node.meaning) {
            case (.int, .plain), (.long, .plain):
                let number: Int = try ahead.signed()
                if number < 0 { put(UInt8(ascii: "-")) }
                let start: Int = end
                var rest: UInt = number.magnitude
                repeat {
                    put(UInt8(ascii: "0") &+ UInt8(truncatingIfNeeded: rest % 10))
                    rest /= 10
                } while rest > 0
                var written = UnsafeMutableBufferPointer(start: out + start, count: end - start)
                written.reverse()
            case (.string, _):
                let string: UnsafeRawBufferPointer = try ahead.counted()
                guard end + string.count + 2 <= Self.scratchBytes else { return index }
                put(UInt8(ascii: "\""))
                for byte in string {
                    if byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") { return index }
                    put(byte)
                }
                put(UInt8(ascii: "\""))
            default: return index
            }
            used = end
            cursor = ahead
        }
        return record.members.upperBound
    }

    private func choice(of node: AvroSchema.Node, _ cursor: inout BinaryCursor) throws(RecordRefusal)
        -> AvroSchema.Member
    {
        let number: Int = try cursor.signed()
        guard number >= 0, number < node.members.count else {
            throw RecordRefusal("it chooses number \(number) of \(node.members.count) in a type \(node.kind.rawValue)")
        }
        return schema.members[node.members.lowerBound + number]
    }

    private func append(name member: AvroSchema.Member, to text: inout [UInt8]) {
        schema.texts.withUnsafeBufferPointer { text.append(contentsOf: UnsafeBufferPointer(rebasing: $0[member.name])) }
    }

    private func append(_ number: Int, _ meaning: AvroSchema.Meaning, to text: inout [UInt8]) throws(RecordRefusal) {
        func microseconds(_ unit: Int) -> Int64? {
            Int64(exactly: (Int128(number) * Int128(unit) + (number < 0 ? -500 : 500)) / 1000)
        }
        switch meaning {
        case .date:
            let days: Int32? = Int32(exactly: number).flatMap {
                (DateValue.earliest...DateValue.latest).contains($0) || $0 == .min || $0 == .max ? $0 : nil
            }
            try Self.append(days, .date, to: &text)
        case .time(let unit):
            try Self.append(
                microseconds(unit).flatMap { (0...86_400_000_000).contains($0) ? $0 : nil }, .time, to: &text)
        case .timestamp(let unit, let isUTC):
            let time: Int64? = microseconds(unit).flatMap { $0 >= Calendar.earliest || $0 == .min ? $0 : nil }
            try Self.append(time, isUTC ? .timestamptz : .timestamp, to: &text)
        default: IntegerText.append(Int64(number), to: &text)
        }
    }

    private static func append(_ value: (some BitwiseCopyable)?, _ type: DataType, to text: inout [UInt8])
        throws(RecordRefusal)
    {
        guard let value else { throw RecordRefusal("a value is out of range for type \(type.name)") }
        text.append(UInt8(ascii: "\""))
        withUnsafeBytes(of: value) { TextFormat.append(type, $0, to: &text) }
        text.append(UInt8(ascii: "\""))
    }

    private func append(bytes: UnsafeRawBufferPointer, _ meaning: AvroSchema.Meaning, to text: inout [UInt8])
        throws(RecordRefusal)
    {
        func decimal(_ number: UnsafeRawBufferPointer, scale: Int) throws(RecordRefusal) {
            digits.replaceSubrange(digits.indices, with: number)
            try DebeziumValues.append(decimal: &digits, scale: scale, to: &text)
        }
        guard !isConnect else {
            digits = [UInt8](repeating: 0, count: bytes.count / 3 * 4 + 5)
            let start: UnsafePointer<UInt8>? = bytes.assumingMemoryBound(to: UInt8.self).baseAddress
            let count: Int32 = EVP_EncodeBlock(&digits, start, Int32(bytes.count))
            return digits.prefix(Int(count)).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &text) }
        }
        switch meaning {
        case .decimal(let scale): try decimal(bytes, scale: scale)
        case .bigDecimal:
            var inner: BinaryCursor = BinaryCursor(bytes)
            try decimal(inner.counted(), scale: inner.signed())
        case .uuid:
            text.append(UInt8(ascii: "\""))
            for (index, byte) in bytes.enumerated() {
                if index >= 4, index <= 10, index.isMultiple(of: 2) { text.append(UInt8(ascii: "-")) }
                for digit in [byte >> 4, byte & 15] { text.append(digit + (digit < 10 ? 0x30 : 0x57)) }
            }
            text.append(UInt8(ascii: "\""))
        case .duration:
            let parts: [UInt32] = [0, 4, 8].map { bytes.loadUnaligned(fromByteOffset: $0, as: UInt32.self) }
            text += "\"\(parts[0]) months \(parts[1]) days \(parts[2]) milliseconds\"".utf8
        default: RecordBuilder.appendBytea(bytes, to: &text)
        }
    }
}

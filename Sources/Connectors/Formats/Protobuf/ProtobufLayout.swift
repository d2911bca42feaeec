internal import Actors
internal import Dataflow
internal import Reading

/// Writes a sink's rows as Protobuf messages. The layout matches each column to a field of the message type, checks
/// that the field can hold the column's values, and generates a schema if the sink names none.
struct ProtobufLayout: RowLayout {
    fileprivate enum Encoding: Sendable { case varint, zigzag, fixed32, fixed64, float, double, text, bytes, timestamp }

    fileprivate struct Slot: Sendable {
        let field: SinkField
        let number: UInt64
        let encoding: Encoding
    }

    let schema: SchemaText
    let afterID: [UInt8]
    private let slots: [Slot]

    private static let timestamp: String = "google.protobuf.Timestamp"

    /// The schema of a sink that names none. Fields are numbered like the columns.
    static func schema(_ fields: some Collection<(String, SinkField)>, named name: String) -> SchemaText {
        let types: [SinkField.Kind: String] = [
            .boolean: "bool", .integer: "int32", .bigint: "int64", .real: "float", .double: "double", .bytes: "bytes",
            .timestamp: timestamp, .timestamptz: timestamp,
        ]
        let lines: [String] = zip(1..., fields).map { number, pair in
            "\(pair.1.isList ? "repeated" : "optional") \(types[pair.1.kind] ?? "string") \(pair.0) = \(number); "
        }
        // Version 3 refuses names that differ only in case and underscores.
        let folded: Set<String> = Set(fields.map { $0.0.lowercased().filter { $0 != "_" } })
        let text: String =
            #"syntax = "proto\#(folded.count < lines.count ? 2 : 3)"; package dataprism; import "google/protobuf/timestamp.proto"; "#
            + "message \(name) { \(lines.joined())}"
        return SchemaText(language: .protobuf, text: text)
    }

    init(_ schema: SchemaText, _ compiled: ProtobufSchema, _ fields: [(String, SinkField)]) throws(ConnectorError) {
        let (places, known): ([Int], [ProtobufSchema.Field]) = compiled.shape
        var path: [UInt8] = []
        for number in places == [0] ? [0] : [places.count] + places { path.append(signed: number) }
        (self.schema, afterID) = (schema, path)
        slots = try fields.map { (name, field) throws(ConnectorError) in
            guard
                let target = known.first(where: { $0.name == name })
                    ?? known.first(where: { $0.name.lowercased() == name })
            else {
                let why: String = name.hasSuffix(TombstoneMarker.name) ? ", a bool that marks removed rows" : ""
                throw ConnectorError("the Protobuf message has no field \"\(name)\"\(why): add it", isFinal: true)
            }
            guard target.isRepeated == field.isList, let encoding: Encoding = Self.encoding(field.kind, target.type)
            else {
                throw ConnectorError(
                    "column \"\(field.name)\" of type \(field.type.name)\(field.isList ? "[]" : "") does not fit the "
                        + "Protobuf field of type \(target.isRepeated ? "repeated " : "")\(target.type): cast it in the view",
                    isFinal: true)
            }
            return Slot(field: field, number: UInt64(target.number), encoding: encoding)
        }
    }

    /// Returns how to encode a column into a field, or nil unless the field can hold every value of the column.
    private static func encoding(_ kind: SinkField.Kind, _ type: String) -> Encoding? {
        switch (kind, type) {
        case (_, "string"): .text
        case (.boolean, "bool"), (.integer, "int32"), (.integer, "enum"), (.integer, "int64"), (.bigint, "int64"):
            .varint
        case (.integer, "sint32"), (.integer, "sint64"), (.bigint, "sint64"): .zigzag
        case (.integer, "sfixed32"): .fixed32
        case (.integer, "sfixed64"), (.bigint, "sfixed64"): .fixed64
        case (.real, "float"): .float
        case (.real, "double"), (.double, "double"): .double
        case (.bytes, "bytes"): .bytes
        case (.timestamp, timestamp), (.timestamptz, timestamp): .timestamp
        default: nil
        }
    }

    func writer(isMessages: Bool) -> any RowWriter { ProtobufWriter(slots, isDelimited: !isMessages) }
}

private final class ProtobufWriter: RowWriter {
    private let slots: [ProtobufLayout.Slot]
    private let isDelimited: Bool
    private var (message, scratch): ([UInt8], [UInt8]) = ([], [])
    let rowEnd: [UInt8] = []

    init(_ slots: [ProtobufLayout.Slot], isDelimited: Bool) { (self.slots, self.isDelimited) = (slots, isDelimited) }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        message.removeAll(keepingCapacity: true)
        for (column, slot) in zip(columns, slots) where !column.isNull(row) {
            column.withRaw(row) { raw in
                guard slot.field.isList else { return append(raw, slot) }
                let array: ArrayBytes = ArrayBytes(raw, element: slot.field.type)
                for index in 0..<array.count { if let element = array.raw(index) { append(element, slot) } }
            }
        }
        if isRemoved, slots.count > columns.count { withUnsafeBytes(of: UInt8(1)) { append($0, slots[columns.count]) } }
        if isDelimited { bytes.append(unsigned: UInt64(message.count)) }
        bytes += message
    }

    private func append(_ raw: UnsafeRawBufferPointer, _ slot: ProtobufLayout.Slot) {
        func begin(wireType: UInt64) { message.append(unsigned: slot.number << 3 | wireType) }
        func fixed(_ value: some BitwiseCopyable) {
            withUnsafeBytes(of: value) {
                begin(wireType: $0.count == 4 ? 5 : 1)
                message.append(contentsOf: $0)
            }
        }
        scratch.removeAll(keepingCapacity: true)
        switch slot.encoding {
        case .varint:
            begin(wireType: 0)
            return message.append(unsigned: UInt64(truncatingIfNeeded: SinkField.integer(raw)))
        case .zigzag:
            begin(wireType: 0)
            return message.append(signed: SinkField.integer(raw))
        case .fixed32: return fixed(Int32(SinkField.integer(raw)))
        case .fixed64: return fixed(SinkField.integer(raw))
        case .float: return fixed(raw.loadUnaligned(as: Float.self))
        case .double:
            return fixed(
                raw.count == 4 ? Double(raw.loadUnaligned(as: Float.self)) : raw.loadUnaligned(as: Double.self))
        case .text: TextFormat.append(slot.field.type, raw, to: &scratch)
        case .bytes: scratch.append(contentsOf: raw)
        case .timestamp:
            let (seconds, rest): (Int, Int) = SinkField.integer(raw).quotientAndRemainder(dividingBy: 1_000_000)
            scratch.append(0x08)
            scratch.append(unsigned: UInt64(truncatingIfNeeded: rest < 0 ? seconds - 1 : seconds))
            scratch.append(0x10)
            scratch.append(unsigned: UInt64(rest < 0 ? rest + 1_000_000 : rest) * 1000)
        }
        begin(wireType: 2)
        message.append(unsigned: UInt64(scratch.count))
        message += scratch
    }
}

/// Unlike `jsonb`, SQL's type `json` keeps a value's text exactly as it was written. This type reads such a text, or a
/// part of it, in place: it tells the value's kind, and walks through elements and members. The text must be valid
/// JSON, and must outlive this value. The file also writes SQL values as JSON text, as PostgreSQL's `to_json` does.
package struct JSONText {
    package typealias Bytes = UnsafeBufferPointer<UInt8>

    package let bytes: Bytes

    /// Leaves out blanks around the value.
    package init(_ text: Bytes) {
        var (start, end) = (0, text.count)
        while start < end, Self.isBlank(text[start]) { start += 1 }
        while end > start, Self.isBlank(text[end - 1]) { end -= 1 }
        precondition(start < end)
        bytes = Bytes(rebasing: text[start..<end])
    }

    /// Finds the value at the start of a Dataprism node's response, and throws if the response does not begin with
    /// valid JSON.
    package init(startOf answer: Bytes) throws(RowFailure) {
        let end = try JSONBParser.endOfFirstValue(in: answer)
        self.init(Bytes(rebasing: answer[..<end]))
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 }

    package var kind: JSONB.Kind {
        switch bytes[0] {
        case UInt8(ascii: "{"): .object
        case UInt8(ascii: "["): .array
        case UInt8(ascii: "\""): .string
        case UInt8(ascii: "n"): .null
        case UInt8(ascii: "t"), UInt8(ascii: "f"): .boolean
        default: .number
        }
    }

    /// The contents of a string.
    package func string() throws(RowFailure) -> [UInt8] {
        let inside = Bytes(rebasing: bytes[1..<bytes.count - 1])
        guard inside.contains(UInt8(ascii: "\\")) else { return Array(inside) }
        return Array(try JSONBParser.parse(bytes).dropFirst())
    }

    /// Returns the contents of a string, or any other value as it was written. Unlike ``string()``, this accepts the
    /// escape `\u0000`, so the result is for showing and must not become a value of type `text`.
    package func displayText() throws(RowFailure) -> String {
        guard kind == .string else { return String(decoding: bytes, as: UTF8.self) }
        return String(decoding: try JSONBParser.contents(ofString: bytes), as: UTF8.self)
    }

    /// - Throws: if the value is too large as `jsonb`, which writes exponents out.
    package func write(to writer: inout JSONBWriter) throws(RowFailure) {
        try JSONBParser.parse(bytes).withUnsafeBufferPointer { writer.value(JSONB($0)) }
    }

    /// Passes on the elements of an array, until `body` returns false.
    package func forEachElement(_ body: (JSONText) throws(RowFailure) -> Bool) throws(RowFailure) {
        var position = 1
        while let element = next(&position) {
            guard try body(element) else { return }
        }
    }

    /// Passes on the members of an object as written, including repeated keys, until `body` returns false.
    package func forEachMember(_ body: (_ key: JSONText, _ value: JSONText) throws(RowFailure) -> Bool)
        throws(RowFailure)
    {
        var position = 1
        while let key = next(&position), let value = next(&position) {
            guard try body(key, value) else { return }
        }
    }

    /// The next value inside a container, at or after `position`. Moves `position` to its end. nil at the container's
    /// end.
    private func next(_ position: inout Int) -> JSONText? {
        while position < bytes.count - 1,
            Self.isBlank(bytes[position]) || bytes[position] == UInt8(ascii: ",")
                || bytes[position] == UInt8(ascii: ":")
        {
            position += 1
        }
        guard position < bytes.count - 1 else { return nil }
        let start = position
        var depth = 0
        while position < bytes.count {
            switch bytes[position] {
            case UInt8(ascii: "\""):
                position += 1
                while bytes[position] != UInt8(ascii: "\"") {
                    position += bytes[position] == UInt8(ascii: "\\") ? 2 : 1
                }
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                if depth == 0 { return JSONText(Bytes(rebasing: bytes[start..<position])) }
                depth -= 1
            case UInt8(ascii: ","), UInt8(ascii: ":"):
                if depth == 0 { return JSONText(Bytes(rebasing: bytes[start..<position])) }
            default: break
            }
            position += 1
        }
        return nil
    }

    // MARK: writing

    /// Appends a value as PostgreSQL's to_json writes it.
    package static func append(_ column: Column, _ row: Int, to text: inout [UInt8]) {
        if column.isNull(row) { return text.append(contentsOf: "null".utf8) }
        column.withRaw(row) { append(column.type, $0, to: &text) }
    }

    private static func append(_ type: DataType, _ raw: UnsafeRawBufferPointer, to text: inout [UInt8]) {
        switch type {
        case .boolean:
            text.append(contentsOf: (ValueBytes.load(raw, as: UInt8.self) & 1 != 0 ? "true" : "false").utf8)
        case .json, .jsonb, .smallint, .integer, .bigint: TextFormat.append(type, raw, to: &text)
        case .numeric where ValueBytes.load(raw, as: Decimal.self).isFinite,
            .real where ValueBytes.load(raw, as: Float.self).isFinite,
            .double where ValueBytes.load(raw, as: Double.self).isFinite:
            TextFormat.append(type, raw, to: &text)
        case .array(let element):
            JSONFormat.appendArray(ArrayBytes(raw, element: element.type), to: &text) {
                append(element.type, $0, to: &$1)
            }
        default: appendQuoted(type, raw, to: &text)
        }
    }

    /// Appends a member's key. It must not be NULL.
    package static func appendKey(_ column: Column, _ row: Int, to text: inout [UInt8]) {
        column.withRaw(row) { raw in
            guard column.type == .boolean else { return appendQuoted(column.type, raw, to: &text) }
            text.append(UInt8(ascii: "\""))
            append(.boolean, raw, to: &text)
            text.append(UInt8(ascii: "\""))
        }
    }

    private static func appendQuoted(_ type: DataType, _ raw: UnsafeRawBufferPointer, to text: inout [UInt8]) {
        var plain: [UInt8] = []
        plainText(type, raw, to: &plain)
        plain.withUnsafeBufferPointer { JSONB.appendQuoted($0, to: &text) }
    }

    /// The value's text in JSON. Times are in ISO 8601.
    package static func plainText(_ type: DataType, _ raw: UnsafeRawBufferPointer, to text: inout [UInt8]) {
        let start = text.count
        TextFormat.append(type, raw, to: &text)
        guard type == .timestamp || type == .timestamptz, Calendar.isFinite(ValueBytes.load(raw, as: Int64.self)) else {
            return
        }
        if let blank = text[start...].firstIndex(of: 0x20) { text[blank] = UInt8(ascii: "T") }
        if type == .timestamptz, let zone = text[start...].lastIndex(where: { $0 == 0x2B || $0 == 0x2D }),
            !text[zone...].contains(UInt8(ascii: ":"))
        {
            text.insert(contentsOf: ":00".utf8, at: zone + 3)
        }
    }
}

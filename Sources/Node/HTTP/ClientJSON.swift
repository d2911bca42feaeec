internal import Dataflow

/// A JSON value that an HTTP or WebSocket client has sent, such as the arguments of a query. Parsing numbers into
/// `Double` would lose digits before they reach SQL. So this type checks the JSON, keeps each value's original text,
/// and takes strings, arrays and objects apart on demand.
struct ClientJSON: Sendable {
    let kind: JSONB.Kind
    private let bytes: [UInt8]

    /// - Parameter subject: what the bytes are, for the message of the error.
    init(_ bytes: [UInt8], of subject: String) throws(Failure) {
        guard String(validating: bytes, as: UTF8.self) != nil else {
            throw Failure(.badRequest("json"), "\(subject) is not valid UTF-8")
        }
        do throws(RowFailure) {
            self = try bytes.withUnsafeBufferPointer { text throws(RowFailure) in
                // Unlike a mere check, this also refuses the escapes that no text can hold.
                _ = try JSONBParser.parse(text)
                return ClientJSON(JSONText(text))
            }
        } catch {
            // The parser's message quotes the text, which may hold a token.
            throw Failure(.badRequest("json"), "\(subject) is not valid JSON, or has the character \\u0000")
        }
    }

    private init(_ value: JSONText) {
        kind = value.kind
        bytes = Array(value.bytes)
    }

    /// The value as the client wrote it.
    var text: String { String(decoding: bytes, as: UTF8.self) }

    /// The string, or nil if the value is not a string.
    var string: String? { read(.string) { text throws(RowFailure) in try Self.contents(of: text) } }

    /// The elements, or nil if the value is not an array.
    var elements: [ClientJSON]? {
        read(.array) { array throws(RowFailure) in
            var elements: [ClientJSON] = []
            try array.forEachElement { element throws(RowFailure) in
                elements.append(ClientJSON(element))
                return true
            }
            return elements
        }
    }

    /// The members, or nil if the value is not an object. Of two members with one name, the later one counts.
    var members: [String: ClientJSON]? {
        read(.object) { object throws(RowFailure) in
            var members: [String: ClientJSON] = [:]
            try object.forEachMember { name, value throws(RowFailure) in
                members[try Self.contents(of: name)] = ClientJSON(value)
                return true
            }
            return members
        }
    }

    private static func contents(of string: JSONText) throws(RowFailure) -> String {
        String(decoding: try string.string(), as: UTF8.self)
    }

    private func read<Value>(_ wanted: JSONB.Kind, _ body: (JSONText) throws(RowFailure) -> Value) -> Value? {
        guard kind == wanted else { return nil }
        do throws(RowFailure) {
            return try bytes.withUnsafeBufferPointer { text throws(RowFailure) in try body(JSONText(text)) }
        } catch {
            return nil
        }
    }
}

internal import Binary

// The basic writer and reader of bytes with which the handshake's messages are encoded.

/// Writes the transport's messages: little-endian numbers, and byte strings with a `u16` length.
struct WireWriter {
    private(set) var output: [UInt8] = []

    mutating func raw(_ bytes: [UInt8]) { output.append(contentsOf: bytes) }

    mutating func integer<Value: FixedWidthInteger>(_ value: Value) { output.append(little: value) }

    mutating func bytes(_ bytes: [UInt8]) {
        precondition(bytes.count <= UInt16.max, "a handshake field of \(bytes.count) bytes")
        integer(UInt16(bytes.count))
        raw(bytes)
    }

    mutating func text(_ text: String) { bytes(Array(text.utf8)) }
}

/// Reads what ``WireWriter`` wrote.
typealias WireReader = ByteCursor<[UInt8], CallError>

extension CallError: CursorError {
    package static func cut(wanted: Int, remaining: Int) -> CallError {
        CallError(.corrupt, "a message ends \(wanted - remaining) bytes too early")
    }
}

extension WireReader {
    mutating func field() throws(CallError) -> [UInt8] { try array(Int(try little(UInt16.self))) }

    mutating func text() throws(CallError) -> String {
        guard let text = String(validating: try field(), as: UTF8.self) else {
            throw CallError(.corrupt, "a handshake's message with text that is not UTF-8")
        }
        return text
    }

    /// A node's name and incarnation.
    mutating func node() throws(CallError) -> NodeID {
        let text = try text()
        guard let name = NodeName(text) else {
            throw CallError(
                .corrupt, "a handshake's message whose node name is not 1 to \(NodeName.lengthMax) of a-z, 0-9, - _ .")
        }
        return NodeID(name, Incarnation(try little(Int64.self)))
    }
}

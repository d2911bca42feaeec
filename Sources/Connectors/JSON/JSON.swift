internal import Dataflow
package import Log

/// A JSON value as a tree, which can be written as a Swift literal. It serves the output of commands, the node's HTTP
/// answers and Iceberg's table metadata. Unlike Foundation's JSON, it keeps an object's members in their order and
/// numbers of 64 bits exact. Unlike a `Codable` type, it preserves members that Dataprism does not know.
package enum JSON: Sendable, ExpressibleByStringLiteral, ExpressibleByIntegerLiteral, ExpressibleByBooleanLiteral,
    ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    case string(String)
    case integer(Int64)
    case number(Double)
    case boolean(Bool)
    case null
    /// A value that is encoded already.
    case encoded([UInt8])
    case array([JSON])
    case object([(name: String, value: JSON)])

    package init(_ text: String) { self = .string(text) }
    package init(_ text: String?) { self = text.map { .string($0) } ?? .null }
    package init(_ number: Int64?) { self = number.map { .integer($0) } ?? .null }
    package init<Kind>(_ serial: Serial<Kind>?) { self.init(serial?.rawValue) }
    package init(_ number: some BinaryInteger) { self = .integer(Int64(number)) }
    package init(_ value: Bool) { self = .boolean(value) }
    package init(stringLiteral text: String) { self = .string(text) }
    package init(integerLiteral number: Int64) { self = .integer(number) }
    package init(booleanLiteral value: Bool) { self = .boolean(value) }
    package init(arrayLiteral elements: JSON...) { self = .array(elements) }
    package init(dictionaryLiteral elements: (String, JSON)...) { self = .object(elements.map { ($0, $1) }) }

    /// Whether this is an object without members.
    package var isEmpty: Bool {
        if case .object(let members) = self { return members.isEmpty }
        return false
    }

    /// The value on one line.
    package var text: String {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(256)
        append(to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The value on one line, with the members of every object sorted, so that equal values have the same text.
    var sortedText: String {
        switch self {
        case .string(let text): JSONFormat.quoted(text)
        case .integer(let value): String(value)
        case .array(let elements): "[" + elements.map(\.sortedText).joined(separator: ",") + "]"
        case .object(let members):
            "{" + members.map { "\(JSONFormat.quoted($0.name)):\($0.value.sortedText)" }.sorted().joined(separator: ",")
                + "}"
        case .number, .boolean, .null, .encoded: text
        }
    }

    private func append(to bytes: inout [UInt8]) {
        switch self {
        case .string(let text): Self.append(text, to: &bytes)
        case .integer(let value): bytes += "\(value)".utf8
        case .number(let value): bytes += "\(value)".utf8
        case .boolean(let value): bytes += (value ? "true" : "false").utf8
        case .null: bytes += "null".utf8
        case .encoded(let text): bytes += text
        case .array(let elements):
            bytes.append(UInt8(ascii: "["))
            for (index, element) in elements.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                element.append(to: &bytes)
            }
            bytes.append(UInt8(ascii: "]"))
        case .object(let members):
            bytes.append(UInt8(ascii: "{"))
            for (index, member) in members.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                Self.append(member.name, to: &bytes)
                bytes.append(UInt8(ascii: ":"))
                member.value.append(to: &bytes)
            }
            bytes.append(UInt8(ascii: "}"))
        }
    }

    private static func append(_ text: String, to bytes: inout [UInt8]) {
        var text = text
        text.withUTF8 { JSONFormat.appendString($0, to: &bytes) }
    }
}

extension JSON: Equatable {
    /// Compares two values, and ignores the order of an object's members.
    package static func == (first: JSON, second: JSON) -> Bool {
        switch (first, second) {
        case (.string(let one), .string(let other)): one == other
        case (.integer(let one), .integer(let other)): one == other
        case (.number(let one), .number(let other)): one == other
        case (.boolean(let one), .boolean(let other)): one == other
        case (.null, .null): true
        case (.encoded(let one), .encoded(let other)): one == other
        case (.array(let one), .array(let other)): one == other
        case (.object, .object): first.members == second.members
        default: false
        }
    }
}

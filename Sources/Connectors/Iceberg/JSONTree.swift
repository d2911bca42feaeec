internal import Dataflow
internal import Lake

/// A mutable JSON value for Iceberg's table metadata. Unlike a `Codable` type, it preserves the members that other
/// engines have written and Dataprism does not know, and it keeps numbers of 64 bits exact.
enum JSONTree: Sendable, Equatable {
    /// A number, `true`, `false` or `null`.
    case word(String)
    case text(String)
    case list([JSONTree])
    case object([String: JSONTree])

    static let null: JSONTree = .word("null")

    static func number(_ value: Int?) -> JSONTree { value.map { .word("\($0)") } ?? .null }

    init(parsing bytes: [UInt8]) throws {
        guard let tree: JSONTree = JSONB.reading(bytes, { JSONTree(json: $0) }) else {
            throw LakeError(.lasting, "it is not JSON")
        }
        self = tree
    }

    init(json: JSONB) {
        switch json.kind {
        case .null: self = .null
        case .boolean: self = .word("\(json.isTrue)")
        case .number: self = .word(String(decoding: json.text, as: UTF8.self))
        case .string: self = .text(json.string ?? "")
        case .array: self = .list((json.elements ?? []).map(JSONTree.init(json:)))
        case .object:
            self = .object(
                Dictionary(
                    (0..<json.count).map {
                        (String(decoding: json.key($0), as: UTF8.self), JSONTree(json: json.value($0)))
                    }
                ) { $1 })
        }
    }

    /// A member that is missing is null, and null removes one.
    subscript(name: String) -> JSONTree {
        get { members[name] ?? .null }
        set {
            var all: [String: JSONTree] = members
            all[name] = newValue == .null ? nil : newValue
            self = .object(all)
        }
    }

    var members: [String: JSONTree] { if case .object(let members) = self { members } else { [:] } }
    var string: String? { if case .text(let text) = self { text } else { nil } }
    var integer: Int? { if case .word(let word) = self { Int(word) } else { nil } }

    var elements: [JSONTree] {
        get { if case .list(let elements) = self { elements } else { [] } }
        set { self = .list(newValue) }
    }

    var json: String {
        switch self {
        case .word(let word): word
        case .text(let text): text.asJSON
        case .list(let elements): "[" + elements.map(\.json).joined(separator: ",") + "]"
        case .object(let members):
            "{" + members.map { "\($0.key.asJSON):\($0.value.json)" }.sorted().joined(separator: ",") + "}"
        }
    }
}

extension JSONTree: ExpressibleByStringLiteral, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral {
    init(stringLiteral text: String) { self = .text(text) }
    init(arrayLiteral elements: JSONTree...) { self = .list(elements) }
    init(dictionaryLiteral members: (String, JSONTree)...) { self = .object(Dictionary(members) { $1 }) }
}

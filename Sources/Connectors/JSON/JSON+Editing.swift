internal import Dataflow
internal import Lake

// Parses, inspects and changes a JSON document that another program has written, such as an Iceberg table's metadata.
// The accessors never fail: a missing member or a value of another type gives null, nil or an empty collection, so
// look-ups can be chained, as in `metadata["refs"]["main"]`.

extension JSON {
    init(parsing bytes: [UInt8]) throws {
        guard let tree: JSON = JSONB.reading(bytes, { JSON(json: $0) }) else {
            throw LakeError(.lasting, "it is not JSON")
        }
        self = tree
    }

    /// Copies a parsed value. A number that is not an integer of 64 bits keeps its digits as they are.
    init(json: JSONB) {
        switch json.kind {
        case .null: self = .null
        case .boolean: self = .boolean(json.isTrue)
        case .number:
            let digits = String(decoding: json.text, as: UTF8.self)
            if digits != "-0", let value = Int64(digits) {
                self = .integer(value)
            } else {
                self = .encoded(Array(digits.utf8))
            }
        case .string: self = .string(json.string ?? "")
        case .array: self = .array((json.elements ?? []).map(JSON.init(json:)))
        case .object:
            self = .object(
                (0..<json.count).map { index -> (name: String, value: JSON) in
                    (name: String(decoding: json.key(index), as: UTF8.self), value: JSON(json: json.value(index)))
                })
        }
    }

    /// Makes an integer, or null if there is none.
    static func int(_ value: Int?) -> JSON { value.map { JSON.integer(Int64($0)) } ?? .null }

    /// Makes an object whose members are in no particular order. Write it with ``sortedText``.
    static func dictionary(_ members: [String: JSON]) -> JSON {
        .object(members.map { (name: $0.key, value: $0.value) })
    }

    /// A member that is missing is null, and null removes one.
    subscript(name: String) -> JSON {
        get {
            guard case .object(let members) = self else { return .null }
            return members.last { $0.name == name }?.value ?? .null
        }
        set {
            var all: [String: JSON] = members
            all[name] = newValue == .null ? nil : newValue
            self = .dictionary(all)
        }
    }

    var members: [String: JSON] {
        guard case .object(let members) = self else { return [:] }
        return Dictionary(members.map { ($0.name, $0.value) }) { $1 }
    }

    var string: String? { if case .string(let text) = self { text } else { nil } }
    var integer: Int? { if case .integer(let value) = self { Int(value) } else { nil } }

    var elements: [JSON] {
        get { if case .array(let elements) = self { elements } else { [] } }
        set { self = .array(newValue) }
    }
}

internal import Actors
internal import Dataflow

/// A parsed Avro schema, by which ``AvroDecoder`` reads binary records and from which a source gets its SQL column
/// types. The schema is kept as a table of its types (*nodes*). Types refer to each other by their indexes in the
/// table, so they may be recursive.
struct AvroSchema {
    enum Kind: String {
        case null, boolean, int, long, float, double, bytes, string, record, array, map, fixed, union
        case symbols = "enum"
    }

    /// Avro's logical type of a value, such as a date for an `int`.
    enum Meaning: Equatable {
        case plain, date, uuid, duration, bigDecimal
        case decimal(scale: Int)
        /// The unit is in nanoseconds.
        case time(unit: Int), timestamp(unit: Int, isUTC: Bool)
    }

    struct Node {
        var kind: Kind
        var meaning: Meaning = .plain
        /// The size of a `fixed`, in bytes.
        var size: Int = 0
        /// The type's fields, branches or symbols, or the single type of its items.
        var members: Range<Int> = 0..<0
        /// Whether a union has several branches that are not null. The next property says whether several of them are
        /// objects.
        var isMixed: Bool = false
        var hasSeveralObjects: Bool = false
    }

    struct Member {
        var node: Int
        /// Where ``AvroSchema/texts`` has its name as a JSON string.
        var name: Range<Int>
    }

    private(set) var nodes: [Node] = []
    private(set) var members: [Member] = []
    private(set) var texts: [UInt8] = []
    private(set) var root: Int = 0
    /// Kafka Connect's annotations of each node, as members of a JSON object.
    private(set) var connectNotes: [Int: String] = [:]
    /// The nodes of strings that are documents.
    private var documents: Set<Int> = []
    private var named: [String: Int] = [:]
    /// The default of each field as JSON, by the index of its member.
    private(set) var defaults: [Int: [UInt8]] = [:]
    /// The name of each field in the schema, followed by its aliases, by the index of its member.
    private(set) var writtenNames: [Int: [String]] = [:]
    private let wanted: Set<String>

    static let depthMax: Int = 100

    private static let meanings: [String: Meaning] = [
        "int date": .date, "int time-millis": .time(unit: 1_000_000), "long time-micros": .time(unit: 1000),
        "long timestamp-millis": .timestamp(unit: 1_000_000, isUTC: true),
        "long timestamp-micros": .timestamp(unit: 1000, isUTC: true),
        "long timestamp-nanos": .timestamp(unit: 1, isUTC: true),
        "long local-timestamp-millis": .timestamp(unit: 1_000_000, isUTC: false),
        "long local-timestamp-micros": .timestamp(unit: 1000, isUTC: false),
        "long local-timestamp-nanos": .timestamp(unit: 1, isUTC: false),
        "string uuid": .uuid, "fixed uuid": .uuid, "fixed duration": .duration, "bytes big-decimal": .bigDecimal,
    ]

    /// Parses a schema and the schemas that it refers to.
    ///
    /// - Parameter columns: the names of the table's columns. A field whose name is not among them takes the name of an
    ///   alias that is.
    init(_ schema: SchemaText, columns: [String] = []) throws(ConnectorError) {
        wanted = Set(columns.map { $0.lowercased() })
        for text in schema.references.map(\.text) + [schema.text] {
            let found: Result<Int, RecordRefusal>? = JSONB.reading(Array(text.utf8)) { json in
                Result { () throws(RecordRefusal) in try add(json, in: "", depth: 0) }
            }
            switch found {
            case .success(let node): root = node
            case .failure(let refusal): throw ConnectorError("the Avro schema \(refusal.message)", isFinal: true)
            case nil: throw ConnectorError("the Avro schema is not JSON", isFinal: true)
            }
        }
    }

    private mutating func add(_ json: JSONB, in space: String, depth: Int) throws(RecordRefusal) -> Int {
        guard depth < Self.depthMax else { throw RecordRefusal("is nested too deeply") }
        if let branches: [JSONB] = json.elements {
            var list: [(name: String, node: Int)] = []
            var found: [Int] = []
            for branch in branches { found.append(try add(branch, in: space, depth: depth + 1)) }
            let full: [String] = found.map { node in named.first { $0.value == node }?.key ?? "" }
            let short: [String] = full.map { String($0.split(separator: ".").last ?? "") }
            for (index, node) in found.enumerated() {
                list.append((short.count { $0 == short[index] } > 1 ? full[index] : short[index], node))
            }
            var union: Node = Node(kind: .union, members: add(list))
            union.isMixed = found.count { nodes[$0].kind != .null } > 1
            union.hasSeveralObjects = found.count { nodes[$0].kind == .record || nodes[$0].kind == .map } > 1
            nodes.append(union)
            return nodes.count - 1
        }
        guard let word: String = json.string ?? json["type"]?.string else {
            guard let inner: JSONB = json["type"] else { throw RecordRefusal("has a part without a type") }
            return try add(inner, in: space, depth: depth + 1)
        }
        guard let kind: Kind = word == "error" ? .record : Kind(rawValue: word), kind != .union else {
            guard let known: Int = named[space + "." + word] ?? named[word] ?? named["." + word] else {
                throw RecordRefusal("names the type \"\(word)\", which it does not have")
            }
            return known
        }
        let node: Int = nodes.count
        nodes.append(Node(kind: kind, size: json["size"]?.integer ?? -1))
        var space: String = json["namespace"]?.string ?? space
        if [.record, .symbols, .fixed].contains(kind), let name: String = json["name"]?.string {
            if let dot: String.Index = name.lastIndex(of: ".") { space = String(name[..<dot]) }
            named[name.contains(".") ? name : space + "." + name] = node
        }
        note(json, of: node)
        func needed(_ name: String) throws(RecordRefusal) -> JSONB {
            guard let part: JSONB = json[name] else { throw RecordRefusal("has a type \(word) without \"\(name)\"") }
            return part
        }
        var list: [(name: String, node: Int)] = []
        switch kind {
        case .array, .map:
            list = [("", try add(needed(kind == .map ? "values" : "items"), in: space, depth: depth + 1))]
        case .symbols: list = (try needed("symbols").elements ?? []).map { ($0.string ?? "", node) }
        case .fixed where nodes[node].size < 0: throw RecordRefusal("has a type fixed without a size")
        case .record:
            for field in try needed("fields").elements ?? [] {
                guard let name: String = field["name"]?.string, let type: JSONB = field["type"] else {
                    throw RecordRefusal("has a field without a name or a type")
                }
                let names: [String] = [name] + (depth == 0 ? field["aliases"]?.elements ?? [] : []).compactMap(\.string)
                let used: String = names.first { wanted.contains($0.lowercased()) } ?? name
                list.append((used, try add(type, in: space, depth: depth + 1)))
            }
        default: break
        }
        nodes[node].members = add(list)
        for (member, field) in zip(nodes[node].members, json["fields"]?.elements ?? []) {
            field["default"]?.append(to: &defaults[member, default: []])
            writtenNames[member] = ([field["name"]?.string] + (field["aliases"]?.elements ?? []).map(\.string))
                .compactMap(\.self)
        }
        return node
    }

    private mutating func add(_ list: [(name: String, node: Int)]) -> Range<Int> {
        for (name, node) in list {
            let start: Int = texts.count
            texts += name.asJSON.utf8
            members.append(Member(node: node, name: start..<texts.count))
        }
        return members.count - list.count..<members.count
    }

    /// Records a node's logical type and annotations. A logical type that does not fit its base is ignored, as Avro
    /// demands.
    private mutating func note(_ json: JSONB, of node: Int) {
        let name: String = "\(nodes[node].kind.rawValue) \(json["logicalType"]?.string ?? "")"
        var meaning: Meaning = Self.meanings[name] ?? .plain
        if name == "bytes decimal" || name == "fixed decimal" { meaning = .decimal(scale: json["scale"]?.integer ?? 0) }
        if name == "fixed uuid" && nodes[node].size != 16 || meaning == .duration && nodes[node].size != 12 { return }
        nodes[node].meaning = meaning
        if json["sqlType"]?.string == "JSON" { documents.insert(node) }
        guard let connect: String = json["connect.name"]?.string else { return }
        var parameters: [UInt8] = []
        json["connect.parameters"]?.append(to: &parameters)
        connectNotes[node] =
            #","name":\#(connect.asJSON)"#
            + (parameters.isEmpty ? "" : #","parameters":"# + String(decoding: parameters, as: UTF8.self))
    }

    // MARK: Columns

    /// The type itself, or the only one of a union that is not null.
    func bare(_ node: Int) -> Int {
        let branches: [Member] = members[nodes[node].members].filter { nodes[$0.node].kind != .null }
        return nodes[node].kind == .union && branches.count == 1 ? branches[0].node : node
    }

    /// Returns the fields of a record, and no fields for any other type.
    func fields(of node: Int) -> [(name: String, node: Int)] {
        let record: Node = nodes[bare(node)]
        return (record.kind == .record ? members[record.members] : []).map { member in
            (JSONB.reading(Array(texts[member.name])) { $0.string ?? "" } ?? "", bare(member.node))
        }
    }

    func type(of place: Int) -> DataType {
        let node: Node = nodes[place]
        switch node.meaning {
        case .plain: break
        case .date: return .date
        case .uuid: return .uuid
        case .duration: return .interval
        case .decimal, .bigDecimal: return .numeric
        case .time: return .time
        case .timestamp(_, let isUTC): return isUTC ? .timestamptz : .timestamp
        }
        switch node.kind {
        case .boolean: return .boolean
        case .int: return .integer
        case .long: return .bigint
        case .float: return .real
        case .double: return .double
        case .bytes, .fixed: return .bytea
        case .null, .string, .symbols: return documents.contains(place) ? .jsonb : .text
        case .record, .map, .union: return .jsonb
        case .array:
            let element: DataType = type(of: bare(members[node.members.lowerBound].node))
            return element == .jsonb || element.element != nil ? .jsonb : .array(of: element)
        }
    }
}

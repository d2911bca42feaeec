/// Encodes `Codable` values as CBOR (RFC 8949), the binary format of the arguments and results of calls between nodes.
/// Keyed containers become maps by name, so that later software versions can add fields. `[UInt8]` becomes bytes.
package struct CBOREncoder {
    private let limits: CBORValue.Limits

    package init(limits: CBORValue.Limits = CBORValue.Limits()) { self.limits = limits }

    /// - Throws: `tooLarge` or `invalidArgument` if the value exceeds a limit, or an error of the value's own `encode`.
    package func encode(_ value: some Encodable) throws -> [UInt8] {
        let bytes = try item(value).written
        guard bytes.count <= limits.bytesMax else {
            throw CallError(.tooLarge, "a message of \(bytes.count) bytes exceeds the limit of \(limits.bytesMax)")
        }
        return bytes
    }

    /// The value as an item, before it is written.
    package func item(_ value: some Encodable) throws -> CBORValue {
        try Self.box(value, depth: 0, depthMax: limits.depthMax)
    }

    fileprivate static func box(_ value: some Encodable, depth: Int, depthMax: Int) throws -> CBORValue {
        if let scalar = scalar(of: value) { return scalar }
        guard depth <= depthMax else {
            throw CallError(.invalidArgument, "an argument is nested deeper than \(depthMax)")
        }
        let node = EncodingNode()
        try value.encode(to: NodeEncoder(node: node, depth: depth, depthMax: depthMax))
        return node.value
    }

    private static func scalar<Value>(of any: Value) -> CBORValue? {
        // A failed `as?` costs more than all the rest.
        @inline(__always) func exactly<Scalar>(_ type: Scalar.Type) -> Scalar? {
            Value.self == type ? unsafeBitCast(any, to: type) : nil
        }
        if let value = exactly(Int.self) { return CBORValue(Int64(value)) }
        if let value = exactly(Int64.self) { return CBORValue(value) }
        if let value = exactly(Int32.self) { return CBORValue(Int64(value)) }
        if let value = exactly(Int16.self) { return CBORValue(Int64(value)) }
        if let value = exactly(Int8.self) { return CBORValue(Int64(value)) }
        if let value = exactly(String.self) { return .text(value) }
        if let value = exactly(Bool.self) { return .boolean(value) }
        if let value = exactly(UInt.self) { return .unsigned(UInt64(value)) }
        if let value = exactly(UInt64.self) { return .unsigned(value) }
        if let value = exactly(UInt32.self) { return .unsigned(UInt64(value)) }
        if let value = exactly(UInt16.self) { return .unsigned(UInt64(value)) }
        if let value = exactly(UInt8.self) { return .unsigned(UInt64(value)) }
        if let value = exactly(Double.self) { return .double(value) }
        if let value = exactly(Float.self) { return .double(Double(value)) }
        if let value = exactly(Int128.self) { return CBORValue(value) }
        if let value = exactly([UInt8].self) { return .bytes(value) }
        return nil
    }
}

/// A value that is being built. The containers of one encoder share it.
private final class EncodingNode {
    enum Content {
        case empty
        case value(CBORValue)
        case items([EncodingNode])
        case entries([(String, EncodingNode)])
    }

    var content = Content.empty

    init() {}

    init(_ value: CBORValue) { content = .value(value) }

    func set(_ key: String, _ node: EncodingNode) {
        guard case .entries(var entries) = content else { preconditionFailure("a key in what is not a map") }
        content = .empty
        if let index = entries.firstIndex(where: { $0.0 == key }) {
            entries[index].1 = node
        } else {
            entries.append((key, node))
        }
        content = .entries(entries)
    }

    func append(_ node: EncodingNode) {
        guard case .items(var items) = content else { preconditionFailure("an element in what is not an array") }
        content = .empty
        items.append(node)
        content = .items(items)
    }

    var value: CBORValue {
        switch content {
        case .empty: .map([])
        case .value(let value): value
        case .items(let items): .array(items.map(\.value))
        case .entries(let entries): .map(entries.map { ($0.0, $0.1.value) })
        }
    }
}

private struct NodeEncoder: Encoder {
    let node: EncodingNode
    let depth: Int
    let depthMax: Int
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        if case .entries = node.content {} else { node.content = .entries([]) }
        return KeyedEncodingContainer(KeyedEncoding<Key>(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        if case .items = node.content {} else { node.content = .items([]) }
        return UnkeyedEncoding(encoder: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { SingleEncoding(encoder: self) }

    func box(_ value: some Encodable) throws -> EncodingNode {
        EncodingNode(try CBOREncoder.box(value, depth: depth + 1, depthMax: depthMax))
    }

    func child(_ node: EncodingNode) -> NodeEncoder {
        NodeEncoder(node: node, depth: depth + 1, depthMax: depthMax)
    }
}

private struct KeyedEncoding<Key: CodingKey>: KeyedEncodingContainerProtocol {
    let encoder: NodeEncoder
    var codingPath: [any CodingKey] { encoder.codingPath }

    mutating func encodeNil(forKey key: Key) throws { encoder.node.set(key.stringValue, EncodingNode(.null)) }

    mutating func encode(_ value: some Encodable, forKey key: Key) throws {
        encoder.node.set(key.stringValue, try encoder.box(value))
    }

    // The protocol's default implementation refuses 128 bits.
    mutating func encode(_ value: Int128, forKey key: Key) throws {
        encoder.node.set(key.stringValue, EncodingNode(CBORValue(value)))
    }

    private func nested(_ key: any CodingKey) -> NodeEncoder {
        let node = EncodingNode()
        encoder.node.set(key.stringValue, node)
        return encoder.child(node)
    }

    mutating func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type, forKey key: Key
    ) -> KeyedEncodingContainer<Nested> { nested(key).container(keyedBy: type) }

    mutating func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        nested(key).unkeyedContainer()
    }

    mutating func superEncoder() -> any Encoder { nested(PlainKey(stringValue: "super")) }
    mutating func superEncoder(forKey key: Key) -> any Encoder { nested(key) }
}

private struct UnkeyedEncoding: UnkeyedEncodingContainer {
    let encoder: NodeEncoder
    var codingPath: [any CodingKey] { encoder.codingPath }
    private(set) var count = 0

    init(encoder: NodeEncoder) { self.encoder = encoder }

    private mutating func add(_ node: EncodingNode) {
        encoder.node.append(node)
        count += 1
    }

    mutating func encodeNil() throws { add(EncodingNode(.null)) }
    mutating func encode(_ value: some Encodable) throws { add(try encoder.box(value)) }
    mutating func encode(_ value: Int128) throws { add(EncodingNode(CBORValue(value))) }

    private mutating func nested() -> NodeEncoder {
        let node = EncodingNode()
        add(node)
        return encoder.child(node)
    }

    mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
        nested().container(keyedBy: type)
    }

    mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { nested().unkeyedContainer() }
    mutating func superEncoder() -> any Encoder { nested() }
}

private struct SingleEncoding: SingleValueEncodingContainer {
    let encoder: NodeEncoder
    var codingPath: [any CodingKey] { encoder.codingPath }

    mutating func encodeNil() throws { encoder.node.content = .value(.null) }
    mutating func encode(_ value: some Encodable) throws { encoder.node.content = try encoder.box(value).content }
    mutating func encode(_ value: Int128) throws { encoder.node.content = .value(CBORValue(value)) }
}

/// A key by its name.
struct PlainKey: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { return nil }
}

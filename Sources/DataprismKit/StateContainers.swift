// The `Encoder` and `Decoder` with which `StateCoding` stores a plug-in's `Codable` state. They convert between the
// state and a `StateTree`, which has a compact binary form.

/// Writes a value into a ``StateTree``.
struct StateEncoder: Encoder, SingleValueEncodingContainer {
    let tree: StateTree

    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy: Key.Type) -> KeyedEncodingContainer<Key> { .init(Keyed(tree: tree)) }
    func unkeyedContainer() -> any UnkeyedEncodingContainer { Unkeyed(tree: tree) }
    func singleValueContainer() -> any SingleValueEncodingContainer { self }
    func encodeNil() { tree.isNil = true }
    func encode<Value: Encodable>(_ value: Value) throws { try tree.set(value) }

    private struct Keyed<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let tree: StateTree

        var codingPath: [any CodingKey] { [] }

        func encodeNil(forKey key: Key) { tree.addChild(key: key.stringValue).isNil = true }

        func encode<Value: Encodable>(_ value: Value, forKey key: Key) throws {
            try tree.addChild(key: key.stringValue).set(value)
        }

        func nestedContainer<Inner>(keyedBy type: Inner.Type, forKey key: Key) -> KeyedEncodingContainer<Inner> {
            superEncoder(forKey: key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            superEncoder(forKey: key).unkeyedContainer()
        }

        func superEncoder() -> any Encoder { StateEncoder(tree: tree.addChild(key: "super")) }
        func superEncoder(forKey key: Key) -> any Encoder { StateEncoder(tree: tree.addChild(key: key.stringValue)) }
    }

    private struct Unkeyed: UnkeyedEncodingContainer {
        let tree: StateTree

        var codingPath: [any CodingKey] { [] }
        var count: Int { tree.children.count }

        func encodeNil() { tree.addChild().isNil = true }
        func encode<Value: Encodable>(_ value: Value) throws { try tree.addChild().set(value) }

        func nestedContainer<Inner>(keyedBy type: Inner.Type) -> KeyedEncodingContainer<Inner> {
            superEncoder().container(keyedBy: type)
        }

        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { superEncoder().unkeyedContainer() }
        func superEncoder() -> any Encoder { StateEncoder(tree: tree.addChild()) }
    }
}

/// Reads what a ``StateEncoder`` has written.
struct StateDecoder: Decoder, SingleValueDecodingContainer {
    let tree: StateTree

    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy: Key.Type) -> KeyedDecodingContainer<Key> { .init(Keyed(tree)) }
    func unkeyedContainer() -> any UnkeyedDecodingContainer { Unkeyed(tree: tree) }
    func singleValueContainer() -> any SingleValueDecodingContainer { self }
    func decodeNil() -> Bool { tree.isNil }
    func decode<Value: Decodable>(_: Value.Type) throws -> Value { try tree.value() }

    private struct Keyed<Key: CodingKey>: KeyedDecodingContainerProtocol {
        private let tree: StateTree
        /// An index of the keys. It is built only if there are many keys, as in a dictionary.
        private let places: [String: Int]?

        init(_ tree: StateTree) {
            self.tree = tree
            places = tree.keys.count > 16 ? Dictionary(zip(tree.keys, 0...)) { $1 } : nil
        }

        var codingPath: [any CodingKey] { [] }
        var allKeys: [Key] { tree.keys.compactMap(Key.init) }

        private func place(of key: String) -> Int? { places == nil ? tree.keys.lastIndex(of: key) : places?[key] }

        private func child(_ key: String) throws -> StateTree {
            guard let place: Int = place(of: key) else { throw StateCoding.misfit }
            return tree.children[place]
        }

        func contains(_ key: Key) -> Bool { place(of: key.stringValue) != nil }
        func decodeNil(forKey key: Key) throws -> Bool { try child(key.stringValue).isNil }
        func decode<Value: Decodable>(_: Value.Type, forKey key: Key) throws -> Value {
            try child(key.stringValue).value()
        }

        func nestedContainer<Inner>(keyedBy type: Inner.Type, forKey key: Key) throws -> KeyedDecodingContainer<Inner> {
            try superDecoder(forKey: key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
            try superDecoder(forKey: key).unkeyedContainer()
        }

        func superDecoder() throws -> any Decoder { StateDecoder(tree: try child("super")) }
        func superDecoder(forKey key: Key) throws -> any Decoder { StateDecoder(tree: try child(key.stringValue)) }
    }

    private struct Unkeyed: UnkeyedDecodingContainer {
        let tree: StateTree
        var currentIndex: Int = 0

        var codingPath: [any CodingKey] { [] }
        var count: Int? { tree.children.count }
        var isAtEnd: Bool { currentIndex == tree.children.count }

        private mutating func next() throws -> StateTree {
            guard !isAtEnd else { throw StateCoding.misfit }
            currentIndex += 1
            return tree.children[currentIndex - 1]
        }

        mutating func decodeNil() throws -> Bool {
            if try next().isNil { return true }
            currentIndex -= 1
            return false
        }

        mutating func decode<Value: Decodable>(_: Value.Type) throws -> Value { try next().value() }

        mutating func nestedContainer<Inner>(keyedBy type: Inner.Type) throws -> KeyedDecodingContainer<Inner> {
            try superDecoder().container(keyedBy: type)
        }

        mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
            try superDecoder().unkeyedContainer()
        }

        mutating func superDecoder() throws -> any Decoder { StateDecoder(tree: try next()) }
    }
}

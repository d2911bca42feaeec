/// Decodes `Codable` values from CBOR (RFC 8949), the binary format of the arguments and results of calls between
/// nodes. It ignores keys that the type does not know, because they come from a node with a later software version.
package struct CBORDecoder {
    private let limits: CBORValue.Limits

    package init(limits: CBORValue.Limits = CBORValue.Limits()) { self.limits = limits }

    /// Decodes a value from bytes.
    /// - Throws: `invalidArgument` or `tooLarge` if the bytes are no such value, or an error of the value's own
    ///   `init(from:)`.
    package func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        try decode(type, from: try CBORValue.decode(bytes, limits: limits))
    }

    /// Decodes a value from an item that was already read.
    package func decode<Value: Decodable>(_ type: Value.Type, from value: CBORValue) throws -> Value {
        try ValueDecoder(value: value, field: nil).unbox(type)
    }
}

private struct ValueDecoder: Decoder {
    let value: CBORValue
    /// The name of the innermost field that holds the value, for error messages.
    let field: String?
    var codingPath: [any CodingKey] { field.map { [PlainKey(stringValue: $0)] } ?? [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard case .map(let entries) = value else { throw mismatch("a map") }
        return KeyedDecodingContainer(KeyedDecoding<Key>(entries))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard case .array(let items) = value else { throw mismatch("an array") }
        return UnkeyedDecoding(items: items, field: field)
    }

    func singleValueContainer() throws -> any SingleValueDecodingContainer { SingleDecoding(decoder: self) }

    func mismatch(_ expected: String) -> CallError {
        let place: String = field.map { "the field \($0.prefix(128))" } ?? "an argument"
        return CallError(.invalidArgument, "\(place) is \(value.kind), not \(expected)")
    }

    func unbox<Value: Decodable>(_ type: Value.Type) throws -> Value {
        // A dynamic cast costs more than all the rest.
        @inline(__always) func same(_ scalar: some Any) -> Value { unsafeBitCast(scalar, to: type) }
        switch ObjectIdentifier(type) {
        case ObjectIdentifier(Int.self): return same(try integer(Int.self))
        case ObjectIdentifier(Int64.self): return same(try integer(Int64.self))
        case ObjectIdentifier(Int32.self): return same(try integer(Int32.self))
        case ObjectIdentifier(Int16.self): return same(try integer(Int16.self))
        case ObjectIdentifier(Int8.self): return same(try integer(Int8.self))
        case ObjectIdentifier(UInt.self): return same(try integer(UInt.self))
        case ObjectIdentifier(UInt64.self): return same(try integer(UInt64.self))
        case ObjectIdentifier(UInt32.self): return same(try integer(UInt32.self))
        case ObjectIdentifier(UInt16.self): return same(try integer(UInt16.self))
        case ObjectIdentifier(UInt8.self): return same(try integer(UInt8.self))
        case ObjectIdentifier(Int128.self): return same(try wide())
        case ObjectIdentifier(Double.self): return same(try double())
        case ObjectIdentifier(Float.self): return same(Float(try double()))
        case ObjectIdentifier(Bool.self):
            guard case .boolean(let flag) = value else { throw mismatch("a boolean") }
            return same(flag)
        case ObjectIdentifier(String.self):
            guard case .text(let text) = value else { throw mismatch("a text") }
            return same(text)
        case ObjectIdentifier([UInt8].self):
            guard case .bytes(let bytes) = value else { throw mismatch("bytes") }
            return same(bytes)
        default: return try Value(from: self)
        }
    }

    func wide() throws -> Int128 {
        switch value {
        case .unsigned(let number): return Int128(number)
        case .negative(let complement): return -1 - Int128(complement)
        case .bytes(let bytes) where bytes.count == 16:
            return Int128(truncatingIfNeeded: bytes.reduce(0 as UInt128) { $0 << 8 | UInt128($1) })
        default: throw mismatch("an integer of 128 bits")
        }
    }

    private func double() throws -> Double {
        guard case .double(let number) = value else { throw mismatch("a float") }
        return number
    }

    private func integer<Value: FixedWidthInteger>(_: Value.Type) throws -> Value {
        switch value {
        case .unsigned(let number):
            if let exact = Value(exactly: number) { return exact }
        case .negative(let complement):
            // Computes −1 minus the number within 64 bits.
            if let number = Int64(exactly: complement), let exact = Value(exactly: -1 - number) { return exact }
        default: break
        }
        throw mismatch("an integer of type \(Value.self)")
    }
}

private struct KeyedDecoding<Key: CodingKey>: KeyedDecodingContainerProtocol {
    private let entries: [(String, CBORValue)]
    /// An index of the entries, or nil if they are few enough to search.
    private let byKey: [String: CBORValue]?
    var codingPath: [any CodingKey] { [] }
    var allKeys: [Key] { entries.map(\.0).sorted().compactMap { Key(stringValue: $0) } }

    init(_ entries: [(String, CBORValue)]) {
        self.entries = entries
        byKey = entries.count > CBORValue.searchedKeysMax ? Dictionary(entries) { first, _ in first } : nil
    }

    private func value(_ name: String) -> CBORValue? {
        if let byKey { return byKey[name] }
        for place in entries.indices where entries[place].0.utf8.count == name.utf8.count && entries[place].0 == name {
            return entries[place].1
        }
        return nil
    }

    func contains(_ key: Key) -> Bool { value(key.stringValue) != nil }

    private func decoder(_ key: some CodingKey) throws -> ValueDecoder {
        let name = key.stringValue
        guard let value = value(name) else { throw CallError(.invalidArgument, "the field \(name) is missing") }
        return ValueDecoder(value: value, field: name)
    }

    func decodeNil(forKey key: Key) throws -> Bool {
        if case .null = try decoder(key).value { return true }
        return false
    }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value { try decoder(key).unbox(type) }
    // The protocol's default implementation refuses 128 bits.
    func decode(_ type: Int128.Type, forKey key: Key) throws -> Int128 { try decoder(key).wide() }

    func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Nested> { try decoder(key).container(keyedBy: type) }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try decoder(key).unkeyedContainer()
    }

    func superDecoder() throws -> any Decoder { try decoder(PlainKey(stringValue: "super")) }
    func superDecoder(forKey key: Key) throws -> any Decoder { try decoder(key) }
}

private struct UnkeyedDecoding: UnkeyedDecodingContainer {
    let items: [CBORValue]
    let field: String?
    var codingPath: [any CodingKey] { [] }
    private(set) var currentIndex = 0
    var count: Int? { items.count }
    var isAtEnd: Bool { currentIndex == items.count }

    init(items: [CBORValue], field: String?) {
        self.items = items
        self.field = field
    }

    private mutating func next() throws -> ValueDecoder {
        guard currentIndex < items.count else {
            throw CallError(.invalidArgument, "an array of \(items.count) elements is too short")
        }
        defer { currentIndex += 1 }
        return ValueDecoder(value: items[currentIndex], field: field)
    }

    mutating func decodeNil() throws -> Bool {
        guard currentIndex < items.count, case .null = items[currentIndex] else { return false }
        currentIndex += 1
        return true
    }

    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try next().unbox(type) }
    mutating func decode(_ type: Int128.Type) throws -> Int128 { try next().wide() }

    mutating func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type
    ) throws -> KeyedDecodingContainer<Nested> { try next().container(keyedBy: type) }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer { try next().unkeyedContainer() }
    mutating func superDecoder() throws -> any Decoder { try next() }
}

private struct SingleDecoding: SingleValueDecodingContainer {
    let decoder: ValueDecoder
    var codingPath: [any CodingKey] { decoder.codingPath }

    func decodeNil() -> Bool {
        if case .null = decoder.value { return true }
        return false
    }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try decoder.unbox(type) }
    func decode(_ type: Int128.Type) throws -> Int128 { try decoder.wide() }
}

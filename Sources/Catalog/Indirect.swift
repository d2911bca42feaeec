/// Keeps a large value behind a reference, as `indirect` does for an enum. It is copied on write.
///
/// The type that has the property gets smaller, and so does the code that copies it. Its encoded form stays the same.
@propertyWrapper @usableFromInline
package struct Indirect<Value> {
    /// An array with exactly one element, which is the wrapped value.
    @usableFromInline var storage: [Value]

    package init(wrappedValue: Value) { storage = [wrappedValue] }

    @inlinable package var wrappedValue: Value {
        _read { yield storage[0] }
        _modify { yield &storage[0] }
    }
}

extension Indirect: Sendable where Value: Sendable {}
extension Indirect: Equatable where Value: Equatable {}
extension Indirect: Hashable where Value: Hashable {}

extension Indirect: Codable where Value: Codable {
    @usableFromInline
    package init(from decoder: any Decoder) throws { self.init(wrappedValue: try Value(from: decoder)) }
    @usableFromInline
    package func encode(to encoder: any Encoder) throws { try wrappedValue.encode(to: encoder) }
}

extension KeyedDecodingContainer {
    /// A missing key means nil, as it does for a plain optional.
    package func decode<Value: Codable>(_: Indirect<Value?>.Type, forKey key: Key) throws -> Indirect<Value?> {
        Indirect(wrappedValue: try decodeIfPresent(Value.self, forKey: key))
    }
}

extension KeyedEncodingContainer {
    /// nil is left out, as it is for a plain optional.
    package mutating func encode<Value: Codable>(_ value: Indirect<Value?>, forKey key: Key) throws {
        try encodeIfPresent(value.wrappedValue, forKey: key)
    }
}

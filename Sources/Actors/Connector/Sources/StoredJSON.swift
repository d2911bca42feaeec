internal import FoundationEssentials

/// Encodes and decodes as JSON the *positions* that a source stores in the log, to remember how far it has read its
/// external system. It turns failures into connector errors. A position that cannot be decoded stops the source for
/// good, because trying again would not help.
package enum StoredJSON {
    package static func bytes(_ value: some Encodable) throws(ConnectorError) -> [UInt8] {
        do { return Array(try JSONEncoder().encode(value)) } catch {
            throw ConnectorError("cannot write a position: \(error)")
        }
    }

    /// Decodes a position. Returns nil if the bytes are missing or empty.
    package static func value<Value: Decodable>(_ bytes: [UInt8]?) throws(ConnectorError) -> Value? {
        guard let bytes, !bytes.isEmpty else { return nil }
        do { return try JSONDecoder().decode(Value.self, from: Data(bytes)) } catch {
            throw ConnectorError(
                "cannot read the source's position; a later release may have written it", isFinal: true)
        }
    }
}

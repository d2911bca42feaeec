internal import CXXHash
internal import FoundationEssentials

/// Encodes JSON with sorted keys, so that equal values always have equal bytes. The archive of old records needs this,
/// because it stores hashes of encoded values, such as a table's definition, and compares them later to detect a
/// change. The type also decodes such JSON, and computes those hashes.
package enum StableJSON {
    package static func encode(_ value: some Encodable) -> [UInt8] {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.nonConformingFloatEncodingStrategy = .convertToString(
            positiveInfinity: "+", negativeInfinity: "-", nan: "?")
        do { return Array(try encoder.encode(value)) } catch { preconditionFailure("a value has no JSON: \(error)") }
    }

    package static func decode<Value: Decodable>(_ bytes: some Sequence<UInt8>) throws -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(bytes)) } catch {
            throw LakeError(.lasting, "it is damaged, or a later release has written it")
        }
    }

    package static func hash(_ values: any Encodable...) -> UInt64 {
        let bytes: [UInt8] = values.flatMap { encode($0) + [0] }
        return xxh3_inline(bytes, bytes.count)
    }
}

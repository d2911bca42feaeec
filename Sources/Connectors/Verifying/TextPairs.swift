internal import Dataflow

/// Builds rows of two text columns, a key and a value. The statement `VERIFY`, which compares a sink's rows with its
/// target, uses them for Redis and OpenSearch. Their entries cannot be turned back into typed rows, so both sides are
/// compared as such pairs. The type also turns the differences into the writes that repair them.
final class TextPairs {
    private let (keys, values): (ColumnBuilder, ColumnBuilder) = (
        ColumnBuilder(type: .text), ColumnBuilder(type: .text)
    )

    static func columns(_ key: String, _ value: String) -> [ColumnSchema] {
        [key, value].map { ColumnSchema(name: $0, type: .text) }
    }

    func add(_ key: some Collection<UInt8>, _ value: some Collection<UInt8>) {
        keys.append(Self.text(key))
        values.append(Self.text(value))
    }

    func finish() -> [Delta] {
        let count: Int = keys.count
        return count == 0 ? [] : [Delta(columns: [keys.finish(), values.finish()], count: count)]
    }

    /// Returns the value that each differing key should have, or nil for a key that should be deleted.
    static func wanted(by differences: [Delta]) -> [(key: [UInt8], value: [UInt8]?)] {
        var wanted: [[UInt8]: [UInt8]?] = [:]
        for delta in differences {
            for row in 0..<delta.count {
                let pair: [[UInt8]] = delta.columns.map { bytes(TextFormat.string($0.datum(at: row))) }
                wanted.updateValue(delta.weight(at: row) > 0 ? pair[1] : wanted[pair[0]] ?? nil, forKey: pair[0])
            }
        }
        return Array(wanted)
    }

    /// Bytes that are no text are written as `bytea` is.
    private static func text(_ bytes: some Collection<UInt8>) -> String {
        let isPlain: Bool = !bytes.starts(with: "\\x".utf8) && !bytes.contains(0)
        return (isPlain ? String(validating: bytes, as: UTF8.self) : nil) ?? TextFormat.string(.bytea(Array(bytes)))
    }

    private static func bytes(_ text: String) -> [UInt8] {
        guard text.utf8.starts(with: "\\x".utf8) else { return Array(text.utf8) }
        let digits: [UInt8] = text.utf8.dropFirst(2).map { ($0 & 15) + ($0 > 0x39 ? 9 : 0) }
        return (0..<digits.count / 2).map { digits[2 * $0] << 4 | digits[2 * $0 + 1] }
    }
}

package import Dataflow

/// The values of the option `key_format`, which says how the key of a message, as in Kafka, is encoded when no schema
/// defines that. Producers and consumers differ: the key 42 may be the text `42`, the bytes of a Java integer, or
/// `{"id":42}`. Sinks write their messages' keys with this type.
package enum KeyFormat: String, CaseIterable, Sendable {
    /// One value as SQL writes it. A `bytea` is its bytes.
    case text
    /// Like ``text``, but a number has the bytes that Java's serializer for its type gives.
    case java
    case json

    package static let javaNumbers: [DataType] = [.smallint, .integer, .bigint, .real, .double]

    /// Appends the key of one row to `bytes`. Returns false if the key is NULL, so that the message has none.
    func append(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) -> Bool {
        guard self != .json else {
            JSONFormat.appendRow(names, columns, row: row, to: &bytes)
            return true
        }
        guard !columns[0].isNull(row) else { return false }
        let type: DataType = columns[0].type
        columns[0].withRaw(row) { raw in
            if type == .bytea {
                bytes += raw
            } else if self == .java, Self.javaNumbers.contains(type) {
                bytes += raw.reversed()
            } else {
                TextFormat.append(type, raw, to: &bytes)
            }
        }
        return true
    }
}

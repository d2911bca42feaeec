internal import CRecords

/// To delete a row from a table with a primary key, a client sends a JSON record with the key's columns and a special
/// field, as in `{"_deleted": true, "id": 7}`. Such a record is a *tombstone*, and the field is its *mark*. This type
/// detects the mark in incoming records, and chooses the name under which sinks write it for removed rows.
package enum TombstoneMarker {
    package static let name = "_deleted"
    /// What sinks write if a column has the usual name. Of two marks in a record, the last one counts.
    package static let otherName: String = "__deleted"

    /// The name of the mark in the records of rows with these columns.
    package static func name(among columns: [ColumnSchema]) -> String {
        columns.contains { $0.name == name } ? otherName : name
    }

    /// Whether a record is a JSON object with this mark as one of its own fields. False if it is not a valid JSON
    /// object.
    package static func isSet(in record: UnsafeRawBufferPointer) -> Bool {
        guard let base = record.baseAddress else { return false }
        return dp_has_tombstone_mark(base.assumingMemoryBound(to: CChar.self), record.count) != 0
    }

    /// Reads the mark by the lenient rules. They also accept `"true"`, `1` and `"1"`, and Debezium's `__deleted` if no
    /// column has that name.
    static func read(_ record: UnsafeRawBufferPointer, readsUsual: Bool = true, readsDebezium: Bool) -> Reading {
        guard let start = record.baseAddress?.assumingMemoryBound(to: CChar.self) else { return .kept }
        return switch dp_deletion_mark(start, record.count, readsUsual ? 1 : 0, readsDebezium ? 1 : 0) {
        case DP_DELETED: .deleted
        case DP_MARK_MALFORMED: .malformed
        default: .kept
        }
    }

    enum Reading { case kept, deleted, malformed }
}

internal import Actors
internal import Dataflow

/// Remembers how far a table had read before its records began to have a field for which it has no column.
struct FieldSightings: Sendable {
    /// By table and by the field's name in lower case, the table's reports before the first record with that field.
    private var reportsBefore: [RelationID: [String: [SourceReport]]] = [:]
}

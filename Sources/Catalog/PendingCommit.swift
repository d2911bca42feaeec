/// A SQL transaction can both change the catalog and write rows, as with CREATE TABLE followed by INSERT. The catalog
/// and the tables' topics (their parts of the log) are not written in one step, so the rows first go to a journal, and
/// the change of the catalog carries this record of them. The record stays in the catalog until the rows have reached
/// their topics, so that nobody sees half of the transaction.
package struct PendingCommit: Hashable, Sendable, Codable {
    package var id: Int64
    /// For each topic, the offsets of its records in the journal.
    package var rows: [String: OffsetSet]
    /// The relations and versions that the transaction has created, or has given other readers.
    package var created: [RelationID]?

    package init(id: Int64, rows: [String: OffsetSet]) {
        self.id = id
        self.rows = rows
    }
}

extension CatalogState {
    /// Whether a relation would show a transaction's change without its rows. Queries, subscribers and sinks wait meanwhile.
    package func awaitsCommit(_ id: RelationID) -> Bool { commits.contains { $0.created?.contains(id) == true } }
}

/// A transaction that has changed the catalog, and whose rows may not have reached their topics yet. Until they have,
/// the rows are in a journal.
package struct PendingCommit: Hashable, Sendable, Codable {
    package var id: Int64
    /// For each topic, the offsets of its records in the journal.
    package var rows: [String: OffsetSet]
    /// The relations and versions that its change has made, or has given other readers.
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

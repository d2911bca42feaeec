/// A transaction that has changed the catalog, and whose rows may not be in their topics yet. A journal has them.
package struct PendingCommit: Hashable, Sendable, Codable {
    package var id: Int64
    /// For each topic, where its records are in the journal.
    package var rows: [String: OffsetSet]

    package init(id: Int64, rows: [String: OffsetSet]) {
        self.id = id
        self.rows = rows
    }
}

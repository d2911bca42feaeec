internal import Coordination
internal import Dataflow
internal import SQL

// A table's primary key can be changed while a statement is writing to the table. The statement's records are correct
// only for the key that it was planned with. For example, if the key changes from `id` to `email`, a record that
// updates `email` would add a second row instead of replacing the first. This file detects such a change of the key, so
// that the session plans the statement again, or fails it.

extension SQLSession {
    private static let newKeyDetail: String = "The table has got another primary key."

    /// Throws if `table` has been replaced by a version with another primary key.
    func requireSameKey(as table: TableSchema, _ catalog: Catalog) throws(SessionError) {
        guard let serving: Relation = catalog[catalog.serving(for: table.id)], serving.id != table.id,
            let now: TableSchema = serving.schema, now.topic == table.topic, !now.hasSameKey(as: table)
        else { return }
        var error: SessionError = Self.concurrent("table \"\(serving.name)\" was altered")
        error.detail = Self.newKeyDetail
        throw error
    }

    /// Throws if the open transaction has itself changed the primary key of this existing table, whose committed rows
    /// are still stored under the former key.
    func requireCommittedKey(of table: Relation, in open: Transaction) throws(SessionError) {
        guard open.work.created[table.id] != nil, !isPrivate(table.id, in: open),
            let former: Relation = table.inheritance.flatMap({ open.work.catalog?[$0.from] }),
            table.key.isEmpty ? !former.key.isEmpty : table.inheritance?.rows == nil
        else { return }
        throw SessionError(
            .statement, .featureNotSupported, "the key of table \"\(table.name)\" has changed in this transaction",
            hint: "COMMIT first.")
    }

    /// Waits briefly for the catalog to change before a statement is tried again, because the catalog that queries use
    /// may not have the table's new version yet.
    func awaitNewKey() async throws(SessionError) {
        try await backend.runtime.watch(of: .catalog).wait(within: .milliseconds(100))
    }

    /// Whether a statement has failed only for a new key. It can be bound again, unless its transaction has written
    /// before.
    static func hasMetNewKey(_ error: SessionError) -> Bool { error.detail == newKeyDetail }
}

extension TableSchema {
    /// Whether two versions of a table have the same columns in their keys, even if the columns were renamed.
    func hasSameKey(as other: TableSchema) -> Bool {
        func firstNames(_ table: TableSchema) -> Set<String> {
            Set(table.primaryKey.map { table.columns[$0].name }.map { table.lineage?.firstNames?[$0] ?? $0 })
        }
        return firstNames(self) == firstNames(other)
    }
}

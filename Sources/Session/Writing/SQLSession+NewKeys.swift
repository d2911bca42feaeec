internal import Coordination
internal import Dataflow
internal import SQL

// Keeps a write from crossing a change of its table's primary key. A statement's records mean the right thing only
// under the key that it was bound with. An UPDATE of a column of the next key, for example, would leave the former row
// in place. So such a statement is bound again, or fails.

extension SQLSession {
    private static let newKeyDetail: String = "The table has got another primary key."

    /// Fails if the version that serves in the place of this one has another key.
    func requireSameKey(as table: TableSchema, _ catalog: Catalog) throws(SessionError) {
        guard let serving: Relation = catalog[catalog.serving(for: table.id)], serving.id != table.id,
            let now: TableSchema = serving.schema, now.topic == table.topic, !now.hasSameKey(as: table)
        else { return }
        var error: SessionError = Self.concurrent("table \"\(serving.name)\" was altered")
        error.detail = Self.newKeyDetail
        throw error
    }

    /// Fails for a table whose committed rows the transaction has put under another key.
    func requireCommittedKey(of table: Relation, in open: Transaction) throws(SessionError) {
        guard open.work.created[table.id] != nil, !isPrivate(table.id, in: open),
            let former: Relation = table.inheritance.flatMap({ open.work.catalog?[$0.from] }),
            table.key.isEmpty ? !former.key.isEmpty : table.inheritance?.rows == nil
        else { return }
        throw SessionError(
            .statement, .featureNotSupported, "the key of table \"\(table.name)\" has changed in this transaction",
            hint: "COMMIT first.")
    }

    /// Waits a moment, because a statement finds the version with the new key only once queries get that.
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

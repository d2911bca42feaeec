internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// A transaction of one session, from its beginning to its end.
final class Transaction {
    /// Is told whether what it belongs to was committed.
    typealias Ending = (isolated SQLSession, _ isCommitted: Bool) -> Void

    struct Savepoint {
        let name: String
        let work: TransactionWork
        let isReadOnly: Bool
        let endingCount: Int
        /// What it and the savepoints before it keep of their own.
        let bytes: Int
    }

    /// Whether no BEGIN has asked for it. It ends with ``SQLSession/endImplicitTransaction()``.
    var isImplicit: Bool
    /// A statement has failed. Only the end of the transaction, or ROLLBACK TO, is accepted now.
    var isFailed: Bool = false
    var isCommitting: Bool = false
    var isolation: TransactionModes.Isolation
    var isReadOnly: Bool
    /// Whether a statement has read or written. From then on, the isolation level stays.
    var hasBegunWork: Bool = false
    var work: TransactionWork = TransactionWork()
    /// Its right to change tables. nil until it asks for one.
    var lock: TableLock?
    /// What it has found out from ``work``, by table.
    var transactionTables: [RelationID: TransactionTable] = [:]
    var reservation: MemoryBudget.Share?
    /// Its value of now(), in microseconds since 1970.
    let clock: Int64 = WallClock.microseconds
    var writeCount: Int32 = 0
    /// What it has read, if it is SERIALIZABLE.
    var read: Set<RelationID> = []
    var savepoints: [Savepoint] = []
    /// The epoch that all its queries read, once the first has pinned it.
    var pin: PinnedEpoch?
    /// The relations that its first query could name, if it pins an epoch.
    var firstCatalog: Catalog?
    /// The rights of all roles when it pinned its epoch.
    var firstPolicy: Policy?
    /// Whether it has waited for the sources before it pinned its epoch.
    var hasAwaitedSources: Bool = false
    /// Whether it has changed rows of which its client may not read all columns.
    var hidesRows: Bool = false
    /// What its statements have needed. COMMIT asks again.
    var needed: [(demands: [Demand], catalog: Catalog)] = []
    /// They are called in reverse order at the end, and with false when a savepoint from before them is rolled back to.
    var endings: [Ending] = []

    init(_ modes: TransactionModes, isImplicit: Bool) {
        self.isImplicit = isImplicit
        isolation = modes.isolation ?? .readCommitted
        isReadOnly = modes.isReadOnly ?? false
    }

    func addSavepoint(_ name: String) {
        let last: Savepoint? = savepoints.last
        var bytes: Int = last?.bytes ?? 0
        for (topic, count) in work.topics.mapValues(\.records.count)
        where count != last?.work.topics[topic]?.records.count {
            bytes += work.topics[topic]?.records.prepareCopy() ?? 0
        }
        savepoints.append(
            Savepoint(name: name, work: work, isReadOnly: isReadOnly, endingCount: endings.count, bytes: bytes))
    }

    var modes: TransactionModes { TransactionModes(isolation: isolation, isReadOnly: isReadOnly) }
}

extension Transaction {
    /// The detail of a violation quotes the row.
    func shown(_ error: SessionError) -> SessionError {
        var shown: SessionError = error
        if hidesRows, error.code.text.hasPrefix("23") { shown.detail = nil }
        return shown
    }
}

internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// The state of one session's transaction, from its beginning to its end.
///
/// The changes that its statements make are collected in ``work``, and take effect only at COMMIT. A savepoint is a
/// copy of ``work``, so ROLLBACK TO restores that copy. This object also holds the state that must last as long as the
/// transaction: its lock for changing tables, the rights that COMMIT must check again, and its pinned epoch. An epoch
/// is one numbered step of the pipeline, and pinning it lets all queries of the transaction see the same data.
final class Transaction {
    /// A callback that is told whether the work that it belongs to was committed.
    typealias Ending = (isolated SQLSession, _ isCommitted: Bool) -> Void

    struct Savepoint {
        let name: String
        let work: TransactionWork
        let isReadOnly: Bool
        let endingCount: Int
        /// The bytes that the copies of this savepoint and of all earlier ones take in addition to the transaction's
        /// work.
        let bytes: Int
    }

    /// Whether the transaction began without a BEGIN. It then ends with ``SQLSession/endImplicitTransaction()``.
    var isImplicit: Bool
    /// A statement has failed. Only the end of the transaction, or ROLLBACK TO, is accepted now.
    var isFailed: Bool = false
    var isCommitting: Bool = false
    var isolation: TransactionModes.Isolation
    var isReadOnly: Bool
    /// Whether a statement has read or written. From then on, the isolation level stays.
    var hasBegunWork: Bool = false
    var work: TransactionWork = TransactionWork()
    /// The lock that lets the transaction change tables, or nil until it asks for one.
    var lock: TableLock?
    /// For each table, a cache of the rows and keys that have been decoded from the records in ``work``.
    var transactionTables: [RelationID: TransactionTable] = [:]
    var reservation: MemoryBudget.Share?
    /// The transaction's value of now(), in microseconds since 1970.
    let clock: Int64 = WallClock.microseconds
    var writeCount: Int32 = 0
    /// The relations that the transaction has read, if it is SERIALIZABLE.
    var read: Set<RelationID> = []
    var savepoints: [Savepoint] = []
    /// The epoch that all queries of the transaction read, once the first query has pinned it.
    var pin: PinnedEpoch?
    /// The catalog of the transaction's first query, if the transaction pins an epoch.
    var firstCatalog: Catalog?
    /// The rights of all roles at the time when the transaction pinned its epoch.
    var firstPolicy: Policy?
    /// Whether the transaction has waited for the sources before it pinned its epoch.
    var hasAwaitedSources: Bool = false
    /// Whether the transaction has changed rows of which the client may not read all columns.
    var hidesRows: Bool = false
    /// The rights that the transaction's statements have needed. COMMIT checks them again.
    var needed: [(demands: [Demand], catalog: Catalog)] = []
    /// The callbacks that run in reverse order when the transaction ends. A rollback to a savepoint calls those that
    /// were added after the savepoint, with false.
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
    /// Returns the error without its detail if that detail could quote columns which the client may not read.
    func shown(_ error: SessionError) -> SessionError {
        var shown: SessionError = error
        if hidesRows, error.code.text.hasPrefix("23") { shown.detail = nil }
        return shown
    }
}

internal import Coordination
internal import Dataflow
internal import Log
package import SQL

// Begins and ends transactions: BEGIN, COMMIT, ROLLBACK, savepoints, and the implicit transactions of PostgreSQL's
// protocol. SQLSession+Transactions.swift runs the statements in between.

/// Whether a session is in a transaction, as ReadyForQuery tells it.
package enum TransactionStatus: Sendable { case idle, open, failed }

extension SQLSession {
    /// The most savepoints of a transaction at once.
    private static let savepointsMax: Int = 10_000

    /// An implicit transaction counts as none.
    package var transactionStatus: TransactionStatus {
        guard let transaction, !transaction.isImplicit else { return .idle }
        return transaction.isFailed ? .failed : .open
    }

    /// Whether BEGIN has begun a transaction that has not ended yet.
    package var isInTransaction: Bool { transactionStatus != .idle }

    /// From now on, statements outside of BEGIN and COMMIT are one transaction until ``endImplicitTransaction()``.
    package func useImplicitTransactions() { beginsImplicitly = true }

    /// Commits the implicit transaction, if there is one. Returns the status afterwards, and what COMMIT has to tell.
    /// After an error, the status is idle.
    package func endImplicitTransaction() async throws(SessionError) -> (status: TransactionStatus, notice: String?) {
        guard let transaction, transaction.isImplicit else { return (transactionStatus, nil) }
        return (.idle, try await end(transaction, commits: true).notice)
    }

    /// Call this after each error that is sent to the client. It rolls back an implicit transaction, and marks any
    /// other transaction as failed.
    package func failTransaction() {
        guard let transaction else { return }
        if transaction.isImplicit { return close(transaction, isCommitted: false) }
        transaction.isFailed = true
        // Without a savepoint the transaction can never commit, so its lock is released at once.
        if transaction.savepoints.isEmpty { (transaction.lock, transaction.transactionTables) = (nil, [:]) }
    }

    /// Rolls back what is open. Call it when the client has gone.
    package func abandonTransaction() {
        if let transaction { close(transaction, isCommitted: false) }
        advisoryLocks = [:]
        channels = [:]
        temporaryStore.quota?.release()
        temporaryStore = TemporaryStore()
    }

    /// Every statement passes here first, with its command if it is one. It refuses what a failed transaction does not
    /// accept, and begins an implicit transaction if one is due.
    func admit(_ command: SessionCommand? = nil) throws(SessionError) {
        guard let transaction else {
            if beginsImplicitly { transaction = Transaction(settings.transactionModes, isImplicit: true) }
            statementClock = nil
            return
        }
        if transaction.hasBegunWork || !transaction.isImplicit { statementClock = WallClock.microseconds }
        guard transaction.isFailed else { return }
        switch command {
        case .transaction(.commit), .transaction(.rollback), .transaction(.rollbackTo): break
        default:
            throw SessionError(
                .statement, .inFailedSQLTransaction,
                "current transaction is aborted, commands ignored until end of transaction block")
        }
    }

    /// Runs a plain BEGIN, or the COMMIT of a transaction that has only read, and returns its tag. Returns nil for any
    /// other command, which must be executed in the ordinary way.
    package func controlAtOnce(_ command: SessionCommand?) -> String? {
        switch (command, transaction) {
        case (.transaction(.begin(let modes, let tag))?, nil):
            let usual: TransactionModes = settings.transactionModes
            let own = TransactionModes(
                isolation: modes.isolation ?? usual.isolation, isReadOnly: modes.isReadOnly ?? usual.isReadOnly)
            transaction = Transaction(own, isImplicit: false)
            statementClock = nil
            return tag
        case (.transaction(.commit(false))?, let open?):
            guard !open.isImplicit, !open.isFailed, open.work.isEmpty, open.work.deferred.isEmpty,
                open.work.temporary == nil, temporary.isEmpty, open.lock == nil, advisoryLocks.isEmpty
            else { return nil }
            close(open, isCommitted: true)
            return "COMMIT"
        default: return nil
        }
    }

    /// Handles a transaction command that is given as text, if the session has seen that text before.
    package func controlAtOnce(text: String) -> String? { controlAtOnce(prepared.commands[text]?.command) }

    func execute(_ command: TransactionCommand) async throws(SessionError) -> StatementResult {
        switch command {
        case .begin(let modes, let tag):
            let notice: String? = isInTransaction ? "there is already a transaction in progress" : nil
            let begun: Transaction = transaction ?? Transaction(settings.transactionModes, isImplicit: false)
            (transaction, begun.isImplicit) = (begun, false)
            try Self.set(modes, of: begun)
            return StatementResult(.session(tag), notice: notice)
        case .commit(let isChained): return try await end(commits: true, isChained: isChained)
        case .rollback(let isChained): return try await end(commits: false, isChained: isChained)
        case .savepoint(let name):
            let open: Transaction = try block(for: "SAVEPOINT")
            guard open.savepoints.count < Self.savepointsMax else {
                throw SessionError(
                    .statement, .programLimitExceeded, "the transaction has \(Self.savepointsMax) savepoints already",
                    hint: "RELEASE those that are no longer needed.")
            }
            open.addSavepoint(name)
            return StatementResult(.session("SAVEPOINT"))
        case .release(let name):
            let open: Transaction = try block(for: "RELEASE SAVEPOINT")
            open.savepoints.removeSubrange(try Self.place(ofSavepoint: name, in: open)...)
            return StatementResult(.session("RELEASE"))
        case .rollbackTo(let name):
            let open: Transaction = try block(for: "ROLLBACK TO SAVEPOINT")
            let place: Int = try Self.place(ofSavepoint: name, in: open)
            let savepoint: Transaction.Savepoint = open.savepoints[place]
            open.savepoints.removeSubrange((place + 1)...)
            (open.work, open.isReadOnly, open.isFailed) = (savepoint.work, savepoint.isReadOnly, false)
            open.transactionTables = [:]
            while open.endings.count > savepoint.endingCount { open.endings.removeLast()(self, false) }
            return StatementResult(.session("ROLLBACK"))
        case .set(let modes):
            if let transaction { try Self.set(modes, of: transaction) }
            let notice: String? = isInTransaction ? nil : "SET TRANSACTION can only be used in transaction blocks"
            return StatementResult(.session("SET"), notice: notice)
        case .setDefault(let modes):
            let before: TransactionModes = settings.transactionModes
            willChangeSettings()
            settings.transactionModes = TransactionModes(
                isolation: modes.isolation ?? before.isolation, isReadOnly: modes.isReadOnly ?? before.isReadOnly)
            history.lasting?.transactionModes = settings.transactionModes
            return StatementResult(.session("SET"))
        }
    }

    static func set(_ modes: TransactionModes, of transaction: Transaction) throws(SessionError) {
        if let isolation: TransactionModes.Isolation = modes.isolation, isolation != transaction.isolation {
            guard !transaction.hasBegunWork, transaction.savepoints.isEmpty else {
                throw SessionError(
                    .statement, .activeSQLTransaction, "SET TRANSACTION ISOLATION LEVEL must be called before any query"
                )
            }
            transaction.isolation = isolation
        }
        guard modes.isReadOnly != false || !transaction.isReadOnly || !transaction.hasBegunWork else {
            throw SessionError(
                .statement, .activeSQLTransaction, "transaction read-write mode must be set before any query")
        }
        transaction.isReadOnly = modes.isReadOnly ?? transaction.isReadOnly
    }

    /// Returns the transaction that BEGIN has begun. Throws if there is none.
    func block(for statement: String) throws(SessionError) -> Transaction {
        if let transaction, !transaction.isImplicit { return transaction }
        throw SessionError(.statement, .noActiveSQLTransaction, "\(statement) can only be used in transaction blocks")
    }

    private static func place(ofSavepoint name: String, in transaction: Transaction) throws(SessionError) -> Int {
        if let place: Int = transaction.savepoints.lastIndex(where: { $0.name == name }) { return place }
        throw SessionError(.statement, .invalidSavepointSpecification, "savepoint \"\(name)\" does not exist")
    }

    private func end(commits: Bool, isChained: Bool) async throws(SessionError) -> StatementResult {
        let tag: String = commits ? "COMMIT" : "ROLLBACK"
        if isChained { _ = try block(for: tag + " AND CHAIN") }
        let (ended, wasBegun): (Transaction?, Bool) = (transaction, isInTransaction)
        var result: StatementResult = StatementResult(.session(tag))
        if let ended { result = try await end(ended, commits: commits) }
        if !wasBegun { result.notice = result.notice ?? "there is no transaction in progress" }
        if isChained, let ended { transaction = Transaction(ended.modes, isImplicit: false) }
        return result
    }

    func end(_ ended: Transaction, commits: Bool) async throws(SessionError) -> StatementResult {
        var isCommitted: Bool = false
        defer { close(ended, isCommitted: isCommitted) }
        let keeps: Bool = commits && !ended.isFailed
        let result: StatementResult = keeps ? try await commitAll(ended) : StatementResult(.session("ROLLBACK"))
        isCommitted = keeps
        await ended.lock?.release()
        if !advisoryLocks.isEmpty { await releaseLocks { _ in true } }
        return result
    }

    private func commitAll(_ ended: Transaction) async throws(SessionError) -> StatementResult {
        if !ended.work.deferred.isEmpty { try await setConstraints([], areDeferred: false) }
        ended.isCommitting = true
        for case (let topic, var rows) in ended.work.topics where !rows.void.isEmpty {
            try rows.dropVoid()
            let isTemporary: Bool = temporary.all.contains { $0.schema?.topic == topic }
            ended.work.topics[topic] = rows.records.count > 0 || isTemporary ? rows : nil
            ended.transactionTables = [:]
        }
        guard ended.work.temporary != nil || !temporary.isEmpty else { return try await commit(ended) }
        let store: TemporaryStore = try takeTemporary(from: ended)
        let result: StatementResult = try await commit(ended)
        keep(store, after: ended)
        return result
    }

    private func close(_ ended: Transaction, isCommitted: Bool) {
        transaction = nil
        ended.lock = nil
        while let ending: Transaction.Ending = ended.endings.popLast() { ending(self, isCommitted) }
    }
}

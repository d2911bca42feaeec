internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Prepares the reads and writes of an open transaction. Two transactions must not change the same table at once, so
// this file takes table locks, which last until the transaction ends, and reports timeouts and deadlocks. A transaction
// must also see its own writes, which are only in the session's memory until COMMIT, so this file supplies those
// uncommitted rows to its queries. Lastly, it counts the transaction's memory against the node's budget.

extension SQLSession {
    /// Takes the locks that a query asks for. Returns the transaction's changes of the tables that it reads.
    func prepare(toRead relations: [RelationID], for plan: QueryPlan) async throws(SessionError) -> [RelationID:
        UncommittedRows]
    {
        guard let open: Transaction = transaction else { return [:] }
        if open.isolation == .serializable { open.read.formUnion(relations) }
        guard plan.locks != nil || !open.work.isEmpty || !temporary.isEmpty else { return [:] }
        let catalog: Catalog = await catalogForRows()
        for (id, waits) in (plan.locks ?? [:]).sorted(by: { $0.key < $1.key }) {
            try refuseIfReadOnly("SELECT FOR UPDATE", in: open)
            if let table: TableSchema = catalog[id]?.schema { try await takeLock(on: table, in: open, waits: waits) }
        }
        var own: [RelationID: UncommittedRows] = [:]
        for id in relations where own[id] == nil {
            guard let relation: Relation = catalog[id], let table: TableSchema = relation.schema else { continue }
            if relation.isTemporary { borrow(temporary: table, for: open) }
            let pending: PendingAmendment? = open.work.amendments.first {
                $0.table.id == open.work.firstVersion(of: id)
            }
            guard open.work.topics[table.topic] != nil || open.work.created[id] != nil || pending != nil else {
                continue
            }
            // If the query also reads the transaction's new version of this table, that version covers this one.
            if relations.contains(where: { $0 != id && open.work.firstVersion(of: $0) == id }) { continue }
            var rows: UncommittedRows = try await transactionTable(table, in: open).rows(
                open.work.topics[table.topic]?.records ?? TopicRecords())
            if let void: OffsetSet = open.work.topics[table.topic]?.void { rows.remove(void, of: table) }
            if let pending { rows = try pending.applied(to: rows, of: table) }
            if relation.isUncommittedVersion, relation.inheritance?.values != nil,
                let former: TableSchema = catalog[open.work.firstVersion(of: id)]?.schema
            {
                var hidden: UncommittedRows = rows
                if open.work.created[former.id] != nil {
                    _ = try await transactionTable(former, in: open)
                    hidden.changes = []
                    hidden.replacesAll = true
                }
                own[former.id] = try hidden.hiding(in: former, from: table)
                rows.replacesAll = true
            }
            own[id] = rows
        }
        if !own.isEmpty { try holdMemory(of: open) }
        return own
    }

    func transactionTable(_ table: TableSchema, in open: Transaction) async throws(SessionError) -> TransactionTable {
        if let known: TransactionTable = open.transactionTables[table.id] { return known }
        let created: Deployment? = open.work.created[table.id].flatMap { $0.relation.inheritance == nil ? $0 : nil }
        if let created, created.beginsEmpty != true { try await requireNoRecords(of: table) }
        let made = TransactionTable(table, isNew: created != nil || temporary.has(table.id))
        open.transactionTables[table.id] = made
        return made
    }

    func isPushed(_ table: TableSchema) -> Bool {
        backend.runtime.connectors.descriptions.contains {
            $0.name == table.connector && $0.source?.isPushed == true
        }
    }

    /// Whether no other session knows the table, in any version.
    func isPrivate(_ id: RelationID, in open: Transaction) -> Bool {
        open.work.created[open.work.firstVersion(of: id)] != nil || temporary.has(id)
    }

    /// Throws if a table that the transaction has created has earlier records. The node reads these only after COMMIT.
    private func requireNoRecords(of table: TableSchema) async throws(SessionError) {
        let runtime: NodeRuntime = backend.runtime
        do throws(CoordinationError) {
            if isPushed(table), try await !runtime.hasUsedTopic(table.topic) { return }
        } catch { throw SessionError(error) }
        throw SessionError(
            .statement, .featureNotSupported,
            "table \"\(table.name)\" has records from before this transaction, and cannot be read in it",
            hint: "COMMIT first.")
    }

    /// Takes the table's lock. From now on, no other statement changes the table, and this session reads all that was
    /// committed to it. With `readsRows`, this fails if the transaction reads a fixed earlier state (a pinned epoch)
    /// and the table has changed since.
    func takeLock(
        on table: TableSchema, in open: Transaction, waits: Bool = true, readsRows: Bool = true
    ) async throws(SessionError) {
        guard !isPrivate(table.id, in: open) else { return }
        let frontier: Frontier = try await takeLock(ofTopic: table.topic, named: table.name, in: open, waits: waits)
        let lasting: Frontier = await backend.runtime.lasting(frontier, isOneAppend: false)
        seen = seen.merging(lasting)
        if readsRows { try await requireUnchanged(table: table.id, upTo: frontier) }
    }

    func takeLock(
        ofTopic topic: String, named name: String, in open: Transaction, waits: Bool = true
    ) async throws(SessionError) -> Frontier {
        let lock: TableLock =
            open.lock ?? backend.runtime.makeLock { [weak connection] in connection?.ask(.lockWanted) }
        if let frontier: Frontier = lock.frontier(of: topic) { return frontier }
        if open.lock == nil {
            open.lock = lock
            open.endings.append { session, _ in session.transaction?.lock = nil }
        }
        let (end, lockEnd): (ContinuousClock.Instant, ContinuousClock.Instant) = (deadline, .now + settings.lockLimit)
        let outcome: TableLock.Outcome
        do throws(CoordinationError) {
            outcome = try await lock.take(topic, waits: waits, until: min(end, lockEnd))
        } catch { throw Task.isCancelled ? .cancelled : SessionError(error) }
        var error: SessionError
        switch outcome {
        case .taken(let frontier): return frontier
        case .deadlock: error = SessionError(.node(.conflict), .deadlockDetected, "deadlock detected")
        case .busy where Task.isCancelled: throw .cancelled
        case .busy where !waits:
            error = SessionError(.execution, .lockNotAvailable, "could not obtain lock on row in relation \"\(name)\"")
        case .busy:
            error =
                end < lockEnd
                ? .late : SessionError(.execution, .lockNotAvailable, "canceling statement due to lock timeout")
        }
        error.detail = "Another transaction has the lock of \"\(name)\", and keeps it until it ends."
        throw error
    }

    /// Counts what the transaction keeps against the node's budget.
    func holdMemory(of open: Transaction, besides more: Int = 0) throws(SessionError) {
        let reservation: MemoryBudget.Share = open.reservation ?? backend.runtime.memory.share(.buffers)
        open.reservation = reservation
        let records: Int = open.work.topics.values.reduce(open.savepoints.last?.bytes ?? 0) {
            $0 + $1.records.byteCount + $1.updatedBytes
        }
        let rest: Int = open.work.amendments.reduce(more + open.work.deferredBytes) { $0 + $1.byteCount }
        guard !reservation.set(open.transactionTables.values.reduce(records + rest) { $0 + $1.byteCount }) else {
            return
        }
        throw SessionError(
            .overload, .outOfMemory, reservation.refusal("the transaction"),
            hint: "Write the rows in several transactions.")
    }
}

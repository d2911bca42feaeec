internal import Actors
internal import Dataflow
internal import Log
internal import Reading

// Suppose that a view joins each new order to the product's price at that moment (a look-up join), and both tables are
// captured from one database. If the products table is being copied again, or has stopped, the orders would look up
// outdated prices.
//
// A *hold* prevents that. It is a marker in the log (`RecordMarker.hold`) that makes the events, here the orders, wait
// until the looked-up table is complete again. The `Capture` loop calls this code to begin and end the holds.

extension Capture {
    /// Appends the markers of new holds. They get an append of their own, so that all events of the next append wait.
    func beginHolds(_ tables: CapturedTables) async throws(ConnectorError) {
        var batch = TaskBatch()
        for (table, isDue) in dueHolds(tables) where isDue && !table.isHeld { table.setHeld(true, in: &batch) }
        guard !batch.isEmpty else { return }
        try await task.append(batch)
    }

    /// Adds the marks that end holds. Call it when the batch has the rows that have completed their tables.
    func endHolds(_ tables: CapturedTables, in batch: inout TaskBatch) {
        for (table, isDue) in dueHolds(tables) where !isDue && table.isHeld { table.setHeld(false, in: &batch) }
    }

    /// Returns for each table whether it must be held now. Besides the incomplete looked-up tables, all keyless tables
    /// with event times are held, because a view over any of them may be created meanwhile.
    private func dueHolds(_ tables: CapturedTables) -> [(table: CapturedTable, isDue: Bool)] {
        let isAnyAwaited: Bool = tables.all.contains(where: \.isAwaited)
        guard isAnyAwaited || tables.all.contains(where: \.isHeld) else { return [] }
        return tables.all.map { table in
            let schema: TableSchema = table.fed.schema
            let hasWindows: Bool = schema.primaryKey.isEmpty && schema.eventTime != nil && schema.hasCommitOrder
            return (table, table.isAwaited || isAnyAwaited && hasWindows)
        }
    }
}

extension CapturedTable {
    /// The name of a stored value that exists during a hold, so that a restart knows of the hold. It outlasts a reset
    /// of the source.
    static func holdName(_ fed: FedTable) -> String { "hold/" + fed.schema.topic }

    /// Whether events of the connection would look up rows that the database has changed since.
    fileprivate var isAwaited: Bool {
        guard wasComplete, fed.schema.use?.isLookedUpByCommits == true else { return false }
        guard trouble == nil, let state else { return true }
        return state.copy?.keepsRowsRight == false && state.copy?.hasAllChanges != true
    }

    fileprivate func setHeld(_ isHeld: Bool, in batch: inout TaskBatch) {
        self.isHeld = isHeld
        batch.mark(isHeld ? .hold : .loaded, inAllPartitionsOf: fed)
        batch.set(Self.holdName(fed), to: isHeld ? [1] : nil)
    }
}

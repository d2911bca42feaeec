internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import Reading
package import SQL

// Runs the statements that write rows: INSERT, UPDATE, DELETE, MERGE, TRUNCATE and `COPY … FROM`. For each statement,
// the session takes the table locks, runs the query that yields the rows to write, and adds those rows as encoded
// records to the open transaction. Nothing is stored here: the transaction appends its records to the log, the durable
// store of all tables, only at COMMIT.

/// A `COPY … FROM` that is under way.
package struct CopyTarget: Sendable {
    /// The columns that each batch must have.
    package let columns: [ColumnSchema]
}

extension SQLSession {
    /// Begins a writing statement. A statement of several steps takes its locks first, and fixes the rows that all its
    /// steps see.
    func begin(statement plan: WritePlan, in open: Transaction) async throws(SessionError) -> RunningStatement {
        let statement: RunningStatement = RunningStatement(in: open)
        guard !plan.steps.isEmpty || plan.form == .alter else { return statement }
        statement.isMerge = plan.form == .merge
        for part in plan.steps + [plan] where part.form == nil {
            let target: WriteTarget = part.targets[0]
            if !target.relation.isTemporary { try refuseIfReadOnly(part.verb.rawValue, in: open) }
            if target.schema.primaryKey.isEmpty, part.verb != .insert, !isPrivate(target.schema.id, in: open) {
                try await backend.runtime.catchUp(beforeAmending: target.schema)
            }
            if statement.isMerge && isPushed(target.schema) || !target.schema.primaryKey.isEmpty {
                try await takeLock(on: target.schema, in: open)
            }
        }
        var before: [RelationID: UncommittedRows] = [:]
        for query in plan.queries { before.merge(try await prepare(toRead: query.relations, for: query.plan)) { $1 } }
        statement.before = before
        let catalog: Catalog = await catalogForRows()
        let read: [RelationID] = plan.queries.flatMap(\.relations).filter {
            catalog[$0] != nil && !isPrivate($0, in: open)
        }
        guard readsNewest, Set(read).count < read.count else { return statement }
        try await awaitWrites(under: read)
        do throws(CoordinationError) {
            statement.pin = try await backend.runtime.pin(
                for: read, after: settings.after.merging(seen), needsClock: false,
                timeout: min(settings.waitLimit, deadline - .now))
        } catch { throw SessionError(error) }
        return statement
    }

    func write(_ plan: WritePlan, as statement: RunningStatement) async throws(SessionError) -> StatementResult {
        for own in [plan] + plan.steps where [.update, .delete].contains(own.verb) {
            if own.targets.contains(where: {
                rights?.allows(.read($0.relation.id), in: statement.open.work.catalog) == false
            }) {
                statement.open.hidesRows = true
            }
        }
        do { return try await writeSteps(of: plan, as: statement) } catch { throw statement.open.shown(error) }
    }

    private func writeSteps(of plan: WritePlan, as statement: RunningStatement) async throws(SessionError)
        -> StatementResult
    {
        var count: Int = 0
        for (place, step) in plan.steps.enumerated() {
            let done: StatementResult = try await write(part: step, of: statement)
            statement.given[WritePlan.rows(ofStep: place)] = try await done.rows?.collected().withPlaces
            try holdMemory(of: statement.open, besides: statement.givenBytes)
            switch done.effect {
            case .inserted(let rows), .wrote(_, let rows): count += rows
            default: break
            }
        }
        var result: StatementResult =
            plan.form == .merge ? StatementResult(.wrote("MERGE", count)) : try await write(part: plan, of: statement)
        if plan.form == .alter { result.effect = .session("ALTER TABLE") }
        try await enforceKeys(after: statement, in: statement.open)
        return result
    }

    func write(part given: WritePlan, of statement: RunningStatement) async throws(SessionError) -> StatementResult {
        let open: Transaction = statement.open
        if given.form == .query, let query: WritePlan.Query = given.returning {
            return StatementResult(.rows(try await rows(of: query, in: statement), of: .select))
        }
        guard given.verb != .truncate else { return try await truncate(given, as: statement) }
        let write: RunningWrite = try await begin(given, given.targets[0], of: statement)
        guard let rewrite: WritePlan.Rewrite = write.plan.rewrite else {
            return StatementResult(.session("CREATE TABLE AS"))
        }
        let rules: RowRules = try RowRules(rewrite, write.target, clock: open.clock)
        guard let query: WritePlan.Query = rewrite.query else {
            for first in stride(from: 0, to: rewrite.values.count, by: Delta.rowsMax) {
                try await insert(try RowRules.batch(of: rewrite.values[first...].prefix(Delta.rowsMax)), rules, write)
            }
            return try await end(write)
        }
        var source: Rows = try await rows(of: query, in: statement)
        if rewrite.oldRowTest != nil {
            let old: [Delta] = try await source.collected()
            for rows in old { try await require(rewrite.oldRowTest, of: rows, isNew: false, write) }
            source = Rows(QueryResult(columns: source.columns, batches: old))
        }
        if given.verb == .update || given.verb == .delete {
            try await change(source, rules, write)
        } else {
            while let batch: Delta = try await source.pull() { try await insert(batch, rules, write) }
        }
        return try await end(write)
    }

    func begin(_ given: WritePlan, _ target: WriteTarget, of statement: RunningStatement)
        async throws(SessionError) -> RunningWrite
    {
        let open: Transaction = statement.open
        if target.relation.isTemporary {
            borrow(temporary: target.schema, for: open)
        } else {
            try refuseIfReadOnly(given.verb == .copy ? "COPY FROM" : given.verb.rawValue, in: open)
        }
        try requireCommittedKey(of: target.relation, in: open)
        if open.work.rules[target.relation.id] == nil, !isPrivate(target.relation.id, in: open) {
            open.work.rules[target.relation.id] = target.rules
        }
        let clock: Int64 = open.clock
        let plan: WritePlan = given.mapping {
            $0.at(clock: .timestamptz(clock))
        } plans: {
            $0.at(clock: clock)
        }
        let write = try RunningWrite(plan, target, of: statement)
        if !write.checked.isEmpty || !write.arbiters.isEmpty, isPushed(target.schema) {
            try await takeLock(on: target.schema, in: open, readsRows: !target.uniques.isEmpty)
        }
        guard !target.schema.primaryKey.isEmpty else {
            if [.update, .delete, .truncate].contains(plan.verb), !isPrivate(target.schema.id, in: open) {
                try await backend.runtime.catchUp(beforeAmending: target.schema)
            }
            return write
        }
        let onlyAdds: Bool = [.insert, .copy, .create].contains(plan.verb) && plan.conflict == nil
        // The rows to write may depend on the table's present rows.
        let readsTable: Bool =
            plan.rewrite?.query?.relations.contains {
                $0 == target.schema.id || $0 == target.relation.inheritance?.from
            } == true
        try await takeLock(on: target.schema, in: open, readsRows: readsTable || !onlyAdds && plan.verb != .truncate)
        try requireSameKey(as: target.schema, await backend.catalog().0)
        write.keys = try await transactionTable(target.schema, in: open)
        try write.keys?.index(open.work.topics[target.schema.topic]?.records ?? TopicRecords())
        return write
    }

    /// Moves the records of the write's background encoding tasks into the transaction, and counts their memory. It
    /// waits for a task only if too many are running, or, with `isEnding`, for all of them.
    func settle(_ write: RunningWrite, isEnding: Bool = false) async throws(SessionError) {
        while let task: Task<RunningWrite.Encoded, Never> = write.nextTask(isEnding: isEnding) {
            try write.take(await task.value)
        }
        if isEnding { try write.take(write.encodeRest()) }
        if Task.isCancelled { throw .cancelled }
        let keys: [KeyValues] = write.checked + write.arbiters + write.referrers.map(\.values)
        let bytes: Int = keys.reduce(write.returnedBytes + write.statement.givenBytes) { $0 + $1.byteCount }
        try holdMemory(of: write.open, besides: bytes)
    }

    func end(_ write: RunningWrite) async throws(SessionError) -> StatementResult {
        // Sub-queries of RETURNING see the table as it was.
        var returned: Rows?
        if let query: WritePlan.Query = write.plan.returning {
            returned = try await rows(of: query, given: write.returned, in: write.statement)
        }
        try await settle(write, isEnding: true)
        write.keys?.indexedCount = write.open.work.topics[write.table.topic]?.records.count ?? 0
        write.handOverKeys()
        let verb: WritePlan.Verb = write.plan.verb
        var result: StatementResult = StatementResult(
            verb == .insert ? .inserted(write.count) : .wrote(verb == .create ? "SELECT" : verb.rawValue, write.count))
        result.returned = returned
        return result
    }

    /// Runs one of a write's queries.
    package func rows(of source: WritePlan.Query, given: [Delta]? = nil, in statement: RunningStatement? = nil)
        async throws(SessionError) -> Rows
    {
        var own: [RelationID: UncommittedRows] = statement?.before?.filter { source.relations.contains($0.key) } ?? [:]
        if statement?.before == nil { own = try await prepare(toRead: source.relations, for: source.plan) }
        var relations: [RelationID] = source.relations
        var all: [RelationID: [Delta]] = statement?.given ?? [:]
        if let given {
            all[WritePlan.given] = given
            if !relations.contains(WritePlan.given) { relations.append(WritePlan.given) }
        }
        let keyless: TableSchema = TableSchema(name: "", topic: "", columns: [], format: .json, connector: "")
        for (id, rows) in all where relations.contains(id) {
            own[id] = UncommittedRows(keyless, changes: rows, replacesAll: true)
        }
        let answer: StatementResult = try await query(
            source.plan, relations, isExplained: false, own: own, pin: statement?.pin,
            checking: (.written, await catalogForRows())
        ).result
        guard let rows: Rows = answer.rows else { preconditionFailure("a query without rows") }
        return rows
    }

    /// Runs a query that a write needs for itself.
    func rows(of make: (Catalog) throws(SQLError) -> WritePlan.Query) async throws(SessionError) -> Rows {
        let catalog: Catalog = await catalogForRows()
        let query: WritePlan.Query
        do throws(SQLError) { query = try make(catalog) } catch { throw SessionError(error) }
        return try await rows(of: query)
    }

    // MARK: TRUNCATE

    private func truncate(_ plan: WritePlan, as statement: RunningStatement) async throws(SessionError)
        -> StatementResult
    {
        let open: Transaction = statement.open
        let catalog: Catalog = await catalogForRows()
        let tables: [Relation] = plan.targets.map(\.relation) + plan.operations.deployments.map(\.relation)
        for target in plan.targets where !target.references.isEmpty {
            try await takeLock(on: target.schema, in: open, readsRows: false)
        }
        for sequence in tables.filter({ plan.restartsNumbers && !$0.isTemporary }).flatMap(catalog.ownedSequences)
        where Set(catalog.tables(using: sequence.id).map(\.id)).isSubset(of: tables.map(\.id)) {
            open.work.numbers[sequence.id] = [:]
        }
        for empty in plan.operations.deployments where !plan.restartsNumbers {
            try await continueNumbers(in: empty, open)
        }
        for target in plan.targets {
            let write: RunningWrite = try await begin(plan, target, of: statement)
            if target.schema.primaryKey.isEmpty {
                try await amend(truncating: write)
            } else if target.tables.allSatisfy({ $0.rules.readsMarkers }) {
                var records: RecordSet = RecordSet()
                records.append(key: RecordMarker.key([.truncate]), value: nil)
                try write.take(RunningWrite.Encoded(records: records))
            } else {
                // The table's reading rules know no record that marks a truncation, so each row is deleted.
                let keys: Rows = try await rows { catalog throws(SQLError) in try target.rows(catalog) }
                while let batch: Delta = try await keys.pull() {
                    write.add(batch, written: target.schema.primaryKey, deletes: true)
                    try await settle(write)
                }
            }
            try await settle(write, isEnding: true)
            if plan.restartsNumbers { open.work.numbers[target.schema.id] = [:] }
        }
        return StatementResult(.session(plan.verb.rawValue))
    }

    // MARK: COPY

    /// Begins a `COPY … FROM`, after checking that the client may write into the table. An empty `columns` stands for
    /// all columns. A transaction must be open, which may be an implicit one. After an error here or later in the COPY,
    /// call ``failTransaction()``.
    package func beginCopy(into table: NameSyntax, columns: [String]) async throws(SessionError) -> CopyTarget {
        try admit()
        guard let open: Transaction = transaction,
            case .write(let plan) = try await bind(
                ParsedStatement(copyInto: table, columns: columns), await catalogForRows()),
            let rewrite: WritePlan.Rewrite = plan.rewrite
        else { throw Self.noCopy }
        open.hasBegunWork = true
        let write: RunningWrite = try await begin(plan, plan.targets[0], of: RunningStatement(in: open))
        copying = RunningCopy(write, try RowRules(write.plan.rewrite ?? rewrite, write.target, clock: open.clock))
        open.endings.append { session, _ in session.copying = nil }
        return CopyTarget(columns: plan.input)
    }

    /// Adds rows to the transaction. Their values have the columns' types. Modifiers, defaults and constraints are
    /// applied here.
    package func copy(_ batch: Delta, into target: CopyTarget) async throws(SessionError) {
        guard let write: RunningWrite = copying?.write, let rules: RowRules = copying?.rules else { throw Self.noCopy }
        do throws(SessionError) {
            try await insert(batch, rules, write)
        } catch var error {
            error.context = "COPY \(write.target.relation.localName)"
            throw error
        }
    }

    /// Ends the COPY. The result has the number of rows, which take effect when the transaction ends.
    package func endCopy(_ target: CopyTarget) async throws(SessionError) -> StatementResult {
        guard let write: RunningWrite = exchange(&copying, with: nil)?.write else { throw Self.noCopy }
        let result: StatementResult = try await end(write)
        try await enforceKeys(after: write.statement, in: write.open)
        return result
    }

    private static let noCopy: SessionError = SessionError(.statement, .invalidTransactionState, "no COPY is under way")
}

/// The state of a running `COPY … FROM`. It is a class because it is large, and most sessions have none.
final class RunningCopy {
    let write: RunningWrite
    let rules: RowRules

    init(_ write: RunningWrite, _ rules: RowRules) {
        self.write = write
        self.rules = rules
    }
}

internal import Coordination
package import Dataflow
internal import Log
internal import SQL

// Clients often load data by executing one prepared INSERT, UPDATE or DELETE thousands of times with different
// arguments. This file executes such a batch as a single write, which saves the overhead of a statement for each row. A
// "run" is the execution for one list of arguments, and each run gets the result that it would have had alone. If the
// combined write fails, it is undone, and the caller executes the runs one by one. `RepeatedWrite` says which
// statements qualify.

extension SQLSession {
    /// Executes the statement for all of `lists`, or only for the first few, and returns one result for each list that
    /// was executed.
    ///
    /// The caller executes the remaining lists one by one. This way it finds the list that causes an error, and also
    /// handles statements that cannot be combined.
    /// - Throws: an error of the first list, such as a timeout.
    package func execute(_ known: PreparedStatement, forEach lists: [[Datum]]) async throws(SessionError)
        -> [StatementResult]
    {
        try admit()
        guard let open: Transaction = transaction,
            let plan: WritePlan = try await generalPlan(of: known, lists[0], open),
            let write = RepeatedWrite(plan)
        else { return [] }
        let arguments: Delta = Rows(known.parameters, lists).next() ?? Delta(columns: [], count: 0)
        var results: [StatementResult] = []
        var before: (work: TransactionWork, writeCount: Int32) = (open.work, open.writeCount)
        do throws(SessionError) {
            let key: [Column]? = try keys(of: write, plan, arguments, clock: open.clock)
            for run in Self.runsWithoutRepeats(of: key, count: lists.count) {
                for topic in open.work.topics.keys { _ = open.work.topics[topic]?.records.prepareCopy() }
                before = (open.work, open.writeCount)
                let own: [Column]? = key.map { Delta(columns: $0, count: lists.count).slice(run).columns }
                results += try await execute(write, plan, arguments.slice(run), key: own, in: open)
            }
        } catch {
            open.work = before.work
            open.writeCount = before.writeCount
            open.transactionTables = [:]
            let isOfWaiting: Bool = [.deadlockDetected, .lockNotAvailable, .queryCanceled].contains(error.code)
            if isOfWaiting, results.isEmpty { throw error }
        }
        return results
    }

    /// Checks the client's rights, and returns the statement's plan with its parameters still open. Returns nil if
    /// there is no such plan, or if the transaction reads anything but the newest rows of committed tables.
    private func generalPlan(of known: PreparedStatement, _ values: [Datum], _ open: Transaction)
        async throws(SessionError) -> WritePlan?
    {
        guard var statement: ParsedStatement = known.statement, let kept: CachedPlan = known.plan, settings.asOf == nil,
            open.isolation == .readCommitted, open.work.catalog == nil, temporary.isEmpty
        else { return nil }
        let catalog: Catalog = await catalogForRows()
        guard catalog.answers.isEmpty else { return nil }
        text = statement.text
        statement.kept = (kept, values)
        _ = try await bind(statement, catalog)
        guard let entry: CachedPlan.Entry = kept.entry, entry.fixed.isEmpty, case .write(let plan)? = entry.bound else {
            return nil
        }
        open.hasBegunWork = true
        return plan.mapping {
            $0.at(clock: .timestamptz(open.clock))
        } plans: {
            $0.at(clock: open.clock)
        }
    }

    /// Returns the key by which each run finds its row, or nil if it does not matter whether two runs meet the same
    /// row.
    private func keys(of write: RepeatedWrite, _ plan: WritePlan, _ arguments: Delta, clock: Int64)
        throws(SessionError) -> [Column]?
    {
        switch (write.source, plan.rewrite) {
        case (.row(let key, _), _): return try arguments.evaluating(key)
        case (.values(let values), let rewrite?) where write.conflictUpdate != nil:
            let table: TableSchema = plan.targets[0].schema
            let key: [Expression] =
                plan.arbiters.first?.values ?? table.primaryKey.map { .column($0, type: table.columns[$0].type) }
            let ofArguments: [Expression] = key.map { $0.substituting(rewrite.row).substituting(values) }
            // A volatile value would be drawn twice. If such a key repeats, the statement fails, and the runs go one by
            // one.
            return ofArguments.contains(where: \.isVolatile) ? nil : try arguments.evaluating(ofArguments)
        default: return nil
        }
    }

    /// Splits the runs into ranges in which no key occurs twice. A key with a NULL equals no other key.
    private static func runsWithoutRepeats(of key: [Column]?, count: Int) -> [Range<Int>] {
        guard let key else { return [0..<count] }
        let table = KeyTable(encoder: KeyEncoder(types: key.map(\.type), equality: .sql))
        var slots: [Int32] = Array(repeating: 0, count: count)
        table.findOrInsert(table.encoder.encode(key, count: count), &slots)
        var lastRow: [Int] = Array(repeating: -1, count: Int(table.slotEnd))
        var starts: [Int] = [0]
        for row in 0..<count where !key.contains(where: { $0.isNull(row) }) {
            if exchange(&lastRow[Int(slots[row])], with: row) >= starts[starts.count - 1] { starts.append(row) }
        }
        return zip(starts, starts.dropFirst() + [count]).map { $0..<$1 }
    }

    /// Executes all runs of a repeated write as one statement. The arguments must meet no row twice.
    private func execute(
        _ repeated: RepeatedWrite, _ plan: WritePlan, _ arguments: Delta, key: [Column]?, in open: Transaction
    ) async throws(SessionError) -> [StatementResult] {
        let write: RunningWrite = try await begin(plan, plan.targets[0], of: RunningStatement(in: open))
        guard let rewrite: WritePlan.Rewrite = plan.rewrite else { preconditionFailure("a repeated write has rows") }
        let rules = try RowRules(rewrite, write.target, clock: open.clock)
        write.repeats = RunningWrite.Repeats(arguments: arguments, conflictUpdate: repeated.conflictUpdate)
        let written: [Int]
        switch repeated.source {
        case .values(let values):
            try await insert(Delta(columns: try arguments.evaluating(values), count: arguments.count), rules, write)
            written = plan.conflict == nil ? Array(0..<arguments.count) : write.repeats?.written.sorted() ?? []
        case .row(_, let steps):
            let (runs, rows): ([Int32], Delta) = try await presentRows(withKeys: key ?? [], write)
            let found: (runs: [Int32], rows: Delta) = try steps.apply(to: rows, ofRuns: runs, arguments)
            try await change(Rows(QueryResult(columns: [], batches: [found.rows])), rules, write)
            written = found.runs.map { Int($0) }
        }
        guard write.repeats?.hasChangedKeys == false, write.count == written.count else { throw Self.dependsOnOrder }
        let whole: StatementResult = try await end(write)
        try await enforceKeys(after: write.statement, in: open)
        let batches: [Delta] = try await whole.returned?.collected() ?? []
        let returned: Delta? = batches.isEmpty ? nil : Delta(joining: batches)
        var next: Int = 0
        return (0..<arguments.count).map { run in
            let count: Int = next < written.count && written[next] == run ? 1 : 0
            var result = StatementResult(plan.verb == .insert ? .inserted(count) : .wrote(plan.verb.rawValue, count))
            result.zone = settings.style.zone
            if let columns: [ColumnSchema] = whole.returned?.columns {
                let own: Delta? = count == 0 ? nil : returned?.slice(next..<next + 1)
                result.returned = Rows(QueryResult(columns: columns, batches: own.map { [$0] } ?? []))
            }
            next += count
            return result
        }
    }

    /// This error never reaches a client: the session answers it by running the statements one by one.
    private static let dependsOnOrder = SessionError(
        .execution, .internalError, "the result of these statements may depend on their order")
}

extension RepeatedWrite.Steps {
    /// Applies the steps to rows, each with the arguments of its run. Returns the resulting rows and their runs.
    func apply(to rows: Delta, ofRuns runs: [Int32], _ arguments: Delta) throws(SessionError) -> (
        runs: [Int32], rows: Delta
    ) {
        var runs: [Int32] = runs
        var rows: Delta = rows
        for step in steps {
            let input = Delta(columns: rows.columns + arguments.gather(runs).columns, count: rows.count)
            switch step {
            case .project(let values): rows.columns = try input.evaluating(values)
            case .filter(let condition):
                let passes: Column = try input.evaluating([condition])[0]
                let kept: [Int32] = (0..<Int32(rows.count)).filter { passes.datum(at: Int($0)) == .boolean(true) }
                runs = kept.map { runs[Int($0)] }
                rows = rows.gather(kept)
            }
        }
        return (runs, Delta(columns: Array(rows.columns.prefix(width)), count: rows.count))
    }
}

extension Delta {
    fileprivate func evaluating(_ values: [Expression]) throws(SessionError) -> [Column] {
        try values.map { value throws(SessionError) in try RowRules.evaluate(try RowRules.compile(value), self) }
    }
}

extension PreparedStatement {
    /// Whether ``SQLSession/execute(_:forEach:)`` may be able to run it.
    package var isWriteWithParameters: Bool {
        plan != nil && !parameters.isEmpty && statement?.isWrite == true && transfer == nil
    }

    /// Whether each run writes at most one row, without a query. False until the statement has a plan for all
    /// arguments.
    package var writesOneRow: Bool {
        if case .write(let write)? = plan?.entry?.bound { RepeatedWrite(write) != nil } else { false }
    }
}

internal import Actors
package import Coordination
package import Dataflow
internal import Log
package import SQL

// The ordinary path of a query: it binds the query, reads the rows of its relations at one epoch (one numbered step of
// the pipeline, so that they are consistent), and has `QueryScheduler` compute the answer from them. On the way, it
// applies the limits of the client's roles, and adds the uncommitted rows of the open transaction.
// SQLSession+Programs.swift has the fast path for simple prepared queries.

extension SQLSession {
    /// Binds and runs a query. The query is bound again if one of its relations goes between binding and reading,
    /// because the name may stand for another relation by then.
    func answer(_ query: ParsedStatement) async throws(SessionError) -> StatementResult {
        let end: ContinuousClock.Instant = min(deadline, .now + Self.switchLimit)
        var asked: Set<[UInt8]> = []
        var catalog = Catalog()
        var repeatsUntil: ContinuousClock.Instant?
        while true {
            catalog.answers = exchange(&catalog, with: sameVersions(as: await backend.catalogForQueries())).answers
            let bound: BoundStatement = try await bind(query, catalog)
            do throws(SessionError) {
                return try await execute(bound, catalog)
            } catch {
                if error.code == RecordedFunction.waiting, case .query(_, let relations) = bound {
                    try await backend.sessions.features.first((any FunctionCallingFeature).self).ask(
                        for: error, &asked, among: relations, &catalog, in: self)
                    continue
                }
                if try await mayRepeat(after: error, until: &repeatsUntil) { continue }
                guard case .node = error.origin, case .query(_, let relations) = bound, .now < end else { throw error }
                let newest: Catalog = await backend.catalog().0
                let read: [RelationID] = relations.map { $0.ownerOfDeadLetters.map { RelationID($0) } ?? $0 }
                guard read.contains(where: { catalog[$0] != nil && newest[$0] == nil }) else { throw error }
                let watch: EventWatch = backend.runtime.watch(of: .catalog)
                if await backend.catalogForQueries().ids == catalog.ids {
                    try await watch.wait(within: end - .now)
                }
            }
        }
    }

    /// Runs a query's plan. The parts that look at rows one by one run on the workers that hold the rows.
    /// The query sees tables with the `own` rows of its transaction. With `check`, it checks the views that it reads
    /// for failed rows. With `isRerun`, it runs for a ``PreparedQuery``, and does not count among its role's queries.
    package func query(
        _ plan: QueryPlan, _ relations: [RelationID], isExplained: Bool, isLookUp: Bool = false,
        isRerun: Bool = false, own: [RelationID: UncommittedRows] = [:], pin: PinnedEpoch? = nil,
        checking check: (use: RowsUse, catalog: Catalog)? = nil
    ) async throws(SessionError) -> (result: StatementResult, statistics: [OperatorStatistics]) {
        let deadline = deadline
        // A call of `set_config` fixes no epoch, so that a transaction can still say what its first read waits for.
        let onlyConfigures: Bool = !readsNewest && plan.argumentsOfSetConfig != nil
        if settings.awaitsWrites, pin == nil, !isRerun, !onlyConfigures { try await awaitWrites(under: relations) }
        let (plan, lease): (QueryPlan, FunctionLease?) = try await filled(plan)
        defer { withExtendedLifetime(lease) {} }
        let place: RoleUse.Share? = isLookUp || isRerun ? nil : use.share(.queries, rights)
        defer { place?.release() }
        if let rights, let reason: String = place?.set(1) {
            let error: SessionError = SessionError(.overload, .tooManyConnections, reason + "; try again soon")
            throw await backend.caller.refused(error, rights, "query")
        }
        let shares: [RoleShare] = rights?.limits(.cpu).map { RoleShare(role: $0, cpu: $1) } ?? []
        let query = queries.enter(
            text.isEmpty ? "the rows of " + relations.map(\.label).joined(separator: ", ") : text, before: deadline,
            within: use.share(.memory, rights), payers: shares)
        defer { queries.leave(query) }
        var asked: QueryPlan = plan
        if !shares.isEmpty { asked.shares = shares }
        (asked.scansLogs, asked.isAnalyzed) = (true, isExplained ? true : nil)
        let changes: [RelationID: UncommittedRows.Resolved] = UncommittedRows.resolved(own, for: &asked)
        var read: ViewRead
        let isNewest: Bool
        do throws(SessionError) {
            var point: ReadPoint?
            if !onlyConfigures {
                point = try await readPoint(
                    for: relations, needsClock: plan.readsClock, timeout: min(settings.waitLimit, deadline - .now))
            }
            if let pin { point = .pinned(pin) }
            isNewest = point == nil
            read = try await backend.read(
                relations.filter { own[$0]?.replacesAll != true }, for: asked,
                after: settings.after.merging(seen),
                needsClock: plan.readsClock, timeout: min(settings.waitLimit, deadline - .now),
                watched: isLookUp && point == nil ? nil : query, at: point)
        } catch {
            throw error.origin == .node(.timeout) && .now >= deadline
                ? .late : await explained(error, reading: relations)
        }
        if let failure = read.failure { throw await hidingValues(of: SessionError(failure), in: relations) }
        if !read.stoppedTables.isEmpty, !isRerun {
            try await backend.sessions.requireCurrentPolicies(
                over: relations, for: backend.caller.client, rights, at: (read.epoch, read.frontier))
        }
        var notice: String?
        if let check, !isLookUp { notice = try checkFailedRows(of: plan, read, for: check.use, in: check.catalog) }
        do throws(QueryError) {
            for (table, own) in changes {
                read.rows[table] = try UncommittedRows.adding(own, to: read.rows[table] ?? [], read.fragments[table])
            }
        } catch { throw SessionError(error) }
        let answer: (rows: Rows, statistics: [OperatorStatistics])
        do { answer = try await finish(query, read.query ?? plan.at(clock: read.clock), read, of: relations) } catch {
            throw await hidingValues(of: error, in: relations)
        }
        try applyConfigured()
        note(read, isNewest: isNewest)
        var result = StatementResult(.rows(answer.rows, of: .select))
        result.epoch = read.epoch == .min ? nil : read.epoch
        result.frontier = read.frontier
        result.stoppedTables = read.stoppedTables
        if !read.stoppedTables.isEmpty {
            result.loadingTables = await backend.sessions.runtime.loadingTables(
                under: relations, at: (read.epoch, read.frontier))
        }
        result.notice = notice
        if read.hold != nil {
            result.notice = "an expectation holds these rows at epoch \(read.epoch); see dataprism.expectations"
        }
        result.limit(to: rights, reading: relations)
        return (result, answer.statistics)
    }

    /// Notes a read, so that later queries see nothing older. A read of the newest epoch covers all that the session
    /// had seen before.
    func note(_ read: ViewRead, isNewest: Bool) {
        let point = Frontier(epoch: read.epoch)
        seen = isNewest && read.hold == nil ? point : seen.merging(point)
    }

    /// Runs the rest of a query over what was read.
    private func finish(
        _ query: RunningQuery, _ plan: QueryPlan, _ read: ViewRead, of relations: [RelationID]
    ) async throws(SessionError) -> (rows: Rows, statistics: [OperatorStatistics]) {
        // A stream's errors reach the client unfiltered, so there is no stream if a policy's error could quote a row.
        guard let (id, pages) = read.scans.first, let scan = pages as? TableScan,
            await !backend.sessions.policiesCanFail(on: relations, for: backend.caller.client, rights),
            let stream: TableStream = TableStream(scan, then: plan, own: read.rows[id] ?? [])
        else { return try await queries.run(query, plan, read.rows, pages: read.scans, mayUseDisk: true) }
        return (try await stream.rows(query, queries.memory.share(.answers), timeout: settings.statementLimit), [])
    }
}

extension SQLSession {
    /// How many answers of recorded functions one query may ask for.
    package static let callsMax: Int = 20
    static let callsHint: String =
        "Call it in a materialized view. Only a plain query of the present rows makes calls itself, and up to \(callsMax)."

    /// All rows of a query whose answer is small.
    package func rows(of query: String) async throws(SessionError) -> [[Datum]] {
        let result: StatementResult? = try await execute(query).first
        var rows: [[Datum]] = []
        while let batch: Delta = try await result?.rows?.pull() {
            for row in 0..<batch.count { rows.append(batch.columns.map { $0.datum(at: row) }) }
        }
        return rows
    }
}

internal import Coordination
internal import Dataflow
internal import Log

// Works out the first update of a subscription to a query. A new client gets all rows. A client that has lost its
// connection sends the *token* of the last update that it received, and should get only the changes that it has missed.
// The node looks for these in the recent changes and results that it still has, and does not compute a relation again
// from the log for them. If it finds none, the client gets all rows again, or an error.
//
// The token has a checksum of the client's rows. With it, the node verifies that the former rows which it has found or
// worked out are really the client's. So the changes never reveal a row that the client has not had and may not read
// now. A *baseline* is the query's result at the epoch at which the subscriber joins.

extension LiveQueries {
    static let beginAgain: String = "Subscribe without a token to begin with all rows."

    /// - Returns: the update, and the checksum of the client's rows after it.
    func firstUpdate(of subscriber: Subscriber, at start: LiveBaseline, after token: LiveToken?)
        async throws(SessionError)
        -> (QueryUpdate, checksum: UInt64?)
    {
        let query: SharedQuery = start.query
        func update(_ changes: LiveChanges, isReset: Bool = false) -> QueryUpdate {
            QueryUpdate(
                after: start.step.epoch, epoch: start.step.epoch, changes: changes, isFirst: true, isReset: isReset)
        }
        let isWhole: Bool = query.rowByRow?.isWhole == true
        guard let token else {
            let wantsRows: Bool = subscriber.request.start == .rows
            // A whole relation may be large, and its tokens need no checksum.
            if !wantsRows, isWhole { return (update(noChanges(of: query)), nil) }
            let rows: LiveChanges = try await allRows(at: start)
            return (update(wantsRows ? rows : noChanges(of: query)), rows.checksum)
        }
        let group: SubscriberGroup? = subscriber.group
        // The changes retract former rows, and so reveal them. The signature proves that this user has had those rows.
        let isSigned: Bool = group?.signer?.hasSigned(token.text) != false
        let mayReadPast: Bool =
            isSigned || query.prepared.relations.allSatisfy { group?.rights?.allows(.history($0)) == true }
        // No changes lead from rows with other columns to the present rows, even if the values are the same.
        let hasSameColumns: Bool = token.columnsHash.map { $0 == subscriber.columnsHash } ?? true
        let missed: [Delta]? = hasSameColumns ? await changes(since: token, upTo: start, mayReadPast: mayReadPast) : nil
        if isWhole, token.isOfWholeRelation, let missed, let rowByRow: RowByRowQuery = query.rowByRow {
            let changes: LiveChanges = await Self.sum(
                try await rowByRow.results(of: missed, hidesRows: false), query.prepared.columns, memory)
            return (update(changes), token.checksum.map { $0 &+ changes.checksum })
        }
        if hasSameColumns, let checksum: UInt64 = token.checksum {
            let rows: LiveChanges = try await allRows(at: start)
            if rows.checksum == checksum { return (update(noChanges(of: query)), checksum) }
            var changes: LiveChanges?
            switch start.content {
            case .rows(let now):
                guard mayReadPast, let then: ResultRows = await formerRows(of: query, token, isSigned: isSigned) else {
                    break
                }
                changes = await Self.difference(from: then, to: now, query.prepared.columns, memory)
            case .rowByRow(let present):
                guard let missed else { break }
                let others: [SharedQuery.QueryContent] =
                    isSigned ? former[.query(user: group?.signer?.holder, relation: present.relation)] : []
                changes = await self.changes(to: rows, from: checksum, missed, at: start, otherwiseUnder: others)
            }
            if let changes { return (update(changes), rows.checksum) }
        }
        guard subscriber.request.acceptsReset else {
            let reason: String =
                hasSameColumns
                ? "your rows have changed since that token, and this node no longer knows how"
                : "that token was given for rows with other columns than this subscription has now"
            throw SessionError(
                .execution, .snapshotTooOld,
                mayReadPast ? reason : "this token was not given to you, and you may not read former rows",
                hint: Self.beginAgain)
        }
        let rows: LiveChanges = try await allRows(at: start)
        return (update(rows, isReset: true), rows.checksum)
    }

    /// All rows at a baseline that was taken just now. Subscribers that begin together share them.
    func allRows(at start: LiveBaseline) async throws(SessionError) -> LiveChanges {
        let query: SharedQuery = start.query
        let isPresent: Bool = start.version == query.version
        if isPresent, let rows: LiveChanges = query.allRows { return rows }
        if isPresent, let task = query.readingAllRows { return try await task.value.get() }
        let task = Task { () -> Result<LiveChanges, SessionError> in
            do throws(SessionError) {
                if case .rows(let rows) = start.content {
                    return .success(await Self.difference(from: nil, to: rows, query.prepared.columns, memory))
                }
                // Only the epoch at which an expectation holds the rows can be too old for the shards, and need a
                // replay.
                let rows: [Delta] = try await rows(at: start, allowsReplay: query.hold(at: start.step) != nil)
                return .success(await Self.sum(rows, query.prepared.columns, memory))
            } catch { return .failure(error) }
        }
        if isPresent { query.readingAllRows = task }
        let result: Result<LiveChanges, SessionError> = await task.value
        if start.version == query.version {
            query.readingAllRows = nil
            if case .success(let rows) = result { query.allRows = rows }
        }
        return try result.get()
    }

    /// The rows at a baseline, in any order.
    ///
    /// - Parameter successor: the relation that may have replaced the baseline's.
    func rows(at baseline: LiveBaseline, allowsReplay: Bool, successor: RelationID? = nil) async throws(SessionError)
        -> [Delta]
    {
        switch baseline.content {
        case .rows(let rows): return rows.rows
        case .rowByRow(let query):
            let found: [Delta]
            do {
                found = try await runtime.rows(
                    for: query, at: baseline.query.logPosition(at: baseline.step), allowsReplay: allowsReplay,
                    successor: successor)
            } catch { throw SessionError(ofThePast: error) }
            return try await query.results(of: found, hidesRows: baseline.query.key.hidesRows)
        }
    }

    /// For a query that is applied to the changes of one relation row by row, returns how that relation has changed
    /// since the token. Returns nil if that is not known.
    private func changes(since token: LiveToken, upTo start: LiveBaseline, mayReadPast: Bool) async -> [Delta]? {
        let now: LogPosition = start.query.logPosition(at: start.step)
        guard let id: RelationID = start.query.rowByRow?.relation, let relation: FollowedRelation = followed[id],
            let (epoch, isCurrent) = relation.tokens.place(of: token.text, now: now)
        else { return nil }
        if isCurrent { return [] }
        guard mayReadPast, epoch < now.epoch else { return nil }
        if let rows: [Delta] = relation.recent.rows(after: epoch, upTo: now.epoch) { return rows }
        do { return try await runtime.keptChanges(of: id, after: epoch, upTo: now.epoch) } catch { return nil }
    }

    /// The changes that lead to `rows` from the rows with `checksum`, given the `missed` changes of the relation.
    ///
    /// - Parameter others: queries that this user has followed lately. The token may be of one, if memberships have
    ///   changed.
    private func changes(
        to rows: LiveChanges, from checksum: UInt64, _ missed: [Delta], at start: LiveBaseline,
        otherwiseUnder others: [SharedQuery.QueryContent]
    ) async -> LiveChanges? {
        for (number, content) in ([start.content] + others).enumerated() {
            guard case .rowByRow(let query) = content, query.types == rows.columns.map(\.type) else { continue }
            do throws(SessionError) {
                var parts: [Delta] = try await query.results(of: missed, hidesRows: true)
                if number > 0 {
                    // The client is brought up to date under its former rights. Then those rows are replaced by the
                    // present ones.
                    let other = LiveBaseline(start.query, content, at: start.step)
                    parts += try await self.rows(at: other, allowsReplay: false).map { $0.negated() } + rows.rows
                }
                let changes: LiveChanges = await Self.sum(parts, rows.columns, memory)
                if checksum &+ changes.checksum == rows.checksum { return changes }
            } catch {
                // The query has failed on a row that the client never had, so the next candidate is tried.
            }
        }
        return nil
    }

    /// The rows of a token, from memory or from shards that still have its epoch.
    private func formerRows(of query: SharedQuery, _ token: LiveToken, isSigned: Bool) async -> ResultRows? {
        guard let checksum: UInt64 = token.checksum, let sessions else { return nil }
        let kept: [SharedQuery.QueryContent] =
            isSigned ? former[.rows(query: query.key.identity.hashValue, checksum: checksum)] : []
        for case .rows(let rows) in kept where rows.isOrdered == query.key.isOrdered { return rows }
        // A query of a past epoch applies the memberships of that time, so it needs a token that was signed for this
        // user.
        guard isSigned else { return nil }
        do {
            guard let pin: PinnedEpoch = try await runtime.keptEpoch(token.epoch, of: query.prepared.relations)
            else { return nil }
            let run: PreparedQuery.Run = try await query.prepared.run(
                among: sessions, at: pin, clock: WallClock.microseconds)
            let rows = ResultRows(run.rows, isOrdered: query.key.isOrdered, in: memory)
            return rows.checksum == checksum ? rows : nil
        } catch { return nil }
    }

    @concurrent static func sum(_ parts: [Delta], _ columns: [ColumnSchema], _ memory: MemoryBudget) async
        -> LiveChanges
    {
        LiveChanges(adding: parts, columns, in: memory)
    }

    @concurrent static func difference(
        from before: ResultRows?, to after: ResultRows, _ columns: [ColumnSchema], _ memory: MemoryBudget
    ) async -> LiveChanges {
        .between(before, after, columns, in: memory)
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log

// Runs the subscribed queries whose inputs have changed, and hands the changes of their results to the clients, in one
// batch for each client.
//
// One expensive query must not delay all other subscribers. So queries run in *rounds*, each of which brings some of
// them up to one *step*, a committed epoch of the pipeline. The main loop of `LiveQueries` waits only for a quick round
// of the cheapest queries. The others run in slow rounds beside it, one for each order of magnitude of their cost, and
// each slow round then rests for as long as it took. So an expensive query skips epochs, and delays only queries that
// are about as expensive.

extension LiveQueries {
    /// The queries of a round that no task has begun yet.
    private final class QueryRound {
        let step: LiveStep
        var open: [SharedQuery]
        var taskCount: Int = 0

        init(_ queries: [SharedQuery], at step: LiveStep) {
            self.step = step
            open = queries.reversed()
        }
    }

    /// The result of one run of a shared query.
    struct RunOutcome: Sendable {
        var content: SharedQuery.QueryContent
        /// The new descriptions (probes) of the rows that the query has read, or nil if they have not changed.
        var probes: [ShardProbe]?
        var changes: LiveChanges?
        /// Whether the sub-queries of a query that goes row by row have other results now.
        var isOtherQuery: Bool = false
    }

    /// The most time that the queries of a quick round may have taken together in their last runs.
    private static let quickCostMax: Duration = .milliseconds(25)
    /// How long the loop waits for a quick round that has turned out slow.
    private static let quickWaitMax: Duration = .milliseconds(100)

    /// Starts the rounds that are due, and waits for the quick one. Returns whether cheap queries are left.
    func runRounds() async -> Bool {
        guard let step, !due.isEmpty else { return false }
        let all: [SharedQuery] = due.values.sorted { $0.cost < $1.cost }
        var cost: Duration = .zero
        let quick: ArraySlice<SharedQuery> = all.prefix { query in
            cost += query.cost
            return cost < Self.quickCostMax
        }
        let rest: ArraySlice<SharedQuery> = all[quick.endIndex...]
        for (costClass, queries) in Dictionary(grouping: rest, by: \.costClass)
        where slowRounds.insert(costClass).inserted {
            let began: ContinuousClock.Instant = .now
            let done: AsyncSignal = begin(QueryRound(queries, at: step), tasks: 2)
            Task {
                // The wait is limited, so that a query that has become more expensive does not hold up its former
                // class.
                await done.wait(atMost: queries.reduce(Self.quickWaitMax) { $0 + $1.cost * 4 })
                await AsyncSignal().wait(atMost: .now - began)
                slowRounds.remove(costClass)
                runtime.commitSignal.notify()
            }
        }
        guard !quick.isEmpty else { return false }
        await begin(QueryRound(Array(quick), at: step), tasks: 4).wait(atMost: Self.quickWaitMax)
        return rest.first.map { !$0.isRunning && $0.backlog != nil && $0.cost < Self.quickCostMax } == true
    }

    /// Returns the signal that is notified at the round's end.
    private func begin(_ round: QueryRound, tasks: Int) -> AsyncSignal {
        for query in round.open {
            due[ObjectIdentifier(query)] = nil
            query.isRunning = true
        }
        let done = AsyncSignal()
        round.taskCount = min(tasks, round.open.count)
        for _ in 0..<round.taskCount {
            Task {
                while let query: SharedQuery = round.open.popLast() {
                    query.runningTask = Task { await run(query, at: round.step) }
                    await query.runningTask?.value
                }
                round.taskCount -= 1
                if round.taskCount == 0 { done.notify() }
            }
        }
        return done
    }

    /// Brings a query to a step. This is also its first run.
    func run(_ query: SharedQuery, at step: LiveStep) async {
        guard !query.isRetired, let sessions, let backlog: SharedQuery.Backlog = query.backlog else { return }
        let began: ContinuousClock.Instant = .now
        figures.runs += 1
        let outcome: RunOutcome
        do {
            outcome = try await Self.outcome(
                of: query.prepared.under(step.catalogOfQueries), query.key, from: query.content, backlog.changes,
                needsRun: backlog.needsRun, completeViews: query.completeViews, at: step.pin, step.catalog, sessions)
        } catch { return retire(query, after: error) }
        guard !query.isRetired else { return }
        guard !outcome.isOtherQuery else { return retire(query) }
        query.cost = .now - began
        if let probes: [ShardProbe] = outcome.probes { index(probes, of: query) }
        if case .rows(let rows)? = query.content, outcome.changes?.isEmpty == false { remember(rows, of: query) }
        query.content = outcome.content
        query.backlog = nil
        query.isRunning = false
        query.runningTask = nil
        if let changes: LiveChanges = outcome.changes {
            publish(QueryUpdate(after: backlog.since.epoch, epoch: step.epoch, changes: changes), of: query)
        }
        if step !== self.step { noteChanges(since: step, for: query) }
        query.wakeWaiting()
        let concerned: [SubscriberGroup] = query.listeners.values.compactMap { $0.subscriber?.group }
        await deliver(to: concerned, at: step)
        if let newest: LiveStep = self.step, newest !== step { await deliver(to: concerned, at: newest) }
    }

    @concurrent private static func outcome(
        of prepared: PreparedQuery, _ key: SharedQuery.QueryKey, from content: SharedQuery.QueryContent?,
        _ changes: [Delta], needsRun: Bool, completeViews: [RelationID], at pin: PinnedEpoch, _ catalog: CatalogState,
        _ sessions: Sessions
    ) async throws(SessionError) -> RunOutcome {
        let memory: MemoryBudget = sessions.runtime.memory
        // The wall clock serves as `now()`, because no row of the epoch was written after this time. Advancing the
        // log's own clock for each query would burden the log.
        let clock: Int64 = WallClock.microseconds
        var rowByRow: RowByRowQuery?
        var before: ResultRows?
        switch content {
        case .rowByRow(let query)?: rowByRow = query
        case .rows(let rows)?: before = rows
        case nil:
            rowByRow = key.isOrdered ? nil : prepared.rowByRow(over: key.subject, catalog)
            guard rowByRow != nil, !completeViews.isEmpty else { break }
            // Only a run of the whole query checks for failed rows.
            do {
                let lacking: [RelationID] = try await sessions.runtime.viewsLackingRows(
                    among: completeViews, at: pin)
                if !lacking.isEmpty { rowByRow = nil }
            } catch { throw SessionError(error) }
        }
        guard var query: RowByRowQuery = rowByRow else {
            let run: PreparedQuery.Run = try await prepared.run(among: sessions, at: pin, clock: clock)
            let rows = ResultRows(run.rows, isOrdered: key.isOrdered, in: memory)
            guard rows.fits else { throw SessionError(rows.memory.queryError) }
            let changes: LiveChanges? = before.map { .between($0, rows, prepared.columns, in: memory) }
            return RunOutcome(content: .rows(rows), probes: run.probes, changes: changes)
        }
        var probes: [ShardProbe]?
        if needsRun {
            var results: [RelationID: [Delta]] = [:]
            var read: [ShardProbe] = []
            for (name, part) in query.parts {
                let run: PreparedQuery.Run = try await prepared.replacing(part.plan, relations: part.relations)
                    .run(among: sessions, at: pin, clock: clock)
                results[name] = run.rows
                read += run.probes
            }
            guard content == nil || query.knows(results) else {
                return RunOutcome(content: .rowByRow(query), isOtherQuery: true)
            }
            query.known = results
            probes = read + query.probes
        }
        let rows: [Delta] = try await query.results(of: changes, hidesRows: key.hidesRows)
        return RunOutcome(
            content: .rowByRow(query), probes: probes,
            changes: content == nil ? nil : LiveChanges(adding: rows, prepared.columns, in: memory))
    }

    func index(_ probes: [ShardProbe], of query: SharedQuery) {
        for entry in query.entries { followed[entry.relation]?.index.remove(entry) }
        query.entries = probes.compactMap { followed[$0.relation]?.index.add($0, of: query) }
    }

    func remember(_ rows: ResultRows, of query: SharedQuery) {
        former.add(.rows(rows), as: .rows(query: query.key.identity.hashValue, checksum: rows.checksum))
    }

    /// Looks at the changes that have come while a query ran at an earlier step.
    private func noteChanges(since step: LiveStep, for query: SharedQuery) {
        for id in query.prepared.relations {
            guard let batches: [Delta] = followed[id]?.recent.rows(after: step.epoch) else {
                note(nil, of: id, for: query, since: step)
                continue
            }
            let probes: [ShardProbe] = query.entries.map(\.probe).filter { $0.relation == id }
            for batch in batches {
                let rows: Delta = batch.kept { row in probes.contains { $0.covers(batch.columns, row: row) } }
                if rows.count > 0 { note(rows, of: id, for: query, since: step) }
            }
        }
        if query.backlog != nil { runtime.commitSignal.notify() }
    }

    private func publish(_ update: QueryUpdate, of query: SharedQuery) {
        if !update.changes.isEmpty {
            query.version += 1
            query.allRows = nil
            query.readingAllRows = nil
        }
        for listener in query.listeners.values {
            if listener.baseline == nil { listener.pending.append(update) } else { listener.withheld.append(update) }
            guard let subscriber: Subscriber = listener.subscriber else { continue }
            if let error: SessionError = excess(of: query, for: subscriber) {
                fail(subscriber, error)
            } else if listener.pending.count + listener.withheld.count > 1,
                listener.waitingBytes - update.changes.byteCount > subscriber.request.budget
            {
                let reason: String =
                    "more than its budget of \(subscriber.request.budget) bytes waits for a slow query of its connection"
                fail(subscriber, .tooSlow(reason))
            }
        }
    }

    /// The error of a subscription whose query keeps more rows than it allows.
    func excess(of query: SharedQuery, for subscriber: Subscriber) -> SessionError? {
        guard case .rows(let rows)? = query.content, rows.memory.bytes > subscriber.request.budget else { return nil }
        return SessionError(
            .statement, .programLimitExceeded,
            "the query's rows take more than the subscription's budget of \(subscriber.request.budget) bytes",
            hint: "Create a materialized view of it, and subscribe to that.")
    }

    // MARK: Batches

    /// Gives each group its batch for a step, if the rows of all its subscriptions are known there.
    func deliver(to groups: [SubscriberGroup], at step: LiveStep) async {
        for (number, group) in groups.enumerated() {
            let relations: [RelationID] = group.relations
            if step.positions[relations] == nil {
                step.positions[relations] = await runtime.positions(coveredBy: step.pin.frontier, under: relations)
            }
            if step.stale[relations] == nil {
                let point: (Epoch, Frontier) = (step.epoch, step.pin.frontier)
                step.stale[relations] = Set(await runtime.stoppedTables(under: relations, at: point).keys)
            }
            // Rows that an expectation holds are older than the step.
            let isHeld: Bool =
                !step.pin.holds.isEmpty
                && group.subscribers.contains { $0.listener?.query.heldEpochs(at: step).contains { $0 != nil } == true }
            deliver(
                to: group, at: step, position: isHeld ? nil : step.positions[relations]?.shown(to: group.rights).text,
                stale: step.stale[relations] ?? [])
            if number % 256 == 255 { await Task.yield() }
        }
    }

    private func deliver(to group: SubscriberGroup, at step: LiveStep, position: String?, stale: Set<RelationID>) {
        guard step.epoch >= group.epoch,
            group.subscribers.allSatisfy({ $0.listener?.isKnown(at: step.epoch) != false }),
            !group.hasMovedInPart
        else { return }
        let now: ContinuousClock.Instant = .now
        let wantsTokensSince: ContinuousClock.Instant? = group.wantsTokensSince.take()
        var items: [LiveOutbox.QueuedItem] = []
        var hasMoved = false
        for subscriber in group.subscribers {
            guard let listener: Listener = subscriber.listener else { continue }
            let ready = Array(listener.pending.prefix { $0.epoch <= step.epoch })
            listener.pending.removeFirst(ready.count)
            let wantsToken: Bool = subscriber.lastSent.flatMap { sent in wantsTokensSince.map { sent <= $0 } } == true
            let isStale: Bool = !stale.isEmpty && listener.query.prepared.relations.contains(where: stale.contains)
            let hasOtherMark: Bool = subscriber.lastSent != nil && isStale != subscriber.isStale
            guard
                wantsToken || hasOtherMark || ready.contains(where: { $0.isFirst || $0.isReset || !$0.changes.isEmpty })
            else { continue }
            subscriber.isStale = isStale
            let reset: Int? = ready.lastIndex(where: \.isReset)
            let parts: [LiveChanges] = ready[(reset ?? 0)...].map(\.changes)
            for update in ready where !update.isFirst {
                subscriber.checksum =
                    update.checksumAfterMove ?? subscriber.checksum.map { $0 &+ update.changes.checksum }
            }
            let changes: LiveChanges = parts.isEmpty ? noChanges(of: listener.query) : .merged(parts)
            let update = LiveUpdate(
                id: subscriber.id, isReset: reset != nil, isStale: isStale,
                token: token(of: subscriber, listener.query, at: step, group),
                changes: changes)
            items.append(
                LiveOutbox.QueuedItem(
                    serial: subscriber.serial, id: subscriber.id, content: .update(update),
                    budget: subscriber.request.budget,
                    firstBytes: ready.last { $0.isFirst || $0.isReset }?.changes.byteCount))
            subscriber.lastSent = now
            hasMoved = hasMoved || ready.contains { $0.isMove && !$0.changes.isEmpty }
        }
        group.epoch = step.epoch
        if !items.isEmpty {
            figures.events += 1
            group.outbox.add(
                LiveOutbox.QueuedBatch(epoch: step.epoch, position: position, items: items), mergesAll: hasMoved)
        }
        for signal in exchange(&group.waiting, with: []) { signal.notify() }
    }

    func noChanges(of query: SharedQuery) -> LiveChanges {
        LiveChanges(unchanged: query.prepared.columns, isOrdered: query.key.isOrdered, in: memory)
    }

    private func token(of subscriber: Subscriber, _ query: SharedQuery, at step: LiveStep, _ group: SubscriberGroup)
        -> String
    {
        let logPosition: LogPosition = query.logPosition(at: step)
        let rowByRow: RowByRowQuery? = query.rowByRow
        var place: String?
        if let id: RelationID = rowByRow?.relation, let tokens: ResumeTokens = followed[id]?.tokens {
            if step.places[id]?.epoch != logPosition.epoch {
                step.places[id] = (logPosition.epoch, tokens.token(of: logPosition))
            }
            place = step.places[id]?.text
        }
        let text: String = LiveToken.text(
            place: place ?? LiveToken.place(at: logPosition.epoch), isOfWholeRelation: rowByRow?.isWhole == true,
            checksum: subscriber.checksum, columnsHash: subscriber.columnsHash)
        return group.signer?.signed(text) ?? text
    }
}

extension SharedQuery {
    /// The order of magnitude of the query's cost: 0 up to a tenth of a second, 1 up to a second, and so on.
    fileprivate var costClass: Int { [0.1, 1, 10].count { cost > .seconds($0) } }
}

extension PreparedQuery {
    /// Returns the query in a form that can be applied directly to the changes of one relation, or nil if it has no
    /// such form. If `subject` is given, only that relation is tried.
    fileprivate func rowByRow(over subject: RelationID?, _ catalog: CatalogState) -> RowByRowQuery? {
        let plan: QueryPlan = plan
        return (subject.map { [$0] } ?? relations).lazy.filter { catalog[$0]?.hasShards == true }
            .compactMap { RowByRowQuery(plan, over: $0, allowsAnyPart: subject != nil) }.first
    }
}

extension RowByRowQuery {
    /// Applies the query to `batches`. Other tasks can use the thread between the batches.
    @concurrent func results(of batches: [Delta], hidesRows: Bool) async throws(SessionError) -> [Delta] {
        var results: [Delta] = []
        var rest: ArraySlice<Delta> = batches[...]
        while !rest.isEmpty {
            do { results += try apply(Self.takeBatch(from: &rest)) } catch {
                throw hidesRows ? .ofHiddenRow(error.code) : SessionError(error)
            }
            if !rest.isEmpty { await Task.yield() }
        }
        return results
    }

    /// Takes the first batches and joins them into one. A subscriber that comes back has missed thousands of tiny
    /// batches, and starting a run costs as much as a hundred rows.
    private static func takeBatch(from batches: inout ArraySlice<Delta>) -> Delta {
        var parts: [Delta] = [batches.removeFirst()]
        var rows: Int = parts[0].count
        var bytes: Int = parts[0].byteCount
        while let next: Delta = batches.first,
            next.columns.elementsEqual(parts[0].columns, by: { $0.type == $1.type })
        {
            rows += next.count
            bytes += next.byteCount
            guard rows <= Delta.rowsMax, bytes <= 2 << 20 else { break }
            parts.append(batches.removeFirst())
        }
        return parts.count == 1 ? parts[0] : Delta(joining: parts)
    }
}

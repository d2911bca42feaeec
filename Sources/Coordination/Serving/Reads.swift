internal import Actors
internal import Cluster
package import Dataflow
package import Log
internal import Logging

// Collects the rows that a query needs from the workers of all nodes and from the log, all at one committed epoch
// (numbered step of the pipeline). A frontier is the set of offsets up to which an epoch has read. A shard is one
// worker's share of a relation's rows. A fragment is the part of a query that runs at the shards, so that less data
// travels.

/// The rows of relations at one committed epoch.
package struct ViewRead: Sendable {
    package var epoch: Epoch
    package var frontier: Frontier
    /// The last tick of the clock below the frontier, in microseconds since 1970; nil if there has been none.
    package var clock: Int64?
    /// For each relation, the consolidated rows, one worker after the other. With a query, the results of its fragments
    /// instead.
    package var rows: [RelationID: [Delta]]
    /// The rest of the query, which reads `rows`. nil if no query was given.
    package var query: QueryPlan?
    /// The error of a query's fragment, and so of the query.
    package var failure: QueryError?
    /// Stopped tables that the relations read, sorted. The rows show their last known state.
    package var stoppedTables: [String]
    /// The parts of the query that `query` leaves out.
    package var fragments: [RelationID: QueryFragment] = [:]
    /// With ``QueryPlan/scansLogs``, these pages give the results for tables without a key, which then have no `rows`.
    /// Pages also replace the rows of another relation if the query only sorts them and they exceed memory.
    package var scans: [RelationID: any RowPages] = [:]
    /// The hold, if an expectation keeps the relations at an earlier epoch. The rows are then that epoch's.
    package var hold: ViewHold?
    /// The views that lacked failed rows at this epoch, each with the nearest view that had dead letters. A view is
    /// named only if the query aggregates it, searches it for missing partners, or has found nothing in it.
    package var incomplete: [RelationID: RelationID] = [:]
    /// For a read of an earlier epoch: the dead letters of that epoch that can hold the relations.
    var holdingLetters: HoldingLetters = [:]
}

/// Reads the rows that a query needs, all at one committed epoch, so that the query sees a consistent state.
///
/// A read waits until an epoch covers the input that the caller names, and pins that epoch so that workers keep its
/// rows. It then collects the rows of views from the workers of all nodes, and reads tables without shards from the
/// log. If a recovery makes the epoch unreadable, the read starts again at a newer epoch.
///
/// A read never mixes epochs, and times out instead of answering with an epoch that is too old. The node's lease is
/// checked after the rows are read, so a node that is cut off from the control log does not answer. ``PastReads`` reads
/// earlier epochs.
@NodeActor final class Reads {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    let generation: CurrentGeneration
    let served: Served
    let ticks: Ticks
    let connectors: SourceTasks
    let replays: Replays
    /// How many queries are replaying tables now.
    private var replaying: Int = 0
    /// Which worker holds which key of each view, for look-ups. It is rebuilt when a look-up names a view that it
    /// lacks.
    var places = ViewPartitioning([])

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        ticks: Ticks, connectors: SourceTasks, replays: Replays
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.ticks = ticks
        self.connectors = connectors
        self.replays = replays
    }

    private var state: ControlState { control.state }
    private var catalog: CatalogState { served.catalog }
    private var epochs: EpochProgress { generation.progress }

    /// The rows of all `relations` at the newest committed epoch that covers `after`. Waits for such an epoch.
    ///
    /// With `needsClock`, a tick is appended now and the epoch covers it. The parts of `query` that look at single rows
    /// run where the rows are, so that only their results are sent here.
    ///
    /// Relations are materialized views, tables and dead letters: `<topic>.dead` and
    /// `<view>.dead`. Partitions of `after` that no table reads are ignored.
    ///
    /// - Throws: ``CoordinationError``: `relationUnknown`; `notReady` with the progress while the node replays or a
    ///   view is being built; `timeout`, but never an older answer; `sourceFailed` if a needed source can no longer be
    ///   read; `stopped`.
    func read(
        _ relations: [RelationID], for query: QueryPlan?, after: Frontier, needsClock: Bool, timeout: Duration
    ) async throws(CoordinationError) -> ViewRead {
        try served.check()
        let deadline = ContinuousClock.now + timeout
        let all = relations
        await served.awaitBuilds(of: all, atMost: timeout)
        if let rows = try await staleRows(all, for: query, after: served.relevant(after), before: deadline) {
            return rows
        }
        let tables = relations.filter { isTable($0) }
        let relations = relations.filter { !isTable($0) }
        for table in tables { try checkActive(table) }
        for relation in relations { _ = try parts(of: relation) }
        try await served.awaitCommit(of: all, atMost: timeout)
        var needed = served.relevant(after)
        // If no view reads the clock, it moves only when a query needs it.
        if needsClock { needed[SystemTopic.clock] = try await ticks.tick() }
        guard await served.gate.wait(for: needed, atMost: timeout) else {
            try served.check()
            throw CoordinationError(
                .timeout,
                "the views have not processed the records up to the requested frontier within \(timeout); try again, or see what lags with `dataprism status`"
            )
        }
        while true {
            guard let serving = served.serving, !served.isOutlived else { throw served.catchingUp }
            if let hold: ViewHold = serving.holds.oldest(over: relations + (query?.inlined?.views ?? [])) {
                // The caller reads the rows at the hold's epoch instead.
                return ViewRead(
                    epoch: serving.epoch, frontier: serving.frontier, rows: [:], stoppedTables: [], hold: hold)
            }
            do throws(CoordinationError) {
                return try await read(relations, tables, query, at: serving, watching: [])
            } catch {
                // This epoch is no longer readable, but a newer one may be.
                guard error.code == .superseded else { throw error }
                guard await served.awaitNewer(than: serving, until: deadline) else {
                    context.logger.debug("rows could not be read", metadata: ["reason": "\(error.message)"])
                    let progress = served.replay
                    throw CoordinationError(
                        .notReady, "rows on another node cannot be reached, because the cluster is recovering",
                        progress: progress.done < progress.total ? progress : nil)
                }
                await served.awaitBuilds(of: all, atMost: deadline - .now)
                // A view may have been suspended or begun a rebuild in the meantime.
                if let rows = try await staleRows(all, for: query, after: served.relevant(after), before: deadline) {
                    return rows
                }
            }
        }
    }

    /// Returns the last rows of views that are suspended or being built again, or nil if none of the relations is such
    /// a view. These rows are never mixed with newer rows.
    private func staleRows(
        _ relations: [RelationID], for query: QueryPlan?, after: Frontier, before deadline: ContinuousClock.Instant
    ) async throws(CoordinationError) -> ViewRead? {
        while let serving = served.serving, let name = relations.first(where: { serving.stale[$0] != nil }),
            let last = serving.stale[name]
        {
            if let hold: ViewHold = serving.holds.oldest(over: relations), hold.isOfDeadLetters {
                throw hold.refusal(of: relations, catalog)
            }
            let reason = state.suspension(of: name) ?? "\"\(catalog.name(of: name))\" is being built again"
            guard relations.allSatisfy({ serving.stale[$0] == last }) else {
                throw CoordinationError(
                    .notReady, "old rows of one relation cannot be combined with new rows of others: \(reason)")
            }
            // A later epoch may have brought no records.
            let isLater: Bool = after[SystemTopic.epochs] > last.epoch.rawValue
            var wanted: Frontier = isLater ? after.merging(serving.frontier) : after
            wanted[SystemTopic.epochs] = 0
            guard last.frontier.covers(wanted) else {
                throw CoordinationError(.notReady, "there are no newer rows: \(reason)")
            }
            let split = query?.at(clock: last.clock).split { _ in true }
            let parts = relations.map { (relation: $0, parts: [ShardPart(kind: .views, name: $0)]) }
            var failure: QueryError?
            let rows: [RelationID: [Delta]]
            do throws(CoordinationError) {
                rows = try await self.rows(
                    parts, split?.fragments ?? [:], &failure, of: serving.group, asOf: last.epoch)
            } catch {
                if error.code == .notReady { throw CoordinationError(.notReady, "\(error.message): \(reason)") }
                guard error.code == .superseded, .now < deadline else { throw error }
                // A view has just been built again: the next epoch, which is on its way, shows its new rows.
                do {
                    try await Task.sleep(for: .milliseconds(5))
                } catch {
                    throw CoordinationError(.timeout, "nobody waits for the rows any more")
                }
                continue
            }
            guard membership.holdsLease, !served.isOutlived else {
                throw CoordinationError(
                    .notReady,
                    "this node has lost touch with the control log, so its rows may be out of date; try again in a moment"
                )
            }
            return ViewRead(
                epoch: last.epoch, frontier: last.frontier, clock: last.clock, rows: rows, query: split?.rest,
                failure: failure, stoppedTables: catalog.names(of: relations), fragments: split?.fragments ?? [:])
        }
        return nil
    }

    /// Reads at the epoch and on the workers that `serving` names. This neither waits nor retries.
    func read(_ relations: [RelationID], for query: QueryPlan?, at serving: Serving) async throws(CoordinationError)
        -> ViewRead
    {
        try await read(
            relations.filter { !isTable($0) }, relations.filter { isTable($0) }, query, at: serving,
            watching: Set(state.catalog.failureRules(over: relations).flatMap(\.sources)))
    }

    /// Reads the rows, and at the same epoch the dead letters that matter to the query and those of `watched`.
    private func read(
        _ relations: [RelationID], _ tables: [RelationID], _ query: QueryPlan?, at serving: Serving,
        watching watched: Set<RelationID>
    ) async throws(CoordinationError) -> ViewRead {
        for table in relations + tables { try checkIsRead(table, serving.frontier) }
        // The epoch must stay readable from one step to the next.
        served.pin(serving.epoch)
        defer { served.release(serving.epoch) }
        var read: ViewRead = try await readRows(relations, tables, query, at: serving)
        guard read.failure == nil else { return read }
        let sources: [RelationID: [RelationID]] = state.catalog.sourcesOfMissingRows(in: relations, query, read)
        for source in watched.union(sources.values.joined()).sorted() {
            read.holdingLetters[source] = try await serving.holds(setOffBy: source)
        }
        read.incomplete = sources.compactMapValues { $0.first { read.holdingLetters[$0]?.isEmpty == false } }
        return read
    }

    private func readRows(
        _ relations: [RelationID], _ tables: [RelationID], _ query: QueryPlan?, at serving: Serving
    ) async throws(CoordinationError) -> ViewRead {
        if tables.isEmpty, let query,
            let rest: StepwiseQuery.Rest = try await readInSteps(relations, query, at: serving)
        {
            return ViewRead(
                epoch: serving.epoch, frontier: serving.frontier, clock: serving.clock, rows: rest.rows,
                query: rest.plan,
                stoppedTables: staleTables(under: relations, at: serving))
        }
        let scansLogs: Bool = query?.scansLogs == true && query?.recursions?.isEmpty != false
        let replayed: [RelationID] = tables.filter { !scansLogs || state.catalog[$0]?.hasShards == true }
        let split = query?.at(clock: serving.clock).split { !replayed.contains($0) && sink(withDeadLetters: $0) == nil }
        var fragments: [RelationID: QueryFragment] = split?.fragments ?? [:]
        for id in relations where state.catalog[id]?.keptIndexes.isEmpty == false {
            fragments[id]?.indexes = state.catalog[id]?.keptIndexes.map(\.keys)
        }
        var failure: QueryError?
        let links: JoinLinks = split.map { JoinLinks($0.rest) } ?? JoinLinks()
        var rows = try await rows(of: relations, fragments, links, &failure, at: serving)
        var scans: [RelationID: any RowPages] = [:]
        if scansLogs, tables.isEmpty, split?.rest.graph.nodes.count == 1, let (id, fragment) = fragments.first,
            let own: RelationPages = pages(of: id, fragment, inPlaceOf: rows[id] ?? [], failure, at: serving)
        {
            scans[id] = own
            rows[id] = []
            failure = nil
        }
        // Only fragment results are used to narrow scans. A sink's dead letters are not complete until further below.
        let known: [RelationID: [Delta]] = failure == nil ? rows.filter { fragments[$0.key] != nil } : [:]
        if !replayed.isEmpty { rows.merge(try await replay(replayed, at: serving.logPosition)) { $1 } }
        for table in tables where !replayed.contains(table) {
            rows[table] = []
            guard let fragment: QueryFragment = fragments[table] else { continue }
            scans[table] = try await scan(
                of: table, links.narrowed(fragment, of: table, by: known) ?? fragment, at: serving)
        }
        for relation in relations { rows[relation]? += try await skippedRows(in: relation) }
        let stopped: [String] = staleTables(under: relations + tables, at: serving)
        // This must come after the rows are read. The epoch that this node considers the newest may be long out of
        // date.
        guard membership.holdsLease, !served.isOutlived else {
            throw CoordinationError(
                .notReady,
                "this node has lost touch with the control log, so its rows may be out of date; try again in a moment")
        }
        return ViewRead(
            epoch: serving.epoch, frontier: serving.frontier, clock: serving.clock, rows: rows, query: split?.rest,
            failure: failure, stoppedTables: stopped, fragments: fragments, scans: scans)
    }

    /// Returns pages to read in place of a fragment's results, or nil unless the results exceed memory or leave too
    /// little of it for a sort.
    private func pages(
        of id: RelationID, _ fragment: QueryFragment, inPlaceOf rows: [Delta], _ failure: QueryError?,
        at serving: Serving
    ) -> RelationPages? {
        let memory: Int = context.configuration.memory.others
        guard failure.map({ $0.code == .outOfMemory }) ?? (rows.reduce(0) { $0 + $1.byteCount } > memory / 2),
            let relation: Relation = catalog[id], relation.hasShards, fragment.top == nil, fragment.isAnalyzed != true,
            fragment.isSample != true,
            // Nodes of release 0.6.0 may leave out the columns that choose a page.
            state.member(below: WireVersions.safeDefaults) == nil
        else { return nil }
        ProbeLog.current?.add([ShardProbe(id)], of: id)
        return RelationPages(relation, fragment, at: serving, served, pageBytesMax: memory / 8)
    }

    private func staleTables(under relations: [RelationID], at serving: Serving) -> [String] {
        Set(relations.flatMap { connectors.staleTables(under: $0, at: (serving.epoch, serving.frontier)) }).sorted()
    }

    private func readInSteps(_ relations: [RelationID], _ query: QueryPlan, at serving: Serving)
        async throws(CoordinationError) -> StepwiseQuery.Rest?
    {
        guard !relations.isEmpty, relations.allSatisfy({ catalog[$0]?.hasShards == true }),
            let steps = StepwiseQuery(query.at(clock: serving.clock), catalog)
        else { return nil }
        for relation in relations { try checkActive(relation) }
        let rest: StepwiseQuery.Rest? = await steps.read(in: context.configuration.memory.share(.queries)) {
            [group = serving.group, epoch = serving.epoch] in
            do { return try await group.rows(.views, of: $0, asOf: epoch, through: $1).get() } catch { return nil }
        }
        return membership.holdsLease && !served.isOutlived ? rest : nil
    }

    private func replay(_ tables: [RelationID], at logPosition: LogPosition) async throws(CoordinationError)
        -> [RelationID: [Delta]]
    {
        guard replaying < context.configuration.tableReadsMax else {
            throw CoordinationError(.logBusy, "\(replaying) other queries are replaying tables already; try again soon")
        }
        replaying += 1
        defer { replaying -= 1 }
        return try await replays.rows(of: tables, at: logPosition)
    }

    private func rows(
        of relations: [RelationID], _ fragments: [RelationID: QueryFragment], _ links: JoinLinks,
        _ failure: inout QueryError?,
        at serving: Serving
    ) async throws(CoordinationError) -> [RelationID: [Delta]] {
        // From here to the pin, nothing is awaited. So the epoch stays readable until it is released.
        let epoch = serving.epoch
        var found: [(relation: RelationID, parts: [ShardPart])] = []
        for relation in relations { found.append((relation, try parts(of: relation))) }
        served.pin(epoch)
        defer { served.release(epoch) }
        return try await rows(found, fragments, &failure, of: serving.group, asOf: epoch, links)
    }

    private func rows(
        _ found: [(relation: RelationID, parts: [ShardPart])], _ fragments: [RelationID: QueryFragment],
        _ failure: inout QueryError?, of group: WorkerGroup, asOf epoch: Epoch, _ links: JoinLinks = JoinLinks()
    ) async throws(CoordinationError) -> [RelationID: [Delta]] {
        var rows: [RelationID: [Delta]] = [:]
        let reservation = context.configuration.memory.share(.queries)
        defer { reservation.set(0) }
        var waiting: [(relation: RelationID, parts: [ShardPart])] = found
        while !waiting.isEmpty {
            let known: [RelationID: [Delta]] = rows.filter { fragments[$0.key] != nil }
            let (relation, parts) = waiting.remove(
                at: links.next(among: waiting.map(\.relation), fragments, read: known))
            rows[relation] = []
            for part in parts {
                let made: [Delta]
                if let fragment = fragments[relation].map({ links.narrowed($0, of: relation, by: known) ?? $0 }) {
                    switch try await group.rows(part.kind, of: part.name, asOf: epoch, through: fragment) {
                    case .success(let found): made = found
                    case .failure(let error):
                        failure = error
                        return rows
                    }
                } else {
                    made = try await group.rows(part.kind, of: part.name, asOf: epoch)
                }
                rows[relation]? += made
                guard reservation.set(reservation.bytes + made.reduce(0) { $0 + $1.byteCount }) else {
                    failure = reservation.queryError
                    return rows
                }
            }
        }
        return rows
    }

    private func sink(withDeadLetters id: RelationID) -> SinkDefinition? {
        id.ownerOfDeadLetters.flatMap { catalog[RelationID($0)] }.flatMap { SinkDefinition($0, state.catalog) }
    }

    /// Returns the dead letters of a sink that its target has refused. They are read from the log, outside any epoch.
    private func skippedRows(in id: RelationID) async throws(CoordinationError) -> [Delta] {
        guard let sink: SinkDefinition = sink(withDeadLetters: id) else { return [] }
        let reservation = context.configuration.memory.share(.queries)
        defer { reservation.set(0) }
        return try await context.once { () async throws(LogError) in
            try await SinkLog.deadLetters(of: sink, context.log) { reservation.set($0) }
        }
    }

    /// Whether the relation is a table that is read from the log instead of from shards.
    private func isTable(_ name: RelationID) -> Bool {
        state.catalog[name].map { $0.schema != nil && !$0.hasShards } ?? false
    }

    /// A place where rows are kept.
    private struct ShardPart: Sendable {
        var kind: ShardSet.Kind
        var name: RelationID
    }

    /// Where a relation's rows are at the committed epoch.
    private func parts(of name: RelationID) throws(CoordinationError) -> [ShardPart] {
        guard let owner: String = name.ownerOfDeadLetters else {
            guard catalog[name]?.hasShards == true else {
                throw CoordinationError(.relationUnknown, "there is no materialized view \"\(name.label)\"")
            }
            try checkActive(name)
            return [ShardPart(kind: .views, name: name)]
        }
        if let topic = state.topics[owner] {
            let tables: [ControlState.Topic.Table] = topic.tables(servingIn: catalog)
            for table in tables { try epochs.checkNotLost(table.schema.id, state) }
            return tables.map { ShardPart(kind: .deadLetters, name: $0.schema.id) }
        }
        guard let relation = catalog[RelationID(owner)] else {
            throw CoordinationError(.relationUnknown, "there is no topic or view \"\(RelationID(owner).label)\"")
        }
        try epochs.checkNotLost(relation.id, state)
        if relation.schema != nil { return [ShardPart(kind: .deadLetters, name: relation.id)] }
        try checkActive(relation.id)
        return [ShardPart(kind: .errors, name: relation.id)]
    }

    private func checkActive(_ name: RelationID) throws(CoordinationError) {
        try epochs.checkNotLost(name, state)
        if served.serving?.isActive(name) == true { return }
        if let reason = state.suspension(of: name) { throw CoordinationError(.notReady, reason) }
        throw CoordinationError(
            .notReady, "\"\(catalog.name(of: name))\" is being built", progress: served.buildProgress(name))
    }
}

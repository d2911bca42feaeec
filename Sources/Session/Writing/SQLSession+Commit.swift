internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Carries out COMMIT. Until then, a transaction's rows, grants and changes of the catalog (such as `CREATE TABLE`)
// exist only in its session's memory. COMMIT first takes the remaining locks and makes all checks that can refuse the
// transaction. Then one step decides the commit. For a transaction that has only rows, that step is their append to the
// log, the durable store of records. Otherwise it is the change of the catalog.
//
// A transaction with both must not end up half done. So its rows are first saved in a journal, from which the driver
// (the node that leads the cluster's processing) can append them if this session fails after the catalog has changed.
// Finally, COMMIT waits until the other nodes know the result, and collects notices for the client.

extension SQLSession {
    func commit(_ ended: Transaction) async throws(SessionError) -> StatementResult {
        var result: StatementResult = StatementResult(.session("COMMIT"))
        guard !ended.work.isEmpty else { return result }
        let rights: Rights? = try await backend.caller.rights()
        for (demands, catalog) in ended.needed {
            try await backend.caller.require(demands, rights, in: catalog, for: "commit")
        }
        for name in Array(advisoryLocks.keys) { try await confirmLock(name) }
        ended.transactionTables = [:]
        var gate: String? = await enterGate(for: ended)
        defer { if let gate { backend.runtime.leaveGate(of: gate, at: nil) } }
        if gate == nil { try await takeLastLocks(of: ended) }
        let newest: Catalog = await backend.catalog().0
        for id in ended.work.topics.values.flatMap(\.tables) where newest[id] == nil && ended.work.created[id] == nil {
            // A single statement does not fail because another has given the table a new version.
            if ended.isImplicit, let topic: String = newest.successor(of: id)?.schema?.topic,
                ended.work.topics[topic] != nil
            {
                continue
            }
            throw Self.concurrent("\"\(id.label)\" was dropped or changed")
        }
        try checkRows(of: ended, newest)
        var holder: TableLock?
        defer { (ended.work.operations.isEmpty ? holder : ended.lock)?.releasePushes() }
        if gate == nil { try await checkAgainstOtherInput(ended, newest, holder: &holder) }
        let context: Action.Context = try await backend.context()
        if !ended.work.grants.isEmpty {
            let own: Catalog = ended.work.catalog ?? newest
            try await context.check(ended.work.grants(asIn: own, own), own)
        }
        // The transaction may have dropped an amended table since.
        let pending: [PendingAmendment] = ended.work.amendments.filter {
            !$0.void.isEmpty && (ended.work.catalog ?? newest)[$0.table.id] != nil || newest[$0.table.id] == nil
        }
        let amended: [AmendedTable] =
            pending.isEmpty ? [] : try await amender.prepare(pending, acceptsLoss: settings.acceptsLoss, context)
        var (work, commit, notices): (TransactionWork, PendingCommit?, [String?]) = (ended.work, nil, [])
        if !work.operations.isEmpty || !amended.isEmpty && !work.topics.isEmpty {
            for new in work.created.values { notices.append(try await backend.unusedStart(of: new.relation)) }
            try await backend.checkPlaces(of: Array(work.created.values), work.catalog ?? newest)
            commit = try await journal(ended)
            let troubles: [String?] = try await changeCatalog(&work, amended, commit, ended.lock, context)
            notices += troubles
        } else if !amended.isEmpty {
            notices.append(try await amender.amend(amended, acceptsLoss: settings.acceptsLoss, context))
        }
        let lostGrants: SessionError? = await makeGrants(of: ended.work, done: work, context)
        if !work.topics.isEmpty {
            do throws(SessionError) {
                result.frontier = try await append(work, commit, in: ended.lock)
            } catch var error {
                guard commit != nil || !work.operations.isEmpty || !amended.isEmpty || !work.grants.isEmpty else {
                    throw error
                }
                error.code = .transactionResolutionUnknown
                error.detail =
                    commit == nil
                    ? "The transaction's changes of the catalog have taken effect, but its rows may not be written."
                    : "The transaction is committed, and its rows follow by themselves. Do not run it again."
                throw error
            }
        }
        if let topic: String = gate.take() { backend.runtime.leaveGate(of: topic, at: result.frontier) }
        // Every node must know the new constraints before it lets the next push through.
        if !ended.work.addedRules.isEmpty {
            _ = await backend.runtime.spread(Frontier(), created: [], until: deadline)
        }
        (holder.take() ?? (work.operations.isEmpty ? nil : ended.lock))?.releasePushes()
        for new in work.created.values {
            notices.append(await backend.notice(ofNew: new.relation, beginsEmpty: new.beginsEmpty == true))
            notices.append(await backend.noticeOfKeyFormat(ofNew: new.relation))
        }
        await ended.lock?.release()
        notices.append(await handOverNumbers(of: work))
        if await !backend.runtime.spread(
            result.frontier ?? Frontier(), created: Array(work.created.keys), until: deadline)
        {
            notices.append("The transaction is committed, but other sessions may not see it yet.")
        } else if !work.created.isEmpty, let drafts {
            let more: [String] = await drafts.didCommit(creating: Set(work.created.keys), backend)
            notices += more.filter { !notices.contains($0) }
        }
        if let written: Frontier = result.frontier, !written.isEmpty {
            let point: Frontier = await backend.runtime.lasting(written, isOneAppend: true)
            seen = seen.merging(point)
            result.point = point
        }
        if let lostGrants { throw lostGrants }
        let told: [String] = notices.compactMap { $0 }
        result.notice = told.isEmpty ? nil : told.joined(separator: " ")
        return result
    }

    package static func concurrent(_ reason: String) -> SessionError {
        SessionError(
            .node(.conflict), .serializationFailure, "could not serialize access: \(reason) meanwhile",
            hint: "Run the transaction again.")
    }

    /// A transaction that only adds rows to one table without a key needs no lock, so many such transactions can commit
    /// at once. Like a push of records over HTTP, it only passes the gate of the table's topic, which a lock's holder
    /// can close to hold appends back. Returns the topic whose gate was entered, or nil if the transaction needs locks.
    private func enterGate(for ended: Transaction) async -> String? {
        let work: TransactionWork = ended.work
        guard ended.lock == nil, ended.read.isEmpty, work.operations.isEmpty, work.amendments.isEmpty,
            work.topics.count == 1, let (topic, rows) = work.topics.first, !rows.needsLock
        else { return nil }
        await backend.runtime.enterGate(of: topic)
        guard rows.earliestTime != nil, !rows.tablesThatMayFindThemLate(await backend.catalog().0).isEmpty else {
            return topic
        }
        backend.runtime.leaveGate(of: topic, at: nil)
        return nil
    }

    /// Takes the locks that are needed only at COMMIT: those of tables that were written without being read, and those
    /// of tables that a SERIALIZABLE transaction has read.
    private func takeLastLocks(of ended: Transaction) async throws(SessionError) {
        for topic in ended.work.topics.keys.sorted() {
            _ = try await takeLock(ofTopic: topic, named: topic, in: ended)
        }
        for amendment in ended.work.amendments where !amendment.replacements.isEmpty {
            try await takeLock(ofRulesOf: amendment.table, in: ended)
        }
        guard !ended.work.topics.isEmpty else { return }
        let catalog: Catalog = await backend.catalog().0
        var (open, known): ([RelationID], Set<RelationID>) = (ended.read.sorted(), [])
        while let id: RelationID = open.popLast() {
            guard known.insert(id).inserted, let relation: Relation = catalog[id] else { continue }
            open += relation.dependencies
            if let table: TableSchema = relation.schema { try await takeLock(on: table, in: ended) }
        }
    }

    /// Writes the rows to the journal. nil if there are none.
    private func journal(_ ended: Transaction) async throws(SessionError) -> PendingCommit? {
        guard !ended.work.topics.isEmpty else { return nil }
        let lock: TableLock = ended.lock ?? backend.runtime.makeLock()
        ended.lock = lock
        do throws(CoordinationError) {
            return try await backend.runtime.journal(ended.work.topics.mapValues(\.records), in: lock)
        } catch {
            // Nothing is committed yet, whatever has become of these records.
            throw SessionError(error.code == .indefinite ? CoordinationError(.notReady, error.message) : error)
        }
    }

    /// Makes one change of the catalog with all definitions and amendments. If the statements have to be bound again,
    /// `work` becomes their new result. Returns the notices for the client.
    private func changeCatalog(
        _ work: inout TransactionWork, _ amended: [AmendedTable], _ journaled: PendingCommit?, _ lock: TableLock?,
        _ context: Action.Context
    ) async throws(SessionError) -> [String?] {
        let refreshed: Set<RelationID> = work.refreshed
        let first: TransactionWork = work
        var attempt: Int = 0
        var isTried: Bool = false
        while true {
            attempt += 1
            let (newest, version): (Catalog, Int64) = await backend.catalog()
            let (more, notices): ([CatalogOperation], [String]) = try await amending(amended, work, newest, context)
            let operations: [CatalogOperation] = work.operations.awaiting(refreshed) + more
            var commit: PendingCommit? = journaled
            commit?.created = operations.deployments.map(\.relation.id) + work.exposedTables
            guard !operations.isEmpty || commit != nil else { return [] }
            do throws(CoordinationError) {
                if let commit, let lock { try await backend.runtime.confirm(lock, for: commit) }
            } catch { throw SessionError(error) }
            do throws(SessionError) {
                let all: [CatalogOperation] = operations + (commit.map { [.commit($0)] } ?? [])
                let access: [AccessOperation] = grantsOfSameMoment(first, work.catalog)
                // Work that was bound for another version of the catalog is refused, and bound again.
                guard work.catalog != nil, work.version == version, let drafts else {
                    let expected: Int64 = work.catalog == nil ? version : work.version
                    return notices + (try await backend.change(all, access: access, after: expected))
                }
                if !isTried {
                    try await drafts.tryViews(of: work.operations.awaiting(refreshed), after: version, backend)
                    isTried = true
                }
                let troubles: [String] = try await drafts.commit(
                    all, access: access, after: version, in: self, backend
                ) { () async throws(SessionError) in try await self.checkConsent(to: operations, newest) }
                return notices + troubles
            } catch {
                guard error.origin == .node(.conflict), attempt < Self.commitsMax else { throw error }
            }
            do throws(CoordinationError) { try await backend.runtime.readControlLog() } catch {
                throw SessionError(error)
            }
            work = try await boundAgain(work)
        }
    }

    /// How often a commit tries its change.
    private static let commitsMax: Int = 100

    /// Returns the catalog operations that apply the amendments (the updates and deletions in tables without a key),
    /// and the notices for the client. The operations follow those of `work`.
    private func amending(
        _ given: [AmendedTable], _ work: TransactionWork, _ newest: Catalog, _ context: Action.Context
    )
        async throws(SessionError) -> ([CatalogOperation], [String])
    {
        guard !given.isEmpty else { return ([], []) }
        var catalog: Catalog = work.catalog ?? newest
        // The versions that are built again must have the settings that the transaction has changed.
        let all: [CatalogOperation]
        do throws(SQLError) { all = try newest.onAllVersions(work.operations) } catch { throw SessionError(error) }
        for copy in all where !work.operations.contains(copy) { catalog.apply(copy) }
        var tables: [AmendedTable] = given
        for (place, own) in given.enumerated() {
            guard newest.entry(own.table.id)?.kind == own.table.kind,
                // The transaction may have altered it.
                let present: Relation = catalog[catalog.serving(for: own.table.id)]
            else { throw Self.concurrent("\"\(own.table.name)\" was changed") }
            tables[place].table = present
        }
        return try await amender.operations(amending: tables, acceptsLoss: settings.acceptsLoss, catalog, context)
    }

    private var drafts: (any DraftFeature)? {
        backend.sessions.features.list.lazy.compactMap { $0 as? any DraftFeature }.first
    }

    private var amender: any AmendingFeature {
        get throws(SessionError) { try backend.sessions.features.first((any AmendingFeature).self) }
    }

    /// Binds the transaction's statements again, for the newest catalog. The written rows are kept if their tables come
    /// out the same.
    private func boundAgain(_ former: TransactionWork) async throws(SessionError) -> TransactionWork {
        let own: SessionSettings = settings
        defer { settings = own }
        let (newest, version): (Catalog, Int64) = await backend.catalog()
        var work: TransactionWork = TransactionWork()
        for (statement, then) in former.definitions {
            settings = then
            let catalog: Catalog = work.catalog ?? newest
            let bound: BoundStatement = try await bind(
                statement, statement.isWrite ? work.catalogForRows ?? newest : catalog)
            if let operations: [CatalogOperation] = bound.operations {
                work.add(operations, of: statement, then, catalog, version)
            }
        }
        work.topics = former.topics
        for (id, numbers) in former.numbers where former.created[id] == nil { work.numbers[id] = numbers }
        for (id, deployment) in former.created {
            if deployment.relation.isSequence, let name: String = former.catalog?[id]?.name,
                let new: Relation = work.catalog?[named: name]
            {
                work.numbers[new.id] = former.numbers[id]
            }
            guard let table: TableSchema = deployment.relation.schema,
                former.topics[table.topic] != nil || former.numbers[id]?.isEmpty == false
            else {
                continue
            }
            guard let name: String = former.catalog?[id]?.name, let new: Relation = work.catalog?[named: name],
                work.created[new.id] != nil, new.schema?.topic == table.topic, new.columns == table.columns
            else { throw Self.concurrent("the catalog has changed") }
            work.numbers[new.id] = former.numbers[id]
        }
        return work
    }

    /// Appends the transaction's rows. A cancellation does not end the append, because nobody would know its outcome
    /// then.
    private func append(_ work: TransactionWork, _ commit: PendingCommit?, in lock: TableLock?)
        async throws(SessionError) -> Frontier
    {
        let runtime: NodeRuntime = backend.runtime
        let writes: [String: TopicRecords] = work.topics.mapValues(\.records)
        let appending: Task<Result<Frontier, CoordinationError>, Never> = Task { @concurrent in
            do throws(CoordinationError) {
                if let commit { return .success(try await runtime.complete(commit, writes)) }
                return .success(try await runtime.append(writes, in: lock))
            } catch { return .failure(error) }
        }
        do throws(CoordinationError) { return try await appending.value.get() } catch { throw SessionError(error) }
    }

    /// A transaction counts by itself for the serial and identity columns of tables that it has created or restarted.
    /// This stores those counters in the cluster. Returns a warning if that fails.
    private func handOverNumbers(of work: TransactionWork) async -> String? {
        guard !work.numbers.isEmpty else { return nil }
        let catalog: Catalog = await backend.catalog().0
        for (id, numbers) in work.numbers {
            for column in catalog[id]?.columns ?? [] where numbers[column.name] != nil || work.created[id] == nil {
                guard let identity: ColumnSchema.Identity = column.identity else { continue }
                var draw: NumberDraw = NumberDraw(table: id, column: column.name, span: 0)
                (draw.start, draw.restarts, draw.step) = (numbers[column.name] ?? identity.start, true, identity.step)
                do throws(SessionError) {
                    _ = try await self.draw(draw)
                } catch {
                    return "The next number of \"\(catalog.name(of: id))\" could not be stored: \(error.message)."
                }
            }
        }
        return nil
    }
}

extension TransactionWork {
    /// The tables that the transaction has written to, and that it also exposes to readers: under another name, or
    /// through a new plain view.
    fileprivate var exposedTables: [RelationID] {
        topics.values.flatMap(\.tables).filter { table in
            guard let catalog, !catalog.standsBy(table) else { return false }
            let names: [RelationID] = [table] + catalog.dependents(of: table).filter { $0.isInlined }.map(\.id)
            return operations.contains {
                switch $0 {
                case .bind(let id, _, _), .move(let id, _, _, _): names.contains(id)
                case .create(let new): names.contains(new.relation.id)
                default: false
                }
            }
        }
    }
}

extension Catalog {
    /// Returns the relation that has replaced the dropped version `gone` through recent releases (deployed changes of
    /// the pipeline's SQL), or nil if there is none.
    func successor(of gone: RelationID) -> Relation? {
        let id: RelationID = releases.all.filter { $0.state == .switched }.reduce(gone) { id, release in
            release.members.first { $0.old?.id == id }?.new?.id ?? id
        }
        return self[id]
    }
}

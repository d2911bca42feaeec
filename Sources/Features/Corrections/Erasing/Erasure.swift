internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The first half of `ERASE FROM` (``Erase``), which removes records, such as a person's data, for good. This half runs
/// in the client's session. ``preview()`` only counts what would be erased. ``run()`` finds the records, and stores
/// their offsets in the catalog as a job. The second half, ``ErasureWorkflow``, then removes them in the background.
///
/// ``run()`` waits for that job, and returns the statement's answer: how much was erased, and where copies may remain
/// that Dataprism cannot remove, such as in backups or in the systems that sinks write to.
struct Erasure: Sendable {
    let table: Relation
    let search: RecordSearch
    let acceptsLoss: Bool
    let context: Action.Context

    private var services: CorrectionServices { context.services }
    private var schema: TableSchema { search.table }

    /// Finds the records to erase. For a table with a key, also returns the present rows that will be deleted.
    private func find() async throws -> (RecordSearch.Found, [Delta]) {
        try await services.checkErasable(table, rebuilds: false)
        try await services.catchUp(with: schema)
        try await refuseOrphans()
        guard !schema.primaryKey.isEmpty else { return (try await search.run(services, live: [], below: nil), []) }
        let (rows, frontier): ([Delta], Frontier?) = try await presentRows()
        return (try await search.run(services, live: rows, below: frontier), rows)
    }

    private func presentRows() async throws -> (rows: [Delta], frontier: Frontier?) {
        let result: StatementResult = try await context.sessions.open(.withoutTimeouts).query(
            search.plan, [table.id], isExplained: false
        ).result
        return (try await result.rows?.collected() ?? [], result.frontier)
    }

    /// The tables whose enforced foreign keys refer to the table.
    private func referringTables() async -> [TableSchema] {
        await services.catalog().0.references(to: [], of: table).compactMap(\.key.child.table.schema)
    }

    /// Throws if rows of other tables still refer to the rows to be erased. An erasure does not run a foreign key's
    /// action, because a cascade would only delete the referring rows, and keep their records in the log.
    private func refuseOrphans() async throws {
        let children: [TableSchema] = await referringTables()
        guard !children.isEmpty else { return }
        for child in children { try await services.catchUp(with: child) }
        let rows: [Delta] = try await presentRows().rows
        guard
            let key: ForeignKey = try await context.sessions.open(.withoutTimeouts).foreignKey(
                referringTo: rows, of: table)
        else { return }
        // The message quotes no value, because it may be logged.
        throw SessionError(
            .statement, .foreignKeyViolation,
            "rows of \"\(key.child.table.name)\" still refer to these rows by foreign key \"\(key.constraint.name)\"; nothing was erased",
            hint: "First erase the referring rows, or change their references.")
    }

    func preview() async throws -> [[Datum]] {
        let (found, rows): (RecordSearch.Found, [Delta]) = try await find()
        let catalog: Catalog = await services.catalog().0
        let lost: [Release] = catalog.releases(over: schema.topic).filter { catalog.obstacle(toRebuilding: $0) != nil }
        let old: [Relation] = lost.flatMap(\.ids).compactMap { catalog[$0] }.filter { $0.inactive != nil }
        let unread: [String: OffsetSet] = try await findUnread()
        return try await counts("would erase", found, rows, unread) + emptiedArchives("would empty", unread)
            + lines("would erase", of: findQuotes(found, rows))
            + old.map { [.text("would drop the old version"), .null, .text($0.name)] }
    }

    private func counts(_ verb: String, _ found: RecordSearch.Found, _ rows: [Delta], _ unread: [String: OffsetSet])
        -> [[Datum]]
    {
        let count: Int64 = rows.reduce(0) { $0 + Int64($1.count) }
        return [[.text("\(verb) records"), .bigint(found.all.count), .text(table.name)]]
            + (schema.primaryKey.isEmpty ? [] : [[.text("\(verb) rows"), .bigint(count), .text(table.name)]])
            + unread.sorted { $0.key < $1.key }.map {
                [.text("\(verb) records"), .bigint($0.value.count), .text("topic \"\($0.key)\", which no table reads")]
            }
    }

    /// Returns the lines of the answer about the archives of topics that no table reads. Without a table, nothing can
    /// say which rows the other records of an archived file are.
    private func emptiedArchives(_ verb: String, _ unread: [String: OffsetSet]) async throws -> [[Datum]] {
        guard !unread.isEmpty else { return [] }
        return try await services.archiveLines().filter { unread[$0.topic] != nil }.map {
            [
                .text(verb), .null,
                .text(
                    "the Iceberg table of the archive of \"\($0.topic)\"; its other rows return when a table reads that topic again"
                ),
            ]
        }
    }

    /// Finds the records of dropped tables that contain the condition's column names and texts, by topic.
    private func findUnread() async throws -> [String: OffsetSet] {
        guard search.namesText, await services.canOverwrite else { return [:] }
        var found: [String: OffsetSet] = [:]
        for topic in try await services.unreadTopicsWithRecords() where topic != schema.formerTopic {
            let records: OffsetSet = try await search.run(services, inUnread: topic)
            if !records.isEmpty { found[topic] = records }
        }
        return found
    }

    /// Locks the table, if it has a key, and the tables that refer to it. An open transaction that has read the rows
    /// could write them again or refer to them. So such a transaction must end first, and later ones wait.
    private func lock() async throws -> TableLock {
        let tableLock: TableLock = services.makeLock()
        for locked in (schema.primaryKey.isEmpty ? [] : [schema]) + (await referringTables())
        where tableLock.frontier(of: locked.topic) == nil {
            try await take(locked, in: tableLock)
        }
        return tableLock
    }

    private func take(_ locked: TableSchema, in tableLock: TableLock) async throws {
        var timeout: Duration = .seconds(1)
        while true {
            switch try await tableLock.take(locked.topic, waits: true, until: .now + timeout) {
            case .taken: return
            case .deadlock: throw SessionError(.statement, .deadlockDetected, "deadlock detected; nothing was erased")
            case .busy: if Task.isCancelled { throw SessionError.cancelled }
            }
            timeout = .seconds(10)
            context.connection?.ask(.notice("ERASE waits for a transaction that changes \"\(locked.name)\""))
        }
    }

    func run() async throws -> [[Datum]] {
        let tableLock: TableLock = try await lock()
        defer { withExtendedLifetime(tableLock) {} }
        let (found, rows): (RecordSearch.Found, [Delta]) = try await find()
        let unread: [String: OffsetSet] = try await findUnread()
        var answer: [[Datum]] = try await counts("erased", found, rows, unread) + emptiedArchives("emptied", unread)
        var copies: [String] = try await unsearched(found)
        let quotes: Quotes = try await findQuotes(found, rows)
        let catalog: Catalog = await services.catalog().0
        // What an earlier erasure or a retention has removed from the log may still be elsewhere.
        if !found.all.isEmpty || !unread.isEmpty || !schema.erased.isEmpty || table.cut != nil {
            let counted: OffsetSet = OffsetSet(offsets: found.rows).inOwnTopic.subtracting(schema.erased)
            let mayLose: Bool = catalog.rebuildsToErase(table) && !counted.isEmpty && !acceptsLoss
            try await services.checkErasable(table, rebuilds: mayLose)
            // The workflow's amendment must not be refused either.
            try context.checkLosses(below: [table.id], catalog, accepted: !mayLose)
            var erasure = ErasureRecord.Work(topic: schema.topic, acceptsLoss: acceptsLoss)
            erasure.records = schema.withReplaced(found.all.inOwnTopic)
            erasure.formerRecords = found.all.inFormerTopic
            erasure.unreadRecords = unread.isEmpty ? nil : unread
            _ = try await context.numbered(Amendment(.erase, void: erasure.records), of: table)
            for sink in catalog.sinks(over: schema.topic) {
                _ = try await services.eraseDeadLetters(of: sink, where: search.isNamed)
            }
            try await eraseFromHistory(quotes.texts)
            let number: Int = try await services.begin(erasure, of: table, by: try await context.caller.act())
            let states: [String: ConnectorStatus] = await services.status(isBrief: false).connectors
            for name in catalog.sinks(over: schema.topic).map({ catalog.name(of: $0.relation) }) {
                guard let own: ConnectorStatus = states[name], [.waiting, .stopped, .paused].contains(own.state) else {
                    continue
                }
                context.connection?.ask(
                    .notice(
                        "ERASE waits for sink \"\(name)\", which does not write: \(own.lastError ?? "it is paused")"))
            }
            if let note: String = try await Self.wait(for: number, services) {
                answer.append([.text("unfinished"), .null, .text("release \(number) goes on by itself: \(note)")])
            } else {
                try await awaitOtherVersions(droppedSince: catalog)
            }
            copies += await otherCopies(catalog, embedded: await services.canOverwrite)
        } else {
            try await eraseFromHistory(quotes.texts)
        }
        answer += await lines("erased", of: quotes)
        return answer + copies.map { [.text("copies remain"), .null, .text($0)] }
    }

    /// Waits until the erasure is finished, or until the driver reports what holds it up. Returns that reason, if there
    /// is one.
    static func wait(for number: Int, _ services: CorrectionServices) async throws(SessionError) -> String? {
        let watch: EventWatch = services.watch(of: .catalog)
        while let record: ErasureRecord = await services.catalog().0.releases.job(number)?.erasure, record.work != nil {
            if let note: String = record.head.note { return note }
            try await watch.wait()
        }
        return nil
    }

    /// A release (a deployed change of the pipeline's SQL) may keep staged or previous versions of views. An erasure
    /// drops the versions that have read its records. This method waits until they are built again, so that the
    /// client's next statement finds them.
    private func awaitOtherVersions(droppedSince before: Catalog) async throws(SessionError) {
        let watch: EventWatch = services.watch(of: .catalog)
        func isBeingBuilt(_ id: RelationID) async -> Bool {
            // If a version will never get its rows, its release deals with that, so the erasure does not wait.
            do throws(CoordinationError) { return try await services.isBeingBuilt(id) } catch { return false }
        }
        while true {
            let catalog: Catalog = await services.catalog().0
            let releases: [Release] = catalog.releases.kept.filter { before.releases[$0.number] != nil }
            var isWaiting: Bool = releases.contains(where: catalog.isSoonRebuilt)
            for id in releases.flatMap(\.ids) where !isWaiting && before[id] == nil && catalog.standsBy(id) {
                if catalog[id]?.isInlined == false { isWaiting = await isBeingBuilt(id) }
            }
            guard isWaiting else { return }
            try await watch.wait(within: .seconds(1))
        }
    }

    /// Describes the places that may hold copies, but in which the condition cannot be evaluated.
    private func unsearched(_ found: RecordSearch.Found) async throws -> [String] {
        var copies: [String] = []
        if case let count:Int = found.undecided.values.reduce(0, { $0 + $1.count }), count > 0 {
            copies.append(
                "perhaps in \(count) refused records that cannot be decoded; a condition must name a text in them")
        }
        let topics: [String] = try await services.unreadTopicsWithRecords().filter { $0 != schema.formerTopic }
        if !topics.isEmpty {
            let names: String = topics.prefix(10).joined(separator: ", ") + (topics.count > 10 ? ", …" : "")
            copies.append(
                "perhaps in topics that no table reads any more (\(names)); DROP TOPIC deletes them")
        }
        for reader in await services.tables(of: schema.formerTopic ?? "") {
            copies.append("table \"\(reader.name)\", which reads the topic that this one was copied from")
        }
        return copies
    }

    /// Describes the places outside the erasure's reach that may keep copies. `embedded` is false if the log is in
    /// Kafka.
    private func otherCopies(_ catalog: Catalog, embedded: Bool) async -> [String] {
        var copies: [String] = []
        for topic in embedded ? [] : [schema.topic, schema.formerTopic].compactMap({ $0 }) {
            let remedy: String =
                await services.reasonToKeep(topic: topic)
                ?? (topic == schema.topic
                    ? "To delete them now, start the nodes with --archive, give the table archive = true, and erase again"
                    : "DROP TOPIC deletes them")
            copies.append(
                await services.erasesByArchiving(topic)
                    ? "the brokers' files of topic \"\(topic)\", until its segment.ms has passed; no client can read them"
                    : "topic \"\(topic)\" of the log in Kafka, until its retention; no table reads them. \(remedy)")
        }
        let sinks: [SinkDefinition] = catalog.sinks(over: schema.topic)
        for sink in sinks {
            let name: String = catalog.name(of: sink.relation)
            copies.append(
                sink.connector == "iceberg"
                    ? "the files that sink \"\(name)\" has written, until they are compacted and their snapshots have expired"
                    : "what sink \"\(name)\" has written, unless its target applies deletions; files and topics do not")
            if !embedded { copies.append("the dead letters of sink \"\(name)\", in Kafka") }
        }
        if table.lostRows != nil {
            copies.append("rows of views that were made of records which the retention has deleted")
        }
        if table.cut != nil, table.dropsDeadLetters != true {
            copies.append("the dead letters of \"\(table.name)\" whose records the retention has deleted")
        }
        for alert in catalog.alerts(over: schema.topic) {
            copies.append(
                "the labels and annotations of alert \"\(alert.name)\"; ERASE FROM \(SQLText.typed(alert)) removes them"
            )
        }
        copies += catalog.remainingAnswers(after: table)
        let hasSource: Bool = services.connectors.hasTask(schema)
        if hasSource { copies.append("the source of the \(schema.connector) connector") }
        if hasSource || !sinks.isEmpty {
            copies.append("the output of nodes, if an error of a connector has quoted a row")
        }
        return copies + ["backups and exported snapshots from before now", "what clients and subscribers have read"]
    }
}

extension CatalogService {
    /// Writes an erasure's first record. Returns its number.
    func begin(_ work: ErasureRecord.Work, of table: Relation, by act: Release.Act) async throws -> Int {
        var head = JobRecord.Head(number: 0, source: "ERASE \(table.name)", begun: act)
        try await store { releases in
            head.number = releases.nextNumber
            return .erasure(ErasureRecord(head, work: work))
        }
        return head.number
    }
}

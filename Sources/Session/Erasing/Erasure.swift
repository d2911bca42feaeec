internal import Actors
internal import Coordination
internal import Dataflow
internal import Log

/// One run of ``Erase``. docs/decisions/0040-erasing.md has the reasons for the order of its steps.
struct Erasure: Sendable {
    let table: Relation
    let search: RecordSearch
    let acceptsLoss: Bool
    let context: Action.Context

    private var coordinator: Coordinator { context.coordinator }
    private var schema: TableSchema { search.table }
    /// How long it waits for sinks to write the deletions, and for old versions to go.
    private static let waitLimit: Duration = .seconds(15)

    /// The rows of a table with a key that go. The log may no longer have their records.
    private func rows() async throws -> (rows: [Delta], keys: Set<[UInt8]>, frontier: Frontier?) {
        guard !schema.primaryKey.isEmpty else { return ([], [], nil) }
        try await coordinator.catchUp(with: schema)
        let result: StatementResult = try await context.sessions.open().query(
            search.plan, [table.id], isExplained: false
        ).result
        let rows: [Delta] = result.rows?.all() ?? []
        return (rows, Set(rows.flatMap { rows in (0..<rows.count).map { search.key(of: rows, $0) } }), result.frontier)
    }

    /// Tombstones do not take back rows without a key, nor a key's former versions.
    private func rebuilds(_ catalog: Catalog) -> Bool {
        schema.primaryKey.isEmpty || catalog.nodes.contains { $0.kind == .records(table: table.id) }
    }

    func preview() async throws -> [[Datum]] {
        try await coordinator.checkErasable(table, rebuilds: false)
        let (_, keys, frontier): ([Delta], Set<[UInt8]>, Frontier?) = try await rows()
        let found: RecordSearch.Found = try await search.run(
            coordinator, deleted: keys, below: frontier, isPreview: true)
        let old: [[Datum]] = await oldVersions().map { [.text("would drop the old version"), .null, .text($0.name)] }
        return counts("would erase", found.all.count, keys.count) + old
    }

    private func counts(_ verb: String, _ records: Int64, _ rows: Int) -> [[Datum]] {
        [[.text("\(verb) records"), .bigint(records), .text(table.name)]]
            + (schema.primaryKey.isEmpty ? [] : [[.text("\(verb) rows"), .bigint(Int64(rows)), .text(table.name)]])
    }

    func run() async throws -> [[Datum]] {
        try await coordinator.checkErasable(table, rebuilds: false)
        let (rows, keys, frontier): ([Delta], Set<[UInt8]>, Frontier?) = try await rows()
        let mustRebuild: Bool = rebuilds(await coordinator.catalog().0)
        try await coordinator.checkErasable(table, rebuilds: mustRebuild && !keys.isEmpty && !acceptsLoss)
        try await coordinator.append(tombstones: tombstones(rows))
        let found: RecordSearch.Found = try await search.run(
            coordinator, deleted: keys, below: frontier, isPreview: false)
        let answer: [[Datum]] = counts("erased", max(0, found.all.count - Int64(keys.count)), keys.count)
        // This may be the second run of an erasure whose records are overwritten, or were in snapshots only.
        guard !found.all.isEmpty || !schema.erased.isEmpty || table.cut != nil else {
            return answer + remaining(try await unsearched(found))
        }
        let counted: OffsetSet = OffsetSet(offsets: without(schema.erased, found.rows))
        let isRebuilt: Bool = mustRebuild && !counted.isEmpty
        try await coordinator.checkErasable(table, rebuilds: isRebuilt && !acceptsLoss)
        try await coordinator.catchUp(with: schema)
        let texts: Set<String> = try await texts(of: rows, found)
        if await !oldVersions().isEmpty { try await context.sessions.open().execute("FINISH RELEASE") }
        try await waitForOldVersions()
        if isRebuilt {
            _ = try await context.amend(table, by: Amendment(.erase, void: counted), acceptsLoss: acceptsLoss)
            try await waitForOldVersions()
        }
        try await amend(.dismiss, found.rows.merging(found.malformed, uniquingKeysWith: +))
        var copies: [String] = await waitForSinks() + (try await eraseFromSinks(texts))
        if try await !coordinator.replaceSnapshots() {
            copies.append("files of snapshots that a backup or a query still reads; run ERASE again when it is done")
        }
        try await amend(.erase, withReplaced(found.all).ranges.mapValues { $0.flatMap { $0 } })
        let now: Relation = try await current().table
        if try await !coordinator.overwriteErased(of: now.schema ?? schema) {
            copies.append("topic \"\(schema.topic)\" of the log in Kafka, until its retention; no table reads them")
        }
        copies += try await unsearched(found) + otherCopies(now)
        return answer + remaining(copies)
    }

    private func remaining(_ copies: [String]) -> [[Datum]] {
        copies.map { [.text("copies remain"), .null, .text($0)] }
    }

    /// Adds the former versions of updated rows. Nothing says which record a row has replaced, so all go that its
    /// amendment has made void. They could never count again: with an erased row, the amendment cannot be undone.
    private func withReplaced(_ found: OffsetSet) -> OffsetSet {
        (schema.amendments ?? []).reversed().reduce(found) { all, amendment in
            amendment.admitted.overlaps(all) ? OffsetSet(joining: [all, amendment.void]) : all
        }
    }

    /// Where the condition cannot be asked.
    private func unsearched(_ found: RecordSearch.Found) async throws -> [String] {
        var copies: [String] = []
        if found.undecided > 0 {
            copies.append(
                "perhaps in \(found.undecided) refused records that cannot be decoded; a condition must name a text in them"
            )
        }
        let topics: [String] = try await coordinator.unreadTopics()
        if !topics.isEmpty {
            let names: String = topics.prefix(10).joined(separator: ", ") + (topics.count > 10 ? ", …" : "")
            copies.append(
                "perhaps in topics that no table reads any more (\(names)); `dataprism admin trim` empties them")
        }
        return copies
    }

    private func without(_ known: OffsetSet, _ offsets: [Int: [Int64]]) -> [Int: [Int64]] {
        offsets.reduce(into: [:]) { rest, own in rest[own.key] = own.value.filter { !known.contains($0, in: own.key) } }
    }

    private func tombstones(_ batches: [Delta]) -> [PartitionAppend] {
        var sets: [Int32: RecordSet] = [:]
        for rows in batches {
            let partitions: [Int32] = rows.columns[schema.columns.count].withValues(as: Int32.self) { Array($0) }
            for partition in Set(partitions) {
                let own: Delta = rows.kept { partitions[$0] == partition }
                sets[partition, default: RecordSet()].append(
                    contentsOf: RecordEncoder.records(own, of: schema, written: schema.primaryKey, deletes: true))
            }
        }
        return sets.map { PartitionAppend(partition: TopicPartition(schema.topic, Int($0.key)), records: $0.value) }
    }

    /// The table's newest version.
    private func current() async throws -> (table: Relation, version: Int64) {
        let (catalog, version): (Catalog, Int64) = await coordinator.catalog()
        guard let now: Relation = catalog[named: table.name], now.schema?.topic == schema.topic else {
            throw CoordinationError(.refused, "\"\(table.name)\" was dropped or renamed meanwhile; run ERASE again")
        }
        return (now, version)
    }

    /// The tables of the topic, and all that reads them.
    private func readers(_ catalog: Catalog) -> [Relation] {
        var read: Set<RelationID> = Set(catalog.ordered.filter { $0.schema?.topic == schema.topic }.map(\.id))
        for relation in catalog.ordered where relation.dependencies.contains(where: read.contains) {
            read.insert(relation.id)
        }
        return catalog.ordered.filter { read.contains($0.id) }
    }

    /// What a release keeps for a rollback.
    private func oldVersions() async -> [Relation] {
        readers(await coordinator.catalog().0).filter { $0.standby != nil }
    }

    private func waitForOldVersions() async throws {
        let end: ContinuousClock.Instant = .now + Self.waitLimit
        while let old: Relation = await oldVersions().first {
            guard .now < end else {
                throw CoordinationError(.refused, "\"\(old.name)\" is still kept; end its release, and run ERASE again")
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Adds an amendment that changes no row, unless earlier ones have these records.
    private func amend(_ kind: Amendment.Kind, _ offsets: [Int: [Int64]]) async throws {
        let (now, version): (Relation, Int64) = try await current()
        let known: OffsetSet = (kind == .erase ? now.schema?.erased : now.schema?.void) ?? OffsetSet()
        let new: OffsetSet = OffsetSet(offsets: without(known, offsets))
        guard !new.isEmpty else { return }
        try await coordinator.checkErasable(now, rebuilds: false)
        let amendment: Amendment = Amendment(kind, void: new, time: WallClock.microseconds, user: context.rights?.user)
        _ = try context.numbered(amendment, of: now)
        try await coordinator.change([.dismiss(now.id, amendment)], after: version)
    }

    private func sinks(_ catalog: Catalog) -> [Relation] {
        readers(catalog).filter { SinkDefinition($0, catalog) != nil }
    }

    /// The texts in the rows that go, in lower case. Shorter ones would be found everywhere.
    private func texts(of rows: [Delta], _ found: RecordSearch.Found) async throws -> Set<String> {
        guard !sinks(await coordinator.catalog().0).isEmpty else { return [] }
        var texts: Set<String> = []
        func add(_ rows: Delta) {
            for column in rows.columns where column.type == .text {
                for case .text(let text) in (0..<rows.count).map(column.datum) where text.utf8.count >= 3 {
                    texts.insert(text.lowercased())
                }
            }
        }
        rows.forEach(add)
        try await coordinator.forEachRow(of: table.id, at: OffsetSet(offsets: found.rows), add)
        return texts
    }

    /// Nothing says which record a sink's dead letter came of, so its text decides. Returns what remains.
    private func eraseFromSinks(_ texts: Set<String>) async throws -> [String] {
        let catalog: Catalog = await coordinator.catalog().0
        var copies: [String] = []
        for sink in sinks(catalog) {
            guard let definition: SinkDefinition = SinkDefinition(sink, catalog) else { continue }
            let isDone: Bool = try await coordinator.eraseDeadLetters(of: definition) { letter in
                let lower: String = letter.lowercased()
                return search.isNamed(in: letter) || texts.contains { lower.contains($0) }
            }
            if !isDone { copies.append("the dead letters of sink \"\(sink.name)\", in Kafka") }
        }
        return copies
    }

    /// What a sink has not written is in snapshots too. Returns a line for each that stays behind.
    private func waitForSinks() async -> [String] {
        let began: ContinuousClock.Instant = .now
        var open: [String] = sinks(await coordinator.catalog().0).map(\.name)
        while !open.isEmpty, .now < began + Self.waitLimit, !Task.isCancelled {
            await Doorbell().wait(atMost: .milliseconds(50))
            let status: PipelineStatus = await coordinator.status()
            open.removeAll { name in
                let lag: Duration = .microseconds(status.connectors[name]?.lag ?? 0)
                return status.backlogs?[name] == nil || lag > .zero && lag * 2 < .now - began
            }
        }
        return open.map {
            "the changes that sink \"\($0)\" has not written, also in snapshots; run ERASE again when it has"
        }
    }

    private func otherCopies(_ now: Relation) async -> [String] {
        var copies: [String] = sinks(await coordinator.catalog().0).map { sink in
            "what sink \"\(sink.name)\" has written, unless its target applies deletions; files and topics do not"
        }
        if now.lostRows != nil {
            copies.append("rows of views that were made of records which the retention has deleted")
        }
        if coordinator.connectors.hasTask(schema) { copies.append("the source of the \(schema.connector) connector") }
        return copies + [
            "backups and exported snapshots from before now", "what clients and subscribers have read",
            "what nodes have printed of refused records",
        ]
    }
}

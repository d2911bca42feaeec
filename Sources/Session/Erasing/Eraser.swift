internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Carries out an erasure on the driver. It knows only offsets, and each of its steps can be repeated.
/// docs/decisions/0040-erasing.md has the reasons for their order.
struct Eraser: Sendable {
    let release: Release
    let erasure: Release.Erasure
    let sessions: Sessions

    private var coordinator: Coordinator { sessions.coordinator }
    /// How long it waits for sinks to write the deletions.
    private static let waitLimit: Duration = .seconds(15)

    /// Returns why it must run again. nil if all is gone.
    func run() async throws -> String? {
        var (records, texts, reasons): (OffsetSet, Set<String>, [String]) = (erasure.records, [], [])
        // The table may have been dropped since.
        if let table: Relation = await current()?.table, let schema: TableSchema = table.schema {
            try await coordinator.checkErasable(table, rebuilds: false)
            records = OffsetSet(joining: [records, try await deleteRows(of: table, &texts)])
            try await coordinator.catchUp(with: schema)
            var (rows, tombstones): ([Int: [Int64]], [Int: [Int64]]) = ([:], [:])
            try await coordinator.forEachRow(of: table.id, at: records) { found in
                texts.formUnion(found.texts)
                for (row, (partition, offset)) in found.places(at: schema.columns.count).enumerated() {
                    if found.weight(at: row) < 0 {
                        tombstones[partition, default: []].append(offset)
                    } else {
                        rows[partition, default: []].append(offset)
                    }
                }
            }
            try await dropOldVersions()
            let counted: OffsetSet = OffsetSet(offsets: rows).subtracting(schema.erased)
            if !counted.isEmpty, await coordinator.catalog().0.rebuildsToErase(table) {
                let amendment: Amendment = Amendment(.erase, void: counted, user: release.staged.user)
                _ = try await context.amend(table, by: amendment, acceptsLoss: erasure.acceptsLoss)
                try await dropOldVersions()
            }
            // Tombstones must count until the snapshots are replaced.
            try await amend(.dismiss, records.subtracting(OffsetSet(offsets: tombstones)))
        }
        reasons += await laggingSinks().map { "sink \"\($0)\" has not written the deletions" }
        for sink in await coordinator.catalog().0.sinks(over: erasure.topic) {
            // Nothing says which record a sink's dead letter came of, so its text decides.
            _ = try await coordinator.eraseDeadLetters(of: sink) { letter in
                let lower: String = letter.lowercased()
                return texts.contains { lower.contains($0) }
            }
        }
        if try await !coordinator.replaceSnapshots() { reasons.append("a backup or a query still reads old snapshots") }
        try await amend(.erase, records)
        let schema: TableSchema? = await current()?.table.schema
        if let former: String = schema?.formerTopic, await coordinator.tables(of: former).isEmpty {
            try await coordinator.overwrite(erasure.formerRecords, of: former, readBy: nil)
        }
        try await coordinator.overwrite(schema?.erased ?? records, of: erasure.topic, readBy: schema)
        try await coordinator.scrubLog()
        return reasons.isEmpty ? nil : reasons.joined(separator: "; ")
    }

    private var context: Action.Context {
        Action.Context(
            coordinator: coordinator, sessions: sessions, caller: Caller(.node, coordinator), rights: nil, version: 0,
            connection: nil)
    }

    /// The table's newest version.
    private func current() async -> (table: Relation, version: Int64)? {
        let (catalog, version): (Catalog, Int64) = await coordinator.catalog()
        return catalog.ordered.first { $0.schema?.topic == erasure.topic && $0.standby == nil }.map { ($0, version) }
    }

    /// Deletes the rows of a table with a key that came of the records. Returns where their tombstones are.
    private func deleteRows(of table: Relation, _ texts: inout Set<String>) async throws -> OffsetSet {
        guard let schema: TableSchema = table.schema, !schema.primaryKey.isEmpty else { return OffsetSet() }
        let name: String = "erasure-\(release.number)-\(release.staged.time)"
        if let known: OffsetSet = try await coordinator.tombstones(named: name, in: schema.topic) { return known }
        var query: RowQuery = RowQuery(relation: table.name)
        query.columns = (table.columns + TableSchema.metadataColumns).map(\.name)
        query.ranges = erasure.records.ranges.map { partition, all in
            let span: ClosedRange<Int64> = all[0].lowerBound...all[all.count - 1].upperBound
            return [(query.columns[table.columns.count], Int64(partition)...Int64(partition)), ("_offset", span)]
        }
        guard !query.ranges.isEmpty else { return OffsetSet() }
        var sets: [Int: RecordSet] = [:]
        let all: Rows = try await sessions.open(.patient).execute(query).rows
        while let rows: Delta = try await all.pull() {
            guard rows.count > 0 else { continue }
            let places: [(partition: Int, offset: Int64)] = rows.places(at: table.columns.count)
            for partition in Set(places.map(\.partition)) {
                let own: Delta = rows.kept {
                    places[$0].partition == partition && erasure.records.contains(places[$0].offset, in: partition)
                }
                guard own.count > 0 else { continue }
                texts.formUnion(own.texts)
                sets[partition, default: RecordSet()].append(
                    contentsOf: RecordEncoder.records(own, of: schema, written: schema.primaryKey, deletes: true))
            }
        }
        return try await coordinator.append(tombstones: sets, named: name, to: schema.topic)
    }

    private func dropOldVersions() async throws {
        let catalog: Catalog = await coordinator.catalog().0
        let old: Set<RelationID?> = Set(catalog.oldVersions(over: erasure.topic).map(\.id))
        for other in catalog.releases.all
        where other.isKept && !other.isOpen
            && !old.isDisjoint(with: other.members.flatMap { [$0.old?.id, $0.new?.id] })
        {
            let note: String? = other.keep > 0 ? "release \(release.number) has erased rows of its other version" : nil
            try await context.releaser.end(other.number, note: note)
        }
    }

    /// Adds an amendment that changes no row, unless earlier ones have these records.
    private func amend(_ kind: Amendment.Kind, _ records: OffsetSet) async throws {
        guard let (now, version) = await current() else { return }
        let new: OffsetSet = records.subtracting(
            (kind == .erase ? now.schema?.erased : now.schema?.void) ?? OffsetSet())
        guard !new.isEmpty else { return }
        try await coordinator.checkErasable(now, rebuilds: false)
        let given: Amendment = Amendment(kind, void: new, user: release.staged.user)
        let amendment: Amendment = try await context.numbered(given, of: now).0
        try await coordinator.change([.dismiss(now.id, amendment)], after: version)
    }

    /// What a sink has not written is in snapshots too. Waits for a while, and returns those that stay behind.
    private func laggingSinks() async -> [String] {
        let (began, catalog): (ContinuousClock.Instant, Catalog) = (.now, await coordinator.catalog().0)
        var open: [String] = catalog.sinks(over: erasure.topic).map { catalog.name(of: $0.relation) }
        while !open.isEmpty, .now < began + Self.waitLimit, !Task.isCancelled {
            await Doorbell().wait(atMost: .milliseconds(50))
            let status: PipelineStatus = await coordinator.status()
            open.removeAll { name in
                let lag: Duration = .microseconds(status.connectors[name]?.lag ?? 0)
                return status.backlogs?[name] == nil || lag > .zero && lag * 2 < .now - began
            }
        }
        return open
    }
}

extension Sessions {
    /// On the driver: carries out erasures, until the task is cancelled.
    package func tendErasures() async {
        // By release: how often it was tried, and when to try again.
        var tries: [Int: (count: Int, next: ContinuousClock.Instant)] = [:]
        while true {
            do { try await Task.sleep(for: .seconds(1)) } catch { return }
            guard await coordinator.drives, await coordinator.findsRows else { continue }
            for release in await coordinator.catalog().0.releases.all {
                guard let erasure: Release.Erasure = release.erasure, tries[release.number]?.next ?? .now <= .now else {
                    continue
                }
                let count: Int = (tries[release.number]?.count ?? 0) + 1
                var next: Release = release
                do {
                    next.note = try await Eraser(release: release, erasure: erasure, sessions: self).run()
                } catch {
                    // Most failures are soon over, such as a conflict with another change.
                    guard count > 3 else {
                        tries[release.number] = (count, .now)
                        continue
                    }
                    next.note =
                        (error as? SessionError)?.message ?? (error as? CoordinationError)?.message ?? "\(error)"
                }
                // The client waits for a while, because readers of snapshots are mostly soon done.
                if next.note != nil, WallClock.microseconds - release.staged.time < 14_000_000 { continue }
                if next.note == nil {
                    (next.state, next.erasure) = (.erased, nil)
                    next.switched = Release.Act(user: release.staged.user, time: WallClock.microseconds)
                }
                tries[release.number] = next.note == nil ? nil : (count, .now + .seconds(min(600, count * count)))
                // If this fails, the erasure runs again.
                if next != release { _ = await Task { [next] in try await coordinator.store { _ in next } }.result }
            }
        }
    }
}

extension SessionSettings {
    /// For the queries of work that takes as long as its table is large.
    static var patient: SessionSettings {
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = noLimit
        return settings
    }
}

extension Catalog {
    /// The tables of a topic, and all that reads them.
    private func readers(of topic: String) -> [Relation] {
        let tables: [Relation] = ordered.filter { $0.schema?.topic == topic }
        let ids: Set<RelationID> = Set((tables + tables.flatMap { dependents(of: $0.id) }).map(\.id))
        return ordered.filter { ids.contains($0.id) }
    }

    /// What a release keeps for a rollback.
    func oldVersions(over topic: String) -> [Relation] { readers(of: topic).filter { $0.standby != nil } }

    func sinks(over topic: String) -> [SinkDefinition] { readers(of: topic).compactMap { SinkDefinition($0, self) } }

    /// Tombstones do not take back rows without a key, nor a key's former versions.
    func rebuildsToErase(_ table: Relation) -> Bool {
        table.key.isEmpty || nodes.contains { $0.kind == .records(table: table.id) }
    }
}

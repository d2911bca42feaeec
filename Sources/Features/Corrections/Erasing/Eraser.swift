internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// Carries out one step of an *erasure*: after `ERASE FROM`, records such as a person's data must vanish for good from
/// the log, the views and the snapshots. ``ErasureWorkflow`` decides which step is due, and this type does the I/O. It
/// runs on the driver, the one node that directs the cluster's processing.
///
/// The steps delete the records' rows, add an *amendment* (a correction that makes the records no longer count for
/// their table), replace the snapshots, and at last overwrite the records in the log. A *tombstone* is a record that
/// deletes the row of a key.
struct Eraser: Sendable {
    private let head: JobRecord.Head
    private let erasure: ErasureRecord.Work
    private let catalog: Catalog
    private let version: Int64
    private let sessions: Sessions

    private var services: CorrectionServices { sessions.services }
    /// The table whose records are erased, or nil if it has been dropped meanwhile.
    private var table: Relation? { catalog.servingTable(of: erasure.topic) }
    /// How long a step waits for sinks to write the deletions.
    private static let waitLimit: Duration = .seconds(15)

    init(
        _ head: JobRecord.Head, _ erasure: ErasureRecord.Work, _ catalog: Catalog, _ version: Int64,
        _ sessions: Sessions
    ) {
        self.head = head
        self.erasure = erasure
        self.catalog = catalog
        self.version = version
        self.sessions = sessions
    }

    func take(_ step: ErasureWorkflow.Step, _ attempt: inout ErasureWorkflow.Attempt) async throws {
        switch step {
        case .deleteRows: try await find(&attempt)
        case .rebuild(let records):
            guard let table else { return }
            let amendment = Amendment(.erase, void: records, user: head.begun.user)
            _ = try await context.amend(
                [try await context.numbered(amendment, of: table)], acceptsLoss: erasure.acceptsLoss)
        case .makeWay(let operations): try await context.drafts.drop(operations, after: version, context.backend)
        case .amend(let kind, let records):
            guard let table else { return }
            try await services.checkErasable(table, rebuilds: false)
            let amendment = Amendment(kind, void: records, user: head.begun.user)
            try await services.change(
                [.dismiss(table.id, try await context.numbered(amendment, of: table).changed)], after: version)
        case .replaceSnapshots: try await replaceSnapshots(&attempt)
        case .overwrite: try await overwrite(&attempt)
        }
    }

    /// Deletes the records' rows, and notes in `attempt` which records are rows and which are tombstones, and which
    /// texts they contain.
    private func find(_ attempt: inout ErasureWorkflow.Attempt) async throws {
        guard let table, let schema: TableSchema = table.schema else {
            return attempt.found = (erasure.records, OffsetSet(), OffsetSet())
        }
        try await services.checkErasable(table, rebuilds: false)
        var texts: Set<String> = []
        let records: OffsetSet = OffsetSet(joining: [erasure.records, try await deleteRows(of: table, &texts)])
        try await services.catchUp(with: schema)
        var rows: [Int: [Int64]] = try await services.erasedElsewhere(schema)
        var tombstones: [Int: [Int64]] = [:]
        try await services.forEachRow(of: table.id, at: records) { found in
            texts.formUnion(found.texts)
            for (row, (partition, offset)) in found.places(at: schema.columns.count).enumerated() {
                if found.weight(at: row) < 0 {
                    tombstones[partition, default: []].append(offset)
                } else {
                    rows[partition, default: []].append(offset)
                }
            }
        }
        attempt.found = (records, OffsetSet(offsets: rows), OffsetSet(offsets: tombstones))
        attempt.texts = texts
    }

    /// Waits for the sinks to write the deletions, erases their matching dead letters, and replaces the snapshots.
    private func replaceSnapshots(_ attempt: inout ErasureWorkflow.Attempt) async throws {
        // Once the changes have settled, the amendment has taken effect, so the sinks have received its deletions.
        if !catalog.sinks(over: erasure.topic).isEmpty { try await services.settleChanges() }
        attempt.reasons += await laggingSinks().map { "sink \"\($0)\" has not written the deletions" }
        for sink in catalog.sinks(over: erasure.topic) {
            // Nothing says which record a sink's dead letter came from, so letters are matched by the erased rows'
            // texts.
            _ = try await services.eraseDeadLetters(of: sink) { [texts = attempt.texts] letter in
                let lower: String = letter.lowercased()
                return texts.contains { lower.contains($0) }
            }
        }
        if try await !services.replaceSnapshots() {
            attempt.reasons.append("a backup or a query still reads old snapshots")
        }
        attempt.hasReplacedSnapshots = true
    }

    /// Overwrites the records in the log, and erases the stored answers of recorded functions that no row uses any
    /// more.
    private func overwrite(_ attempt: inout ErasureWorkflow.Attempt) async throws {
        let schema: TableSchema? = table?.schema
        var unread: [String: OffsetSet] = erasure.unreadRecords ?? [:]
        if let former: String = schema?.formerTopic { unread[former] = erasure.formerRecords }
        for (topic, records) in unread where await services.tables(of: topic).isEmpty {
            try await services.overwrite(records, of: topic, readBy: nil)
        }
        let own: OffsetSet = schema?.erased ?? attempt.found?.all ?? erasure.records
        try await services.overwrite(own, of: erasure.topic, readBy: schema)
        if try await !services.emptyJournal(sparesReplays: false) {
            attempt.reasons.append("a transaction is being committed")
        }
        try await services.scrubLog()
        attempt.reasons += try await sessions.eraseAnswers(
            by: head.begun.user, of: erasure.topic, texts: attempt.texts, catalog)
    }

    private var context: Action.Context { Action.Context(ofNode: sessions) }

    /// Deletes the rows that came from the erased records, if the table has a key. Returns the offsets of the
    /// tombstones.
    private func deleteRows(of table: Relation, _ texts: inout Set<String>) async throws -> OffsetSet {
        guard let schema: TableSchema = table.schema, !schema.primaryKey.isEmpty else { return OffsetSet() }
        let name: String = "erasure-\(head.number)-\(head.begun.time)"
        if let known: OffsetSet = try await services.tombstones(named: name, in: schema.topic) { return known }
        var query: RowQuery = RowQuery(relation: table.name)
        query.columns = (table.columns + TableSchema.metadataColumns).map(\.name)
        query.ranges = erasure.records.ranges.map { partition, all in
            let span: ClosedRange<Int64> = all[0].lowerBound...all[all.count - 1].upperBound
            return [(query.columns[table.columns.count], Int64(partition)...Int64(partition)), ("_offset", span)]
        }
        guard !query.ranges.isEmpty else { return OffsetSet() }
        var sets: [Int: RecordSet] = [:]
        let all: Rows = try await sessions.open(.withoutTimeouts).execute(query).rows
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
        return try await services.append(tombstones: sets, named: name, to: schema.topic)
    }

    /// Waits for a while until the sinks have written the deletions, and returns the names of the sinks that have not.
    /// That matters because snapshots also hold the changes that a sink has not written yet.
    private func laggingSinks() async -> [String] {
        let sinks: [SinkDefinition] = catalog.sinks(over: erasure.topic)
        guard let interval: Duration = sinks.map({ services.connectors.interval(of: $0) }).max() else { return [] }
        var open: [String] = sinks.map { catalog.name(of: $0.relation) }
        let epoch: Epoch = await services.status(isBrief: false).committedEpoch
        // A busy sink always has a backlog, so an empty backlog cannot be the only test. The first batch that reaches
        // `epoch` writes the deletions, and the sink forgets them with its next batch.
        var reached: [String: Epoch] = [:]
        for limit in [Self.waitLimit, interval] {
            await services.statusWatch().wait(atMost: limit) {
                let status: PipelineStatus = await services.status(isBrief: false)
                let written: [String: Epoch] = await services.writtenEpochs().filter { $0.value >= epoch }
                reached.merge(written) { first, _ in first }
                open.removeAll { name in
                    let rows: Int = status.backlogs?[name]?.rows ?? 0
                    return rows == 0 || written[name] != nil && written[name] != reached[name]
                }
                return open.isEmpty
            }
            if open.isEmpty || open.contains(where: { reached[$0] == nil }) { break }
        }
        return open
    }
}

internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Removes records for good. Without `CONFIRM`, it only counts them. Its condition is kept nowhere.
struct Erase: OwnStatement {
    static let form: String = "ERASE FROM table WHERE condition [CONFIRM]"
    private let name: NameSyntax
    /// The bytes of the statement that have it.
    private let condition: Range<Int>
    private let isConfirmed: Bool

    private static let columns: [ColumnSchema] = [
        ColumnSchema(name: "what", type: .text), ColumnSchema(name: "count", type: .bigint),
        ColumnSchema(name: "place", type: .text),
    ]

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        try parser.expect("WHERE")
        let start: Int = parser.location
        _ = try parser.expression(before: "CONFIRM")
        condition = start..<parser.location
        isConfirmed = parser.take("CONFIRM")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        _ = try binder.readable(name)
        let table: Relation = try binder.relation(name, "table") { $0.schema != nil }
        var query: RowQuery = RowQuery(relation: table.name)
        query.columns = (table.columns + TableSchema.metadataColumns).map(\.name)
        query.condition = String(decoding: Array(binder.text.utf8)[condition], as: UTF8.self)
        let bound: BoundStatement
        do throws(SQLError) {
            bound = try SQLCompiler.bind(try query.statement(), catalog: binder.catalog)
        } catch {
            throw Failure(error.code, error.message, at: condition.lowerBound, hint: error.hint)
        }
        guard let schema: TableSchema = table.schema, case .query(let plan, _) = bound, plan.readsSystem != true,
            plan.graph.nodes.count(where: { if case .scan = $0.kind { true } else { false } }) <= 1
        else { throw .unsupported("a sub-query in ERASE", at: condition.lowerBound, hint: "Name the values.") }
        let search: RecordSearch = RecordSearch(table: schema, plan: plan.at(clock: WallClock.microseconds))
        // It deletes the snapshots of all relations.
        var action: Action = Action(name: "ERASE", needs: [.right(.admin), .own(table.id)], isReadOnly: !isConfirmed) {
            [query] context in
            let erasure: Erasure = Erasure(table: table, search: search, query: query, context: context)
            do {
                let rows: [[Datum]] = isConfirmed ? try await erasure.run() : try await erasure.preview()
                return StatementResult(.rows(Rows(Self.columns, rows), of: .show))
            } catch let error as QueryError {
                // The message may quote a value.
                throw SessionError(.execution, error.code, "the condition fails for a record; nothing was erased")
            }
        }
        action.columns = Self.columns
        return .action(action)
    }
}

/// One run of ``Erase``. docs/decisions/0040-erasing.md has the reasons for the order of its steps.
private struct Erasure: Sendable {
    let table: Relation
    let search: RecordSearch
    let query: RowQuery
    let context: Action.Context

    private var coordinator: Coordinator { context.coordinator }
    private var schema: TableSchema { search.table }
    /// How long it waits for sinks to write the deletions.
    private static let sinkLimit: Duration = .seconds(15)

    /// The rows of a table with a key that go. The log may no longer have their records.
    private func rows() async throws -> (rows: [Delta], keys: Set<[UInt8]>) {
        let rows: [Delta] = schema.primaryKey.isEmpty ? [] : try await context.sessions.open().execute(query).rows.all()
        return (rows, Set(rows.flatMap { rows in (0..<rows.count).map { search.key(of: rows, $0) } }))
    }

    /// Tombstones do not take back rows without a key, nor a key's former versions.
    private func rebuilds(_ catalog: Catalog) -> Bool {
        schema.primaryKey.isEmpty || catalog.nodes.contains { $0.kind == .records(table: table.id) }
    }

    func preview() async throws -> [[Datum]] {
        let keys: Set<[UInt8]> = try await rows().keys
        let found: RecordSearch.Found = try await search.run(coordinator, deleted: keys)
        try await coordinator.checkErasable(
            table, rebuilds: rebuilds(await coordinator.catalog().0) && !found.rows.isEmpty)
        return counts("would erase", found.all.count, keys.count)
    }

    private func counts(_ verb: String, _ records: Int64, _ rows: Int) -> [[Datum]] {
        [[.text("\(verb) records"), .bigint(records), .text(table.name)]]
            + (schema.primaryKey.isEmpty ? [] : [[.text("\(verb) rows"), .bigint(Int64(rows)), .text(table.name)]])
    }

    func run() async throws -> [[Datum]] {
        let (rows, keys): ([Delta], Set<[UInt8]>) = try await rows()
        let mustRebuild: Bool = rebuilds(await coordinator.catalog().0)
        try await coordinator.checkErasable(table, rebuilds: mustRebuild && !keys.isEmpty)
        try await coordinator.append(tombstones: tombstones(rows))
        let found: RecordSearch.Found = try await search.run(coordinator, deleted: keys)
        let answer: [[Datum]] = counts("erased", found.all.count - Int64(keys.count), keys.count)
        // With an earlier erasure, this may be its second run.
        guard !found.all.isEmpty || !schema.erased.isEmpty else { return answer }
        let counted: OffsetSet = OffsetSet(offsets: without(schema.erased, found.rows))
        if mustRebuild, !counted.isEmpty { try await rebuild(without: counted) }
        try await amend(.dismiss, found.rows.merging(found.malformed, uniquingKeysWith: +))
        var copies: [String] = await waitForSinks()
        if try await !coordinator.replaceSnapshots() {
            copies.append("files of snapshots that a backup or a query still reads; run ERASE again when it is done")
        }
        try await amend(.erase, found.all.ranges.mapValues { $0.flatMap { $0 } })
        let now: Relation = try await current().table
        if try await !coordinator.overwriteErased(of: now.schema ?? schema) {
            copies.append("topic \"\(schema.topic)\" of the log in Kafka, until its retention; no table reads them")
        }
        copies += await otherCopies(now)
        return answer + copies.map { [.text("copies remain"), .null, .text($0)] }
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

    private func rebuild(without records: OffsetSet) async throws {
        try await coordinator.checkErasable(table, rebuilds: true)
        _ = try await context.amend(table, by: Amendment(.erase, void: records), acceptsLoss: false)
        // The old version goes right after the switch.
        let end: ContinuousClock.Instant = .now + Self.sinkLimit
        while .now < end, await coordinator.catalog().0[table.id] != nil {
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
        let amendment: Amendment = Amendment(kind, void: new, time: WallClock.microseconds)
        try await coordinator.change([.dismiss(now.id, amendment)], after: version)
    }

    private func sinks(_ catalog: Catalog) -> [Relation] {
        var read: Set<RelationID> = Set(catalog.ordered.filter { $0.schema?.topic == schema.topic }.map(\.id))
        for relation in catalog.ordered where relation.dependencies.contains(where: read.contains) {
            read.insert(relation.id)
        }
        return catalog.ordered.filter { read.contains($0.id) && SinkDefinition($0, catalog) != nil }
    }

    /// What a sink has not written is in snapshots too. Returns a line for each that stays behind.
    private func waitForSinks() async -> [String] {
        let began: ContinuousClock.Instant = .now
        var open: [String] = sinks(await coordinator.catalog().0).map(\.name)
        while !open.isEmpty, .now < began + Self.sinkLimit, !Task.isCancelled {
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
            "sink \"\(sink.name)\": its dead letters, and what it has written, unless its target applies deletions"
        }
        if now.lostRows != nil {
            copies.append("rows of views that were made of records which the retention has deleted")
        }
        if coordinator.connectors.hasTask(schema) { copies.append("the source of the \(schema.connector) connector") }
        return copies + ["backups and exported snapshots from before now", "what clients and subscribers have read"]
    }
}

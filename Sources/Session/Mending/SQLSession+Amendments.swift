internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL

/// What a transaction does to the records of a table without a key. COMMIT makes an amendment of it.
struct PendingAmendment {
    let table: Relation
    var kind: Amendment.Kind
    var void: OffsetSet = OffsetSet()
    /// By partition, the new rows as the log holds them, and the offsets of the records that they replace.
    var replacements: [Int: [(record: [UInt8], former: Int64)]] = [:]
    var earliest: Int64?
    var byteCount: Int = 0
    /// The version that the new rows are of, if the transaction has added columns.
    var version: TableSchema?

    /// Adds rows that have the table's columns first.
    ///
    /// - Parameter text: the record that a single row was read from.
    mutating func add(_ rows: Delta, replacing places: [(partition: Int, offset: Int64)], from text: [UInt8]? = nil)
        throws(SessionError)
    {
        guard let schema: TableSchema = version ?? table.schema, rows.count > 0 else { return }
        let records: RecordSet = RecordEncoder.records(
            rows, of: schema, written: Array(schema.columns.indices), deletes: false)
        if let problem: Verdict.Problem = Verdict(records, tables: [schema], appendTime: WallClock.microseconds).firsts
            .first
        {
            throw SessionError(
                .statement, .dataException, "table \"\(table.name)\" refuses a row: \(problem.message)",
                hint: Remedy.text(problem.code))
        }
        for (record, place) in zip(records.records, places) {
            replacements[place.partition, default: []].append(
                (schema.adding(from: text, to: record.value ?? []), place.offset))
        }
        byteCount += records.bytes.count + 48 * records.count
        guard let time: Int = schema.eventTime?.column else { return }
        earliest = rows.columns[time].withValues(as: Int64.self) { $0.prefix(rows.count).reduce(earliest ?? .max, min) }
    }

    /// The new rows. After an UPDATE, they have the fields of the former records that no column reads.
    fileprivate func records(_ coordinator: Coordinator) async throws -> [Int: [[UInt8]]] {
        var records: [Int: [[UInt8]]] = replacements.mapValues { $0.map(\.record) }
        guard kind == .update, let schema: TableSchema = version ?? table.schema, schema.format == .json else {
            return records
        }
        let places: [Int: [Int64: Int]] = replacements.mapValues { Dictionary(zip($0.map(\.former), 0...)) { $1 } }
        try await coordinator.forEachBatch(of: schema.topic, at: void) { batch, partition in
            for (offset, (key, value)) in zip(batch.firstOffset..., batch.records.records) {
                guard let place: Int = places[partition]?[offset], let new: [UInt8] = records[partition]?[place] else {
                    continue
                }
                let former: [UInt8]? = value ?? key?.withUnsafeBytes { Replacement.row(in: $0).map { Array($0) } }
                records[partition]?[place] = schema.adding(from: former, to: new)
            }
        }
        return records
    }
}

extension Action.Context {
    /// Checks all that can refuse the amendments, and then appends their new rows. These count for nobody yet.
    func prepare(_ all: [PendingAmendment], acceptsLoss: Bool) async throws(SessionError) -> [AmendedTable] {
        let catalog: Catalog = await coordinator.catalog().0
        let emptied: [RelationID] = all.filter { $0.kind == .truncate }.map(\.table.id)
        for own in all {
            // A version that is gone has no owner.
            guard catalog[own.table.id] != nil else {
                throw Self.changedMeanwhile("\"\(own.table.name)\"")
            }
            try await caller.require([.own(own.table.id)], rights, in: catalog, for: "amend \(own.table.name)")
            try checkLosses(below: [own.table.id], catalog, accepted: acceptsLoss, emptied: emptied)
            _ = try await numbered(Amendment(own.kind, void: own.void), of: own.table)
        }
        var tables: [AmendedTable] = []
        for own in all {
            guard let schema: TableSchema = own.table.schema else { continue }
            let admitted: OffsetSet
            do {
                admitted = try await coordinator.append(replacements: try await own.records(coordinator), to: schema)
            } catch { throw SessionError(any: error) }
            let amendment: Amendment = Amendment(own.kind, void: own.void, admitted: admitted, earliest: own.earliest)
            tables.append(try await numbered(amendment, of: own.table))
        }
        return tables
    }
}

extension TableSchema {
    /// A JSON record with those fields of a former one that no column reads, or has ever read.
    fileprivate func adding(from former: [UInt8]?, to record: [UInt8]) -> [UInt8] {
        guard format == .json, let former, record.count > 2, record.last == UInt8(ascii: "}") else { return record }
        let names: [String] = columns.map(\.name) + (lineage.map { $0.retired + $0.fields.aliases.keys } ?? [])
        var (whole, object): ([UInt8], JSONFields) = (record.dropLast(), JSONFields())
        former.withUnsafeBytes { text in
            guard object.read(text) else { return }
            for field in object.fields {
                let name: String = RecordSearch.plain(String(decoding: field.name, as: UTF8.self))
                guard !names.contains(where: { $0.lowercased() == name }) else { continue }
                whole += ",\"".utf8
                whole += field.name
                whole += "\":".utf8
                whole += field.value
            }
        }
        return whole.count < SourceDecoder.recordBytesMax ? whole + [UInt8(ascii: "}")] : record
    }
}

extension Coordinator {
    /// An amendment must find all records that were acknowledged before it, whoever has sent them.
    func catchUp(beforeAmending table: TableSchema) async throws(SessionError) {
        guard topic(of: table)?.plan.origin.isStored == true else { return }
        do throws(CoordinationError) { try await catchUp(with: table) } catch { throw SessionError(error) }
    }
}

extension Delta {
    /// The records of rows whose partition is in this column, and whose offset is in the next one.
    func places(at column: Int) -> [(partition: Int, offset: Int64)] {
        columns[column].withValues(as: Int32.self) { partitions in
            columns[column + 1].withValues(as: Int64.self) { offsets in
                (0..<count).map { (Int(partitions[$0]), offsets[$0]) }
            }
        }
    }
}

/// UPDATE, DELETE and TRUNCATE of tables without a key.
extension SQLSession {
    func amend(_ source: Rows, _ rules: RowRules, _ write: RunningWrite) async throws(SessionError) {
        let (open, deletes): (Transaction, Bool) = (write.open, write.plan.verb == .delete)
        var pending: PendingAmendment = try await pending(deletes ? .delete : .update, write)
        var seen: [Int: Set<Int64>] = write.statement.amended.removeValue(forKey: write.table.id) ?? [:]
        var (committed, own): ([Int: [Int64]], [Int64]) = ([:], [])
        let place: Int = rules.rewrite.carried.upperBound
        while let batch: Delta = try await source.pull() {
            guard batch.count > 0 else { continue }
            // A join may give a row several times. The first counts.
            let isNew: [Bool] = batch.places(at: place).map {
                seen[$0.partition, default: []].insert($0.offset).inserted
            }
            let old: Delta = batch.kept { isNew[$0] }
            var rows: Delta =
                deletes
                ? Delta(columns: Array(old.columns[..<write.table.columns.count]), count: old.count)
                : try await rows(from: old, rules, write)
            try write.statement.checkRepeats(batch, old)
            try write.note(old: old, new: deletes ? nil : rows)
            // The transaction's own rows are not in the log yet, so they need no amendment.
            let places: [(partition: Int, offset: Int64)] = old.places(at: place)
            let stored: [(partition: Int, offset: Int64)] = places.filter { $0.offset < OwnTable.firstOffset }
            own += places.map(\.offset).filter { $0 >= OwnTable.firstOffset }
            for (partition, offset) in stored { committed[partition, default: []].append(offset) }
            if !deletes {
                if !stored.isEmpty { try pending.requireColumns(in: write.table) }
                try pending.add(rows.kept { places[$0].offset < OwnTable.firstOffset }, replacing: stored)
                write.add(rows.kept { places[$0].offset >= OwnTable.firstOffset }, written: rules.rewrite.written)
                try await settle(write)
            }
            rows.columns += old.columns[rules.rewrite.carried]
            if write.plan.conflict == nil { rows.columns.append(Self.places(rows.count, write)) }
            write.count += rows.count
            if write.plan.returning != nil {
                write.returned.append(rows)
                write.returnedBytes += rows.byteCount
            }
            try holdMemory(of: open, besides: pending.byteCount + write.returnedBytes + 32 * write.count)
        }
        write.statement.amended[write.table.id] = seen
        if let void: OffsetSet = open.work.topics[write.table.topic]?.void {
            open.work.topics[write.table.topic]?.void = OffsetSet(joining: [void, OffsetSet(offsets: [0: own])])
        }
        pending.void = OffsetSet(offsets: committed)
        if !pending.void.isEmpty { open.work.add(pending) }
    }

    func amend(truncating write: RunningWrite) async throws(SessionError) {
        let count: Int64 = Int64(write.open.work.topics[write.table.topic]?.records.count ?? 0)
        write.open.work.topics[write.table.topic]?.void = OffsetSet([
            0: [OwnTable.firstOffset..<OwnTable.firstOffset + count]
        ])
        guard !isPrivate(write.table.id, in: write.open) else { return }
        var pending: PendingAmendment = try await pending(.truncate, write)
        var query: RowQuery = RowQuery(relation: write.target.relation.name)
        query.limit = 1
        let reader: SQLSession = platform.sessions.open(settings.with(after: seen))
        guard let frontier: Frontier = try await reader.execute(query).result.frontier else {
            throw SessionError(.execution, .internalError, "the end of table \"\(write.table.name)\" is not known")
        }
        guard let topic: ControlState.Topic = await platform.coordinator.topic(of: write.table) else { return }
        pending.void = OffsetSet(
            Dictionary(uniqueKeysWithValues: topic.partitions.map { ($0.partition, [0..<frontier[$0]]) }))
        write.open.work.add(pending)
    }

    private func pending(_ kind: Amendment.Kind, _ write: RunningWrite) async throws(SessionError) -> PendingAmendment {
        var table: Relation = write.target.relation
        if table.isUncommittedVersion {
            table = await platform.catalog().0[write.open.work.firstVersion(of: table.id)] ?? table
        }
        let origin = await platform.coordinator.topic(of: write.table)?.plan.origin
        guard origin?.computed != nil || kind == .update && origin?.isStored == false else {
            return PendingAmendment(table: table, kind: kind, version: write.table)
        }
        throw SessionError(
            .statement, .featureNotSupported,
            "\(kind.rawValue.uppercased()) of table \"\(table.name)\", which has no primary key, is not supported for an external table"
        )
    }
}

extension TransactionWork {
    /// A transaction makes one amendment of a table.
    fileprivate mutating func add(_ later: PendingAmendment) {
        guard let place: Int = amendments.firstIndex(where: { $0.table.id == later.table.id }) else {
            return amendments.append(later)
        }
        var both: PendingAmendment = later
        let earlier: PendingAmendment = amendments[place]
        for (partition, rows) in earlier.replacements {
            let kept: [(record: [UInt8], former: Int64)] = rows.filter {
                !later.void.contains($0.former, in: partition)
            }
            if !kept.isEmpty { both.replacements[partition, default: []].insert(contentsOf: kept, at: 0) }
        }
        if !both.replacements.isEmpty { both.kind = .update }
        both.void = OffsetSet(joining: [earlier.void, later.void])
        both.earliest = [earlier.earliest, later.earliest].compactMap { $0 }.min()
        both.byteCount += earlier.byteCount
        amendments[place] = both
    }
}

extension SessionSettings {
    func with(after frontier: Frontier) -> SessionSettings {
        var settings: SessionSettings = self
        settings.after = after.merging(frontier)
        return settings
    }
}

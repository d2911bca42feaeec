internal import Actors
internal import Dataflow
internal import Lake
internal import Log
internal import Reading

/// The source that reads an Apache Iceberg table. It copies the table's current snapshot into the log (Dataprism's
/// durable store of records), and then polls for new snapshots and appends the rows that each has added or removed.
///
/// It also reports changes of the table's schema, copies the table again if it was replaced or unread snapshots have
/// expired, and scans the table for `VERIFY`, which compares it with the copy.
struct IcebergSource: SplitSource {
    /// How far the source has read the table. This is a stored format.
    private struct Position: Codable {
        /// The table's UUID.
        var table: String?
        /// The snapshot that is completely in the log, and the snapshot that is being read.
        var done, next: Int?
        /// Where the reading of `next` continues: the index of a ``Part``, and a row in that part's file.
        var part: Int = 0
        var row: Int = 0
        /// The end offsets of the source's partitions before a copy into a table with a key. Older rows are removed
        /// when the copy is complete.
        var ends: [Int64]?
        /// The numbers of the fields that columns were first read from, so that they may be renamed.
        var ids: [String: Int] = [:]
        var binding: IcebergBinding?
    }

    private typealias Part = IcebergDifference.Part

    private let fed: FedTable
    private let access: IcebergAccess
    private let interval: Duration
    private let deletesMax: Int

    private static let split: String = "snapshot"
    /// A snapshot with fewer bytes of records than this is appended at once, so that no view sees half of it.
    private static let batchBytes: Int = 16 << 20

    init(_ table: FedTable, _ access: IcebergAccess) throws(OptionError) {
        (fed, self.access, interval) = (table, access, try access.options.interval("interval") ?? .zero)
        deletesMax = Int(try access.options.integer("deletes_max") ?? 0)
    }

    private var key: [String] { fed.schema.primaryKey.map { fed.schema.columns[$0].name } }
    private var hasKey: Bool { !fed.schema.primaryKey.isEmpty }

    func run(_ task: SourceTask) async throws(ConnectorError) {
        do {
            let table: IcebergTable = try await access.table()
            var position: Position =
                try await task.positions()[Self.split].map { try StableJSON.decode($0) } ?? Position()
            var told = try [SchemaChange](of: fed.schema.topic, in: await task.positions())
            while true {
                if try await followSchema(&position, &told, of: table, task),
                    try await choose(&position, in: table, task)
                {
                    try await read(&position, table, task)
                    table.forget(allBut: try await table.paths(of: table.snapshot(position.done).map { [$0] } ?? []))
                } else {
                    task.report(SourceLag(microseconds: 0))
                    task.noteCaughtUp()
                    try await ConnectorError.sleep(for: max(interval, .milliseconds(10)))
                    try await table.refresh()
                }
            }
        } catch { throw ConnectorError(ofLake: error) }
    }

    /// How the table's fields differ from the source's columns.
    static func changes(of table: IcebergTable, for schema: TableSchema, in positions: [String: [UInt8]])
        throws(ConnectorError) -> [SchemaChange]
    {
        var position: Position = try StoredJSON.value(positions[split]) ?? Position()
        let fields: [JSON] = table.schema["fields"].elements
        // In another table, only the names mean something.
        if position.table != table.metadata["table-uuid"].string {
            position.ids = position.ids.reduce(into: [:]) { ids, own in
                ids[own.key] = fields.first { $0["name"].string == own.key }?["id"].integer ?? -1
            }
        }
        var binding: IcebergBinding = position.binding ?? IcebergBinding()
        return binding.follow(fields, for: schema, &position.ids)
    }

    /// Stores the changes of the table's schema among the source's positions, where the node that runs the pipeline
    /// finds them. Returns false while the source must wait for a release (a deployed change of the pipeline's SQL)
    /// that deals with them.
    private func followSchema(
        _ position: inout Position, _ told: inout [SchemaChange], of table: IcebergTable, _ task: SourceTask
    ) async throws -> Bool {
        guard position.table == table.metadata["table-uuid"].string ?? "" else { return true }
        var binding: IcebergBinding = position.binding ?? IcebergBinding()
        let changes: [SchemaChange] = binding.follow(table.schema["fields"].elements, for: fed.schema, &position.ids)
        let trouble: String? = changes.trouble(of: "\"\(access.name)\"")
        if trouble == nil, binding.log(try fields(of: table, &position.ids), for: fed.schema), hasKey {
            position = Position(table: position.table, ends: try await task.ends(of: fed), ids: position.ids)
            position.next = table.ancestors.first?["snapshot-id"].integer
        }
        if binding != position.binding || changes != told {
            position.binding = binding
            told = changes
            var batch = TaskBatch()
            batch.set(Self.split, to: StableJSON.encode(position))
            try batch.set(changes, of: fed.schema.topic)
            try await task.append(batch)
        }
        task.show(trouble, of: fed, isFailure: true)
        return trouble == nil
    }

    /// Sets the snapshot to read next. Returns false if there is none.
    private func choose(_ position: inout Position, in table: IcebergTable, _ task: SourceTask) async throws -> Bool {
        let line: [JSON] = table.ancestors
        let uuid: String = table.metadata["table-uuid"].string ?? ""
        guard
            !line.isEmpty && line[0]["snapshot-id"].integer != nil
                || [.null, .int(-1)].contains(table.metadata["current-snapshot-id"])
        else {
            throw LakeError(
                .lasting,
                "the current snapshot of \"\(access.name)\", \(table.metadata["current-snapshot-id"].sortedText), is not listed, or its id is no `long`; let the table's writer repair it"
            )
        }
        let child: JSON? = line.first { position.done != nil && $0["parent-snapshot-id"].integer == position.done }
        var hasBase: Bool = position.done == nil || !line.isEmpty && table.snapshot(position.done) != nil
        if !hasBase, let child { hasBase = try await IcebergDifference.keepsAllRows(child, of: table) }
        if position.table != uuid || !hasBase || position.next != nil && table.snapshot(position.next) == nil {
            if position.table != nil {
                let reason: String = "\"\(access.name)\" was replaced, or has expired snapshots that were not read"
                guard hasKey || position.done == nil && position.next == nil else {
                    throw LakeError(
                        .lasting,
                        "\(reason). Without a primary key, a new copy would repeat rows: TRUNCATE the table and say ALTER SOURCE … RESET"
                    )
                }
                task.note("\(reason), so it is copied again")
            }
            position = Position(
                table: uuid, ends: hasKey ? try await task.ends(of: fed) : nil,
                ids: position.table == uuid ? position.ids : [:],
                binding: position.table == uuid ? position.binding : nil)
            position.next = line.first?["snapshot-id"].integer
            return true
        }
        position.next = position.next ?? (child ?? line.first)?["snapshot-id"].integer
        if position.next == position.done { position.next = nil }
        return position.next != nil
    }

    /// Appends the rest of the snapshot that is being read.
    private func read(_ position: inout Position, _ table: IcebergTable, _ task: SourceTask) async throws {
        let next: JSON? = table.snapshot(position.next)
        let fields: [String: JSON] = try fields(of: table, &position.ids)
        let difference: IcebergDifference = try await IcebergDifference(
            from: position.done, to: next, of: table, key: Set(key.compactMap { position.ids[$0] }),
            deletesMax: deletesMax)
        let parts: [Part] = difference.parts
        task.report(
            SourceLag(
                microseconds: next?["timestamp-ms"].integer.map { max(0, WallClock.microseconds &- Int64($0) &* 1000) })
        )
        // Files are in no order of time. So each file is an origin (a sequence within which lateness is judged), and
        // one more origin holds the watermark back until the whole snapshot is read.
        var batch: TaskBatch = TaskBatch()
        let (whole, held): (Origin, Range<Int>) = (
            Origin(name: Self.split), 0..<(parts.isEmpty ? 0 : fed.partitionCount)
        )
        for partition in held { batch.mark(RecordMarker.begin, whole, in: fed, partition: partition) }
        for (number, part) in parts.enumerated().dropFirst(position.part) {
            task.show("reading file \(number + 1) of \(parts.count)", of: fed)
            let listed: [Int64] = try await difference.positions(of: part)
            guard !part.stays || !listed.isEmpty else { continue }
            guard hasKey || !part.isRemoved else {
                throw LakeError(
                    .lasting,
                    "a snapshot of \"\(access.name)\" deletes or changes rows; create the source with a primary key")
            }
            try await forEachRecords(
                of: part, listed, from: number == position.part ? position.row : 0, fields, table, { task.note($0) }
            ) {
                records, row in
                batch.add(records, to: fed, from: Origin(name: part.file.path))
                guard batch.bytes >= Self.batchBytes else { return }
                (position.part, position.row) = (number, row)
                batch.set(Self.split, to: StableJSON.encode(position))
                try await task.submit(exchange(&batch, with: TaskBatch()))
            }
        }
        for partition in held { batch.mark(RecordMarker.end, whole, in: fed, partition: partition) }
        if let ends: [Int64] = position.ends { batch.sweep(fed, below: ends) }
        position = Position(table: position.table, done: position.next, ids: position.ids, binding: position.binding)
        batch.set(Self.split, to: StableJSON.encode(position))
        try await task.append(batch)
        task.show(nil, of: fed)
    }

    /// The current snapshot, for `VERIFY`.
    func remoteSide(columns: Int, positions: [String: [UInt8]]) -> ScannedSide {
        var side = ScannedSide(key: fed.schema.primaryKey) { visit async throws(ConnectorError) in
            do {
                let table: IcebergTable = try await access.table()
                var position: Position = try StoredJSON.value(positions[Self.split]) ?? Position()
                let fields: [String: JSON] = try fields(of: table, &position.ids)
                let all = try await IcebergDifference(
                    from: nil, to: table.current, of: table, key: [], deletesMax: deletesMax)
                let decoder = SourceDecoder(timeless: fed.schema)
                for (number, part) in all.parts.enumerated() {
                    try await forEachRecords(of: part, all.positions(of: part), from: 0, fields, table, { _ in }) {
                        records, _ in
                        visit(decoder.rows(of: records, columns: columns), .init(split: number))
                    }
                }
            } catch { throw ConnectorError(ofLake: error) }
        }
        side.wait = { () async throws(ConnectorError) in
            do {
                let table: IcebergTable = try await access.table()
                let others: Set<Int?> = Set(table.snapshots.map { $0["snapshot-id"].integer } + [nil]).subtracting([
                    table.current?["snapshot-id"].integer
                ])
                return { all throws(ConnectorError) in
                    !others.contains((try StoredJSON.value(all[Self.split]) as Position?)?.done)
                }
            } catch { throw ConnectorError(ofLake: error) }
        }
        return side
    }

    /// The table's fields, by the names that they get in records. Fields for which the source has no column are
    /// included, because a later version of the source may add the column.
    private func fields(of table: IcebergTable, _ ids: inout [String: Int]) throws -> [String: JSON] {
        var rest: [JSON] = table.schema["fields"].elements
        var found: [String: JSON] = [:]
        for name in fed.schema.received.columns.map(\.name) {
            let names: [String] = [name] + (fed.schema.lineage?.fields.aliases ?? [:]).filter { $0.value == name }.keys
            let known: Int? = rest.firstIndex { $0["id"].integer == ids[name] }
            guard
                let place: Int = known
                    ?? rest.firstIndex(where: { field in
                        names.contains { $0.lowercased() == field["name"].string?.lowercased() }
                    })
            else {
                throw LakeError(.passing, "\"\(access.name)\" has no column \"\(name)\"; drop it from the source")
            }
            if let type: String = IcebergProjection.unsupported(in: rest[place]["type"]) {
                throw LakeError(
                    .lasting,
                    "column \"\(name)\" of \"\(access.name)\" has the type \(type), which cannot be read; drop it from the source"
                )
            }
            ids[name] = rest[place]["id"].integer
            found[name] = rest.remove(at: place)
        }
        let declined = DeclinedColumns(fed.schema)
        rest.removeAll {
            IcebergProjection.unsupported(in: $0["type"]) != nil || declined.contains($0["name"].string ?? "")
        }
        return found.merging(rest.map { ($0["name"].string ?? "", $0) }) { own, _ in own }
    }

    /// Calls `body` with `row`. A row over the size limit first loses the fields for which the source has no column.
    private func withinLimit(
        _ row: UnsafeRawBufferPointer, _ note: (String) -> Void, _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        guard row.count > SourceDecoder.recordBytesMax else { return body(row) }
        let names: [[UInt8]] = fed.schema.columns.map { Array($0.name.asJSON.utf8.dropFirst().dropLast()) }
        let own: [UInt8] = IcebergProjection.rewriting(row) { names.contains(Array($1.name)) ? Array($1.value) : nil }
        if own.count < row.count {
            note("large rows are copied only with the source's columns; one that is added later is NULL in them")
        }
        own.withUnsafeBytes(body)
    }

    /// Calls `body` with successive sets of the part's records, and the row in the file at which reading continues.
    ///
    /// - Parameter positions: see ``IcebergDifference/positions(of:)``.
    private func forEachRecords(
        of part: Part, _ positions: [Int64], from start: Int, _ fields: [String: JSON], _ table: IcebergTable,
        _ note: (String) -> Void, _ body: (RecordSet, Int) async throws -> Void
    ) async throws {
        let footer: ParquetFooter = try await table.footer(of: part.file)
        let projection = try IcebergProjection(
            fields.filter { !part.isRemoved || key.contains($0.key) }, in: part.file, footer, of: table)
        let names: [Int: String] = projection.names
        let input: FormatInput = FormatInput(messagesOf: fed.schema)
        let reader: UnpackedReader = UnpackedReader(input)
        var (end, passed): (Int, Int) = (0, 0)
        func firstListed(from row: Int) -> Int {
            while passed < positions.count, positions[passed] < row { passed += 1 }
            return passed < positions.count ? Int(positions[passed]) : .max
        }
        for (number, group) in footer.outline.groups.enumerated() {
            var row: Int = exchange(&end, with: end + group.rows)
            guard end > max(start, row), !part.stays || firstListed(from: row) < end else { continue }
            let chunks: [FileChunk] = try await table.store.chunks(
                of: table.store.name(of: part.file.path), names.keys.map { group.chunks[$0] })
            do {
                try await footer.forEachLines(of: number, names: names, chunks) { lines in
                    try Task.checkCancellation()
                    var (builder, lengths): (RecordBuilder, [RecordSet.Lengths]) = (RecordBuilder(input), [])
                    try lines.withUnsafeBytes { all in
                        for line in all.split(separator: 0x0A).map({ UnsafeRawBufferPointer(rebasing: $0) }) {
                            defer { row += 1 }
                            guard row >= start, (firstListed(from: row) == row) == part.stays else { continue }
                            try projection.withRow(line) { whole in
                                withinLimit(whole, note) {
                                    lengths.append(
                                        .init(
                                            reading: part.isRemoved ? nil : $0, key: part.isRemoved ? $0 : nil,
                                            with: reader, into: &builder))
                                }
                            }
                        }
                    }
                    try await body(RecordSet(bytes: builder.bytes, lengths: lengths), max(row, start))
                }
            } catch let error as LakeError {
                throw LakeError(error.kind, "\(part.file.path): \(error)")
            }
        }
    }
}

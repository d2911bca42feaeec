internal import Actors
internal import Dataflow
internal import Lake

/// Applies a sink's inserts, updates and deletes to an Iceberg table. ``IcebergSink`` decides when a batch is
/// committed, and this class turns the batch into data files and delete files.
///
/// Iceberg deletes a row by its file and position. Other engines may compact the table at any time, which moves rows,
/// so no positions are saved. Instead, the class builds an index in memory from the keys in the current data files.
///
/// The class also compacts small files, and checks that the rows fit the table's schema. The table's *owner* (the
/// people or engines that manage it outside Dataprism) may add columns. These columns stay, and a change that would
/// lose their values is refused. A *mark* is a named value that a commit writes into the table's properties and into
/// its snapshot's summary.
final class IcebergRows {
    let table: IcebergTable
    private let sink: SinkDefinition
    /// The indexes of the key's columns, or of all columns if the rows have no key.
    private let key: [Int]
    private let rowsMax: Int
    /// The index of the rows in each data file. It stays empty as long as no row is removed.
    private var index: [String: FileRows] = [:]
    /// The id of the snapshot up to which `index` reflects deleted rows. nil while a commit's outcome is unknown.
    private var indexed: JSON?

    private static let group: (rows: Int, bytes: Int) = (1 << 17, 16 << 20)
    /// The mark that says how many rows the sink has left in the table.
    static let countName: String = "dataprism.rows"
    /// The mark with the ids of the fields that a sink writes.
    private static let fieldsName: String = "dataprism.fields"
    /// The table property that holds the ids of the key's fields, if a sink has chosen the table's key.
    static let keyName: String = "dataprism.key"

    init(_ table: IcebergTable, of sink: SinkDefinition, rowsMax: Int) {
        (self.table, self.sink, self.rowsMax) = (table, sink, rowsMax)
        key = sink.key.isEmpty ? Array(sink.columns.indices) : sink.key
    }

    /// Returns the Iceberg fields for the sink's columns.
    ///
    /// - Parameter former: the sink's columns before this batch, from which renamed columns are recognised.
    func fields(keepingRows: Bool = true, former: [ColumnSchema] = []) throws -> [LakeField] {
        var renamed: [String: String] = [:]
        for (column, place) in zip(sink.columns, ColumnMap(from: former, to: sink.columns).places) {
            renamed[column.name] = place.map { former[$0].name }
        }
        let last: Int = Int(Int32(clamping: table.metadata["last-column-id"].integer ?? 0))
        return try IcebergSchema.fields(
            for: sink.columns, after: table.schema, lastID: last, keepsRows: keepingRows, renamed: renamed)
    }

    /// The table's fields that no sink has written. Earlier versions of Dataprism wrote all fields and left no list of
    /// them, so a table with only their row count has no such fields.
    private var ownersFields: [JSON] {
        let properties: JSON = table.metadata["properties"]
        guard properties[Self.fieldsName] != .null || properties[Self.countName] == .null else { return [] }
        // Before the first batch, a sink owns the fields that it has made the table with.
        let made: JSON =
            properties[Self.keyName] == .null ? .null : table.metadata["schemas"].elements.first ?? .null
        let ids: [String] =
            properties[Self.fieldsName].string?.split(separator: ",").map(String.init)
            ?? made["fields"].elements.map { $0["id"].sortedText }
        return table.schema["fields"].elements.filter { !ids.contains($0["id"].sortedText) }
    }

    /// The fields that the table's owner has added, and that this sink does not write.
    private var foreign: [JSON] {
        ownersFields.filter { field in !sink.columns.contains { $0.name == field["name"].string } }
    }

    /// Refuses to replace rows of files that have values in the owner's columns.
    private func checkReplacing(_ files: [IcebergFile]) throws {
        for field in ownersFields where files.contains(where: { $0.statistics.lower[field["id"].integer ?? 0] != nil })
        {
            throw LakeError(
                .lasting,
                "somebody has filled column \(field["name"].sortedText) of \(table.location), and changed rows would lose these values; ALTER SINK … RESYNC writes the table without them"
            )
        }
    }

    /// Whether the table can take the rows as it is.
    func fitsSchema() throws -> Bool {
        IcebergSchema.isSame(
            table.schema,
            IcebergSchema.tree(try fields(keepingRows: false), id: 0, after: table.schema, besides: foreign))
    }

    static func key(of schema: JSON) -> JSON {
        .string("\(schema["identifier-field-ids"].elements.compactMap(\.integer).sorted())")
    }

    /// Whether the table's key was chosen by a sink, and differs from this sink's key.
    private var hasStaleKey: Bool {
        let names: [String?] = table.schema["identifier-field-ids"].elements.map {
            table.field($0.integer ?? 0)["name"].string
        }
        return table.metadata["properties"][Self.keyName] == Self.key(of: table.schema) && !names.isEmpty
            && Set(names) != Set(sink.identifiers.map { sink.columns[$0].name })
    }

    private func commit(_ given: IcebergTable.Change, _ fields: [LakeField]) async throws {
        var change: IcebergTable.Change = given
        change.foreign = foreign
        change.dropsKey = hasStaleKey
        for own in ownersFields
        where fields.contains(where: { $0.name == own["name"].string && $0.id != own["id"].integer }) {
            throw LakeError(
                .lasting,
                "column \(own["name"].sortedText) is \(own["type"].sortedText) in \(table.location); give the sink's column that type, or another name"
            )
        }
        change.marks[Self.fieldsName] = .string(fields.map { "\($0.id)" }.joined(separator: ","))
        if let own: JSON = change.foreign.first(where: { $0["required"] == .boolean(true) }) {
            throw LakeError(
                .lasting,
                "column \(own["name"].sortedText) is required in \(table.location); add it to the sink's view, or make it optional"
            )
        }
        try await table.commit(change, as: fields)
    }

    /// Refuses values that the table cannot hold.
    func check(_ changes: [Delta]) throws {
        try NetChange.check(changes, fields: sink.columns.map { LakeField($0, id: 0) })
        let required: [String?] = table.schema["fields"].elements.filter { $0["required"] == .boolean(true) }.map {
            $0["name"].string
        }
        let places: [Int] = sink.columns.indices.filter { required.contains(sink.columns[$0].name) }
        guard !places.isEmpty, !hasStaleKey else { return }
        for rows in NetChange(changes, fields: sink.columns.map { LakeField($0, id: 0) }, key: key).added {
            guard let place: Int = places.first(where: { (0..<rows.count).contains(where: rows.columns[$0].isNull) })
            else { continue }
            throw LakeError(
                .lasting,
                "column \"\(sink.columns[place].name)\" is required in \(table.location), and a row has NULL; correct the row, or make the column optional"
            )
        }
    }

    /// How many rows the table has. Another engine may have rewritten its files, but not added or deleted rows.
    private func count(_ files: [IcebergFile]) async throws -> Int {
        if let own: Int = table.current?["summary"][Self.countName].string.flatMap({ Int($0) }) { return own }
        let data: [IcebergFile] = files.filter { $0.content == .data }
        let deleted: PositionDeletes = try await table.deleted(from: Set(data.map(\.path)), by: files)
        let found: Int = data.reduce(0) { $0 + $1.rows - (deleted.positions[$1.path]?.count ?? 0) }
        guard table.metadata["properties"][Self.countName] == .string("\(found)"),
            !files.contains(where: { $0.content == .equalityDeletes })
        else {
            throw LakeError(
                .lasting,
                "somebody has added or deleted rows in \(table.location); ALTER SINK … RESYNC writes the table anew")
        }
        return found
    }

    /// Commits a batch as one snapshot: delete files for the rows that it removes, and data files for the rows that it
    /// adds. A sink's first batch replaces all rows of the table.
    func commit(_ batch: SinkBatch, marks: [String: JSON]) async throws {
        let files: [IcebergFile] = try await table.files(of: table.current)
        let hasNewInput: Bool = batch.record.from?.input != batch.record.to.input
        let shape: SinkShape? = sink.shapes.first { hasNewInput && $0.lastInput >= batch.record.from?.input ?? sink.id }
        // If the sink has a key, the first batch after a change of its columns contains all rows, too.
        let isWhole: Bool =
            batch.record.from == nil
            || !sink.key.isEmpty && shape.map { $0.lastInput < batch.record.to.input ?? sink.id } == true
        // A deployed change of the sink's columns that changed no row has produced no batch. So the table's own schema
        // must tell which of the sink's lists of columns was written last.
        let names: Set<String> = Set(table.schema["fields"].elements.compactMap { $0["name"].string }).subtracting(
            foreign.compactMap { $0["name"].string })
        let former: [ColumnSchema]? = (sink.shapes.map(\.columns) + [sink.columns]).last {
            Set($0.map(\.name)) == names
        }
        let fields: [LakeField] = try fields(keepingRows: !isWhole && !files.isEmpty, former: former ?? [])
        guard former != nil || isWhole || files.isEmpty else {
            throw LakeError(
                .lasting,
                "somebody has changed the columns of \(table.location); ALTER SINK … RESYNC writes the table anew"
            )
        }
        if isWhole, batch.record.from != nil { try checkReplacing(files) }
        let net: NetChange = NetChange(batch.changes, fields: fields, key: key)
        var change: IcebergTable.Change = .init(removed: isWhole ? Set(files.map(\.path)) : [], marks: marks)
        let staying: Int = isWhole ? 0 : try await count(files) &- net.removed.count
        change.marks[Self.countName] = .string("\(net.added.reduce(staying) { $0 &+ $1.count })")
        var isIndexed: Bool = indexed.take() == table.metadata["current-snapshot-id"]
        if !isWhole, !net.removed.isEmpty {
            try await updateIndex(files, fields, hasDeletes: exchange(&isIndexed, with: true))
            let found: PositionDeletes = try find(net.removed, in: files)
            try checkReplacing(files.filter { found.positions[$0.path] != nil })
            for (partition, own) in try table.byPartition(files.filter { found.positions[$0.path] != nil }) {
                var part = PositionDeletes()
                for file in own { part.positions[file.path] = found.positions[file.path] }
                change.added += try await table.put(part, in: partition)
            }
        }
        for (partition, rows) in try IcebergPartitions(table.metadata["default-spec-id"].integer ?? 0, of: table).split(
            net.added, fields)
        {
            change.added += try await write(fields, in: partition) { add in for delta in rows { try await add(delta) } }
        }
        try await commit(change, fields)
        if isIndexed { indexed = table.metadata["current-snapshot-id"] }
    }

    /// Brings the index of rows up to date with the table's data files.
    ///
    /// - Parameter hasDeletes: whether the files that are already indexed have all their deletes.
    private func updateIndex(_ files: [IcebergFile], _ fields: [LakeField], hasDeletes: Bool) async throws {
        let data: [IcebergFile] = files.filter { $0.content == .data }
        let (paths, count): (Set<String>, Int) = (Set(data.map(\.path)), data.map(\.rows).reduce(0, +))
        guard count <= rowsMax else {
            throw LakeError(
                .lasting,
                "the table's files have \(count) rows, and rows_max is \(rowsMax); raise it if the node has \(count >> 15) MiB to spare"
            )
        }
        guard 32 * count <= ProcessMemory.bytesMax ?? .max else {
            throw LakeError(
                .lasting,
                "the index of the table's \(count) rows needs \(count >> 15) MiB, which is more than the node's --memory; raise that"
            )
        }
        index = index.filter { paths.contains($0.key) }
        let stale: Set<String> = hasDeletes ? paths.subtracting(index.keys) : paths
        let deleted: PositionDeletes = try await table.deleted(from: stale, by: files)
        for file in data where stale.contains(file.path) {
            if index[file.path] == nil {
                var hashes: [RowHash] = []
                hashes.reserveCapacity(file.rows)
                try await table.forEachGroup(of: file, key.map { fields[$0] }) {
                    hashes += RowHash.of($0, count: $1.count)
                }
                index[file.path] = FileRows(hashes)
            }
            index[file.path]?.reset(without: deleted.positions[file.path] ?? [])
        }
    }

    private func find(_ hashes: [RowHash], in files: [IcebergFile]) throws -> PositionDeletes {
        var (wanted, found): ([RowHash], PositionDeletes) = (hashes, PositionDeletes())
        for file in files.sorted(by: { $0.rows > $1.rows }) {
            found.add(index[file.path]?.take(&wanted) ?? [], of: file.path)
        }
        guard !wanted.isEmpty else { return found }
        throw LakeError(
            .lasting,
            "\(wanted.count) rows that the sink has written are no longer in \(table.location); ALTER SINK … RESYNC writes the table anew"
        )
    }

    /// Makes data files of the rows that `fill` adds.
    private func write(
        _ fields: [LakeField], in partition: IcebergFile.Partition,
        _ fill: ((Delta) async throws -> Void) async throws -> Void
    ) async throws
        -> [IcebergFile]
    {
        var (files, writer, waiting): ([IcebergFile], ParquetWriter, [Delta]) = ([], try ParquetWriter(fields), [])
        func flush(isLast: Bool) async throws {
            if !waiting.isEmpty {
                try writer.write(
                    fields.indices.map { place in Column.concatenating(waiting.map { $0.columns[place] }) })
            }
            waiting = []
            guard writer.rowCount > 0, isLast || writer.byteCount >= ParquetWriter.fullBytes else { return }
            files.append(try await table.put(exchange(&writer, with: ParquetWriter(fields)), in: partition))
        }
        var size: (rows: Int, bytes: Int) = (0, 0)
        try await fill { delta in
            if delta.count > 0 { waiting.append(delta) }
            size = (size.rows + delta.count, size.bytes + delta.byteCount)
            guard size.rows >= Self.group.rows || size.bytes >= Self.group.bytes else { return }
            size = (0, 0)
            try await flush(isLast: false)
        }
        try await flush(isLast: true)
        return files
    }

    /// Whether a version of Dataprism before 0.6.0 has written the data file. Its statistics have bounds, but do not
    /// count NULLs. Another engine that deletes by a condition may then take all its rows to meet that condition, and
    /// drop the whole file.
    func hidesNulls(_ file: IcebergFile) -> Bool {
        file.content == .data && file.statistics.nulls.isEmpty && !file.statistics.lower.isEmpty
            && table.isOwn(file.path)
    }

    /// Merges small files, and rewrites those that have lost a third of their rows or that hide their NULLs.
    func compact(marks: [String: JSON]) async throws {
        let files: [IcebergFile] = try await table.files(of: table.current).sorted { $0.bytes > $1.bytes }
        var change = IcebergTable.Change(isCompaction: true, marks: marks)
        for (partition, own) in try table.byPartition(files) { try await compact(own, in: partition, &change) }
        guard !change.removed.isEmpty else { return }
        change.marks[Self.countName] = .string("\(try await count(files))")
        let isIndexed: Bool = indexed == table.metadata["current-snapshot-id"]
        try await commit(change, fields())
        if isIndexed { indexed = table.metadata["current-snapshot-id"] }
    }

    private func compact(
        _ files: [IcebergFile], in partition: IcebergFile.Partition, _ change: inout IcebergTable.Change
    ) async throws {
        let (data, deletes): ([IcebergFile], [IcebergFile]) = (
            files.filter { $0.content == .data }, files.filter { $0.content != .data }
        )
        try await table.readDeletes(deletes)
        func counts(_ file: IcebergFile) -> [String: Int] {
            table.deletes[file.path]?.positions.mapValues(\.count) ?? [:]
        }
        func small(_ files: [IcebergFile]) -> Set<String> {
            Set(files.suffix(SmallFiles.due(files.map(\.bytes))).map(\.path))
        }
        let gone: [String: Int] = deletes.reduce(into: [:]) { $0.merge(counts($1), uniquingKeysWith: +) }
        // Files of other engines may have values in the owner's columns.
        let plain: [IcebergFile] = foreign.isEmpty ? data : data.filter { table.isOwn($0.path) }
        let old: Set<String> = small(plain).union(
            plain.filter { 3 * (gone[$0.path] ?? 0) > $0.rows || hidesNulls($0) }.map(\.path))
        let (staying, merged): (Set<String>, Set<String>) = (Set(data.map(\.path)).subtracting(old), small(deletes))
        let spent: [IcebergFile] = deletes.filter { file in
            merged.contains(file.path)
                || 2 * counts(file).filter { staying.contains($0.key) }.values.reduce(0, +) < file.rows
        }
        guard !old.isEmpty || !spent.isEmpty else { return }
        let (fields, deleted): ([LakeField], PositionDeletes) = (
            try fields(), try await table.deleted(from: old, by: deletes)
        )
        change.removed.formUnion(old.union(spent.map(\.path)))
        change.added += try await write(fields, in: partition) { add in
            for file in data where old.contains(file.path) {
                try await table.forEachRows(of: file, fields, without: deleted, add)
            }
        }
        change.added += try await table.put(table.deleted(from: staying, by: spent), in: partition)
    }
}

extension SinkDefinition {
    /// The sink's key as identifier fields, if Iceberg allows these fields as such.
    var identifiers: [Int] {
        key.map { columns[$0] }.allSatisfy {
            !$0.isNullable && $0.type.element == nil && ![.real, .double].contains($0.type)
        } ? key : []
    }
}

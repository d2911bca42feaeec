internal import Actors
internal import Dataflow
internal import Lake

/// The rows of a sink's table. It finds those that go by reading their files' keys, so any engine may rewrite the files.
final class IcebergRows {
    let table: IcebergTable
    private let sink: SinkDefinition
    /// Without a key, all columns.
    private let key: [Int]
    private let rowsMax: Int
    /// By data file. It stays empty while no row goes.
    private var index: [String: FileRows] = [:]
    /// The snapshot whose deletes the index has. nil while a commit is in doubt.
    private var indexed: JSONTree?

    private static let group: (rows: Int, bytes: Int) = (1 << 17, 16 << 20)
    /// The mark that says how many rows the sink has left in the table.
    static let countName: String = "dataprism.rows"

    init(_ table: IcebergTable, of sink: SinkDefinition, rowsMax: Int) {
        (self.table, self.sink, self.rowsMax) = (table, sink, rowsMax)
        key = sink.key.isEmpty ? Array(sink.columns.indices) : sink.key
    }

    /// - Parameter former: the sink's columns before this batch.
    func fields(keepingRows: Bool = true, former: [ColumnSchema] = []) throws -> [LakeField] {
        var renamed: [String: String] = [:]
        for (column, place) in zip(sink.columns, ColumnMap(from: former, to: sink.columns).places) {
            renamed[column.name] = place.map { former[$0].name }
        }
        let last: Int = Int(Int32(clamping: table.metadata["last-column-id"].integer ?? 0))
        return try IcebergSchema.fields(
            for: sink.columns, after: table.schema, lastID: last, keepsRows: keepingRows, renamed: renamed)
    }

    /// Refuses values that the table cannot hold.
    func check(_ changes: [Delta]) throws {
        try NetChange.check(changes, fields: sink.columns.map { LakeField($0, id: 0) })
        let required: [String?] = table.schema["fields"].elements.filter { $0["required"] == .word("true") }.map {
            $0["name"].string
        }
        let places: [Int] = sink.columns.indices.filter { required.contains(sink.columns[$0].name) }
        guard !places.isEmpty else { return }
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
        guard table.metadata["properties"][Self.countName] == .text("\(found)"),
            !files.contains(where: { $0.content == .equalityDeletes })
        else {
            throw LakeError(
                .lasting,
                "somebody has added or deleted rows in \(table.location); ALTER SINK … RESYNC writes the table anew")
        }
        return found
    }

    func commit(_ batch: SinkBatch, marks: [String: JSONTree]) async throws {
        let files: [IcebergFile] = try await table.files(of: table.current)
        let hasNewInput: Bool = batch.record.from?.input != batch.record.to.input
        let shape: SinkShape? = sink.shapes.first { hasNewInput && $0.lastInput >= batch.record.from?.input ?? sink.id }
        // With a key, a batch in new columns has all rows.
        let isWhole: Bool = !sink.key.isEmpty && shape.map { $0.lastInput < batch.record.to.input ?? sink.id } == true
        // A release that has changed no row had no batch. So the table itself says which columns it had.
        let names: Set<String> = Set(table.schema["fields"].elements.compactMap { $0["name"].string })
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
        let net: NetChange = NetChange(batch.changes, fields: fields, key: key)
        var change: IcebergTable.Change = .init(removed: isWhole ? Set(files.map(\.path)) : [], marks: marks)
        let staying: Int = isWhole ? 0 : try await count(files) &- net.removed.count
        change.marks[Self.countName] = .text("\(net.added.reduce(staying) { $0 &+ $1.count })")
        var isIndexed: Bool = indexed.take() == table.metadata["current-snapshot-id"]
        if !isWhole, !net.removed.isEmpty {
            try await updateIndex(files, fields, hasDeletes: exchange(&isIndexed, with: true))
            change.added = try await table.put(find(net.removed, in: files))
        }
        change.added += try await write(fields) { add in for delta in net.added { try await add(delta) } }
        try await table.commit(change, as: fields)
        if isIndexed { indexed = table.metadata["current-snapshot-id"] }
    }

    /// - Parameter hasDeletes: whether the files that it knows are up to date.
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
    private func write(_ fields: [LakeField], _ fill: ((Delta) async throws -> Void) async throws -> Void) async throws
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
            files.append(try await table.put(exchange(&writer, with: ParquetWriter(fields)), fields))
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

    /// Merges small files, and rewrites those that have lost a third of their rows.
    func compact(marks: [String: JSONTree]) async throws {
        let files: [IcebergFile] = try await table.files(of: table.current).sorted { $0.bytes > $1.bytes }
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
        let old: Set<String> = small(data).union(data.filter { 3 * (gone[$0.path] ?? 0) > $0.rows }.map(\.path))
        let (staying, merged): (Set<String>, Set<String>) = (Set(data.map(\.path)).subtracting(old), small(deletes))
        let spent: [IcebergFile] = deletes.filter { file in
            merged.contains(file.path)
                || 2 * counts(file).filter { staying.contains($0.key) }.values.reduce(0, +) < file.rows
        }
        guard !old.isEmpty || !spent.isEmpty else { return }
        let (fields, deleted): ([LakeField], PositionDeletes) = (
            try fields(), try await table.deleted(from: old, by: deletes)
        )
        var change: IcebergTable.Change = .init(removed: old.union(spent.map(\.path)), isCompaction: true)
        change.marks = marks
        change.marks[Self.countName] = .text("\(try await count(files))")
        change.added = try await write(fields) { add in
            for file in data where old.contains(file.path) && deleted.positions[file.path]?.count != file.rows {
                try await table.forEachGroup(of: file, fields) { columns, positions in
                    let kept: [Int32] = FileRows.positions(positions, without: deleted.positions[file.path] ?? [])
                    try await add(kept.withUnsafeBufferPointer(Delta(columns: columns, count: positions.count).gather))
                }
            }
        }
        change.added += try await table.put(table.deleted(from: staying, by: spent))
        let isIndexed: Bool = indexed == table.metadata["current-snapshot-id"]
        try await table.commit(change, as: fields)
        if isIndexed { indexed = table.metadata["current-snapshot-id"] }
    }
}

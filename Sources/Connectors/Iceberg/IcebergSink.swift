internal import Actors
internal import Dataflow
internal import Lake

/// Writes each batch of a sink as one snapshot of an Iceberg table, exactly once. It also creates the table, refuses to
/// overwrite rows that others have written, and expires old snapshots. ``IcebergRows`` writes the files.
///
/// After a crash, the sink must find out whether its last commit has happened. So each commit leaves a random *mark* in
/// the table's metadata. Before the commit, Dataprism's log stores a note with the batch's own mark and the mark of the
/// batch before it. So a batch is committed only on top of its predecessor, whichever node tries it and however late.
actor IcebergSink: SinkTarget {
    nonisolated let hasSchema: Bool = true
    private let sink: SinkDefinition
    private let access: IcebergAccess
    private let snapshotsKept, rowsMax: Int
    private var rows: IcebergRows?
    /// The mark that the table must have. nil until that is known.
    private var expected: String?
    private var mayHaveLeftovers: Bool = true
    /// Why the last clean-up has failed.
    private var untidy: String?
    private lazy var thread = DedicatedThread()

    private static let (ownerName, markName): (String, String) = ("dataprism.sink", "dataprism.batch")
    private static let conflictsMax: Int = 5
    /// The number of snapshots that are expired together.
    private static let expiredAtOnce: Int = 4

    init(_ sink: SinkDefinition, _ access: IcebergAccess) throws(OptionError) {
        (self.sink, self.access) = (sink, access)
        snapshotsKept = Int(try access.options.integer("snapshots_kept") ?? 1)
        rowsMax = Int(try access.options.integer("rows_max") ?? 0)
    }

    /// Identifies this sink as the table's owner. The text changes with each RESYNC.
    private var owner: String { "\(sink.plainName) \(sink.id) \(sink.forgetsUpTo ?? 0)" }

    private func refusal(_ reason: String) -> LakeError {
        LakeError(
            .lasting,
            "the Iceberg table \"\(access.name)\" \(reason). Name another one, or say ALTER SINK … RESYNC to replace all its rows"
        )
    }

    /// Returns the newest value of a mark. The snapshots come first, because only they show a rollback of the table.
    /// The table's properties are the fallback, because another engine may have expired all of the sink's snapshots.
    private static func mark(_ name: String, of table: IcebergTable) -> String? {
        table.ancestors.compactMap { $0["summary"][name].string }.first ?? table.metadata["properties"][name].string
    }

    private static func marks(of record: SinkRecord) -> [String] {
        (record.note ?? "").split(separator: ".").map(String.init)
    }

    private static var newMark: String { String(UInt64.random(in: 0 ... .max), radix: 36) }

    func notes() -> [String] {
        let isPlain: Bool =
            rows?.table.metadata["partition-specs"].elements.allSatisfy { $0["fields"].elements.isEmpty } == true
        let unused: [String] =
            isPlain && access.options.text("partition_by") != nil
            ? ["the table was there already, so partition_by has no effect"] : []
        return unused + [untidy].compactMap(\.self)
            + sink.columns.filter { $0.type == .numeric && LakeField($0, id: 0).digits == nil }.map {
                "column \"\($0.name)\" is a string in the table; for a decimal, cast it to a type such as numeric(38, 2), and then say ALTER SINK … RESYNC"
            }
    }

    /// Runs a step on the table as it is now, and repeats the step if another engine has committed first.
    private func step<Value: Sendable>(
        creates: Bool = false, _ body: @escaping @Sendable (isolated IcebergSink, IcebergRows) async throws -> Value
    ) async throws(ConnectorError) -> Value {
        var conflicts: Int = 0
        while true {
            do { return try await thread.perform { try await self.once(creates, body) } } catch {
                (conflicts, mayHaveLeftovers) = (conflicts + 1, true)
                if LakeError(error).kind != .conflict { rows = nil }
                guard rows != nil, conflicts < Self.conflictsMax else { throw ConnectorError(ofLake: error) }
            }
        }
    }

    private func once<Value: Sendable>(
        _ creates: Bool, _ body: @Sendable (isolated IcebergSink, IcebergRows) async throws -> Value
    ) async throws -> Value {
        try await rows?.table.refresh()
        if rows == nil {
            rows = try await IcebergTable(access.catalog(writes: true), creating: creates ? draft() : nil).map {
                IcebergRows($0, of: sink, rowsMax: rowsMax)
            }
        }
        guard let rows else { throw refusal("is gone") }
        return try await body(self, rows)
    }

    private func draft() throws -> IcebergTable.Draft {
        let fields: [LakeField] = try IcebergSchema.fields(for: sink.columns, after: .null, lastID: 0, keepsRows: false)
        let schema: JSON = IcebergSchema.keyed(IcebergSchema.tree(fields, id: 0), by: sink.identifiers)
        return .init(
            schema: schema,
            partitions: try IcebergPartitions.fields(access.options.text("partition_by") ?? "", over: schema),
            properties: [IcebergRows.keyName: IcebergRows.key(of: schema)])
    }

    func foreignData() async throws(ConnectorError) -> String? {
        do {
            return try await thread.perform { try await self.hasFiles() }
                ? "the Iceberg table \"\(access.name)\" has rows" : nil
        } catch {
            throw ConnectorError(ofLake: error)
        }
    }

    private func hasFiles() async throws -> Bool {
        guard let table = try await IcebergTable(access.catalog(writes: true), creating: nil) else {
            return false
        }
        return try await !table.files(of: table.current).isEmpty
    }

    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        try await step(creates: last == nil) { own, rows in
            if last == nil { try await own.checkReplacing(rows) }
            let hasArrived: Bool = try last.map { try own.hasArrived($0, in: rows.table) } ?? true
            own.expected = Self.mark(Self.markName, of: rows.table)
            // Files that an earlier version of Dataprism wrote without NULL counts are rewritten even if no new rows
            // come.
            if last != nil, let mark: String = own.expected, try rows.fitsSchema(),
                try await rows.table.files(of: rows.table.current).contains(where: rows.hidesNulls)
            {
                try await rows.compact(marks: [Self.markName: .string(mark)])
            }
            return hasArrived
        }
    }

    /// Checks that the sink may take the table over, because its first batch replaces all rows in one commit.
    private func checkReplacing(_ rows: IcebergRows) async throws {
        let files: [IcebergFile] = try await rows.table.files(of: rows.table.current)
        guard files.isEmpty || sink.forgetsUpTo != nil || access.options.isOn(ConnectorOption.takeOver.name) else {
            throw refusal("has rows that this sink has not written")
        }
        guard try !rows.fitsSchema(),
            [Self.markName, IcebergRows.keyName].allSatisfy({ Self.mark($0, of: rows.table) == nil })
        else { return }
        let columns: [String] = rows.table.schema["fields"].elements.map { field in
            let own: ColumnSchema = IcebergSchema.column(field)
            // No type of a sink stands for these.
            let isOther: Bool = own.type == .jsonb || field["type"].string?.hasPrefix("fixed") == true
            return "\(own.name) \(isOther ? field["type"].string ?? field["type"]["type"].string ?? "" : own.typeName)"
        }
        throw LakeError(
            .lasting,
            "the Iceberg table \"\(access.name)\" has the columns (\(columns.joined(separator: ", "))). Give the sink a view whose columns fit these, or name another table. Elements of lists must be optional, and a sink writes no struct, map or fixed"
        )
    }

    private func hasArrived(_ record: SinkRecord, in table: IcebergTable) throws -> Bool {
        let (marks, found): ([String], String?) = (Self.marks(of: record), Self.mark(Self.markName, of: table))
        guard marks.contains(found ?? "-") else {
            throw refusal("was replaced or rolled back, is ahead of a restored log, or has another writer")
        }
        return found == marks.last
    }

    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        if let note: String = batch.record.note { return note }
        return try await step { own, rows in
            // A batch that fails here is not recorded, so the next try includes the corrections that were made
            // meanwhile.
            try rows.check(batch.changes)
            return "\(own.expected ?? "-").\(Self.newMark)"
        }
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        try await step { own, rows in
            let mark: String = Self.marks(of: batch.record).last ?? ""
            if try !own.hasArrived(batch.record, in: rows.table) {
                if batch.record.from == nil { try await own.checkReplacing(rows) }
                try await rows.commit(
                    batch,
                    marks: [
                        Self.ownerName: .string(own.owner), Self.markName: .string(mark),
                        "dataprism.epoch": .string("\(batch.record.to.epoch)"),
                    ])
            }
            own.expected = mark
            try await rows.compact(marks: [Self.markName: .string(mark)])
            try await own.cleanUp(rows.table)
        }
    }

    /// Expires old snapshots and deletes unused files. The rows have arrived by then, so a store's refusal only gives a
    /// note.
    private func cleanUp(_ table: IcebergTable) async throws {
        let kept: [JSON] = table.history(atLeast: snapshotsKept)
        // S3 Tables deletes files itself. But it keeps snapshots for days, and limits the metadata that lists them.
        let sweeps: Bool = mayHaveLeftovers && !access.isS3Tables
        guard sweeps || table.snapshots.count >= kept.count + Self.expiredAtOnce else { return }
        do {
            try await table.expire(allBut: kept, in: access.isS3Tables ? [] : ["data/", "metadata/"], sweeps: sweeps)
            mayHaveLeftovers = false
            untidy = nil
        } catch let refusal as SnapshotError where refusal.isForbidden {
            untidy =
                "old files stay in the bucket: \(refusal). Allow listing and deleting, or let another engine clean up"
        } catch let refusal as LakeError where refusal.kind == .lasting && access.isS3Tables {
            untidy =
                "old snapshots stay: \(refusal). Lower the table's maximum snapshot age, or its metadata may outgrow 50 MB"
        }
    }
}

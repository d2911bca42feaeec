internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Reads the files of a source's *history*: older records, in a folder or a bucket, that are loaded before the live
/// input. The files are read in the order of their names, and their records are converted to the form that the table's
/// topic holds.
struct HistoryFiles: Sendable {
    let history: SourceHistory
    let table: FedTable
    let registry: ConnectorRegistry
    let folders: FileFolders

    /// - Parameters:
    ///   - begin: is told the name of each file, its number from 1, and the number of all files.
    ///   - note: is told what is unusual about a file's layout.
    func forEachBatch(
        begin: (String, Int, Int) -> Void, note: (String) -> Void, _ take: (RecordSet) throws(ConnectorError) -> Void
    ) async throws(ConnectorError) {
        guard history.isInBucket else {
            let paths: [String] = try folders.files(matching: history.path).filter { FoundFile($0) != nil }
            try checkFound(paths.count)
            for (index, path) in paths.enumerated() {
                begin(path, index + 1, paths.count)
                try read(path, named: path, in: folders, note: note, take)
            }
            return
        }
        let (access, bucket, objects) = try await listObjects()
        try checkFound(objects.count)
        for (index, object) in objects.enumerated() {
            begin(access.address + object.name, index + 1, objects.count)
            let copy = try await object.fetch(bucket, access)
            defer { withExtendedLifetime(copy) {} }
            do throws(ConnectorError) {
                try read(copy.path, named: access.address + object.name, in: .all, note: note, take)
            } catch {
                throw object.naming(error, copy, access)
            }
        }
    }

    private func checkFound(_ count: Int) throws(ConnectorError) {
        guard count == 0 else { return }
        throw ConnectorError("no file matches the \(SourceHistory.pathOption) \"\(history.path)\"", isMissing: true)
    }

    private func listObjects() async throws(ConnectorError) -> (BucketAccess, S3Bucket, [BucketObject]) {
        var options: [String: String] = ["path": history.path]
        for option in BucketAccess.options {
            options[option.name] = table.schema.options[SourceHistory.connectionPrefix + option.name]
        }
        guard let outbound = (registry.kind(named: "s3") as? BucketConnector)?.outbound else {
            throw ConnectorError("this node cannot read buckets", isFinal: true)
        }
        let access: BucketAccess
        do throws(OptionError) {
            access = try BucketAccess(OptionValues(table.schema.name, options, BucketAccess.options), outbound)
        } catch {
            throw ConnectorError(error.description, isFinal: true)
        }
        let bucket = try await access.open()
        var objects: [BucketObject] = []
        try await BucketObject.list(bucket, access) { objects.append($0) }
        return (access, bucket, objects.sorted { $0.name < $1.name })
    }

    private func read(
        _ path: String, named name: String, in folders: FileFolders, note: (String) -> Void,
        _ take: (RecordSet) throws(ConnectorError) -> Void
    ) throws(ConnectorError) {
        let formats = registry.formats
        let format: any RecordFormat =
            history.format.flatMap { formats[$0] } ?? formats.all.first { $0.description.matches(path: name) }
            ?? JSONRecordFormat()
        let schema = schema(reading: format.description)
        var files = TableFiles(schema, format: format, in: folders)
        files.objectName = name
        let cursor = try files.cursor(path)
        let converter = schema.format == table.schema.format ? nil : EventTimeReader(schema, buildsAllColumns: true)
        while !cursor.isAtEnd || cursor.hasRest {
            guard !Task.isCancelled else { throw .cancelled }
            let records = try cursor.next()
            try take(converter.map { converted(records, readBy: $0) } ?? records)
        }
        for text in cursor.notes { note("\(name): \(text)") }
    }

    /// The table as it would be if these files were its only input.
    private func schema(reading format: FormatDescription) -> TableSchema {
        var schema = table.schema
        if format.logForm != schema.format { schema.lineage = nil }
        schema.format = format.logForm
        schema.options["format"] = format.name == format.logForm.rawValue ? nil : format.name
        return schema
    }

    /// A topic holds either JSON or CSV. This writes records of the other form as an `INSERT` would write their rows.
    private func converted(_ records: RecordSet, readBy reader: EventTimeReader) -> RecordSet {
        guard let batch = reader.decode(records, appendTime: table.context.created) else { return records }
        let schema = table.schema
        let rows = batch.rows
        func writer(of indexes: [Int]) -> LogForm.RecordWriter? {
            rows.count == 0 ? nil : schema.logForm.recordWriter(of: schema, indexes, indexes.map { rows.columns[$0] })
        }
        let writeRow = writer(of: schema.columns.indices.filter(schema.isField))
        let writeKey = writer(of: schema.primaryKey)
        let rowOfRecord = Dictionary(uniqueKeysWithValues: zip(reader.recordNumbers(of: rows), 0...))
        let refusals = Self.messages(of: batch.dead)
        var result = RecordSet()
        records.forEachRecord { key, value in
            var bytes: [UInt8] = []
            if let row = rowOfRecord[result.count] {
                let isDeletion = rows.weight(at: row) < 0
                (isDeletion ? writeKey : writeRow)?(row, &bytes)
                result.append(key: isDeletion ? bytes : nil, value: isDeletion ? nil : bytes)
            } else if let message = refusals[result.count], let text = value ?? key, RefusedRecord(text) == nil {
                RefusedRecord.append(text, because: message, to: &bytes)
                result.append(value: bytes)
            } else {
                // Marks and earlier refusals are the same in both forms.
                result.append(key: key, value: value)
            }
        }
        return result
    }

    /// The messages of dead letters, by their offsets. See ``TableSchema/deadLetterColumns``.
    private static func messages(of letters: Delta) -> [Int: String] {
        var messages: [Int: String] = [:]
        for row in 0..<letters.count {
            let offset = letters.columns[1].withValues(as: Int64.self) { Int($0[row]) }
            messages[offset] = TextFormat.string(letters.columns[5].datum(at: row))
        }
        return messages
    }
}

internal import Actors
internal import Dataflow
internal import Log
internal import Reading

// The statement `VERIFY` checks that a source's table, or a sink's output, agrees with the outside system. This file
// supplies the outside system's side for files in a folder and objects in a bucket. The files are read completely, and
// the last record of each key counts as that key's row. For a sink, a repair writes the differences as one more file.

extension FileConnector: ComparingConnector {
    func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]]) async throws(ConnectorError)
        -> any RemoteSide
    {
        let files: TableFiles = TableFiles(table.schema, format: table.context.format, in: folders)
        let options: OptionValues = table.context.options
        let (pattern, isDocument): (String, Bool) = (options.text("path") ?? "", options.text("mode") == "document")
        // Log files that grow side by side have no order among them, so they all get the same rank.
        let grows: Bool = options.isOn("follow") && !isDocument
        var side: ScannedSide = ScannedSide(key: table.schema.primaryKey) { visit throws(ConnectorError) in
            let paths: [String] = try files.folders.files(matching: pattern).filter { FoundFile($0)?.isRegular == true }
            guard !paths.isEmpty else { throw ConnectorError("no file matches \"\(pattern)\"", isFinal: true) }
            for (index, path) in paths.enumerated() {
                try files.scan(path, columns: columns, grows: grows) {
                    visit($0, .init(split: index, rank: grows ? 0 : index))
                }
            }
        }
        if !isDocument { side.mayLack = "logs may be deleted, so only the keys that they still have are compared" }
        side.wait(for: .milliseconds(options.isOn("follow") ? 300 : 0))
        return side
    }

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry) -> any RemoteSide {
        let (table, format) = sink.reader(registry)
        let (files, name): (TableFiles, String) = (
            TableFiles(table, format: format, in: folders), FileSink.escaped(sink.name)
        )
        var side: ScannedSide = ScannedSide(key: sink.key) { visit throws(ConnectorError) in
            for (index, path) in try files.folders.files(matching: "\(options.text("path") ?? "")/\(name)-*")
                .enumerated()
            {
                guard let rank: Int = TableFiles.rank(of: path, by: name) else { continue }
                try files.scan(path, columns: table.columns.count) { visit($0, .init(split: index, rank: rank)) }
            }
        }
        side.projection = sink.projection
        var mender: SinkDefinition = sink
        // The repair runs as a task of the sink, because unlike a whole sink, a task never claims a new folder as its
        // own.
        mender.task = 0
        side.applyRepair(through: mender, registry)
        return side
    }
}

extension BucketConnector: ComparingConnector {
    /// A source that looks less often cannot be waited for.
    private static let intervalMax: Duration = .seconds(60)

    func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]]) async throws(ConnectorError)
        -> any RemoteSide
    {
        let interval: Duration = .microseconds(
            table.context.options.text("interval").flatMap(OptionType.microseconds) ?? 0)
        guard interval <= Self.intervalMax else {
            throw ConnectorError("it looks for objects less often than every \(Self.intervalMax)", isFinal: true)
        }
        var side: ScannedSide = try objects(table.schema, table.context.format, table.context.options, columns: columns)
        { Int($0.time) }
        side.mayLack = "objects may be deleted, so only the keys that they still have are compared"
        side.wait(for: interval + .milliseconds(200))
        return side
    }

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry)
        throws(ConnectorError) -> any RemoteSide
    {
        let (table, format) = sink.reader(registry)
        var side: ScannedSide = try objects(table, format, options, columns: table.columns.count) {
            TableFiles.rank(of: $0.name, by: sink.plainName)
        }
        side.projection = sink.projection
        side.applyRepair(through: sink, registry)
        return side
    }

    /// Returns the side that scans a bucket's objects. `rank` orders the objects by age, and nil leaves an object out.
    private func objects(
        _ table: TableSchema, _ format: any RecordFormat, _ options: OptionValues, columns: Int,
        rank: @escaping @Sendable (BucketObject) -> Int?
    ) throws(ConnectorError) -> ScannedSide {
        let access: BucketAccess = try OptionError.final { () throws(OptionError) in try BucketAccess(options, outbound)
        }
        return ScannedSide(key: table.primaryKey) { visit async throws(ConnectorError) in
            let bucket: S3Bucket = try await access.open()
            var objects: [BucketObject] = []
            try await BucketObject.list(bucket, access) { objects.append($0) }
            for (index, object) in objects.sorted().enumerated() {
                guard let rank: Int = rank(object) else { continue }
                let file: ScratchFile = try await object.fetch(bucket, access)
                defer { withExtendedLifetime(file) {} }
                var files: TableFiles = TableFiles(table, format: format, in: .all)
                files.objectName = access.address + object.name
                do throws(ConnectorError) {
                    try files.scan(file.path, columns: columns) { visit($0, .init(split: index, rank: rank)) }
                } catch { throw object.naming(error, file, access) }
            }
        }
    }
}

extension TableFiles {
    /// Passes on the rows of a file. If it `grows`, a last line without its end is left out.
    fileprivate func scan(_ path: String, columns: Int, grows: Bool = false, _ visit: ([Delta]) -> Void)
        throws(ConnectorError)
    {
        guard let layout: InputLayout = try layout(of: path, isFollowed: grows) else { return }
        let cursor: FileCursor = try FileCursor(path: path, of: self, layout, isFollowed: grows, hashing: nil)
        let decoder: SourceDecoder = SourceDecoder(timeless: schema)
        while true {
            guard !Task.isCancelled else { throw .cancelled }
            let records: RecordSet = try cursor.next()
            visit(decoder.rows(of: records, columns: columns))
            if grows ? records.count == 0 : cursor.isAtEnd && !cursor.hasRest { return }
        }
    }

    /// The order of a sink's files, by the epochs in their names. nil for other files.
    fileprivate static func rank(of path: String, by sink: String) -> Int? {
        guard let name: Substring = path.split(separator: "/").last, name.hasPrefix(sink + "-") else { return nil }
        let digits: Substring = name.dropFirst(sink.count + 1).prefix(while: \.isNumber)
        let isRepair: Bool = name[digits.endIndex...].hasPrefix(SinkRecord.repairMark)
        return (12...18).contains(digits.count) ? Int(digits).map { 2 * $0 + (isRepair ? 1 : 0) } : nil
    }
}

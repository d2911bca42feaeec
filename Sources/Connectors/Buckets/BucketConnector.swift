internal import Actors
internal import Dataflow
internal import Reading

/// The connector `s3`, which reads the objects of a bucket as they appear, and writes changes to objects. This type
/// declares the options and tests a connection. ``BucketSource`` and ``BucketSink`` do the work.
struct BucketConnector: ConnectorKind {
    let outbound: OutboundAccess

    let description: ConnectorDescription = ConnectorDescription(
        name: "s3",
        source: .init(
            help: "Reads each object of a bucket once, also those that come later.",
            options: [
                ConnectorOption(
                    "path", .address, "A folder with all that is below it, or a pattern with `*` and `?`.",
                    example: "path = 's3://logs/2026/*.parquet'"),
                ConnectorOption(
                    "interval", .interval(orNone: false), "How often it looks for new objects.", standard: "10 seconds"
                ).inPlace,
                ConnectorOption(
                    "overlap", .interval(orNone: false),
                    "How long it remembers an object that is no longer listed, counted from that object's time to the newest one's.",
                    standard: "1 day"
                ).inPlace,
                .tasks(),
            ],
            hasLoadPhase: true,
            complete: { (options, _) throws(OptionProblem) in try BucketAccess.check(options) }),
        sink: .init(
            help: "Writes changes to objects, exactly once, in folders by time.",
            options: [
                ConnectorOption("path", .address, "The folder.", example: "path = 's3://reports/revenue'"),
                ConnectorOption(
                    "partition_by", .oneOf(BucketSink.Period.allCases.map(\.rawValue)),
                    "The folders, such as `date=2026-01-31/hour=09`, in UTC.", standard: "day"),
                ConnectorOption(
                    "partition_column", .text, "The column whose time decides a row's folder.",
                    standard: "the time of writing"),
                .interval("1 minute"),
            ],
            check: BucketAccess.check),
        connection: BucketAccess.options)

    /// In a table with a key the last object wins, so a single task must read all objects in order.
    func spreadsTasks(of table: TableSchema) -> Bool { table.primaryKey.isEmpty }

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        try BucketSource(tables[0], BucketAccess(tables[0].context.options, outbound))
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        try BucketSink(sink, context, BucketAccess(context.options, outbound))
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        guard probe.options.text("path") != nil else {
            findings.notes = ["only a source or a sink names a bucket, so check one of these"]
            return findings
        }
        let access: BucketAccess
        do throws(OptionError) {
            access = try BucketAccess(probe.options, outbound)
        } catch {
            throw ConnectorError(error.description)
        }
        let bucket: S3Bucket = try await access.open()
        var (count, newest): (Int, BucketObject?) = (0, nil)
        try await BucketObject.list(bucket, access) { object in
            count += 1
            if newest.map({ $0 < object }) ?? true { newest = object }
        }
        findings.notes = [count == 1 ? "one object matches" : "\(count) objects match"]
        guard let table: TableSchema = probe.table, let newest else { return findings }
        var files: TableFiles = TableFiles(table, format: probe.format, in: .all)
        files.objectName = access.address + newest.name
        let file: ScratchFile = try await newest.fetch(bucket, access)
        defer { withExtendedLifetime(file) {} }
        do throws(ConnectorError) {
            try files.look(at: file.path, samplesMax: probe.samplesMax, &findings)
        } catch {
            throw newest.naming(error, file, access)
        }
        return findings
    }
}

internal import Actors
internal import Dataflow
internal import Lake

/// The connector for Apache Iceberg tables. It declares and checks the options, and makes an ``IcebergSource``, which
/// follows a table's snapshots, or an ``IcebergSink``, which writes them.
struct IcebergConnector: ConnectorKind {
    let outbound: OutboundAccess
    let folders: FileFolders

    let description: ConnectorDescription = ConnectorDescription(
        name: "iceberg", connects: false,
        source: .init(
            help: "Copies an [Iceberg](iceberg.md) table, and then follows its snapshots.",
            options: IcebergAccess.places + [
                ConnectorOption(
                    "interval", .interval(orNone: false), "How often it looks for new snapshots.",
                    standard: "10 seconds"
                ).inPlace,
                ConnectorOption(
                    "deletes_max", .integer(1...Int64(Int32.max)),
                    "The most rows in the table's delete files. Each takes 8 to 128 bytes of memory.",
                    standard: "20000000"
                ).inPlace,
                DeclinedColumns.option,
            ],
            hasFormat: false, hasLoadPhase: true,
            complete: { (options, _) throws(OptionProblem) in try IcebergAccess.check(options) }),
        sink: .init(
            help: "Keeps an [Iceberg](iceberg.md) table equal to its input, exactly once.",
            options: IcebergAccess.places + [
                ConnectorOption(
                    "snapshots_kept", .integer(1...10_000), "How many of the table's snapshots stay at least.",
                    standard: "10"
                ).inPlace,
                ConnectorOption(
                    "rows_max", .integer(1...Int64(Int32.max)),
                    "The most rows of a table whose rows change. Each takes up to 32 bytes of memory.",
                    standard: "30000000"
                ).inPlace,
                ConnectorOption(
                    "partition_by", .text, "For a table that it creates, such as `region, day(placed), bucket(8, id)`."),
                .interval("1 minute"), .takeOver,
            ], hasFormat: false, check: IcebergAccess.check, checkColumns: IcebergPartitions.check),
        connection: IcebergAccess.logIn + BucketAccess.options)

    func source(for tables: [FedTable]) throws(OptionError) -> any SplitSource {
        try IcebergSource(
            tables[0], IcebergAccess(options: tables[0].context.options, outbound: outbound, folders: folders))
    }

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        try IcebergSink(sink, IcebergAccess(options: context.options, outbound: outbound, folders: folders))
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        var findings: Findings = Findings()
        if case .connection = probe.subject {
            findings.notes = ["only a source or a sink names a table, so check one of these"]
            return findings
        }
        let access = IcebergAccess(options: probe.options, outbound: outbound, folders: folders)
        do {
            _ = try ParquetLibrary()
            guard let table = try await IcebergTable(access.catalog(writes: false)) else {
                guard probe.table == nil else { throw access.absence }
                findings.notes = ["the sink will create the table"]
                return findings
            }
            if let positions: [String: [UInt8]] = probe.positions {
                return try Self.compare(probe.subject, with: table, positions)
            }
            let fields: [JSON] = table.schema["fields"].elements
            let key: [JSON] = table.schema["identifier-field-ids"].elements
            findings.columns = FoundColumns(
                fields.map(IcebergSchema.column),
                key: fields.filter { key.contains($0["id"]) }.compactMap { $0["name"].string })
            findings.notes = [
                "the table at \(table.location) has \(try await table.files(of: table.current).count) files"
            ]
            return findings
        } catch { throw ConnectorError(ofLake: error) }
    }

    private static func compare(_ subject: Probe.Subject, with table: IcebergTable, _ positions: [String: [UInt8]])
        throws -> Findings
    {
        var findings = Findings()
        if case .source(let own) = subject {
            findings.changes = try IcebergSource.changes(of: table, for: own, in: positions)
        }
        guard case .sink(let sink) = subject else { return findings }
        do {
            _ = try IcebergSchema.fields(
                for: sink.columns, after: table.schema, lastID: 0, keepsRows: sink.input != nil && table.current != nil)
        } catch { findings.schemaMismatches = ["\(error)"] }
        return findings
    }
}

/// The Iceberg table that a statement's options name, and the folder, bucket or catalog through which it is reached.
struct IcebergAccess: Sendable {
    let options: OptionValues
    let outbound: OutboundAccess
    let folders: FileFolders

    static let places: [ConnectorOption] = [
        ConnectorOption("folder", .path, "The table's folder. With a catalog, a folder that has all its files."),
        ConnectorOption("path", .address, "The same in a bucket: `s3://BUCKET/FOLDER`."),
        ConnectorOption("table", .text, "Its name in the catalog, with the namespace: `shop.orders`."),
    ]
    static let logIn: [ConnectorOption] = [
        ConnectorOption("catalog", .address, "The URL of a REST catalog, without `/v1`."),
        ConnectorOption("warehouse", .text, "The catalog's warehouse."),
        ConnectorOption("token", .secret, "Where the catalog's bearer token is.").inPlace,
        ConnectorOption("client_id", .text, "Instead of a token: the client's id for OAuth 2.").inPlace,
        ConnectorOption("client_secret", .secret, "Where that client's secret is.").inPlace,
        ConnectorOption("scope", .text, "The scope that it asks for.", standard: "catalog").inPlace,
        ConnectorOption(
            "signing_name", .text,
            "For a catalog of AWS: `glue` or `s3tables`. The bucket's key, or the node's own, then signs its requests."),
        ConnectorOption(
            "vended_credentials", .boolean, "Whether the catalog gives out the key for a table's files.",
            standard: "false"
        ).inPlace,
        ConnectorOption("token_url", .address, "Where it asks, unless that is the catalog.").inPlace,
    ]

    @Sendable static func check(_ options: [String: String]) throws(OptionProblem) {
        let places: Int = ["folder", "path"].count { options[$0] != nil }
        guard places == 1 || places == 0 && options["catalog"] != nil else {
            throw OptionProblem(
                "an Iceberg table needs one of the options \"folder\", \"path\" and \"catalog\"",
                hint: "folder = '/lake/orders'")
        }
        if options["path"]?.hasPrefix("s3://") == false || options["folder"]?.contains("://") == true {
            throw OptionProblem("option \"path\" is for s3://BUCKET/FOLDER, and \"folder\" for the node's own folders")
        }
        try BucketAccess.check(options.merging(["path": "s3://any"]) { given, _ in given })
        guard
            options["catalog"] == nil ? options["table"] == nil : options["table"]?.split(separator: ".").count ?? 0 > 1
        else {
            throw OptionProblem(
                "the options \"catalog\" and \"table\" need each other, and the table needs its namespace",
                hint: "table = 'shop.orders'")
        }
        if options["signing_name"] != nil, options["token"] ?? options["client_secret"] != nil {
            throw OptionProblem("option \"signing_name\" goes with no other log-in", option: "signing_name")
        }
        for name in ["catalog", "token_url"] {
            do { try options[name].map { url throws(OptionProblem) in try HTTPConnector.check(["url": url]) } } catch {
                throw OptionProblem(
                    "option \"\(name)\" must be like https://HOST/PATH, without a password", option: name)
            }
        }
    }

    var name: String { options.text("table") ?? options.text("folder") ?? options.text("path") ?? "" }
    var takesVendedKey: Bool { options.isOn("vended_credentials") }
    /// Whether the catalog is Amazon S3 Tables, which names the buckets and cleans them up itself.
    var isS3Tables: Bool { options.text("signing_name") == "s3tables" }
    /// The AWS region, or nil if nothing names a region.
    var region: String? {
        options.text("region").flatMap { $0 == BucketAccess.standardRegion ? nil : $0 }
            ?? options.text("catalog").flatMap(AWSSignature.region)
    }
    var absence: ConnectorError { ConnectorError("there is no Iceberg table \"\(name)\"", isMissing: true) }

    /// Opens the table for reading.
    func table() async throws -> IcebergTable {
        guard let table = try await IcebergTable(catalog(writes: false)) else { throw absence }
        return table
    }

    func catalog(writes: Bool) async throws -> any IcebergCatalog {
        if let url: String = options.text("catalog") { return RESTCatalog(url, self) }
        return FolderCatalog(try await files(or: ""), writes: writes)
    }

    /// Returns the store for the folder or bucket that the statement names, or else for the catalog's `location`. That
    /// location must be in a bucket, because access to the node's own files needs a separate right.
    func files(or location: String, vended: [String: String] = [:]) async throws -> any FileStore {
        if let folder: String = options.text("folder") { return FolderStore(folder, in: folders) }
        var given: [String: String] = ["path": options.text("path") ?? location]
        for option in BucketAccess.options { given[option.name] = options.text(option.name) }
        do { try BucketAccess.check(given) } catch {
            throw LakeError(
                .lasting,
                "the catalog has the table at \(location), which is not in S3; if that is a folder of the nodes, set \"folder\""
            )
        }
        given["endpoint"] = given["endpoint"] ?? vended["s3.endpoint"]
        given["region"] = vended["client.region"] ?? vended["s3.region"] ?? region
        let key: AWSCredentials.Key? = vended["s3.access-key-id"].map {
            .init(id: $0, secret: vended["s3.secret-access-key"] ?? "", token: vended["s3.session-token"])
        }
        guard key != nil || !takesVendedKey else {
            throw LakeError(
                .passing, "the catalog gives no key for \(location); remove vended_credentials, and set access_key_id")
        }
        let isLent: Bool =
            isS3Tables && options.text("path") == nil && options.text("catalog").map(AmbientIdentity.isLent) == true
            && location.split(separator: "/").dropFirst().first?.hasSuffix("--table-s3") == true
        return BucketStore(
            bucket: try await BucketAccess(OptionValues(name, given, []), outbound).open(key: key, isLent: isLent))
    }
}

extension ConnectorError {
    init(ofLake error: any Error) {
        self =
            Task.isCancelled
            ? .cancelled
            : error as? ConnectorError ?? ConnectorError("\(error)", isFinal: LakeError(error).kind == .lasting)
    }
}

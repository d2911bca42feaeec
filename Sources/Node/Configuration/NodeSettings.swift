internal import Actors
internal import ArgumentParser
internal import Commands
internal import Configuration
internal import Connectors
internal import Coordination
internal import Foundation
internal import Log
internal import Plugins

/// The checked settings of a node. Each comes from the first of these that has it: a flag, the environment
/// (`DATAPRISM_…`), the configuration file, the default. A command builds the settings from its ``Flags``, and passes
/// them to ``NodeAssembly``.
struct NodeSettings: Sendable {
    var data: String
    /// Where the event log is. By default it lies below the data directory.
    var log: LogLocation
    var host: String
    var port: Int
    var workers: Int
    /// Where the node serves PostgreSQL's protocol, or nil if it does not.
    var postgres: PostgresAddress? = PostgresAddress()
    /// The most bytes of memory that the node uses.
    var memory = MemoryLimit.standard
    /// The limits for moving the operators' state to disk, or nil if all state stays in memory.
    var state: StateLimit?
    /// The bytes of files that backlogs may take. nil for half of what is free at the start.
    var backlogDisk: Int?
    var snapshotDisk: Int?
    /// The node may serve other machines without TLS, and without a log-in as long as no user exists.
    var isInsecure: Bool
    /// Clients must log in, even if no user exists yet.
    var needsLogIn: Bool = false
    /// The file with the token of the built-in user `admin`.
    var adminTokenFile: String?
    var configurationFile: String?
    /// The proxies that speak TLS with clients in the node's place.
    var proxies: [AddressRange] = []
    /// Set if the node speaks TLS with clients.
    var httpsPaths: HTTPSFiles.Paths?
    /// The contents of the files for TLS. Only commands that serve clients read them.
    var https: HTTPSFiles?
    /// Web pages from these sites may use the node (``OriginCheck``).
    var allowedOrigins: Set<String> = []
    /// The files that sources may read.
    var files = FileFolders.all
    /// The folders and files of plug-ins.
    var plugins: [String] = []
    var hosts: HostSettings = HostSettings()
    /// Where sinks may post to.
    var postTargets = PostTargets.standard
    /// The settings for the cluster. They are nil for a node that can never be part of one.
    var cluster: ClusterSettings?
    /// The cluster's settings from the flags, the environment and the file, not yet checked. Only `dataprism node`
    /// makes ``cluster`` of them.
    var clusterFlags: ClusterSettings.Flags = ClusterSettings.Flags()
    /// The folder of snapshots as given: `none` for none. By default it is beside an embedded log.
    var snapshots: String?
    /// Set if the place for snapshots is the address of a bucket.
    var snapshotBucket: S3Location?
    var archive: IcebergArchive?
    /// Seconds between two snapshots. nil to make none.
    var snapshotInterval: Int? = 10
    var snapshotsKept = SnapshotSettings.keptDefault
    /// Seconds between two background verifications of views. nil turns them off.
    var verifyInterval: Int?
    /// The longest that small changes wait for more, in milliseconds. nil for the default.
    var maxDelay: Int?
    /// How long a node that has failed twice waits for new work, in seconds. nil for the default.
    var probation: Int?
    /// All relations and connectors are paused.
    var isSafe = false
    /// The user gave no address, so another port will do if several nodes share a machine.
    var hasDefaultAddress = false

    /// The scheme of the node's URL.
    var scheme: String { https == nil ? "http" : "https" }

    /// The flags as given, before the other places are searched.
    struct Flags {
        var data: String?
        var log: String?
        /// Whether the command starts a node that serves.
        var serves: Bool = false
        var http: String?
        var postgres: String?
        var workers: Int?
        var memory: String?
        var stateMemory: String?
        var stateDisk: String?
        var backlogDisk: String?
        var insecure = false
        var adminTokenFile: String?
        var proxy: [String] = []
        var httpCert: String?
        var httpKey: String?
        var httpClientCA: String?
        var allowOrigin: [String] = []
        var files: [String] = []
        var plugins: [String] = []
        var hosts: [String: String] = [:]
        var postTo: [String] = []
        var snapshots: String?
        var archive: String?
        var snapshotInterval: Int?
        var snapshotsKept: Int?
        var snapshotDisk: String?
        var verifyInterval: Int?
        var maxDelay: Int?
        var probation: Int?
        var configuration: String?
        var cluster: ClusterSettings.Flags = ClusterSettings.Flags()
    }

    static let keys = [
        "data", "log", "http", "postgres", "workers", "memory", "insecure", "allow-origin", "files", "post-to",
        "snapshots", "archive",
        "snapshot-interval", "snapshots-kept", "snapshot-disk", "state-memory", "state-disk", "backlog-disk", "safe",
        "admin-token-file", "proxy", "http-cert", "http-key", "http-client-ca", "name", "listen", "advertise", "join",
        "zone", "vnodes", "verify-interval", "max-delay", "probation", "plugins", "python", "python-timeout",
        "plugin-memory",
        "cluster-secret-file", "tls-cert", "tls-key", "tls-ca",
    ]

    /// Builds the settings from the flags, the environment and the configuration file, in that order. The error for an
    /// invalid value names its key and where it came from.
    static func load(
        _ flags: Flags, environment: [String: String] = ProcessInfo.processInfo.environment
    ) async throws -> NodeSettings {
        let places = try await SettingSources(
            file: flags.configuration, environment: environment, keys: keys)
        let reader: ConfigReader = places.reader
        let data = try await places.text("data", flags.data) ?? "data"
        let http = try await places.text("http", flags.http)
        let log = try await places.text("log", flags.log)
        let (host, port) = try address(http ?? "127.0.0.1:7070")
        let workers =
            if let given = flags.workers {
                given
            } else {
                try await places.asking("workers", "a whole number") { try await reader.fetchInt(forKey: "workers") }
                    ?? defaultWorkers(
                        cpus: ProcessInfo.processInfo.activeProcessorCount, allowed: ControlGroups().cpus)
            }
        try check(workers: workers)
        let memory = try await places.text("memory", flags.memory)
        let insecure =
            if flags.insecure {
                true
            } else {
                try await places.asking("insecure", "true or false") { try await reader.fetchBool(forKey: "insecure") }
                    ?? false
            }
        let proxies: [AddressRange] = try await places.list("proxy", flags.proxy, ",").map { text in
            guard let range: AddressRange = AddressRange(text) else {
                throw ConfigurationFailure("proxy: \"\(text)\" is not ADDRESS or ADDRESS/BITS, such as 10.0.0.0/24")
            }
            return range
        }
        let postgres: PostgresAddress? = try PostgresAddress(given: try await places.text("postgres", flags.postgres))
        let exposed: (key: String, host: String)? = [("http", host), ("postgres", postgres?.host ?? host)].first {
            !["127.0.0.1", "localhost", "::1"].contains($0.1)
        }
        let servesOthers: Bool = exposed != nil || !proxies.isEmpty
        let https: HTTPSFiles.Paths? = try await HTTPSFiles.Paths(flags, places)
        if let exposed, !insecure, proxies.isEmpty, https == nil {
            throw ConfigurationFailure(
                "\(exposed.key): \(exposed.host) is not a loopback address that it knows (127.0.0.1, ::1, localhost), and there is no TLS; run dataprism init, give --http-cert or --proxy, "
                    + "or add --insecure to let everybody do everything")
        }
        let origins = try await places.list("allow-origin", flags.allowOrigin, ",").map(OriginCheck.origin)
        let postTo = try await places.list("post-to", flags.postTo, ",")
        let folders = try await places.list("files", flags.files, ":")
        let files: FileFolders
        do throws(ConnectorError) {
            files = folders.isEmpty ? .all : try FileFolders(folders)
        } catch {
            throw ConfigurationFailure("files: \(error.message)")
        }
        let interval =
            if let given = flags.snapshotInterval {
                given
            } else {
                try await places.asking("snapshot-interval", "a whole number of seconds") {
                    try await reader.fetchInt(forKey: "snapshot-interval")
                } ?? 10
            }
        guard (1...86_400).contains(interval) else {
            throw ConfigurationFailure("snapshot-interval: \(interval); it must be 1 to 86400 seconds")
        }
        let location: LogLocation = try log.map(places.log) ?? .embedded(directory: data + "/log")
        // Other commands may get the file of a cluster, for a test restore or to fence its log.
        if log == nil || flags.serves { try places.checkKafkaSettings(for: location) }
        var settings = NodeSettings(
            data: data, log: location,
            host: host, port: port, workers: workers,
            memory: try memory.map { try MemoryLimit.bytes($0) } ?? MemoryLimit.standard,
            isInsecure: insecure, allowedOrigins: Set(origins), files: files,
            postTargets: try ConfigurationFailure.of {
                try PostTargets(postTo, servesOthers: servesOthers)
            },
            hasDefaultAddress: http == nil)
        settings.plugins = try await places.list("plugins", flags.plugins, ":")
        var hosts: [String: String] = [:]
        for key in ["python", "plugin-memory"] { hosts[key] = try await places.text(key, flags.hosts[key]) }
        hosts["python-timeout"] = try await places.number(
            "python-timeout", flags.hosts["python-timeout"].flatMap { Int($0) }
        ).map(String.init)
        settings.hosts = try HostSettings { hosts[$0] }
        settings.configurationFile = places.path
        settings.proxies = proxies
        settings.postgres = postgres
        settings.adminTokenFile =
            try await places.file("admin-token-file", flags.adminTokenFile)
        settings.httpsPaths = https
        settings.clusterFlags = try await flags.cluster.completed(from: places)
        settings.needsLogIn =
            settings.adminTokenFile != nil || https?.clientAuthority != nil
            || (servesOthers && (!insecure || https != nil || !proxies.isEmpty))
        settings.snapshots = try await places.text("snapshots", flags.snapshots)
        settings.isSafe =
            try await places.asking("safe", "true or false") { try await reader.fetchBool(forKey: "safe") } ?? false
        settings.snapshotInterval = interval
        settings.snapshotsKept =
            if let given = flags.snapshotsKept {
                given
            } else {
                try await places.asking("snapshots-kept", "a whole number") {
                    try await reader.fetchInt(forKey: "snapshots-kept")
                } ?? SnapshotSettings.keptDefault
            }
        let range = SnapshotSettings.keptRange
        guard range.contains(settings.snapshotsKept) else {
            throw ConfigurationFailure(
                "snapshots-kept: \(settings.snapshotsKept); it must be \(range.lowerBound) to \(range.upperBound)")
        }
        settings.verifyInterval =
            if let given = flags.verifyInterval {
                given
            } else {
                try await places.asking("verify-interval", "a whole number of seconds") {
                    try await reader.fetchInt(forKey: "verify-interval")
                }
            }
        if let seconds: Int = settings.verifyInterval, !(1...86_400).contains(seconds) {
            throw ConfigurationFailure("verify-interval: \(seconds); it must be 1 to 86400 seconds")
        }
        settings.maxDelay =
            if let given = flags.maxDelay {
                given
            } else {
                try await places.asking("max-delay", "a whole number of milliseconds") {
                    try await reader.fetchInt(forKey: "max-delay")
                }
            }
        if let delay = settings.maxDelay, !(0...10_000).contains(delay) {
            throw ConfigurationFailure("max-delay: \(delay); it must be 0 to 10000 milliseconds")
        }
        settings.probation =
            if let given = flags.probation {
                given
            } else {
                try await places.asking("probation", "a whole number of seconds") {
                    try await reader.fetchInt(forKey: "probation")
                }
            }
        if let seconds: Int = settings.probation, !(0...3_600).contains(seconds) {
            throw ConfigurationFailure("probation: \(seconds); it must be 0 to 3600 seconds")
        }
        let stateMemory = try await places.text("state-memory", flags.stateMemory)
        let stateDisk = try await places.text("state-disk", flags.stateDisk)
        settings.state = try StateLimit(memory: stateMemory, disk: stateDisk, all: settings.memory)
        if let size: String = try await places.text("snapshot-disk", flags.snapshotDisk) {
            settings.snapshotDisk = try MemoryLimit.bytes(size, for: "snapshot-disk", least: 0)
        }
        let backlogDisk: String? = try await places.text("backlog-disk", flags.backlogDisk)
        if let backlogDisk { settings.backlogDisk = try MemoryLimit.bytes(backlogDisk, for: "backlog-disk") }
        if let address: String = try await places.text("archive", flags.archive) {
            guard !address.isEmpty else {
                throw ConfigurationFailure("archive: the name of the folder is empty; leave it out")
            }
            try settings.useArchive(address, environment: environment)
        } else if Project.isFolder(settings.ownArchive) {
            try settings.useArchive(settings.ownArchive)
        }
        guard settings.snapshots != "" else {
            throw ConfigurationFailure("snapshots: the name of the folder is empty; leave it out, or say none")
        }
        if let address = settings.snapshots, address.contains("://") {
            settings.snapshotBucket = try ConfigurationFailure.of("snapshots: ") {
                try S3Location(address, environment: environment)
            }
        } else if let folder = settings.snapshots, folder != noSnapshots {
            var isFolder: ObjCBool = false
            if FileManager.default.fileExists(atPath: folder, isDirectory: &isFolder), !isFolder.boolValue {
                throw ConfigurationFailure("snapshots: \(folder) is a file; name a folder or a bucket")
            }
        }
        return settings
    }

    /// Throws if these settings do not suit a command that deploys a file.
    func checkDeployable() throws(ConfigurationFailure) {
        if clusterFlags.listen != nil {
            throw ConfigurationFailure(
                "listen: this command runs a node that is alone; for a cluster, run dataprism node")
        }
        guard isSafe else { return }
        throw ConfigurationFailure("safe: a paused node creates nothing; leave the setting out, or run dataprism node")
    }

    /// The folder of snapshots beside an embedded log.
    static let snapshotsName = "snapshots"

    /// The value of `--snapshots` that turns snapshots off.
    static let noSnapshots = "none"

    /// The folder for the snapshots of a log with this identity. nil for none.
    func snapshotFolder(_ identity: String) -> String? {
        switch snapshots {
        case Self.noSnapshots: nil
        // Several logs may have their snapshots in one folder.
        case .some(let folder): "\(folder)/\(identity)"
        case nil: log.directory.map { "\($0)/\(Self.snapshotsName)" }
        }
    }

    /// More workers would not make a node faster: the cost of exchange grows with their square.
    static let workersMax = 64

    static func check(workers: Int) throws(ConfigurationFailure) {
        guard (1...workersMax).contains(workers) else {
            throw ConfigurationFailure("workers: \(workers); it must be 1 to \(workersMax)")
        }
    }

    /// One worker for each CPU of the machine, or for each that the process's control group allows.
    static func defaultWorkers(cpus: Int, allowed: Int?) -> Int {
        min(cpus, allowed ?? cpus, workersMax)
    }

    static func address(_ text: String, key: String = "http", example: Int = 7070) throws -> (String, Int) {
        guard let colon = text.lastIndex(of: ":"), let port = Int(text[text.index(after: colon)...]),
            (0...65_535).contains(port),
            colon != text.startIndex
        else { throw ConfigurationFailure("\(key): \"\(text)\" is not HOST:PORT, such as 127.0.0.1:\(example)") }
        let host = text[..<colon].trimmingCharacters(in: CharacterSet(charactersIn: "[]"))
        return (host, port)
    }

    /// The log for a command that needs no other setting, as a node would find it.
    static func log(_ flag: String?, configuration: String?) async throws -> LogLocation {
        let places = try await SettingSources(
            file: configuration, environment: ProcessInfo.processInfo.environment, keys: keys)
        if let text: String = try await places.text("log", flag) { return try places.log(text) }
        return .embedded(directory: (try await places.text("data", nil) ?? "data") + "/log")
    }
}

extension SettingSources {
    /// Refuses `kafka.` settings beside an embedded log. Their author has forgotten the log's address, or means a
    /// connector.
    fileprivate func checkKafkaSettings(for log: LogLocation) throws {
        guard let directory: String = log.directory, let path,
            let key: String = try ConfigurationFile.kafka(path).keys.min()
        else { return }
        throw ConfigurationFailure(
            "\(path): kafka.\(key) has no effect, because the log is embedded:\(directory); remove it, or set log to an address in Kafka. Sources and sinks have options of their own"
        )
    }

    /// Parses a log's address, and adds the Kafka properties of the configuration file, such as the log-in.
    fileprivate func log(_ text: String) throws -> LogLocation {
        guard !text.isEmpty else { throw ConfigurationFailure("log: it is empty; write \(LogLocation.forms)") }
        return try .given(text, properties: try path.map(ConfigurationFile.kafka) ?? [:])
    }
}

extension HTTPSFiles.Paths {
    /// Finds the files for TLS with clients. Returns nil if the node serves plain HTTP.
    fileprivate init?(_ flags: NodeSettings.Flags, _ places: SettingSources) async throws {
        let certificate: String? = try await places.file("http-cert", flags.httpCert)
        let key: String? = try await places.file("http-key", flags.httpKey)
        let authority: String? = try await places.file("http-client-ca", flags.httpClientCA)
        if certificate == nil, key == nil, authority == nil { return nil }
        guard let certificate, let key else {
            throw ConfigurationFailure("TLS for clients needs both --http-cert and --http-key")
        }
        self.init(certificate: certificate, key: key, clientAuthority: authority)
    }
}

/// The flags of the commands that serve clients. ``NodeSettings/load(_:environment:)`` turns them into settings.
struct ServeFlags: ParsableArguments {
    @Option(help: ArgumentHelp("Where to serve (default: 127.0.0.1:7070).", valueName: "host:port"))
    var http: String?

    @Option(
        help: ArgumentHelp(
            "Where to serve PostgreSQL's clients, or off (default: 127.0.0.1:5433, or the next free port).",
            valueName: "host:port"))
    var postgres: String?

    @Option(
        help: ArgumentHelp(
            "A PEM file with the certificate that clients see. The node then serves https only.", valueName: "file"))
    var httpCert: String?

    @Option(help: ArgumentHelp("A PEM file with its private key.", valueName: "file"))
    var httpKey: String?

    @Option(
        help: ArgumentHelp(
            "A PEM file with the authority whose certificates log in as the user in their common name.",
            valueName: "file"))
    var httpClientCA: String?

    @Flag(help: "Serve other machines without TLS, and without a log-in as long as no user exists.")
    var insecure = false

    @Option(
        help: ArgumentHelp(
            "A file with the token of the user admin. Clients must then log in. It must be readable only by its owner.",
            valueName: "file"))
    var adminTokenFile: String?

    @Option(
        help: ArgumentHelp(
            "A proxy that speaks TLS with clients and names them in X-Forwarded-For; may be repeated.",
            valueName: "address[/bits]"))
    var proxy: [String] = []

    @Option(
        help: ArgumentHelp(
            "A site whose web pages may use the node, such as https://app.example.com; may be repeated.",
            valueName: "origin"))
    var allowOrigin: [String] = []

    func add(to flags: inout NodeSettings.Flags) {
        flags.http = http
        flags.postgres = postgres
        flags.insecure = insecure
        flags.adminTokenFile = adminTokenFile
        flags.proxy = proxy
        (flags.httpCert, flags.httpKey, flags.httpClientCA) = (httpCert, httpKey, httpClientCA)
        flags.allowOrigin = allowOrigin
    }
}

extension NodeSettings {
    /// Where `dev` keeps the archive without `--archive`. Later starts find it there.
    var ownArchive: String { data + "/archive" }

    mutating func useArchive(_ address: String, environment: [String: String] = [:]) throws(ConfigurationFailure) {
        archive = try ConfigurationFailure.of("archive: ") { try IcebergArchive(address, environment: environment) }
    }
}

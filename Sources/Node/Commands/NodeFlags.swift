internal import ArgumentParser
internal import Cluster
internal import Commands
internal import Foundation
internal import Log

/// The command-line flags of every command that runs a node. They are combined with the environment and the
/// configuration file into ``NodeSettings``. This file also has the flags for joining a cluster, and the checks and the
/// report of `--check`, which validates the settings without starting a node.
struct NodeFlags: ParsableArguments {
    @Option(help: ArgumentHelp("Where the node keeps its state (default: data).", valueName: "dir"))
    var data: String?

    @Option(
        help: ArgumentHelp(
            "The event log: \(LogLocation.forms) (default: the folder log in the data directory).", valueName: "log"))
    var log: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Worker threads (default: one for each processor that the node may use, at most 64).",
            valueName: "n"))
    var workers: Int?

    @Option(
        help: ArgumentHelp(
            "Memory that the node may use, such as 4GB (default: 80% of what the machine or container has).",
            valueName: "size"))
    var memory: String?

    @Option(
        help: ArgumentHelp(
            "State beyond this size goes to the data directory's disk (default: 56 % of --memory).",
            valueName: "size"))
    var stateMemory: String?

    @Option(
        help: ArgumentHelp(
            "How much of that disk it may take, or none (default: half of what is free).", valueName: "size"))
    var stateDisk: String?

    @Option(
        help: ArgumentHelp(
            "How much of that disk dead letters and the unwritten changes of sinks may take (default: half of what is free).",
            valueName: "size"))
    var backlogDisk: String?

    @Option(
        help: ArgumentHelp(
            "A folder that file sources may read (default: all folders); may be repeated.", valueName: "dir")
    )
    var files: [String] = []

    @Option(
        help: ArgumentHelp(
            "A server that connectors may reach, or *.DOMAIN for all below that (default: all but those of the machine and its cloud); may be repeated.",
            valueName: "host"))
    var postTo: [String] = []

    @Option(
        help: ArgumentHelp(
            "Where all nodes keep snapshots: a shared folder, s3://BUCKET/PREFIX, or none (default: beside an embedded log).",
            valueName: "place"))
    var snapshots: String?

    @Option(
        help: ArgumentHelp(
            "Where all nodes keep the history of tables with archive = true: a shared folder, or s3://BUCKET/PREFIX.",
            valueName: "place"))
    var archive: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("Seconds between two snapshots while there is input (default: 10).", valueName: "seconds"))
    var snapshotInterval: Int?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "How many of the newest snapshots stay, besides daily ones: 2 to 30 (default: 3).", valueName: "count"))
    var snapshotsKept: Int?

    @Option(
        help: ArgumentHelp(
            "The budget of a folder of snapshots. Beyond it, daily ones are deleted, the oldest first (default: none).",
            valueName: "size"))
    var snapshotDisk: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Verify views in the background, a 16th of the vnodes at a time, with this pause (default: never).",
            valueName: "seconds"))
    var verifyInterval: Int?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "The longest that frequent small changes wait for more. Higher saves CPU, and 0 never waits (default: 150).",
            valueName: "milliseconds"))
    var maxDelay: Int?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "How long a node that has failed twice waits for new work. Each further failure doubles that, up to 32 times (default: 10).",
            valueName: "seconds"))
    var probation: Int?

    @OptionGroup var plugins: PluginFlags

    @Option(help: ArgumentHelp("A JSON or YAML file of settings.", valueName: "file"))
    var config: String?

    @Flag(help: "Print JSON lines instead of text.")
    var json = false

    @Flag(help: "Check the settings and the pipeline, and start nothing.")
    var check = false
}

/// The flags of a node that is one of several.
struct ClusterFlags: ParsableArguments {
    @Option(help: ArgumentHelp("The node's name in its cluster (default: node-PORT).", valueName: "name"))
    var name: String?

    @Option(
        help: ArgumentHelp("Where to listen for other nodes. Makes the node part of a cluster.", valueName: "host:port")
    )
    var listen: String?

    @Option(
        help: ArgumentHelp("Where other nodes reach this one (default: where it listens).", valueName: "host:port"))
    var advertise: String?

    @Option(help: ArgumentHelp("A node of the cluster to reach first; may be repeated.", valueName: "host:port"))
    var join: [String] = []

    @Option(help: ArgumentHelp("The zone of the node. Nodes in one zone may fail together.", valueName: "zone"))
    var zone: String?

    @Option(
        help: ArgumentHelp(
            "How many vnodes a new cluster has: a power of two from 256 to 16384 (default: 256).", valueName: "count"))
    var vnodes: Int?

    @Option(
        help: ArgumentHelp(
            "A file with the cluster's secret. It must be readable only by its owner.", valueName: "file"))
    var clusterSecretFile: String?

    @Option(help: ArgumentHelp("A PEM file with this node's certificate.", valueName: "file"))
    var tlsCert: String?

    @Option(help: ArgumentHelp("A PEM file with its private key.", valueName: "file"))
    var tlsKey: String?

    @Option(help: ArgumentHelp("A PEM file with the authority that signed the nodes' certificates.", valueName: "file"))
    var tlsCA: String?

    /// Makes this process a build of the next version, for tests of upgrades.
    @Flag(help: .hidden)
    var nextWireVersion = false

    func given() throws -> ClusterSettings.Flags {
        if nextWireVersion { try Self.useNextVersion() }
        return ClusterSettings.Flags(
            name: name, listen: listen, advertise: advertise, join: join, zone: zone, vnodes: vnodes,
            secretFile: clusterSecretFile,
            tlsCert: tlsCert, tlsKey: tlsKey, tlsCA: tlsCA)
    }
}

extension ClusterFlags {
    private static func useNextVersion() throws {
        guard ProcessInfo.processInfo.environment["DATAPRISM_TEST_UPGRADE"] == "1" else {
            throw ConfigurationFailure("next-wire-version: it is for tests of upgrades; leave it out")
        }
        WireVersions.useNext()
    }
}

extension NodeFlags {
    func settings(_ serve: ServeFlags? = nil, _ cluster: ClusterFlags? = nil, project: Project? = nil) async throws
        -> NodeSettings
    {
        var flags: NodeSettings.Flags = NodeSettings.Flags(
            data: data, log: log, workers: workers, memory: memory, stateMemory: stateMemory, stateDisk: stateDisk,
            backlogDisk: backlogDisk, files: files, postTo: postTo, snapshots: snapshots, archive: archive,
            snapshotInterval: snapshotInterval, snapshotsKept: snapshotsKept, snapshotDisk: snapshotDisk,
            verifyInterval: verifyInterval, maxDelay: maxDelay, probation: probation,
            configuration: config)
        flags.plugins = plugins.plugins
        flags.hosts = plugins.given
        flags.serves = serve != nil
        serve?.add(to: &flags)
        if let cluster { flags.cluster = try cluster.given() }
        var settings: NodeSettings = try await NodeSettings.load(flags)
        settings.plugins = PluginFlags.paths(settings.plugins, with: project)
        try PluginFlags.load(settings.plugins, settings.hosts)
        if serve != nil, let paths: HTTPSFiles.Paths = settings.httpsPaths { settings.https = try HTTPSFiles(paths) }
        guard check else { return settings }
        // A real start would notice these problems by itself, so only `--check` looks for them here.
        try DataDirectory.check(settings.data, "data")
        if let directory = settings.log.directory { try DataDirectory.check(directory, "log") }
        if settings.snapshotBucket == nil, let folder = settings.snapshotFolder("") {
            try DataDirectory.check(folder, "snapshots")
        }
        do {
            if serve != nil { _ = try FreePort.find(settings.host) }
        } catch {
            throw ConfigurationFailure("http: \(settings.host) is not an address of this machine")
        }
        return settings
    }

    /// Prints the settings that `--check` has accepted.
    func report(_ settings: NodeSettings, _ pipeline: Pipeline? = nil) {
        let count = pipeline?.statementCount
        if json {
            print(json: [
                "check": "ok", "data": JSON(settings.data), "log": JSON(settings.log.place),
                "http": JSON("\(settings.host):\(settings.port)"), "workers": JSON(settings.workers),
                "statements": JSON(count.map(Int64.init)),
            ])
        } else {
            print(
                "ok: data \(settings.data), log \(settings.log.place), http \(settings.host):\(settings.port), \(settings.workers) workers"
                    + (count.map { ", \($0) statements" } ?? "")
                    + (PluginFlags.loaded.isEmpty ? "" : ", plug-ins \(PluginFlags.loaded.joined(separator: ", "))"))
        }
    }
}

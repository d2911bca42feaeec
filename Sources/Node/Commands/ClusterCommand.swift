internal import ArgumentParser
internal import Commands
internal import Foundation
internal import Log
internal import UnixSignals

/// `dataprism cluster`, which starts and stops several nodes on this machine, each in its own process.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Runs several nodes on this machine.",
        subcommands: [Up.self, Down.self])

    struct Up: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "up",
            abstract: "Starts nodes that share one log, and runs in the foreground until you stop it.",
            discussion: """
                With a file, the cluster runs the pipeline in it. Unchanged statements stay, new ones are added. If
                statements were changed or removed, the command shows the difference and stops, unless you give
                --replace. If a node ends by itself, the command reports it and the other nodes take over its work.

                Examples:
                  dataprism cluster up --nodes 3 --data ./cluster
                  dataprism cluster up --nodes 3 --data ./cluster examples/auctions.sql
                """)

        @Option(parsing: .unconditional, help: ArgumentHelp("How many nodes, 1 to 64.", valueName: "n")) var nodes = 3
        @Option(help: ArgumentHelp("Where they keep their state and the log.", valueName: "dir")) var data =
            "data/cluster"
        @Option(
            help: ArgumentHelp(
                "The event log: \(LogLocation.forms) (default: the folder log in the data directory).", valueName: "log"
            )
        )
        var log: String?
        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("Worker threads of each node.", valueName: "n"))
        var workers = 1
        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("The first node's HTTP port; the others take the next free ones.", valueName: "port")
        )
        var http = 7070
        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("The same for PostgreSQL's clients (default: 5433).", valueName: "port"))
        var postgres: Int?
        @Flag(help: "Print one line of JSON when the cluster is ready.") var json = false
        @OptionGroup var change: ReplaceFlags
        @OptionGroup var plugins: PluginFlags
        @OptionGroup var environment: EnvironmentFlag
        @OptionGroup var variables: VariableFlags
        @Argument(help: "A pipeline to deploy: a project's folder, or a file of CREATE statements.") var file: String?

        func run() async throws {
            try LocalCluster.check(nodes: nodes, workers: workers, http: http)
            // DATAPRISM_POSTGRES gives the first port. If its value names no such port, the nodes read the variable
            // themselves.
            let address: String = ProcessInfo.processInfo.environment["DATAPRISM_POSTGRES"] ?? "5433"
            let first: Int? = Int(address.replacing("127.0.0.1:", with: ""))
            let postgres: Int? = postgres ?? (first == 0 ? nil : first)
            if let postgres, !(1...65_536 - nodes).contains(postgres) {
                throw ConfigurationFailure("postgres: \(postgres); the first port can be 1 to \(65_536 - nodes)")
            }
            if let log { _ = try LogLocation.given(log) }
            let source: PipelineSource? = try file.map {
                try PipelineSource($0, environment, variables, accepting: change.accept.ids)
            }
            let loaded: [String] = try plugins.load(with: [source?.project])
            let pipeline = try source.map { try Pipeline(PipelineText($0)) }
            let directory = ClusterDirectory(path: data)
            let lock = try directory.take()
            defer { withExtendedLifetime(lock) {} }
            let names = (0..<nodes).map(LocalCluster.name)
            try directory.checkIdle()
            // From here on, a signal stops the nodes that were started. Before, it would just end the process.
            let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint)
            try directory.note(names)
            let cluster = LocalCluster(directory, workers: workers, log: log)
            let (json, http, replace, force) = (json, http, change.replace, change.force)
            do {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { for await _ in signals { break } }
                    group.addTask {
                        try cluster.start(
                            names, http: http, postgres: postgres, plugins: plugins.arguments(loading: loaded))
                        try await cluster.waitUntilReady()
                        if let pipeline, let first = cluster.children.first {
                            try await pipeline.deploy(to: cluster.client(of: first), replacing: replace, force: force)
                        }
                        Self.report(cluster.children, json: json)
                        try await cluster.watch(json: json)
                        throw CommandFailure("all nodes ended")
                    }
                    defer { group.cancelAll() }
                    try await group.next()
                }
            } catch {
                try await cluster.stop()
                try directory.forget()
                throw error
            }
            try await cluster.stop()
            try directory.forget()
        }

        private static func report(_ children: [LocalCluster.Child], json: Bool) {
            if json {
                let nodes = children.map {
                    "{\"name\":\"\($0.name)\",\"pid\":\($0.pid),\"http\":\"\($0.http)\",\"listen\":\"\($0.listen)\",\"postgres\":\(JSON($0.postgres).text)}"
                }
                print("{\"nodes\":[\(nodes.joined(separator: ","))]}")
            } else {
                TableText.show(
                    ["node", "pid", "http", "listen", "postgres"],
                    children.map { [$0.name, "\($0.pid)", $0.http, $0.listen, $0.postgres ?? "off"] },
                    numbers: [1])
                print("ready; Ctrl-C stops all nodes")
            }
            fflush(nil)
        }
    }

    struct Down: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "down", abstract: "Stops the nodes of `cluster up`.",
            discussion: """
                This also works if `cluster up` was killed, and for nodes that were restarted on their own.

                Examples:
                  dataprism cluster down --data ./cluster
                  dataprism cluster down --data ./cluster --json
                """)

        @Option(help: ArgumentHelp("The directory that `cluster up` was given.", valueName: "dir")) var data =
            "data/cluster"
        @Flag(help: "Print the stopped nodes as one line of JSON.") var json = false

        func run() async throws {
            let directory = ClusterDirectory(path: data)
            let isUp: Bool
            var nodes: [ClusterDirectory.Node]
            switch directory.holder {
            case .process(let pid):
                isUp = true
                nodes = directory.nodes
                try await directory.stop(up: pid)
                // Nodes that were restarted on their own, or whose `cluster up` was killed meanwhile.
                let left = directory.nodes
                try await directory.stop(left)
                nodes += left.filter { !nodes.contains($0) }
            case .nobody:
                isUp = false
                nodes = directory.nodes
                guard !nodes.isEmpty else { throw CommandFailure("no cluster runs in \(data)") }
                let lock = try directory.take()
                defer { withExtendedLifetime(lock) {} }
                try await directory.stop(nodes)
                try directory.forget()
            case .unknown:
                throw CommandFailure(
                    "\(data)/cluster.lock is held by a process that cannot be seen from here, perhaps of another user")
            }
            if json {
                print(json: ["stopped": .array(nodes.map { ["name": JSON($0.name), "pid": JSON($0.pid)] })])
            } else if isUp {
                print("stopped")
            } else {
                print("stopped \(ClusterDirectory.list(nodes)); their `cluster up` had ended already")
            }
        }
    }
}

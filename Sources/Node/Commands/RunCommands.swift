internal import Log
internal import Actors
internal import ArgumentParser
internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Logging
internal import RecordedCalls
internal import SQL
internal import Session

// The three commands that run a node: `dataprism dev` for development, `dataprism node` for production, and `dataprism
// run` for a job that ends. Each reads its settings, and starts a `NodeAssembly`, which puts the node's parts together.
// `dev` and `run` then deploy the user's SQL files, and `run` prints a report when all input is processed.

/// `dataprism dev`, which runs a project or an SQL file on one node, and shows its views.
struct DevCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dev", abstract: "Runs a project or an SQL file, and shows its views.",
        discussion: """
            On the same data directory, it continues: unchanged statements stay, and new ones are added. If statements were changed or removed, it shows the difference and stops, unless you give --replace. Relations that the pipeline never had are left alone.

            Examples:
              dataprism dev --watch
              dataprism dev orders.sql --data ./data --http 127.0.0.1:7070
              dataprism dev orders.sql --replace
            """)

    @Argument(help: PipelineSource.help)
    var file: String?

    @OptionGroup var environment: EnvironmentFlag
    @OptionGroup var variables: VariableFlags

    @Flag(help: "Release each change when it is saved. It implies --replace.")
    var watch: Bool = false

    @OptionGroup var change: ReplaceFlags
    @OptionGroup var node: NodeFlags
    @OptionGroup var serve: ServeFlags

    func run() async throws {
        let source = try PipelineSource(file, environment, variables, accepting: change.accept.ids)
        let changes: PipelineWatch? = watch ? PipelineWatch(source) : nil
        var settings = try await node.settings(serve, project: source.project)
        if settings.archive == nil, watch || source.isProject { try settings.useArchive(settings.ownArchive) }
        try settings.checkDeployable()
        let pipeline = try Pipeline(PipelineText(source), isLastCheck: node.check)
        if node.check { return node.report(settings, pipeline) }
        let assembly = try await NodeAssembly(settings, logger: Logger.node(json: node.json))
        let (json, replace, force) = (node.json, change.replace || watch, change.force)
        await assembly.runtime.awaitPipeline(true)
        try await assembly.run(serving: true) { assembly in
            var display = NodeDisplay(json: json, settings: assembly.settings)
            display.isWatching = changes != nil
            try await display.waitUntilReady(assembly.runtime)
            let edited: Set<String> = replace ? assembly.edited.keys : []
            try await pipeline.deploy(to: assembly, replacing: replace, force: force, atStart: true, edited: edited)
            if edited.isEmpty {
                assembly.edited.warn()
            } else {
                assembly.edited.forget()
                display.announce("released", "rebuilt the views of edited code: \(PluginSignature.titles(edited))")
            }
            if let open: Release = await assembly.runtime.catalog().0.releases.open.first(where: \.isAutomatic) {
                Logger.node(json: json).warning(
                    "a release waits for the copy of a source, and the last version serves until then",
                    metadata: ["release": "\(open.number)"])
            }
            await assembly.runtime.awaitPipeline(false)
            let watcher: Task<Void, Never>? = changes.map { changes in
                Task { [display] in await changes.run(assembly, force: force, display) }
            }
            defer { watcher?.cancel() }
            try await display.run(assembly)
        }
    }
}

/// `dataprism node`, which runs a node with the pipeline that its log holds.
struct NodeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node", abstract: "Runs a node with the pipeline that its log holds.",
        discussion: """
            With --listen, the node joins a cluster. All nodes of a cluster share one log. Start another node to scale
            out. A node that gets SIGTERM hands over its work and leaves. If port 7070 is taken, a cluster node picks a
            free port and prints it. It never replaces an address that you gave with --http, DATAPRISM_HTTP or the
            configuration file.

            Examples:
              dataprism node --data d/a --log embedded:d/log --http 127.0.0.1:7070
              DATAPRISM_DATA=/var/lib/dataprism dataprism node
              dataprism node --data d/a --safe
              dataprism node --config /etc/dataprism/dataprism.yaml
              dataprism node --name a --listen 127.0.0.1:7701 \\
                --data d/a --log embedded:d/log
              dataprism node --name b --listen 127.0.0.1:7702 \\
                --join 127.0.0.1:7701 --data d/b --log embedded:d/log
            """)

    @OptionGroup var node: NodeFlags
    @OptionGroup var serve: ServeFlags
    @OptionGroup var cluster: ClusterFlags

    @Flag(help: "Pause all relations and connectors, in the whole cluster, so that you can drop or alter one.")
    var safe = false

    func run() async throws {
        var settings = try await node.settings(serve, cluster)
        if safe { settings.isSafe = true }
        settings.cluster = try ClusterSettings(settings.clusterFlags)
        try settings.cluster?.check(forLater: node.check)
        if let folder: String = settings.log.directory, Mounts.isInMemory(folder) {
            complain(
                "warning: the log in \(folder) is on a file system in memory, so a restart of the machine or the container loses all records. Put --data on a disk"
            )
        }
        if node.check {
            var lacks: [String] = []
            do throws(LogError) { lacks = try await settings.log.tryBrokers() } catch {
                // Settings are also checked on machines that cannot reach the brokers, so only a refused log-in is an
                // error.
                if ["authentication", "token"].contains(where: error.message.lowercased().contains) {
                    lacks = ["logging in: \(error.message)"]
                } else {
                    complain("warning: the Kafka brokers could not be checked: \(error.message)")
                }
            }
            guard lacks.isEmpty else {
                throw ConfigurationFailure(
                    (["log: the Kafka brokers cannot hold the log. These checks have failed:"] + lacks).joined(
                        separator: "\n  "))
            }
            return node.report(settings)
        }
        if settings.cluster != nil, settings.hasDefaultAddress {
            // Several nodes on one machine would all want the default port.
            settings.port = try FreePort.find(settings.host, preferring: settings.port)
        }
        // Operators of a cluster want to know who joined, leads and left. A single node has no such news.
        let level = settings.cluster == nil ? Logger.Level.warning : .info
        let assembly = try await NodeAssembly(settings, logger: Logger.node(json: node.json, level: level))
        let json = node.json
        try await assembly.run(serving: true, logsChecklist: true) { assembly in
            var display = NodeDisplay(json: json, settings: assembly.settings)
            if !assembly.settings.isSafe { try await display.waitUntilReady(assembly.runtime) }
            assembly.edited.warn()
            try await display.run(assembly)
        }
    }
}

/// `dataprism run`, which runs a pipeline over sources that end, and stops when all is done.
struct RunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Runs a pipeline over sources that end, and stops when all is done.",
        discussion: """
            For generators with a count, and for files that are not followed. The command stops when an epoch covers all
            records, and then prints the views' rows. It also counts refused records and shows the first reason. If a
            source had only refused records, the command fails.

            Examples:
              dataprism run job.sql --data /tmp/job
              dataprism run job.sql --data /tmp/job --workers 2 --json
            """)

    @Argument(help: PipelineSource.help)
    var file: String?

    @OptionGroup var environment: EnvironmentFlag
    @OptionGroup var variables: VariableFlags

    @OptionGroup var node: NodeFlags

    func run() async throws {
        let source: PipelineSource = try PipelineSource(file, environment, variables)
        var settings = try await node.settings(project: source.project)
        // A job is never resumed from the middle, so it takes no periodic snapshots.
        settings.snapshotInterval = nil
        try settings.checkDeployable()
        let pipeline = try Pipeline(PipelineText(source), isLastCheck: node.check)
        if node.check { return node.report(settings, pipeline) }
        let assembly = try await NodeAssembly(settings, logger: Logger.node(json: node.json))
        let started = ContinuousClock.now
        let json = node.json
        let isDone = Mutexed(false)
        try await assembly.run(serving: false) { assembly in
            guard try await assembly.becomesReady() else { return }
            try await pipeline.deploy(to: assembly, replacing: false)
            assembly.edited.warn()
            let watch = Task { await Self.tellWaitingSinks(assembly.runtime) }
            defer { watch.cancel() }
            do {
                guard try await assembly.runtime.waitUntilDrained() else { return }
                // Sinks must also write the rows that result from the answers of recorded functions.
                if try await Self.awaitAnswers(assembly), try await !assembly.runtime.waitUntilDrained() { return }
            } catch let error as CoordinationError {
                throw CommandFailure(error.message)
            }
            isDone.with { $0 = true }
            let status = await assembly.runtime.status()
            let seconds = (ContinuousClock.now - started) / .seconds(1)
            var known: [String: Refusal.First] = [:]
            let refusals = await Refusal.all(status, assembly.sessions, known: &known)
            Self.report(status, refusals, seconds, json)
            if !json {
                await Self.showRows(status, assembly)
                for refusal in refusals {
                    print("\n\(TableText.printable(refusal.summary))")
                    for line in refusal.details.dropLast() { print("  " + TableText.printable(line)) }
                }
                let notes = status.inputNotes.flatMap(\.lines)
                if !notes.isEmpty { print("\n" + notes.joined(separator: "\n")) }
            }
            for (name, source) in status.sources.sorted(by: { $0.key < $1.key }) {
                if let failure = source.failure { throw CommandFailure("source \"\(name)\" has stopped: \(failure)") }
            }
            if let total = Refusal.total(refusals, status).first {
                throw CommandFailure("all records of \"\(total.table)\" were refused: \(total.first?.message ?? "")")
            }
        }
        guard isDone.with({ $0 }) else { throw CommandFailure("the job was ended before it was done; run it again") }
    }

    /// Waits until no row waits for the answer of a recorded function, which calls an outside model or service. Returns
    /// whether the pipeline has such a function.
    private static func awaitAnswers(_ assembly: NodeAssembly) async throws -> Bool {
        var due: ContinuousClock.Instant = .now + .seconds(5)
        while case let count = try await assembly.sessions.waitingRows(), count > 0 {
            try await Task.sleep(for: .milliseconds(200))
            guard .now >= due else { continue }
            due = .now + .seconds(5)
            let reason: String? = await assembly.runtime.measures().calls?.first(where: \.isDown)?.lastError
            complain(
                TableText.printable(
                    "\(count) rows wait for answers of recorded functions\(reason.map { ": \($0)" } ?? "")"))
        }
        return await !assembly.runtime.catalog().0.relations(with: .recorded).isEmpty
    }

    /// Prints why a sink is failing, once for each reason, until the task is cancelled. The job waits for such a sink.
    private static func tellWaitingSinks(_ runtime: NodeRuntime) async {
        let (catalog, _) = await runtime.catalog()
        let sinks = catalog.ordered.filter { SinkDefinition($0, catalog.state) != nil }.map(\.name)
        var told: [String: String] = [:]
        while !sinks.isEmpty {
            do {
                try await Task.sleep(for: .seconds(1))
            } catch {
                return
            }
            let connectors = await runtime.status().connectors
            for name in sinks {
                guard let status = connectors[name], status.isFailing, let reason = status.lastError,
                    told.updateValue(reason, forKey: name) != reason
                else { continue }
                complain(TableText.printable("the job waits for sink \"\(name)\": \(reason)"))
            }
        }
    }

    /// How many rows of each view are shown.
    private static let rowsMax = 10
    /// A view with more rows than this is not shown.
    private static let viewRowsMax = 1_000_000

    /// Prints the first rows of each materialized view.
    private static func showRows(_ status: PipelineStatus, _ assembly: NodeAssembly) async {
        let columns = isatty(STDOUT_FILENO) == 1 ? Screen.current.columns : .max
        let (catalog, _) = await assembly.runtime.catalog()
        for view in catalog.ordered where view.isQueryable {
            let count = status.views[view.name]?.rows ?? 0
            guard (1...viewRowsMax).contains(count) else { continue }
            print("\n\(TableText.printable(view.name))")
            do throws(SessionError) {
                var query = RowQuery(relation: view.name)
                query.limit = Int64(rowsMax)
                let rows = try await assembly.sessions.open().execute(query).rows
                let summary = count > rowsMax ? "(\(rowsMax) of \(Display.count(Int64(count))) rows)" : ""
                let lines = AnswerStyle().lines(SQLAnswer(rows.columns, rows.all(), summary: summary), columns: columns)
                for line in lines where !line.isEmpty { print(line) }
            } catch {
                print(TableText.printable(error.message))
            }
        }
    }

    private static func report(_ status: PipelineStatus, _ refusals: [Refusal], _ seconds: Double, _ json: Bool) {
        // A topic that several tables share counts once.
        var events: [String: Int64] = [:]
        for source in status.sources.values {
            events[source.topic] = max(events[source.topic] ?? 0, source.counters.read)
        }
        let total = events.values.reduce(0, +)
        let sinks = status.sinks.sorted { $0.key < $1.key }
        let views = status.views.sorted { $0.key < $1.key }
        if json {
            let latency: JSON = ["p50": JSON(status.latency.p50), "p99": JSON(status.latency.p99)]
            print(json: [
                "events": JSON(total), "epochs": JSON(status.committedEpoch), "seconds": .number(seconds),
                "latency_us": latency,
                "sinks": .array(
                    sinks.map {
                        [
                            "name": JSON($0.key), "rows": JSON($0.value.rows),
                            "checksum": JSON(Hex.padded($0.value.checksum, digits: 16)),
                        ]
                    }), "views": .array(views.map { ["name": JSON($0.key), "rows": JSON($0.value.rows)] }),
                "refused": .array(refusals.map(\.json)),
            ])
            return
        }
        var rows = [
            ["records read", "\(total)", ""], ["records refused", "\(status.refused)", ""],
            ["epochs", "\(status.committedEpoch)", ""],
        ]
        for (name, sink) in sinks {
            rows.append(["sink \(name)", "\(sink.rows) rows", "checksum \(Hex.padded(sink.checksum, digits: 16))"])
        }
        for (name, view) in views { rows.append(["view \(name)", "\(view.rows) rows", ""]) }
        for row in rows {
            print(
                row[0].padding(toLength: 24, withPad: " ", startingAt: 0) + row[1]
                    + (row[2].isEmpty ? "" : "  " + row[2]))
        }
    }
}

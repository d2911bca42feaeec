internal import Actors
internal import Cluster
internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Hummingbird
internal import Log
internal import Logging
internal import NIOCore
internal import ServiceLifecycle
internal import Session
internal import SystemTables
internal import UnixSignals

/// Builds a node from its settings, and runs it. This is the one place that chooses the concrete log, connectors,
/// features and servers, so that the other modules depend only on protocols.
///
/// The commands that run a node (such as `node` and `dev`) use it in two steps. `init` locks the data directory,
/// applies the limits of memory and disk, opens the log, and creates the ``NodeRuntime`` and the sessions. `run` then
/// starts the runtime, the servers and the background jobs, together with the command's own work.
///
/// A node that is meant to serve joins its cluster only after its ports are bound. Otherwise the other nodes would move
/// work to a node that is about to fail, and back again.
struct NodeAssembly {
    let settings: NodeSettings
    let runtime: NodeRuntime
    let sessions: Sessions
    let edited: EditedCode
    private let queries = QueryMetrics()
    private let directory: DataDirectory
    private let log: any StoredLog
    private let logger: Logger
    private let link: ClusterLink?
    /// The sinks, sources and log-ins that stay switched off because the log was restored from a backup or copied. They
    /// are *held* until an operator runs `dataprism backup resume`.
    private let held: LogHome.Held?
    /// The port, once the server takes requests.
    private let port = AsyncStream.makeStream(of: Int.self, bufferingPolicy: .bufferingNewest(1))
    /// Where PostgreSQL's clients connect, as host and port. It is known before the HTTP port is.
    let postgresAddress: Mutexed<String?> = Mutexed(nil)

    init(_ settings: NodeSettings, logger: Logger) async throws {
        var settings: NodeSettings = settings
        let own = ProtectedLocations(settings)
        settings.files.own = own
        self.settings = settings
        let fields = LogFields()
        var handler = logger.handler
        handler.metadataProvider = fields.provider
        let logger = Logger(label: logger.label) { [handler] _ in handler }
        self.logger = logger
        if let path: String = settings.adminTokenFile { _ = try AdminToken.read(path) }
        directory = try DataDirectory(settings.data)
        edited = EditedCode(data: settings.data, logger)
        let memory = MemoryLimit.budget(settings.memory)
        settings.state?.apply(folder: settings.data, logger)
        StateDisk.backlog.open(
            folder: settings.data, memory: settings.memory / MemoryLimit.backlogShare, disk: settings.backlogDisk,
            flag: "--backlog-disk", logger, whenFull: "more dead letters or changes of sinks cannot go to disk")
        MemoryLimit.enforce(settings.memory, folder: settings.data, logger)
        CPUTime.set(cores: settings.workers)
        let known = KnownLog(directory)
        try known.checkThere(settings)
        if let problem = settings.log.problem { logger.warning("\(problem)") }
        let opening = try await LogOpening(settings, for: .node(known, readAheadBytes: memory.others / 8), logger)
        log = opening.log
        if let cluster = settings.cluster {
            link = await ClusterLink(cluster, logger: logger)
        } else {
            link = nil
        }
        var http: Endpoint = Endpoint(host: settings.host, port: settings.port)
        if http.isEveryAddress, let own: Endpoint = settings.cluster?.address {
            http = Endpoint(host: own.host, port: settings.port)
        }
        var clusterContext = link?.clusterContext(directory: directory.id, http: http, workers: settings.workers)
        if settings.isSafe { clusterContext?.description.isSafe = true }
        if !PluginRegistry.all.isEmpty { clusterContext?.description.plugins = PluginRegistry.all.map(\.signature.key) }
        var configuration = RuntimeConfiguration(
            workers: settings.workers,
            connectors: .standard(
                folders: settings.files, poster: HTTPPoster(targets: settings.postTargets),
                targets: settings.postTargets))
        configuration.isSafe = settings.isSafe
        if let delay = settings.maxDelay { configuration.delayMax = .milliseconds(delay) }
        configuration.verifyInterval = settings.verifyInterval.map { .seconds($0) }
        if let seconds: Int = settings.probation { configuration.node.decisions.probation = Int64(seconds) * 1_000_000 }
        configuration.dataFolder = settings.data
        configuration.logFields = fields
        if case .embedded(let folder) = settings.log { configuration.logFolder = folder }
        configuration.memory = memory
        // Some operators can go to disk only between two epochs.
        configuration.epochBytesMax = min(configuration.epochBytesMax, max(Int64(settings.memory) / 8, 16 << 20))
        configuration.snapshots = try opening.snapshots()
        if var archive: IcebergArchive = settings.archive {
            archive.home = try await opening.log.identity() + opening.home.ending
            configuration.archive = archive
        }
        configuration.holds = opening.home.holds(settings.log)
        held = opening.home.held
        if let held {
            logger.warning(
                "this log was restored or copied, so these stay off until `dataprism backup resume`",
                metadata: ["off": "\(held.names.joined(separator: ", "))"])
        }
        configuration.crashFile = CrashFile.watch(path: settings.data + "/trap")
        runtime = NodeRuntime(log: log, configuration: configuration, logger: logger, cluster: clusterContext)
        own.follow(runtime, log: log)
        sessions = Sessions(runtime, system: AllSystemSchemas(), features: .all) { [queries] in queries.record($0) }
    }

    /// Runs the node runtime, the HTTP server and `body`, until one of them ends or a signal asks to stop.
    ///
    /// - Parameter logsChecklist: whether the start writes the open items of the ``Checklist`` to the node's output.
    func run(
        serving: Bool, logsChecklist: Bool = false, _ body: @escaping @Sendable (NodeAssembly) async throws -> Void
    ) async throws {
        let failure = Mutexed<String?>(nil)
        // A node that cannot serve does not join. Otherwise the others would move work to it, and back again.
        let bound = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        if !serving { bound.continuation.yield() }
        var services: [any Service] = [
            RuntimeService(runtime: runtime, link: link, failure: failure, mayBegin: bound.stream)
        ]
        var gate: Gate?
        var orders: [JobOrder] = NodeCertificates(settings)?.orders(logger) ?? []
        if serving {
            var api: HTTPAPI = HTTPAPI(
                sessions: sessions, runtime: runtime, settings: settings, link: link, queries: queries,
                logger: logger)
            api.gate.heldLogIns.with { $0 = held?.logIns }
            gate = api.gate
            orders.append(api.checklist.order(telling: logsChecklist ? logger : nil))
            let postgres: PostgresService?
            do {
                postgres = try await PostgresService(sessions, runtime, api.gate, settings, logger)
            } catch {
                await log.close()
                throw error
            }
            api.postgres = postgres?.address
            postgresAddress.with { $0 = postgres?.address }
            services.append(
                HTTPService(
                    api: api, logger: logger, failure: failure, port: port.continuation, bound: bound.continuation))
            if let postgres { services.append(postgres) }
        }
        let assembly = self
        services.append(BodyService { await assembly.sessions.runJobs() })
        if held != nil || settings.log.directory == nil {
            orders.append(
                JobOrder(
                    "holds and moves",
                    StatefulJob<(home: LogHome?, stamp: Int64?)>((nil, nil)) { [gate] in
                        try await assembly.followHolds(&$0, gate)
                    }))
        }
        services.append(BodyService { [orders] in await assembly.runtime.jobs.run { orders } })
        services.append(
            BodyService {
                do {
                    try await body(assembly)
                } catch {
                    // A stop that was asked for is no failure.
                    if error is CancellationError { return }
                    let message = "\(error)"
                    failure.with { $0 = $0 ?? message }
                }
            })
        let ended = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        services = services.map { LingeringService(service: $0, ended: ended.continuation) }
        services.append(EndService(ended: ended.stream))
        var configuration = ServiceGroupConfiguration(
            services: services.map {
                // Without a name, the library describes each service with all that it holds, which takes long.
                .init(
                    service: $0, successTerminationBehavior: .gracefullyShutdownGroup,
                    failureTerminationBehavior: .gracefullyShutdownGroup, serviceName: "service")
            }, gracefulShutdownSignals: [.sigterm, .sigint],
            logger: Logger(label: "life-cycle") { _ in SwiftLogNoOpLogHandler() })
        configuration.maximumGracefulShutdownDuration = .seconds(30)
        defer { Watchdog.end() }
        try await ServiceGroup(configuration: configuration).run()
        await log.close()
        if let message = failure.with({ $0 }) { throw CommandFailure(message) }
    }
}

extension NodeAssembly {
    /// A background job that reads what the commands `backup resume`, `log move` and `standby promote` have written to
    /// the log. It switches on the sinks, sources and log-ins that are no longer held, and ends the process if the log
    /// has moved.
    private func followHolds(_ seen: inout (home: LogHome?, stamp: Int64?), _ gate: Gate?) async throws -> Wake {
        let known: LogHome? = seen.home
        let stamp: Int64 = log.controlStamp
        guard known == nil || known?.held != nil || settings.log.directory == nil && stamp != seen.stamp,
            let home: LogHome = known == nil ? try await .read(log) : try await .last(in: log)
        else { return .after(LogHome.interval) }
        if let place: String = home.movedTo {
            complain("dataprism: the log has moved to \(place), so this node stops")
            _exit(1)
        }
        if home.asksForNodes == true { try await LogHome.change(in: log) { $0.asksForNodes = nil } }
        seen = (home, stamp)
        gate?.heldLogIns.with { $0 = home.held?.logIns }
        if known != home { await runtime.release(to: home.holds(settings.log)) }
        return .after(home.held == nil ? LogHome.interval : .seconds(1))
    }

    /// Waits until the server takes requests, and returns its port. If the settings say port 0, the system chose it.
    /// Call this once.
    ///
    /// - Throws: `CancellationError` if the server ends before that.
    func listening() async throws -> Int {
        for await port in port.stream { return port }
        throw CancellationError()
    }
}

/// Runs the node runtime as a service. A graceful stop makes a last snapshot. A node of a cluster then hands over its
/// work and leaves.
private struct RuntimeService: Service {
    let runtime: NodeRuntime
    let link: ClusterLink?
    let failure: Mutexed<String?>
    /// Yields an element when the node runtime may begin. The stream ends without an element if the node cannot start.
    let mayBegin: AsyncStream<Void>

    func run() async throws {
        do {
            guard await mayBegin.first(where: { true }) != nil else {
                // The service that failed to start ends the group, and the others end in their turn.
                return try await gracefulShutdown()
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { if let link { try await link.run(runtime) } else { try await runtime.run() } }
                group.addTask {
                    do {
                        try await gracefulShutdown()
                    } catch {
                        return
                    }
                    await runtime.makeLastSnapshot()
                    guard link != nil else { return }
                    await runtime.leave("asked to stop")
                    try await Task.sleep(for: Self.leaveLimit)
                }
                try await group.next()
                group.cancelAll()
            }
        } catch is CancellationError {
            return
        } catch {
            let message = "\(error)"
            // A service that ends before it was asked to is the cause of the stop. What the other services report is
            // only a consequence.
            let isFirst = !Task.isShuttingDownGracefully
            failure.with { $0 = isFirst ? message : $0 ?? message }
        }
    }

    /// How long a node may take to leave. This is longer than ``NodeLifecycle/Settings/drainTimeout``, so only a node
    /// that cannot reach the log stops without having left.
    private static let leaveLimit = Duration.seconds(25)
}

/// Runs the HTTP server as a service, and reports its port once that is bound.
private struct HTTPService: Service {
    let api: HTTPAPI
    let logger: Logger
    let failure: Mutexed<String?>
    let port: AsyncStream<Int>.Continuation
    let bound: AsyncStream<Void>.Continuation

    func run() async throws {
        var quiet = logger
        quiet.logLevel = .error
        let application = HTTPServer.application(api, logger: quiet) {
            port.yield($0)
            bound.yield()
        }
        defer {
            port.finish()
            bound.finish()
        }
        do {
            try await application.runService(gracefulShutdownSignals: [])
        } catch {
            let settings = api.settings
            let message = "cannot serve on \(settings.host):\(settings.port): \(error.whyNotBound(flag: "--http"))"
            failure.with { $0 = $0 ?? message }
        }
    }
}

extension Error {
    /// Why a server cannot listen at the address that this flag gives.
    func whyNotBound(flag: String) -> String {
        let text = "\(self)"
        if text.contains("Address already in use") || text.contains("errno: 98") {
            return "the port is in use; stop the other process, or use another \(flag)"
        }
        if let error = self as? IOError { return String(cString: strerror(error.errnoCode)).lowercased() }
        return text
    }
}

/// A service that finishes its work and then waits until it is asked to stop.
///
/// The service group stops its services one after the other. If a service ends by itself meanwhile, the group treats
/// that as a fault, cancels the rest, and does not say why.
private struct LingeringService: Service {
    let service: any Service
    let ended: AsyncStream<Void>.Continuation

    func run() async throws {
        try await service.run()
        ended.yield()
        do {
            try await gracefulShutdown()
        } catch {
            return
        }
    }
}

/// Ends as soon as another service has finished, and so ends the group.
private struct EndService: Service {
    let ended: AsyncStream<Void>

    func run() async throws {
        await cancelWhenGracefulShutdown { _ = await ended.first { true } }
    }
}

/// Runs the command's own work while the node runs.
private struct BodyService: Service {
    let body: @Sendable () async throws -> Void

    func run() async throws {
        try await cancelWhenGracefulShutdown { try await body() }
    }
}

extension NodeAssembly {
    /// Waits until the node is ready, and returns false if it was stopped. A missing plug-in is an error, because this
    /// is for commands that end by themselves and cannot wait for one.
    func becomesReady() async throws(CommandFailure) -> Bool {
        while await !runtime.waitUntilReady(atMost: .milliseconds(100)) {
            if let pause: String = await runtime.pluginPause { throw CommandFailure(pause) }
            if await runtime.status(isBrief: true).phase == .stopped || Task.isCancelled { return false }
        }
        return true
    }
}

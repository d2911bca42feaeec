import Actors
import Cluster
import Connectors
import Coordination
import Log
import Logging
import NIOPosix
import Testing

/// The only node of a cluster, whose ``MemberPort`` others can call.
struct ClusterNode: Sendable {
    let runtime: NodeRuntime
    let actors: ClusterActorSystem
    let port: MemberPort

    /// The process of a node `name` on `log` that does not run yet.
    static func made(
        _ log: any EventLog, name: String = "only", directory: String = "d",
        configure: (inout RuntimeConfiguration) -> Void = { _ in }
    ) async throws -> ClusterNode {
        let name = try #require(NodeName(name))
        let unjoined = NodeID(name, PeerIdentity.noIncarnation)
        let actors = ClusterActorSystem(node: unjoined, table: await MemberPort.table()) { (_) throws(CallError) in
            throw CallError(.unavailable, "there is no other node")
        }
        let clusterContext = ClusterContext(
            name: name, directory: directory,
            description: NodeDescription(cluster: Endpoint(host: "127.0.0.1", port: 1), workers: 2), actors: actors,
            fetchRows: { (_, _, _) async throws(CoordinationError) in
                throw CoordinationError(.superseded, "there is no other node")
            },
            gossip: { _, _, _ in }, located: { own, _ in actors.setNode(own ?? unjoined) }, acceptEdges: { _ in },
            connectEdges: { (_) async throws(CallError) in throw CallError(.unavailable, "there is no other node") })
        var configuration = RuntimeConfiguration(workers: 2, connectors: .standard())
        configuration.viewTime = .ample
        // Other tests of the process may keep the node from reading the log for a while.
        configuration.node.lifecycle.lease = .max
        configure(&configuration)
        let runtime = NodeRuntime(log: log, configuration: configuration, logger: Self.logger, cluster: clusterContext)
        let port = actors.named(MemberPort.name) { runtime.memberPort(in: $0) }
        return ClusterNode(runtime: runtime, actors: actors, port: port)
    }

    /// Runs the node `name` on `log` for the length of `body`.
    static func with<Result: Sendable>(
        _ log: any EventLog, name: String = "only", configure: (inout RuntimeConfiguration) -> Void = { _ in },
        _ body: @Sendable (ClusterNode) async throws -> Result
    ) async throws -> Result {
        let node = try await made(log, name: name, configure: configure)
        let runtime = node.runtime
        _ = try await runtime.clusterID()
        return try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            guard await runtime.waitUntilReady(atMost: .ample) else {
                try await group.next()
                throw CoordinationError(.timeout, "the coordinator did not become ready")
            }
            let result = try await body(node)
            group.cancelAll()
            return result
        }
    }

    /// Calls this node as `caller`, over a connection on the loop-back interface.
    func call(as caller: NodeID, _ body: (MemberPort) async throws -> Void) async throws {
        var routes = TransportRoutes()
        actors.install(in: &routes)
        try await Self.connected(from: caller, to: actors.node, routes) { connection in
            let system = ClusterActorSystem(node: caller, table: actors.table) { (_) throws(CallError) in connection }
            let id = ClusterActorID(node: actors.node, name: MemberPort.name)
            try await body(try MemberPort.resolve(id: id, using: system))
        }
    }

    /// Runs `body` with a connection of `caller` to `node`, which serves `routes`.
    static func connected(
        from caller: NodeID, to node: NodeID, _ routes: TransportRoutes, purpose: ConnectionPurpose = .control,
        _ body: (PeerConnection) async throws -> Void
    ) async throws {
        let server = try transport(node, listen: Endpoint(host: "127.0.0.1", port: 0), routes: routes)
        let client = try transport(caller, listen: nil, routes: TransportRoutes())
        let endpoint = try await server.start()
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await server.run() }
            let outcome: Swift.Result<Void, any Error>
            do {
                let connection = try await client.connect(to: endpoint, purpose: purpose)
                outcome = .success(try await ClusterActorSystem.withTimeout(.ample) { try await body(connection) })
            } catch {
                outcome = .failure(error)
            }
            await client.shutDown()
            await server.shutDown()
            try await group.waitForAll()
            try outcome.get()
        }
    }

    private static func transport(
        _ node: NodeID, listen: Endpoint?, routes: TransportRoutes
    ) throws -> ClusterTransport {
        // Other tests of the process may keep all threads for a while.
        var configuration = TransportConfiguration(
            local: HandshakeLocal(clusterID: "c-test", node: node), listen: listen)
        configuration.limits.handshakeTimeout = .ample
        configuration.limits.keepAliveTimeout = .ample
        configuration.limits.callTimeoutMax = .ample
        return try ClusterTransport(
            configuration, routes: routes, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
    }

    private static var logger: Logger {
        var logger = Logger(label: "test")
        logger.logLevel = .error
        return logger
    }
}

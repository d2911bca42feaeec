internal import Actors
internal import Cluster
internal import Commands
internal import Coordination
internal import Logging
internal import NIOPosix
internal import ServiceLifecycle

/// The network layer between this node and the other nodes of its cluster. It listens for them, contacts the nodes that
/// `--join` names, and carries three kinds of traffic over one transport: remote calls, the gossip by which nodes
/// notice failures, and the rows that nodes exchange.
///
/// The node's runtime knows nothing of sockets. It gets closures for all this from
/// ``clusterContext(directory:http:workers:)``. ``run(_:)`` then starts the transport and the runtime.
final class ClusterLink: Sendable {
    private struct State {
        var peers: PeerDirectory?
        var transport: ClusterTransport?
        var exchange: NodeExchange?
        /// The cluster's present members, as the shared control log lists them. A restarted node has a new id.
        var listed: Set<NodeID> = []
    }

    private let settings: ClusterSettings
    private let logger: Logger
    private let state = Mutexed(State())
    /// The methods that nodes may call on each other, and the errors that these may throw.
    private let table: ActorMethodTable

    private static let gossipPath = "/dataprism/gossip"
    private static let rowsPath = "/dataprism/rows"
    /// The longest that any call may take, whatever its caller asks for.
    private static let callLimit = Duration.seconds(3_600)
    /// The limit of one answer. A node sends all its rows of a view as one answer.
    private static let bodyBytesMax = 256 << 20
    /// The limit of one frame. A frame holds at least one row, and a joined row may combine several of a database's
    /// largest rows, whose documents grow when they are decoded.
    private static let frameBytesMax: Int = 1 << 30
    /// A pipeline's whole plan is one argument of a call, with deeply nested expressions.
    private static let argumentLimits: CBORValue.Limits = {
        var limits = CBORValue.Limits()
        limits.bytesMax = 64 << 20
        limits.depthMax = 512
        limits.itemsMax = 8_000_000
        return limits
    }()
    /// How long a new node tries to reach the nodes that it is told to join.
    private static let joinLimit = Duration.seconds(10)

    init(_ settings: ClusterSettings, logger: Logger) async {
        self.settings = settings
        self.logger = logger
        table = await MemberPort.table()
    }

    /// The cluster context of a node that keeps its data in `directory` and serves clients at `http`.
    func clusterContext(directory: String, http: Endpoint, workers: Int) -> ClusterContext {
        let http = http.isEveryAddress ? Endpoint(host: settings.address.host, port: http.port) : http
        let actors = ClusterActorSystem(node: unjoined, table: table, limits: Self.argumentLimits) {
            [weak self] (node) async throws(CallError) in
            guard let self else { throw CallError(.unavailable, "this node is stopping") }
            return try await peers().connection(to: node, for: .control)
        }
        var clusterContext = ClusterContext(
            name: settings.name, directory: directory,
            description: NodeDescription(
                cluster: settings.address, http: http, workers: workers, zone: settings.zone, build: Dataprism.build),
            actors: actors,
            fetchRows: { [weak self] (request, node, limit) async throws(CoordinationError) in
                guard let self else { throw CoordinationError(.stopped, "this node is stopping") }
                return try await fetchRows(request, from: node, within: limit)
            },
            gossip: { [weak self] bytes, sequence, node in self?.gossip(bytes, sequence, to: node) },
            located: { [weak self] own, nodes in self?.locate(own, nodes, actors) },
            acceptEdges: { [weak self] exchange in self?.state.with { $0.exchange = exchange } },
            connectEdges: { [weak self] (node) async throws(CallError) in
                guard let self else { throw CallError(.unavailable, "this node is stopping") }
                return try await peers().connection(to: node, for: .data, isForStreams: true)
            })
        clusterContext.vnodes = settings.vnodes
        return clusterContext
    }

    private var unjoined: NodeID { NodeID(settings.name, PeerIdentity.noIncarnation) }

    /// Takes a new list of the cluster's members and their addresses. From now on, calls to members that are no longer
    /// listed fail.
    private func locate(_ own: NodeID?, _ nodes: [NodeID: Endpoint], _ actors: ClusterActorSystem) {
        actors.setNode(own ?? unjoined)
        let gone = state.with { state in
            defer { state.listed = Set(nodes.keys) }
            return state.listed.subtracting(nodes.keys)
        }
        for node in nodes.keys { actors.observed(node) }
        for node in gone { actors.removed(node) }
        located.continuation.yield((own: own, nodes: nodes))
    }

    private typealias Location = (own: NodeID?, nodes: [NodeID: Endpoint])

    private let located = AsyncStream.makeStream(of: Location.self, bufferingPolicy: .bufferingNewest(1))
    private let failures = AsyncStream.makeStream(of: UInt32.self, bufferingPolicy: .bufferingNewest(1_024))
    private let closed = AsyncStream.makeStream(of: NodeName.self, bufferingPolicy: .bufferingNewest(1_024))

    /// Serves and connects while `runtime` runs. Returns when it has ended.
    func run(_ runtime: NodeRuntime) async throws {
        guard let actors = runtime.actors else { preconditionFailure("a coordinator without a seat") }
        let port = actors.named(MemberPort.name) { runtime.memberPort(in: $0) }
        defer { withExtendedLifetime(port) {} }
        let id = try await runtime.clusterID()
        var limits = TransportLimits()
        limits.callTimeoutMax = Self.callLimit
        limits.bodyBytesMax = Self.bodyBytesMax
        limits.frameBytesMax = Self.frameBytesMax
        let local = HandshakeLocal(
            clusterID: id, node: unjoined, secret: settings.secret)
        let closed = closed.continuation
        let transport = try ClusterTransport(
            TransportConfiguration(local: local, listen: settings.listen, tls: settings.tls, limits: limits),
            routes: routes(runtime, actors),
            events: TransportEvents(closed: { connection in
                if let name = connection.peer?.node.name { closed.yield(name) }
            }),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger)
        do {
            _ = try await transport.start()
        } catch {
            throw CommandFailure("cannot listen on \(settings.listen): \(error.message)")
        }
        let peers = PeerDirectory(transport)
        state.with {
            $0.peers = peers
            $0.transport = transport
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask(priority: .high) { await transport.run() }
            group.addTask(priority: .high) { await peers.run() }
            group.addTask { [located] in
                for await (own, nodes) in located.stream { await peers.update(own: own, endpoints: nodes) }
            }
            group.addTask { [failures] in
                for await sequence in failures.stream { await runtime.gossipFailed(sequence: sequence) }
            }
            if let file = settings.secretFile, let secret = settings.secret {
                group.addTask { [logger] in
                    await file.watch(from: secret, logger) { transport.setSecret($0) }
                }
            }
            group.addTask { [closed = self.closed] in
                for await name in closed.stream { await runtime.connectionClosed(name) }
            }
            let isKnown = await runtime.hasHadNodes
            try await cancelWhenGracefulShutdown { try await self.reach(transport, isKnown: isKnown) }
            try await runtime.run()
            group.cancelAll()
        }
    }

    /// Shakes hands with the nodes that `--join` names, so that a log of another cluster is noticed at once. One answer
    /// is enough. If the log knows the cluster, no node has to answer, because the log also says where the nodes are.
    private func reach(_ transport: ClusterTransport, isKnown: Bool) async throws {
        let limit = ContinuousClock.now + Self.joinLimit
        var backoff = Backoff(first: .milliseconds(100), most: .seconds(2))
        var isWaiting = false
        while !settings.join.isEmpty {
            let failures: [String]
            do { failures = try await knock(transport) } catch is CommandFailure {
                // With TLS, a node that dies during the handshake looks like one that refuses.
                try await Task.sleep(for: .milliseconds(200))
                failures = try await knock(transport)
            }
            if failures.count < settings.join.count || isKnown {
                for failure in failures {
                    logger.warning("a node to join cannot be reached", metadata: ["error": "\(failure)"])
                }
                return
            }
            guard ContinuousClock.now < limit else { throw CommandFailure("cannot join \(failures[0])") }
            if !isWaiting { logger.info("waiting for a node to join", metadata: ["error": "\(failures[0])"]) }
            isWaiting = true
            try await Task.sleep(for: backoff.next())
        }
    }

    /// Connects to all nodes that `--join` names, at the same time. Returns those that cannot be reached, each with the
    /// reason.
    private func knock(_ transport: ClusterTransport) async throws -> [String] {
        try await withThrowingTaskGroup(of: String?.self) { group in
            for endpoint in settings.join {
                group.addTask {
                    do throws(CallError) {
                        let connection = try await transport.connect(to: endpoint, purpose: .control)
                        connection.drain(reason: "reached")
                        return nil
                    } catch {
                        let failure = "\(endpoint): \(error.message)"
                        guard [.unavailable, .deadlineExceeded].contains(error.status) else {
                            throw CommandFailure("cannot join \(failure)")
                        }
                        return failure
                    }
                }
            }
            return try await group.reduce(into: []) { failures, failure in
                if let failure { failures.append(failure) }
            }
        }
    }

    // MARK: Serving

    private func routes(_ runtime: NodeRuntime, _ actors: ClusterActorSystem) -> TransportRoutes {
        var routes = TransportRoutes()
        routes.call(Self.gossipPath) { (_, bytes) async throws(CallError) in
            do throws(CoordinationError) {
                try await runtime.receiveGossip(bytes)
            } catch {
                throw CallError(.invalidArgument, error.message)
            }
            return []
        }
        actors.install(in: &routes)
        routes.call(Self.rowsPath) { [table] (_, bytes) async throws(CallError) in
            do throws(CoordinationError) {
                return try await runtime.serveRows(bytes)
            } catch {
                throw table.answer(to: error)
            }
        }
        routes.stream(NodeExchange.path) { [weak self] (stream, metadata) throws(CallError) in
            guard let exchange = self?.state.with({ $0.exchange }) else {
                throw CallError(.stale, "this node takes part in no generation")
            }
            return try exchange.accept(stream, metadata: metadata)
        }
        return routes
    }

    /// What the transport has counted.
    var counts: TransportCounts { state.with { $0.transport }?.counts ?? TransportCounts() }

    // MARK: Calling

    private func fetchRows(
        _ request: [UInt8], from node: NodeID, within limit: Duration
    ) async throws(CoordinationError) -> [UInt8] {
        do throws(CallError) {
            // A repeated call may run twice: reading twice does no harm, and an answer may be too large to keep.
            return try await Reconnection.call(Self.rowsPath, request, within: limit, once: false) {
                () async throws(CallError) in try await self.peers().connection(to: node, for: .data)
            }
        } catch {
            if let thrown = table.thrown(error) as? CoordinationError { throw thrown }
            throw CoordinationError(.superseded, "\(node): \(error.message)")
        }
    }

    private func peers() throws(CallError) -> PeerDirectory {
        guard let peers = state.with({ $0.peers }) else { throw CallError(.unavailable, "the transport has not begun") }
        return peers
    }

    private func gossip(_ bytes: [UInt8], _ sequence: UInt32?, to node: NodeID) {
        let failures = failures.continuation
        state.with { $0.peers }?.post(Self.gossipPath, bytes, to: node) {
            if let sequence { failures.yield(sequence) }
        }
    }
}

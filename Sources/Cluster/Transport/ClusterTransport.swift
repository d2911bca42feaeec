package import Logging
package import NIOCore
internal import NIOPosix
internal import NIOSSL
internal import Synchronization

// The network layer of a cluster. Gossip, control calls and rows between nodes all go through one `ClusterTransport` on
// each node, so that peers are authenticated in one place.

/// How a node communicates with its peers.
package struct TransportConfiguration: Sendable {
    package var local: HandshakeLocal
    /// Where peers reach this node. Port 0 takes a free port. nil means that the node only makes connections itself.
    package var listen: Endpoint?
    package var tls: TLSPaths?
    package var limits: TransportLimits

    package init(
        local: HandshakeLocal, listen: Endpoint? = nil, tls: TLSPaths? = nil,
        limits: TransportLimits = TransportLimits()
    ) {
        self.local = local
        self.listen = listen
        self.tls = tls
        self.limits = limits
    }
}

/// Callbacks of the transport. They run on event loops, so they must return quickly.
package struct TransportEvents: Sendable {
    /// A connection that either side made has been authenticated.
    package var opened: @Sendable (PeerConnection) -> Void
    /// An authenticated connection has ended, which is a reason to probe the peer now. ``PeerConnection/closeReason``
    /// gives the reason.
    package var closed: @Sendable (PeerConnection) -> Void

    package init(
        opened: @escaping @Sendable (PeerConnection) -> Void = { _ in },
        closed: @escaping @Sendable (PeerConnection) -> Void = { _ in }
    ) {
        self.opened = opened
        self.closed = closed
    }
}

/// Carries all calls and streams between this node and its peers, over HTTP/2. It listens, serves and connects.
///
/// ``start()`` binds the address. ``run()`` serves until ``shutDown()`` is done or its task is cancelled. Peers prove
/// their identity by TLS certificates, by the cluster's secret or by both. Without either, only loopback addresses can
/// be used.
package final class ClusterTransport: Sendable {
    private let configuration: TransportConfiguration
    private let group: any EventLoopGroup
    private let shared: TransportShared
    private let incoming: AsyncStream<IncomingCall>
    private let listener = Mutex<(any Channel)?>(nil)
    private let isOver = CancellationSignal()
    let logger: Logger

    /// How often the TLS files are checked for changes.
    private static let reloadInterval = Duration.seconds(5)

    /// Reads the TLS files. This may block its thread.
    ///
    /// - Throws: `invalidArgument` if the files or addresses cannot be used.
    package init(
        _ configuration: TransportConfiguration, routes: TransportRoutes, events: TransportEvents = TransportEvents(),
        group: any EventLoopGroup, logger: Logger
    ) throws(CallError) {
        self.configuration = configuration
        self.group = group
        self.logger = logger
        var tls: TLSFiles?
        if let paths = configuration.tls { tls = try TLSFiles(paths) }
        if let listen = configuration.listen {
            try Self.checkCredentials(configuration.tls, configuration.local.secret, to: "listen on", listen.host)
        }
        let queueMax = configuration.limits.callQueueMax
        let (stream, continuation) = AsyncStream<IncomingCall>.makeStream(bufferingPolicy: .bufferingOldest(queueMax))
        incoming = stream
        calls = continuation
        shared = TransportShared(
            configuration, routes: routes, events: events, tls: tls, calls: continuation, logger: logger)
    }

    private let calls: AsyncStream<IncomingCall>.Continuation

    /// - Throws: `invalidArgument` if peers at this host could not prove their identity.
    package static func checkCredentials(
        _ tls: TLSPaths?, _ secret: ClusterSecret?, to verb: String, _ host: String
    ) throws(CallError) {
        guard tls == nil, secret == nil, !isLoopback(host) else { return }
        throw CallError(
            .invalidArgument,
            "cannot \(verb) \(host) without credentials; add --tls-cert, --tls-key and --tls-ca, or a cluster secret, or use a loopback address"
        )
    }

    /// Whether the address reaches only processes on this machine.
    package static func isLoopback(_ host: String) -> Bool {
        host == "localhost" || host == "::1" || (host.hasPrefix("127.") && host.allSatisfy { $0.isNumber || $0 == "." })
    }

    /// The counts since the transport was created.
    package var counts: TransportCounts { shared.counters.current }

    /// Whether peers' certificates must contain their node's name. nil without TLS.
    package var checksCertificateNames: Bool? { shared.tls?.checksNames }

    /// Sets this node's identity for new handshakes. Its incarnation changes when it joins.
    package func setNode(_ node: NodeID) { shared.setNode(node) }

    /// Sets the secret for new handshakes. Open connections continue.
    package func setSecret(_ secret: ClusterSecret) { shared.setSecret(secret) }

    // MARK: - Serving

    /// Binds the address and starts to accept connections. Calls are served once ``run()`` runs.
    ///
    /// - Returns: the address with the actual port.
    /// - Throws: `unavailable` if the address cannot be bound. The message gives only the reason, because the caller
    ///   knows the address.
    package func start() async throws(CallError) -> Endpoint {
        guard let listen = configuration.listen else {
            throw CallError(.invalidArgument, "this transport has no address to listen on")
        }
        let shared = shared
        do {
            let channel = try await ServerBootstrap(group: group)
                .serverChannelOption(.backlog, value: 256)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .serverChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(
                            AcceptBackoffHandler(shouldForwardIOErrorCaught: false))
                    }
                }
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                .childChannelOption(.recvAllocator, value: HTTP2Handler.reading)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        guard shared.admit() else {
                            channel.close(promise: nil)
                            return
                        }
                        try Self.install(on: channel, shared: shared)
                    }
                }
                .bind(host: listen.host, port: listen.port).get()
            listener.withLock { $0 = channel }
            return Endpoint(host: listen.host, port: channel.localAddress?.port ?? listen.port)
        } catch {
            throw CallError(.unavailable, SocketFailure.text(ofListening: error))
        }
    }

    private static func install(on channel: any Channel, shared: TransportShared) throws {
        let connection = PeerConnection(
            channel: channel, address: channel.remoteAddress.map(SocketFailure.text) ?? "?", limits: shared.limits)
        if let tls = shared.tls {
            try channel.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: tls.serverContext))
        }
        let handshake = ServerHandshake(local: shared.local, nonce: nonce())
        shared.began(connection)
        try channel.pipeline.syncOperations.addHandler(
            HTTP2Handler(shared: shared, connection: connection, role: .server(handshake)))
    }

    private static func nonce() -> [UInt8] {
        // The system's generator is cryptographically secure.
        var generator = SystemRandomNumberGenerator()
        return (0..<HandshakeHello.nonceBytes).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
    }

    /// Serves calls until ``shutDown()`` is done or the task is cancelled, and then closes every connection. Run it at
    /// high priority: membership's calls are served at that priority, all others at medium.
    package func run() async {
        let shared = shared
        await withTaskCancellationHandler {
            await withDiscardingTaskGroup { group in
                if let tls = shared.tls { group.addTask { await self.watch(tls) } }
                for await call in incoming {
                    // A probed node must not seem dead because long answers use all threads.
                    let priority = call.context.purpose == .membership ? TaskPriority.high : .medium
                    group.addTask(priority: priority) { await call.run() }
                }
                group.cancelAll()
            }
        } onCancel: {
            calls.finish()
        }
        closeAll(CallError(.unavailable, "this node is stopping"))
        await closeListener()
    }

    private func watch(_ tls: TLSFiles) async {
        while !Task.isCancelled {
            do {
                try await Task.sleep(for: Self.reloadInterval)
            } catch {
                return
            }
            await reloadTLS(tls)
        }
    }

    private func reloadTLS(_ tls: TLSFiles) async {
        do {
            let hasChanged = try await NIOThreadPool.singleton.runIfActive { try tls.reload() }
            if hasChanged { logger.info("the TLS files have changed; new connections use them") }
        } catch {
            logger.error(
                "the TLS files have changed but cannot be used; the previous ones stay in use",
                metadata: ["error": "\(error)"])
        }
    }

    /// Checks the TLS files now, instead of at the next interval.
    package func reloadTLS() async {
        if let tls = shared.tls { await reloadTLS(tls) }
    }

    /// Stops gracefully: it accepts nothing new, lets calls and streams finish within the drain time-out, and closes
    /// the rest.
    package func shutDown() async {
        shared.stopAccepting()
        await closeListener()
        let connections = shared.live
        for connection in connections { connection.drain(reason: "the node is stopping") }
        let timeout = shared.limits.drainTimeout
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for connection in connections { await connection.closed() }
            }
            group.addTask {
                do {
                    try await Task.sleep(for: timeout)
                } catch {
                    // Everything was closed already.
                }
            }
            await group.next()
            group.cancelAll()
        }
        closeAll(CallError(.unavailable, "this node is stopping"))
        calls.finish()
    }

    private func closeAll(_ reason: CallError) {
        for connection in shared.live { connection.close(reason) }
    }

    private func closeListener() async {
        let channel = listener.withLock { channel in
            defer { channel = nil }
            return channel
        }
        do {
            try await channel?.close().get()
        } catch {
            logger.debug("the listener was closed already", metadata: ["error": "\(error)"])
        }
    }

    // MARK: - Connecting

    /// Makes a connection and shakes hands.
    ///
    /// - Throws: `unavailable` if nobody answers, `refused` if the peer and this node do not belong together.
    package func connect(
        to endpoint: Endpoint, purpose: ConnectionPurpose
    ) async throws(CallError) -> PeerConnection {
        try Self.checkCredentials(configuration.tls, configuration.local.secret, to: "connect to", endpoint.host)
        let shared = shared
        let handshake = ClientHandshake(local: shared.local, purpose: purpose, nonce: Self.nonce())
        let address = endpoint.description
        let loop = group.next()
        let opened = loop.makePromise(of: PeerConnection.self)
        do {
            let channel = try await ClientBootstrap(group: loop)
                .channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .channelOption(.recvAllocator, value: HTTP2Handler.reading)
                .connectTimeout(TimeAmount(shared.limits.handshakeTimeout))
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        let connection = PeerConnection(channel: channel, address: address, limits: shared.limits)
                        if let tls = shared.tls {
                            try channel.pipeline.syncOperations.addHandler(
                                NIOSSLClientHandler(context: tls.clientContext, serverHostname: nil))
                        }
                        shared.began(connection)
                        try channel.pipeline.syncOperations.addHandler(
                            HTTP2Handler(
                                shared: shared, connection: connection, role: .client(handshake, purpose, opened)))
                    }
                }
                .connect(host: endpoint.host, port: endpoint.port).get()
            return try await withTaskCancellationHandler {
                try await opened.futureResult.get()
            } onCancel: {
                channel.close(promise: nil)
            }
        } catch var error as CallError {
            // A handshake that was cut can look like a refusal.
            error.mayPass = true
            throw error
        } catch {
            var failure = CallError(.unavailable, "cannot connect to \(endpoint): \(SocketFailure.text(error))")
            failure.isPortClosed = SocketFailure.isRefusal(error)
            failure.mayPass = !failure.isPortClosed
            opened.fail(failure)
            throw failure
        }
    }
}

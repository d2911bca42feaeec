internal import Logging
internal import Synchronization

/// Makes and keeps this node's connections to its peers, so that callers need only name a node. It also delivers the
/// failure detector's one-way messages, which are called datagrams here because they may get lost.
///
/// The owner passes each change of the cluster's members to ``update(own:endpoints:)``, and keeps ``run()`` running. A
/// connection is made when it is first needed. Each node and purpose has its own, and streams have separate ones.
///
/// A connection leads to one incarnation of a node, which is one run between joining and leaving. If the cluster lists
/// another incarnation at that address, or none, the connection is closed and its pending calls fail.
package actor PeerDirectory {
    private struct Key: Hashable {
        var node: NodeID
        var purpose: ConnectionPurpose
        var isForStreams: Bool
    }

    private typealias Waiter = CheckedContinuation<Result<PeerConnection, CallError>, Never>

    private nonisolated let transport: ClusterTransport
    private var own: NodeID?
    private var endpoints: [NodeID: Endpoint] = [:]
    private var connections: [Key: PeerConnection] = [:]
    /// Callers that wait for a connection that is being made.
    private var waiters: [Key: [Waiter]] = [:]
    /// The incarnations that were reached, or that were logged as unreachable. Each gets at most one warning.
    private var judged: Set<NodeID> = []
    private nonisolated let datagrams: AsyncStream<Datagram>
    private nonisolated let outbox: AsyncStream<Datagram>.Continuation

    /// A call without an answer.
    private struct Datagram: Sendable {
        var path: String
        var body: [UInt8]
        var node: NodeID
        var onFailure: @Sendable () async -> Void
    }

    /// How many datagrams may wait. Further ones are dropped, as a network would do.
    private static let datagramsMax = 4_096
    /// After this time, a datagram counts as lost.
    private static let datagramLimit = Duration.seconds(2)
    /// How long a datagram tries to get a connection.
    private static let datagramTimeout: Duration = .milliseconds(20)

    package init(_ transport: ClusterTransport) {
        self.transport = transport
        (datagrams, outbox) = AsyncStream.makeStream(bufferingPolicy: .bufferingOldest(Self.datagramsMax))
    }

    /// Sets the current nodes with their addresses, and this node's incarnation. Connections that were made in another
    /// incarnation are closed.
    package func update(own: NodeID?, endpoints: [NodeID: Endpoint]) {
        if let own, self.own != own {
            self.own = own
            transport.setNode(own)
            close { _ in true }
        }
        self.endpoints = endpoints
        judged.formIntersection(endpoints.keys)
        close { endpoints[$0.node] == nil }
    }

    private func close(where isStale: (Key) -> Bool) {
        for (key, connection) in connections where isStale(key) {
            connections[key] = nil
            connection.close(CallError(.stale, "\(key.node) is not a current node"))
        }
    }

    /// A usable connection to a node.
    ///
    /// - Parameter isForStreams: use the connection for long-lived streams. They may use up all of its streams, so
    ///   calls on it could wait for ever.
    /// - Throws: `unavailable` if the node is not listed, cannot be reached or has another incarnation, `refused` if
    ///   the two nodes do not belong together.
    package func connection(
        to node: NodeID, for purpose: ConnectionPurpose, isForStreams: Bool = false
    ) async throws(CallError) -> PeerConnection {
        let key = Key(node: node, purpose: purpose, isForStreams: isForStreams)
        if let known = connections[key], known.isUsable { return known }
        guard let endpoint = endpoints[node] else { throw CallError(.unavailable, "\(node) is not a current node") }
        if waiters[key] != nil {
            let result = await withCheckedContinuation { (waiter: Waiter) in waiters[key, default: []].append(waiter) }
            return try result.get()
        }
        waiters[key] = []
        let result: Result<PeerConnection, CallError>
        do throws(CallError) {
            result = .success(try await connect(to: endpoint, key))
        } catch {
            result = .failure(error)
        }
        if case .success(let connection) = result { connections[key] = connection }
        if judged.insert(node).inserted, case .failure(let error) = result {
            transport.logger.warning(
                "a node cannot be reached at the address that it advertises",
                metadata: ["peer": "\(node)", "address": "\(endpoint)", "error": "\(error.message)"])
        }
        for waiter in waiters.removeValue(forKey: key) ?? [] { waiter.resume(returning: result) }
        return try result.get()
    }

    private func connect(to endpoint: Endpoint, _ key: Key) async throws(CallError) -> PeerConnection {
        var identity = own
        var connection = try await transport.connect(to: endpoint, purpose: key.purpose)
        // The peer knows the connection by the incarnation that this node had when it began to connect.
        while identity != own {
            connection.close(CallError(.stale, "this node has joined the cluster again as a new incarnation"))
            identity = own
            connection = try await transport.connect(to: endpoint, purpose: key.purpose)
        }
        guard let peer = connection.peer?.node, peer == key.node else {
            // The address is right if the node is just starting, or has started again.
            if connection.peer?.node.name == key.node.name { judged.insert(key.node) }
            let found = connection.peer.map { "\($0.node)" } ?? "somebody else"
            let error = CallError(.unavailable, "\(found) is at \(endpoint), not \(key.node)")
            connection.close(error)
            throw error
        }
        guard endpoints[key.node] != nil else {
            let error = CallError(.unavailable, "\(key.node) is no longer a current node")
            connection.close(error)
            throw error
        }
        return connection
    }

    /// Sends a message that may get lost, and never waits. If the loss is noticed, `onFailure` is called.
    package nonisolated func post(
        _ path: String, _ body: [UInt8], to node: NodeID, onFailure: @escaping @Sendable () async -> Void
    ) {
        outbox.yield(Datagram(path: path, body: body, node: node, onFailure: onFailure))
    }

    /// Sends the queued datagrams until the task is cancelled.
    package nonisolated func run() async {
        await withDiscardingTaskGroup { group in
            for await datagram in datagrams { group.addTask { await self.deliver(datagram) } }
            group.cancelAll()
        }
    }

    private func deliver(_ datagram: Datagram) async {
        do throws(CallError) {
            // A cut connection must not make a node suspect. It does no harm if gossip arrives twice.
            _ = try await Reconnection.call(
                datagram.path, datagram.body, within: Self.datagramLimit, once: false,
                connectTimeout: Self.datagramTimeout
            ) { () async throws(CallError) in try await self.connection(to: datagram.node, for: .membership) }
        } catch {
            await datagram.onFailure()
        }
    }
}

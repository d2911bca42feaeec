import Cluster
import Foundation
import NIOCore
import NIOPosix
import Testing

/// Which connection is taken for what, on real sockets. Catches calls that wait behind streams for ever, the end of a generation that is
/// taken for abuse, and a connection that has no number left for a stream.
@Suite
struct PeerDirectoryTests {
    /// What two nodes of 64 workers open each to the other.
    private static let edges = 64 * 64

    /// Runs `body` with a directory that knows one node, which takes streams at `/edge` and calls at `/echo`.
    private func withDirectory(
        accepted: Waiting<ByteStream> = Waiting(),
        server changeServer: (inout TransportConfiguration) -> Void = { _ in },
        client changeClient: (inout TransportConfiguration) -> Void = { _ in },
        _ body: (PeerDirectory, NodeID, _ server: ClusterTransport, _ client: ClusterTransport) async throws -> Void
    ) async throws {
        var routes = TransportRoutes()
        routes.call("/echo") { _, body in body }
        routes.stream("/edge") { stream, _ in
            accepted.add(stream)
            return StreamReceiver(onFrame: { stream.consumed($0.credit) }, onClose: { _ in })
        }
        // Threads of its own: thousands of streams at once would hold up the tests beside it.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let fixture = TransportFixture(group: group, log: LogLines())
        try await fixture.withPair(routes: routes, server: changeServer) { server, _, endpoint in
            let node = TransportFixture.node("server")
            let client = try fixture.transport("other", listens: false, changeClient)
            let directory = PeerDirectory(client)
            await directory.update(own: nil, endpoints: [node: endpoint])
            do {
                try await body(directory, node, server, client)
            } catch {
                await client.shutDown()
                throw error
            }
            await client.shutDown()
        }
        try await group.shutdownGracefully()
    }

    private func open(_ count: Int, on connection: PeerConnection, ended: Waiting<Int> = Waiting()) -> [ByteStream] {
        (0..<count).map { number in
            connection.openStream(
                "/edge", receiver: StreamReceiver(onFrame: { _ in }, onClose: { _ in ended.add(number) }))
        }
    }

    @Test("streams that take every place of their connection leave room for calls")
    func callsBesideStreams() async throws {
        let accepted = Waiting<ByteStream>()
        try await withDirectory(accepted: accepted, server: { $0.limits.dataStreamsMax = 100 }) {
            directory, node, _, _ in
            let connection = try await directory.connection(to: node, for: .data, isForStreams: true)
            let streams = open(100, on: connection)
            _ = await accepted.wait(for: streams.count)
            let answer = try await directory.connection(to: node, for: .data).call("/echo", [7], within: .ample)
            #expect(answer == [7])
        }
    }

    @Test("generations that end one after the other, on both sides at once, are no abuse")
    func endsOfGenerations() async throws {
        let accepted = Waiting<ByteStream>()
        try await withDirectory(accepted: accepted) { directory, node, server, client in
            let connection = try await directory.connection(to: node, for: .data, isForStreams: true)
            for generation in 1...3 {
                let ended = Waiting<Int>()
                let streams = open(Self.edges, on: connection, ended: ended)
                let all = await accepted.wait(for: generation * Self.edges)
                for (own, other) in zip(streams, all.suffix(Self.edges)) {
                    own.reset(.stale)
                    other.reset(.stale)
                }
                _ = await ended.wait(for: Self.edges)
            }
            #expect(try await connection.call("/echo", [7], within: .ample) == [7])
            #expect(server.counts.connectionsAbused + client.counts.connectionsAbused == 0)
        }
    }

    @Test("a connection is replaced before its stream numbers run out, and what it holds goes on")
    func streamNumbers() async throws {
        let accepted = Waiting<ByteStream>()
        // The handshake takes the first.
        try await withDirectory(accepted: accepted, client: { $0.limits.connectionStreamsMax = 5 }) {
            directory, node, server, client in
            let first = try await directory.connection(to: node, for: .control)
            let stream = open(1, on: first)[0]
            for number in 0..<23 {
                let connection = try await directory.connection(to: node, for: .control)
                #expect(try await connection.call("/echo", [UInt8(number)], within: .ample) == [UInt8(number)])
            }
            #expect(client.counts.connectionsMade == 6)
            #expect(!first.isUsable)
            #expect(stream.send([1]) == .accepted)
            #expect(try await first.call("/echo", [9], within: .ample) == [9])
            _ = await accepted.wait(for: 1)
            stream.reset(.stale)
            await first.closed()
            #expect(first.closeReason == nil)
        }
    }

    @Test("a connection that was being made when this node began another life is made again")
    func livesWhileConnecting() async throws {
        var routes = TransportRoutes()
        routes.call("/caller") { context, _ in Array("\(context.peer.node)".utf8) }
        // The thread of the client's connections waits in this test, so no other test may use it.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let fixture = TransportFixture(group: MultiThreadedEventLoopGroup.singleton, log: LogLines())
        let clients = TransportFixture(group: group, log: LogLines())
        try await fixture.withPair(routes: routes) { _, _, endpoint in
            let node = TransportFixture.node("server")
            let isAuthenticated = DispatchSemaphore(value: 0)
            let mayGoOn = DispatchSemaphore(value: 0)
            let client = try clients.transport(
                "other", listens: false,
                events: TransportEvents(opened: { _ in
                    isAuthenticated.signal()
                    mayGoOn.wait()
                }))
            let directory = PeerDirectory(client)
            await directory.update(own: TransportFixture.node("other", 1), endpoints: [node: endpoint])
            async let made = directory.connection(to: node, for: .control)
            await withCheckedContinuation { continuation in
                Thread.detachNewThread {
                    isAuthenticated.wait()
                    continuation.resume()
                }
            }
            await directory.update(own: TransportFixture.node("other", 2), endpoints: [node: endpoint])
            for _ in 0..<2 { mayGoOn.signal() }
            let caller = try await made.call("/caller", [], within: .ample)
            #expect(String(decoding: caller, as: UTF8.self) == "other#2")
            await client.shutDown()
        }
        try await group.shutdownGracefully()
    }
}

import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Simulation
import Synchronization
import Testing

/// What a node takes from other nodes' workers, over a real connection.
@Suite struct ExchangeEdgeTests {
    private static let generation: Generation = 6

    private static func node(_ name: String, _ incarnation: Int64) throws -> NodeID {
        NodeID(try #require(NodeName(name)), Incarnation(incarnation))
    }

    /// Opens an edge; why it ends, in the end.
    private static func open(
        _ generation: Generation = generation, from first: Int = 0, on connection: PeerConnection
    ) -> (stream: ByteStream, ends: AsyncStream<CallError?>) {
        let (ends, continuation) = AsyncStream.makeStream(of: CallError?.self)
        let stream = connection.openStream(
            NodeExchange.path, metadata: NodeExchange.Opening(generation: generation, first: first).bytes,
            receiver: StreamReceiver(onFrame: { _ in }, onClose: { continuation.yield($0) }))
        return (stream, ends)
    }

    @Test func aStreamIsTakenOnlyInItsGenerationAndWithoutAGap() async throws {
        let (a, b, c) = (try Self.node("a", 1), try Self.node("b", 2), try Self.node("c", 3))
        // Worker 0 is of a, 1 and 2 are of b, 3 is of c.
        let placement = Placement(
            generation: Self.generation,
            members: [.init(name: "a", workers: 1), .init(name: "b", workers: 2), .init(name: "c", workers: 1)])
        let pool = WorkerPool(placement, member: 0, log: MemoryLog(), connectors: .shared, edgeBytesMax: 1 << 20)
        let counters = ExchangeCounters()
        let exchange = NodeExchange(fabric: pool.fabric, nodes: [a, b, c], collector: 0, counters: counters) { _ in }
        pool.fabric.attach(exchange)
        var routes = TransportRoutes()
        routes.stream(NodeExchange.path) { (stream, metadata) throws(CallError) in
            try exchange.accept(stream, metadata: metadata)
        }
        try await ClusterNode.connected(from: b, to: a, routes, purpose: .data) { connection in
            let taken = Self.open(on: connection)
            for (generation, first, reason) in [
                (Generation(5), 0, "generation 6"), (7, 0, "generation 6"), (6, 3, "missing"),
            ] {
                var ends = Self.open(generation, from: first, on: connection).ends.makeAsyncIterator()
                let error = try #require(await ends.next())
                #expect(error?.status == .stale && error?.message.contains(reason) == true, "\(error as Any)")
            }
            // The next generation is read back; its predecessor's workers are still there.
            exchange.fence()
            #expect(taken.stream.send([1]) == .accepted)
            await until { counters.current.framesFenced != 0 }
            #expect(counters.current.framesReceived == 0)
            var ends = Self.open(on: connection).ends.makeAsyncIterator()
            #expect(try #require(await ends.next())?.status == .stale)
            exchange.close()
        }
        await pool.close("the test is over")
    }

    /// A query that comes while a view is dropped finds no rows there, which is not an answer.
    @Test func aViewThatIsNotThereIsNotAViewWithoutRows() async throws {
        let placement = Placement(generation: 1, members: [Placement.Member(name: "", workers: 2)])
        let pool = WorkerPool(placement, member: 0, log: MemoryLog(), connectors: .shared, edgeBytesMax: 1 << 20)
        let member = LocalMember(pool)
        let error = await #expect(throws: CoordinationError.self) {
            _ = try await member.rows(.views, of: "v", asOf: 1)
        }
        #expect(error?.code == .superseded)
        await member.close("the test is over")
    }
}

package import Actors
package import Cluster
package import Dataflow
package import Log
internal import Synchronization

/// A join or an aggregate needs all rows with the same key on one worker, which may be on another node. This type
/// carries such rows over the network, together with the barriers that tell a worker that a step's rows are complete.
/// There is one stream to each other node, which is opened when it is first needed. A node has one exchange for each
/// generation (one assignment of work to nodes), in its ``Part``.
///
/// The sender keeps a frame until the receiver has acknowledged it. If the connection breaks, the sender opens another
/// stream and sends those frames again, and the receiver skips the frames that it already has. So each frame arrives
/// once and in order, and a broken connection ends the generation only if the node cannot be reached again.
///
/// A receiver passes each frame to its workers at once, so a busy worker holds up no other. It holds back the stream's
/// credit only while the workers have too many unprocessed bytes from that node. Workers process their mail even when
/// they cannot send, so the credit always comes back.
package final class NodeExchange: ExchangeLink {
    /// Provides a connection for streams to a node.
    package typealias Connect = @Sendable (NodeID) async throws(CallError) -> PeerConnection

    /// The metadata of a stream. Frames are numbered from 0 for each pair of nodes in a generation.
    package struct Opening: Hashable, Sendable {
        package var generation: Generation
        /// The number of the stream's first frame.
        package var first: Int

        package init(generation: Generation, first: Int) {
            self.generation = generation
            self.first = first
        }

        package var bytes: [UInt8] { Array("\(generation) \(first)".utf8) }

        package init?(_ bytes: [UInt8]) {
            let parts: [Substring] = String(decoding: bytes, as: UTF8.self).split(separator: " ")
            guard parts.count == 2, let generation = Generation(parsing: parts[0]), let first = Int(parts[1]),
                first >= 0
            else { return nil }
            self.init(generation: generation, first: first)
        }
    }

    package static let path: String = "/dataprism/frames"

    /// Frames are acknowledged when they cost this much together. It is less than half of any account's limit, so a
    /// sender never waits for an acknowledgement that is not due.
    private static let acknowledgedCost: Int = ExchangeFabric.edgeBytesMin / 4

    /// About the memory that a frame takes while it is kept.
    private static func cost(of frame: [UInt8]) -> Int { frame.count + 128 }

    private struct Outgoing {
        var isWanted: Bool = false
        /// The open stream to the peer, or nil while there is none.
        var stream: ByteStream?
        /// How many frames were acknowledged. `frames` has the later ones. A frame of barrier notes has no sender.
        var acknowledged: Int = 0
        var frames: ArraySlice<(bytes: [UInt8], sender: Int?)> = []
    }

    private struct Incoming {
        /// The open streams, each with the credit that was held back. There can be several, because a broken stream may
        /// end here after its successor has begun.
        var streams: [(stream: ByteStream, credit: Int)] = []
        var received: Int = 0
        var unacknowledgedCost: Int = 0
        /// The bytes that workers have not processed.
        var held: Int = 0
    }

    private final class Peer: Sendable {
        let node: NodeID
        let workers: Range<Int>
        let outgoing = Mutex(Outgoing())
        let incoming = Mutex(Incoming())

        init(node: NodeID, workers: Range<Int>) {
            self.node = node
            self.workers = workers
        }
    }

    package let collector: Int
    private let fabric: ExchangeFabric
    /// The peers, indexed by member. The entry for this node is not used.
    private let peers: [Peer]
    private let own: Int
    private let counters: ExchangeCounters
    private let onBroken: @Sendable (String) -> Void
    /// The members that need a stream, each once.
    private let wanted: (stream: AsyncStream<Int>, continuation: AsyncStream<Int>.Continuation)
    /// The nodes to which no connection could be made.
    let unreached = Mutex<[NodeName]>([])
    private let isFenced = Atomic<Bool>(false)
    private let isClosed = Atomic<Bool>(false)
    private let isBroken = Atomic<Bool>(false)

    /// - Parameter nodes: the generation's nodes, in the order of its members.
    package init(
        fabric: ExchangeFabric, nodes: [NodeID], collector: Int, counters: ExchangeCounters = ExchangeCounters(),
        onBroken: @escaping @Sendable (String) -> Void
    ) {
        precondition(nodes.count == fabric.placement.members.count)
        self.fabric = fabric
        self.collector = collector
        self.counters = counters
        self.onBroken = onBroken
        wanted = AsyncStream.makeStream(of: Int.self, bufferingPolicy: .bufferingOldest(nodes.count))
        own = fabric.members[fabric.local.lowerBound]
        peers = nodes.indices.map { Peer(node: nodes[$0], workers: fabric.placement.workers(ofMember: $0)) }
    }

    // MARK: Sending

    /// Opens the streams to and from the collector. These streams also tell either side at once when the other gives
    /// up.
    package func open() {
        for member in peers.indices where member != own && (own == collector || member == collector) {
            peers[member].outgoing.withLock { want(member, &$0) }
        }
    }

    private func want(_ member: Int, _ outgoing: inout Outgoing) {
        if !exchange(&outgoing.isWanted, with: true) { wanted.continuation.yield(member) }
    }

    package func run(_ connect: @escaping Connect) async {
        await withDiscardingTaskGroup { group in
            for await member in wanted.stream {
                let peer: Peer = peers[member]
                group.addTask { await self.keepStream(to: peer, connect) }
            }
        }
    }

    private func keepStream(to peer: Peer, _ connect: @escaping Connect) async {
        while !Task.isCancelled {
            do throws(CallError) {
                let connection: PeerConnection = try await Reconnection.connection { () async throws(CallError) in
                    try await connect(peer.node)
                }
                let end: CallError = await stream(to: peer, on: connection)
                guard end.status == .unavailable, !connection.isUsable else { throw end }
                counters.update { $0.resumed += 1 }
            } catch {
                guard !Task.isCancelled else { return }
                if error.status == .unavailable { unreached.withLock { $0.append(peer.node.name) } }
                return broke("the stream to \(peer.node) ended: \(error)")
            }
        }
    }

    /// Sends what was not acknowledged, and all later frames. Returns why the stream has ended.
    private func stream(to peer: Peer, on connection: PeerConnection) async -> CallError {
        let (ends, end) = AsyncStream.makeStream(of: CallError.self, bufferingPolicy: .bufferingOldest(1))
        let receiver = StreamReceiver(
            onFrame: { [weak self] frame in self?.acknowledged(frame, by: peer) },
            onClose: { end.yield($0 ?? CallError(.stale, "the other side closed it")) })
        let isOpen: Bool = peer.outgoing.withLock { outgoing in
            guard !isClosed.load(ordering: .sequentiallyConsistent) else { return false }
            let opening = Opening(generation: fabric.placement.generation, first: outgoing.acknowledged)
            let stream: ByteStream = connection.openStream(Self.path, metadata: opening.bytes, receiver: receiver)
            for frame in outgoing.frames { _ = stream.send(frame.bytes, beyondLimit: true) }
            outgoing.stream = stream
            return true
        }
        if isOpen { for await error in ends { return error } }
        return CallError(.cancelled, "the generation is over")
    }

    package func send(
        _ messages: [OutboundMessage], dataflow: DataflowID, step: Int64, from sender: Int, toMember member: Int
    ) {
        let rows: [NodeFrame.Rows] = messages.map { entry in
            guard case .rows(let edge, let delta) = entry.message else {
                preconditionFailure("barriers go to other nodes as notes")
            }
            return NodeFrame.Rows(
                edge: BarrierTally.Edge(dataflow: dataflow, step: step, number: edge.rawValue), sender: sender,
                receiver: entry.target,
                delta: delta)
        }
        let isFollowed: Bool = messages.allSatisfy { $0.barrier != OutboundMessage.noBarrier }
        put(NodeFrame(rows: rows), from: sender, toMember: member, isFollowed: isFollowed)
    }

    package func send(_ notes: [BarrierTally.Note], toMember member: Int) {
        put(NodeFrame(notes: notes), from: nil, toMember: member, isFollowed: false)
    }

    /// - Parameter isFollowed: whether a barrier follows, so that the frame may wait to be sent together with it.
    private func put(_ content: NodeFrame, from sender: Int?, toMember member: Int, isFollowed: Bool) {
        let began: Int64 = MonotonicClock.nanoseconds
        let frames: [[UInt8]] = content.encoded()
        counters.update {
            $0.framesSent += frames.count
            $0.rowsSent += content.rows.reduce(0) { $0 + $1.delta.count }
            $0.bytesSent += frames.reduce(0) { $0 + FrameFormat.headBytes + $1.count }
            $0.codingNanoseconds += MonotonicClock.nanoseconds - began
        }
        let peer: Peer = peers[member]
        peer.outgoing.withLock { outgoing in
            guard !isClosed.load(ordering: .sequentiallyConsistent) else { return }
            want(member, &outgoing)
            for frame in frames {
                if let sender { fabric.queued(Self.cost(of: frame), from: sender, to: peer.workers.lowerBound) }
                outgoing.frames.append((frame, sender))
                // The fabric limits the sender. If the stream has ended, the next one gets the frame.
                _ = outgoing.stream?.send(frame, beyondLimit: true, isFollowed: isFollowed)
            }
        }
    }

    /// An acknowledgement is the number of frames that have arrived, as a little-endian i64.
    private func acknowledged(_ frame: ReceivedFrame, by peer: Peer) {
        let count: Int? =
            frame.bytes.count == 8
            ? frame.bytes.withUnsafeBytes { Int(Int64(littleEndian: $0.loadUnaligned(as: Int64.self))) } : nil
        let isValid: Bool = peer.outgoing.withLock { outgoing in
            guard let count, count <= outgoing.acknowledged + outgoing.frames.count else { return false }
            outgoing.stream?.consumed(frame.credit)
            while outgoing.acknowledged < count {
                let first: Int = outgoing.frames.startIndex
                // The bytes are cleared, because a slice keeps its removed elements alive.
                let bytes: [UInt8] = exchange(&outgoing.frames[first].bytes, with: [])
                if let sender: Int = outgoing.frames.removeFirst().sender {
                    fabric.drained(Self.cost(of: bytes), from: sender, to: peer.workers.lowerBound)
                }
                outgoing.acknowledged += 1
            }
            return true
        }
        if !isValid { broke("\(peer.node) has acknowledged frames that were not sent") }
    }

    // MARK: Receiving

    package func accept(_ stream: ByteStream, metadata: [UInt8]) throws(CallError) -> StreamReceiver {
        guard stream.path == Self.path, let opening = Opening(metadata),
            opening.generation == fabric.placement.generation,
            let member: Int = peers.firstIndex(where: { $0.node == stream.peer?.node }), member != own
        else {
            counters.update { $0.refused += 1 }
            throw CallError(.stale, "the stream is not one of generation \(fabric.placement.generation)")
        }
        let peer: Peer = peers[member]
        let isTaken: Bool = peer.incoming.withLock { incoming in
            guard !isFenced.load(ordering: .sequentiallyConsistent), opening.first <= incoming.received else {
                return false
            }
            incoming.streams.append((stream, 0))
            if opening.first < incoming.received { acknowledge(&incoming, on: stream) }
            return true
        }
        guard isTaken else {
            throw CallError(.stale, "the generation is over, or frames before the stream are missing")
        }
        let next = FrameNumbers(from: opening.first)
        return StreamReceiver(
            onFrame: { [weak self] frame in self?.receive(frame, number: next.take(), on: stream, fromMember: member) },
            onClose: { [weak self] error in
                peer.incoming.withLock { $0.streams.removeAll { $0.stream === stream } }
                // If the connection broke, the sender opens another stream.
                guard let error, error.status != .unavailable else { return }
                self?.broke("the stream from \(peer.node) ended: \(error)")
            })
    }

    private final class FrameNumbers: Sendable {
        private let next: Atomic<Int>

        init(from first: Int) { next = Atomic(first) }

        func take() -> Int { next.add(1, ordering: .relaxed).oldValue }
    }

    private func acknowledge(_ incoming: inout Incoming, on stream: ByteStream) {
        incoming.unacknowledgedCost = 0
        _ = stream.send(withUnsafeBytes(of: Int64(incoming.received).littleEndian) { Array($0) }, beyondLimit: true)
    }

    private func receive(_ frame: ReceivedFrame, number: Int, on stream: ByteStream, fromMember member: Int) {
        guard !isFenced.load(ordering: .relaxed) else { return counters.update { $0.framesFenced += 1 } }
        let peer: Peer = peers[member]
        let began: Int64 = MonotonicClock.nanoseconds
        let content: NodeFrame
        do throws(DeltaCodecError) {
            content = try NodeFrame.decode(frame.bytes)
            guard content.rows.allSatisfy({ peer.workers.contains($0.sender) && fabric.local.contains($0.receiver) })
            else { throw DeltaCodecError("the frame names workers of other nodes") }
        } catch {
            // The frames after an unreadable frame must be ignored too.
            fence()
            return broke("a frame from \(peer.node) cannot be read: \(error.message)")
        }
        let nanoseconds: Int64 = MonotonicClock.nanoseconds - began
        let isNew: Bool = peer.incoming.withLock { incoming in
            let isNew: Bool = number == incoming.received
            if isNew {
                incoming.received += 1
                incoming.held += content.rows.reduce(0) { $0 + $1.bytes }
                // The rows are posted under the lock to keep their order: the next frame may come on another stream and
                // thread.
                post(content.rows)
            }
            incoming.unacknowledgedCost += Self.cost(of: frame.bytes)
            // A repeated frame may have been acknowledged on a stream that was broken already.
            if !isNew || incoming.unacknowledgedCost >= Self.acknowledgedCost { acknowledge(&incoming, on: stream) }
            if let index: Int = incoming.streams.firstIndex(where: { $0.stream === stream }) {
                incoming.streams[index].credit += frame.credit
            }
            giveCredit(&incoming, to: peer)
            return isNew
        }
        guard isNew else { return }
        counters.update {
            $0.framesReceived += 1
            $0.rowsReceived += content.rows.reduce(0) { $0 + $1.delta.count }
            $0.bytesReceived += FrameFormat.headBytes + frame.bytes.count
            $0.codingNanoseconds += nanoseconds
        }
        if !content.notes.isEmpty { fabric.take(content.notes, fromMember: member) }
    }

    private func post(_ rows: [NodeFrame.Rows]) {
        for (receiver, batches) in Dictionary(grouping: rows, by: \.receiver) {
            let messages: [WorkerMessage] = batches.map {
                .exchange(
                    from: $0.sender, dataflow: $0.edge.dataflow, step: $0.edge.step,
                    message: .rows(edge: OperatorID($0.edge.number), $0.delta), bytes: $0.bytes)
            }
            fabric.mailbox(of: receiver).post(messages)
        }
    }

    package func processed(_ bytes: Int, from sender: Int, to receiver: Int) {
        let peer: Peer = peers[fabric.members[sender]]
        peer.incoming.withLock { incoming in
            incoming.held -= bytes
            giveCredit(&incoming, to: peer)
        }
    }

    private func giveCredit(_ incoming: inout Incoming, to peer: Peer) {
        guard incoming.held <= fabric.edgeBytesMax * fabric.local.count else { return }
        for index in incoming.streams.indices {
            let credit: Int = exchange(&incoming.streams[index].credit, with: 0)
            if credit > 0 { incoming.streams[index].stream.consumed(credit) }
        }
    }

    // MARK: End

    private func broke(_ reason: String) {
        guard !isClosed.load(ordering: .relaxed), !isBroken.exchange(true, ordering: .relaxed) else { return }
        counters.update { $0.broken += 1 }
        onBroken(reason)
    }

    package func fence() { isFenced.store(true, ordering: .sequentiallyConsistent) }

    package func close() {
        fence()
        isClosed.store(true, ordering: .sequentiallyConsistent)
        wanted.continuation.finish()
        for peer in peers {
            peer.outgoing.withLock { outgoing in
                outgoing.stream.take()?.reset(.stale)
                outgoing.frames = []
            }
            peer.incoming.withLock { incoming in
                for (stream, _) in exchange(&incoming.streams, with: []) { stream.reset(.stale) }
            }
        }
    }
}

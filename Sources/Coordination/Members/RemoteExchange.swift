package import Actors
package import Cluster
package import Dataflow
package import Log
internal import Synchronization

/// The exchange of a generation that has a node below ``WireVersions/nodeStreams``. Others use ``NodeExchange``. Each
/// ordered pair of workers has a stream, and a broken one ends the generation.
///
/// Rows are sent in whole frames. A receiver returns a frame's credit only when its worker has processed the frame. So
/// a slow worker closes the window of its streams, frames wait at the sender, and the sender stops reading sources. The
/// memory for a pair of workers is limited: what a sender may queue (``ExchangeFabric``'s limit, plus one step's
/// barrier output), one window on the way, and one window of frames at the receiver.
package final class RemoteExchange: ClusterExchange {
    /// Identifies a stream by its generation and workers. So no stream of another generation can be mistaken for it.
    package struct Edge: Hashable, Sendable {
        package var generation: Generation
        package var sender: Int
        package var receiver: Int

        package init(generation: Generation, sender: Int, receiver: Int) {
            self.generation = generation
            self.sender = sender
            self.receiver = receiver
        }

        /// The edge as the metadata of a stream.
        package var bytes: [UInt8] { Array("\(generation) \(sender) \(receiver)".utf8) }

        package init?(_ bytes: [UInt8]) {
            let parts = String(decoding: bytes, as: UTF8.self).split(separator: " ")
            guard parts.count == 3, let generation = Generation(parsing: parts[0]), let sender = Int(parts[1]),
                let receiver = Int(parts[2])
            else { return nil }
            self.init(generation: generation, sender: sender, receiver: receiver)
        }
    }

    /// The path of exchange streams.
    package static let path = "/dataprism/exchange"

    private struct Outgoing {
        var stream: ByteStream
        /// The messages that were sent but may still be in memory, oldest first: their bytes, and the stream's count
        /// after them.
        var sent: [(bytes: Int, wire: Int)] = []
        var wire = 0
    }

    private struct State {
        var outgoing: [Edge: Outgoing] = [:]
        var incoming: [Edge: Incoming] = [:]
        var isFenced = false
        var isClosed = false
        var isBroken = false
    }

    /// Frames that a worker has not finished, with each one's remaining bytes and its credit.
    private struct Incoming {
        var stream: ByteStream
        var held: [(bytes: Int, credit: Int)] = []
    }

    private let fabric: ExchangeFabric
    /// The generation's nodes, in the order of its members.
    private let nodes: [NodeID]
    private let counters: ExchangeCounters
    private let onBroken: @Sendable (String) -> Void
    private let state = Mutex(State())

    package init(
        fabric: ExchangeFabric, nodes: [NodeID], counters: ExchangeCounters = ExchangeCounters(),
        onBroken: @escaping @Sendable (String) -> Void
    ) {
        precondition(nodes.count == fabric.placement.members.count)
        self.fabric = fabric
        self.nodes = nodes
        self.counters = counters
        self.onBroken = onBroken
    }

    package var collector: Int? { nil }

    package func open(_ connect: Connect) async throws(CoordinationError) {
        for (index, node) in nodes.enumerated() where fabric.placement.workers(ofMember: index) != fabric.local {
            let connection: PeerConnection
            do throws(CallError) {
                connection = try await connect(node)
            } catch {
                throw CoordinationError(.superseded, "no edges to \(node): \(error.message)")
            }
            for sender in fabric.local {
                for receiver in fabric.placement.workers(ofMember: index) {
                    open(
                        Edge(generation: fabric.placement.generation, sender: sender, receiver: receiver),
                        on: connection)
                }
            }
        }
    }

    /// All streams are open from the start, and none is resumed.
    package func run(_ connect: @escaping Connect) async {}

    /// Opens the stream of an edge on a connection to the receiver's node.
    private func open(_ edge: Edge, on connection: PeerConnection) {
        let stream = connection.openStream(
            Self.path, metadata: edge.bytes,
            receiver: StreamReceiver(
                onFrame: { _ in }, onWritable: { [weak self] in self?.drain(edge) },
                onClose: { [weak self] error in self?.broke(edge, error) }))
        let isLate = state.withLock { state in
            state.outgoing[edge] = Outgoing(stream: stream)
            return state.isClosed
        }
        if isLate { stream.reset(.stale) }
    }

    /// Accepts the stream of an edge to this node, from the node of the sending worker.
    package func accept(_ stream: ByteStream, metadata: [UInt8]) throws(CallError) -> StreamReceiver {
        guard stream.path == Self.path, let edge = Edge(metadata) else {
            throw CallError(.stale, "the stream is no exchange edge of generation \(fabric.placement.generation)")
        }
        guard edge.generation == fabric.placement.generation, fabric.local.contains(edge.receiver),
            (0..<fabric.workerCount).contains(edge.sender), !fabric.local.contains(edge.sender)
        else {
            counters.update { $0.refused += 1 }
            throw CallError(
                .stale, "edge \(edge.sender) to \(edge.receiver) of generation \(edge.generation) does not end here")
        }
        let owner = nodes[fabric.placement.member(ofWorker: edge.sender)]
        guard stream.peer?.node == owner else {
            counters.update { $0.refused += 1 }
            throw CallError(.stale, "worker \(edge.sender) of generation \(edge.generation) is one of \(owner)")
        }
        let isTaken = state.withLock { state in
            guard !state.isFenced, !state.isClosed, state.incoming[edge] == nil else { return false }
            state.incoming[edge] = Incoming(stream: stream)
            return true
        }
        guard isTaken else { throw CallError(.stale, "the edge is closed or open already") }
        return StreamReceiver(
            onFrame: { [weak self] frame in self?.receive(frame, on: edge) },
            onClose: { [weak self] error in self?.broke(edge, error) })
    }

    // MARK: Sending

    package func send(_ messages: [OutboundMessage], lane: LaneID, step: Int64, from sender: Int, toMember _: Int) {
        for (receiver, own) in Dictionary(grouping: messages, by: \.target) {
            var entries: [ExchangeFrame.Entry] = []
            var bytes = 0
            for entry in own {
                var parts: [ExchangeMessage] = [entry.message]
                if case .rows(let edge, let delta) = entry.message {
                    parts = NodeFrame.parts(of: delta).map { .rows(edge: edge, $0) }
                    bytes += delta.byteCount
                }
                entries += parts.map { ExchangeFrame.Entry(lane: lane, step: step, message: $0) }
                if bytes >= NodeFrame.fullBytes {
                    put(entries, bytes, from: sender, to: receiver)
                    entries = []
                    bytes = 0
                }
            }
            if !entries.isEmpty { put(entries, bytes, from: sender, to: receiver) }
        }
    }

    package func send(_ notes: [BarrierTally.Note], toMember member: Int) {
        preconditionFailure("without a collector, workers send their own barriers")
    }

    private func put(_ entries: [ExchangeFrame.Entry], _ bytes: Int, from sender: Int, to receiver: Int) {
        let edge = Edge(generation: fabric.placement.generation, sender: sender, receiver: receiver)
        fabric.queued(bytes, from: sender, to: receiver)
        let began = MonotonicClock.nanoseconds
        let frame = ExchangeFrame.encode(entries)
        let rows = Self.rows(entries)
        counters.update {
            $0.framesSent += 1
            $0.rowsSent += rows
            $0.bytesSent += FrameFormat.headBytes + frame.count
            $0.codingNanoseconds += MonotonicClock.nanoseconds - began
        }
        let result = state.withLock { state -> ByteStream.SendResult in
            guard !state.isClosed, var outgoing = state.outgoing[edge] else { return .closed }
            // Frames are queued in the order in which they are counted. The fabric limits the sender.
            let result = outgoing.stream.send(frame, beyondLimit: true)
            guard result == .accepted else { return result }
            outgoing.wire += FrameFormat.headBytes + frame.count
            outgoing.sent.append((bytes, outgoing.wire))
            state.outgoing[edge] = outgoing
            return .accepted
        }
        if result == .accepted { drain(edge) } else { fabric.drained(bytes, from: sender, to: receiver) }
    }

    private static func rows(_ entries: [ExchangeFrame.Entry]) -> Int {
        entries.reduce(0) { sum, entry in
            if case .rows(_, let delta) = entry.message { sum + delta.count } else { sum }
        }
    }

    /// Reports the bytes that have left for good, because they are no longer in the stream's queue.
    private func drain(_ edge: Edge) {
        let gone = state.withLock { state -> Int in
            guard var outgoing = state.outgoing[edge], !outgoing.sent.isEmpty else { return 0 }
            let left = outgoing.wire - outgoing.stream.pendingBytes
            var count = 0
            var bytes = 0
            while count < outgoing.sent.count, outgoing.sent[count].wire <= left {
                bytes += outgoing.sent[count].bytes
                count += 1
            }
            outgoing.sent.removeFirst(count)
            // While bytes wait, the stream reports when it has room again.
            if !outgoing.sent.isEmpty { outgoing.stream.notifyWhenWritable() }
            state.outgoing[edge] = outgoing
            return bytes
        }
        if gone > 0 { fabric.drained(gone, from: edge.sender, to: edge.receiver) }
    }

    // MARK: Receiving

    private func receive(_ frame: ReceivedFrame, on edge: Edge) {
        let entries: [ExchangeFrame.Entry]
        let began = MonotonicClock.nanoseconds
        do throws(DeltaCodecError) {
            entries = try ExchangeFrame.decode(frame.bytes)
        } catch {
            return broke(edge, CallError(.corrupt, "\(error)"))
        }
        guard !entries.isEmpty else { return }
        let nanoseconds = MonotonicClock.nanoseconds - began
        // The last message carries the frame's size. When it was processed, so were all others.
        let size = max(1, frame.bytes.count)
        let isOpen = state.withLock { state in
            guard !state.isFenced, !state.isClosed, state.incoming[edge] != nil else { return false }
            state.incoming[edge]?.held.append((size, frame.credit))
            return true
        }
        guard isOpen else { return counters.update { $0.framesFenced += 1 } }
        let rows = Self.rows(entries)
        counters.update {
            $0.framesReceived += 1
            $0.rowsReceived += rows
            $0.bytesReceived += FrameFormat.headBytes + frame.bytes.count
            $0.codingNanoseconds += nanoseconds
        }
        let messages = entries.enumerated().map { index, entry in
            WorkerMessage.exchange(
                from: edge.sender, lane: entry.lane, step: entry.step, message: entry.message,
                bytes: index == entries.count - 1 ? size : 0)
        }
        fabric.mailbox(of: edge.receiver).post(messages)
    }

    package func processed(_ bytes: Int, from sender: Int, to receiver: Int) {
        let edge = Edge(generation: fabric.placement.generation, sender: sender, receiver: receiver)
        state.withLock { state in
            // Frames of one lane are processed in order. Those of another lane may overtake a frame that waits for a
            // later step.
            guard let index = state.incoming[edge]?.held.firstIndex(where: { $0.bytes == bytes }),
                let frame = state.incoming[edge]?.held.remove(at: index)
            else { return }
            state.incoming[edge]?.stream.consumed(frame.credit)
        }
    }

    // MARK: End

    private func broke(_ edge: Edge, _ error: CallError?) {
        let isNews = state.withLock { state in
            guard !state.isClosed, !state.isBroken else { return false }
            state.isBroken = true
            return true
        }
        guard isNews else { return }
        counters.update { $0.broken += 1 }
        onBroken(
            "the edge from worker \(edge.sender) to \(edge.receiver) ended: \(error?.description ?? "the other side closed it")"
        )
    }

    package func fence() { state.withLock { $0.isFenced = true } }

    package func close() {
        let streams = state.withLock { state in
            state.isClosed = true
            defer {
                state.outgoing = [:]
                state.incoming = [:]
            }
            return state.outgoing.values.map(\.stream) + state.incoming.values.map(\.stream)
        }
        for stream in streams { stream.reset(.stale) }
    }
}

internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import Log
internal import NIOCore
internal import NIOHTTP1
internal import ServiceLifecycle
internal import Session
internal import Synchronization

/// Sends a subscription as server-sent events, one for each epoch.
///
/// While the client keeps up, its connection's thread writes the bytes that all subscribers share, and no task wakes up.
/// The request's task takes over for large changes, full sockets and the end.
// SAFETY: only the connection's event loop touches the variables.
final class EventStream: @unchecked Sendable {
    /// For each event loop, the streams that have news. One job serves them all.
    final class Loops: Sendable {
        private let lines: Mutex<[ObjectIdentifier: Line]> = Mutex([:])

        fileprivate func line(of loop: any EventLoop) -> Line {
            lines.withLock { lines in
                let line: Line = lines[ObjectIdentifier(loop)] ?? Line(loop)
                lines[ObjectIdentifier(loop)] = line
                return line
            }
        }
    }

    fileprivate final class Line: Sendable {
        private let loop: any EventLoop
        private let due: Mutex<[EventStream]> = Mutex([])

        init(_ loop: any EventLoop) { self.loop = loop }

        func add(_ stream: EventStream) {
            let isFirst: Bool = due.withLock { due in
                due.append(stream)
                return due.count == 1
            }
            guard isFirst else { return }
            loop.execute {
                for stream in self.due.withLock({ exchange(&$0, with: []) }) { stream.deliver() }
            }
        }
    }

    private struct Event: Sendable {
        let bytes: ByteBuffer
    }

    /// The text of one batch of a large change.
    private final class Piece: Sendable {
        let bytes: ByteBuffer
        private let memory: MemoryBudget.Share

        init(_ bytes: ByteBuffer, in budget: MemoryBudget) {
            (self.bytes, memory) = (bytes, budget.share(.answers))
            memory.set(bytes.capacity)
        }
    }

    /// The pieces of one change that are being sent. All clients that have reached a piece share it.
    private final class Pieces: Sendable {
        private struct Held { weak var piece: Piece? }

        private let held: Mutex<[Int: Held]> = Mutex([:])

        func piece(_ number: Int, make: () -> Piece) -> Piece {
            held.withLock { held in
                let piece: Piece = held[number]?.piece ?? make()
                held[number] = Held(piece: piece)
                return piece
            }
        }
    }

    /// Larger changes are written piece by piece.
    private static let sharedBytesMax: Int = 256 << 10
    /// A wake-up without news sends a comment after such a silence, so that proxies and clients know that it lives.
    private static let silenceMax: TimeAmount = .seconds(4)

    private let subscription: Subscription
    private let channel: any Channel
    private let line: Line
    private let names: [String]
    /// Rings when the task must take over.
    private let bell: Doorbell = Doorbell()
    /// Where the body's chunks are written: past the encoder, which would frame them anew for each client.
    private var outlet: ChannelHandlerContext?
    /// Whether the event loop writes, and not the task.
    private var isDirect: Bool = false
    private var written: NIODeadline = .now()

    init(_ subscription: Subscription, to channel: any Channel, _ loops: Loops) {
        (self.subscription, self.channel, line) = (subscription, channel, loops.line(of: channel.eventLoop))
        names = subscription.view.columns.map(\.name)
    }

    /// Call it once the answer's header is written. It returns after the event that says why the subscription has ended.
    func run() async throws {
        subscription.listen { [weak self] in if let self { line.add(self) } }
        channel.closeFuture.whenComplete { [bell] _ in bell.ring() }
        try await withTaskCancellationHandler {
            try await withGracefulShutdownHandler {
                try await follow()
            } onGracefulShutdown: { [self] in
                subscription.subscriber.close(CoordinationError(.stopped, "the node is stopping"))
                // A client that does not read must not hold up the stop.
                channel.eventLoop.scheduleTask(in: .seconds(1)) { [channel] in channel.close(promise: nil) }
            }
        } onCancel: {
            channel.close(promise: nil)
        }
    }

    private func follow() async throws {
        while channel.isActive, !Task.isCancelled {
            let changes: ViewChanges?
            do throws(SessionError) {
                changes = try subscription.take()
            } catch {
                return try await send(Self.chunk("event: error\ndata: \(Failure(error).json.text)\n\n".utf8))
            }
            if let changes {
                try await send(changes)
                continue
            }
            channel.eventLoop.execute {
                self.isDirect = true
                self.deliver()
            }
            await bell.wait()
        }
        throw ChannelError.ioOnClosedChannel
    }

    private func send(_ changes: ViewChanges) async throws {
        guard changes.byteCount > Self.sharedBytesMax else {
            let (shared, own): (ByteBuffer, ByteBuffer?) = event(changes)
            try await send(shared)
            if let own { try await send(own) }
            return
        }
        let pieces: Pieces = changes.shared { _ in Pieces() }
        for number in changes.rows.indices {
            let piece: Piece = pieces.piece(number) {
                Piece(Self.chunk(Self.text(changes, number..<number + 1, names)), in: changes.budget)
            }
            defer { withExtendedLifetime(piece) {} }
            try await send(piece.bytes)
        }
        try await send(Self.chunk(Self.end(of: changes)))
    }

    /// Returns when the socket has taken it.
    private func send(_ bytes: ByteBuffer) async throws {
        let promise: EventLoopPromise<Void> = channel.eventLoop.makePromise()
        channel.eventLoop.execute {
            self.write(bytes, promise)
            self.outlet?.flush()
        }
        try await promise.futureResult.get()
    }

    // MARK: On the event loop

    private func deliver() {
        guard isDirect else { return }
        defer { outlet?.flush() }
        do throws(SessionError) {
            while channel.isWritable, let changes: ViewChanges = try subscription.take(upTo: Self.sharedBytesMax) {
                let (shared, own): (ByteBuffer, ByteBuffer?) = event(changes)
                write(shared, nil)
                if let own { write(own, nil) }
                if !subscription.subscriber.hasNews { return }
            }
            guard subscription.subscriber.hasNews else {
                if channel.isWritable, .now() - written > Self.silenceMax { write(Self.chunk(":\n\n".utf8), nil) }
                return
            }
        } catch {
            // The task gets the same error.
        }
        isDirect = false
        bell.ring()
    }

    private func write(_ bytes: ByteBuffer, _ promise: EventLoopPromise<Void>?) {
        do {
            guard channel.isActive else { throw ChannelError.ioOnClosedChannel }
            let outlet: ChannelHandlerContext =
                try outlet ?? channel.pipeline.syncOperations.context(handlerType: HTTPResponseEncoder.self)
            (self.outlet, written) = (outlet, .now())
            outlet.write(NIOAny(bytes), promise: promise)
        } catch {
            outlet = nil
            promise?.fail(error)
        }
    }

    // MARK: Events

    /// An event without its end, for the subscribers that have tokens of their own.
    private struct EventData: Sendable {
        let bytes: ByteBuffer
    }

    /// The bytes that subscribers share, and those that follow them for this subscriber alone.
    private func event(_ changes: ViewChanges) -> (shared: ByteBuffer, own: ByteBuffer?) {
        guard changes.original == nil else {
            let data = changes.shared { [names] in EventData(bytes: Self.chunk(Self.text($0, $0.rows.indices, names))) }
            return (data.bytes, Self.chunk(Self.end(of: changes)))
        }
        let event = changes.shared { [names] in
            Event(bytes: Self.chunk(Self.text($0, $0.rows.indices, names) + Self.end(of: $0)))
        }
        return (event.bytes, nil)
    }

    /// The token comes last.
    private static func end(of changes: ViewChanges) -> [UInt8] { Array("id: \(changes.token)\n\n".utf8) }

    /// The server sends every answer without a length in chunks.
    private static func chunk(_ bytes: some Collection<UInt8>) -> ByteBuffer {
        var chunk: ByteBuffer = ByteBuffer(string: String(bytes.count, radix: 16) + "\r\n")
        chunk.writeBytes(bytes)
        chunk.writeStaticString("\r\n")
        return chunk
    }

    /// Some batches of an event. Its data is one JSON object, with a line for each row.
    private static func text(_ changes: ViewChanges, _ batches: Range<Int>, _ names: [String]) -> [UInt8] {
        var text: [UInt8] = []
        if batches.lowerBound == 0 { text += "data: {\"epoch\":\(changes.epoch),\"changes\":[".utf8 }
        for index in batches {
            let rows: Delta = changes.rows[index]
            for row in 0..<rows.count {
                if index > 0 || row > 0 { text += ",\ndata: ".utf8 }
                text += "{\"diff\":".utf8
                text += String(rows.weight(at: row)).utf8
                text += ",\"row\":".utf8
                let start: Int = text.count
                JSONFormat.appendRow(names, rows.columns, row: row, to: &text)
                // A value of type json keeps its own line ends.
                for place in start..<text.count where text[place] == 0x0A || text[place] == 0x0D { text[place] = 0x20 }
                text.append(UInt8(ascii: "}"))
            }
        }
        if batches.upperBound == changes.rows.count { text += "]}\n".utf8 }
        return text
    }
}

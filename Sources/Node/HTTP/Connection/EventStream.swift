internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import Log
internal import NIOCore
internal import NIOHTTP1
internal import ServiceLifecycle
internal import Session
internal import Synchronization

/// Streams the changes of a view to one HTTP client as server-sent events, for `GET /views/{view}/changes`. Each event
/// has the changed rows of one epoch, which is one step of the pipeline.
///
/// A view may have thousands of subscribers, so the rows are encoded once and all subscribers share the bytes. While
/// the client keeps up, the connection's event loop writes those bytes, and no Swift task wakes up. A task takes over
/// for large changes, for full sockets and for the stream's end.
// SAFETY: only the connection's event loop touches the variables.
final class EventStream: @unchecked Sendable {
    /// Keeps a queue of the streams that have updates for each event loop, so that one job on the loop serves them all.
    private final class Loops: Sendable {
        private let lines: Mutex<[ObjectIdentifier: Line]> = Mutex([:])

        func line(of loop: any EventLoop) -> Line {
            lines.withLock { lines in
                let line: Line = lines[ObjectIdentifier(loop)] ?? Line(loop)
                lines[ObjectIdentifier(loop)] = line
                return line
            }
        }
    }

    private final class Line: Sendable {
        private static let streamsPerRound: Int = 128

        private let loop: any EventLoop
        private let due: Mutex<[EventStream]> = Mutex([])

        init(_ loop: any EventLoop) { self.loop = loop }

        func add(_ stream: EventStream) {
            let isFirst: Bool = due.withLock { due in
                due.append(stream)
                return due.count == 1
            }
            if isFirst { loop.execute { self.deliver(self.due.withLock { exchange(&$0, with: []) }[...]) } }
        }

        /// Delivers in rounds, so that the loop's other connections get their turn in between.
        private func deliver(_ streams: ArraySlice<EventStream>) {
            for stream in streams.prefix(Self.streamsPerRound) { stream.deliver() }
            guard streams.count > Self.streamsPerRound else { return }
            loop.scheduleTask(in: .microseconds(1)) { self.deliver(streams.dropFirst(Self.streamsPerRound)) }
        }
    }

    /// A handler in front of the HTTP handlers, which drops whatever the client still sends. The stream lives as long
    /// as this handler.
    private final class InputWatch: ChannelInboundHandler {
        typealias InboundIn = NIOAny

        private let stream: EventStream

        init(_ stream: EventStream) { self.stream = stream }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {}

        func channelReadComplete(context: ChannelHandlerContext) { context.read() }

        func handlerRemoved(context: ChannelHandlerContext) { stream.rowOutput = nil }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if event is ChannelShouldQuiesceEvent { stream.stop() }
            if event as? ChannelEvent == .inputClosed { stream.probe() }
        }
    }

    /// The rows of a small change, as all its subscribers get them.
    private struct RowsText: Sendable {
        let bytes: ByteBuffer
    }

    /// The text of one batch of a large change.
    private final class Chunk: Sendable {
        let bytes: ByteBuffer
        private let memory: MemoryBudget.Share

        init(_ bytes: ByteBuffer, in budget: MemoryBudget) {
            (self.bytes, memory) = (bytes, budget.share(.answers))
            memory.set(bytes.capacity)
        }
    }

    /// The chunks of one change that are being sent. All clients that have reached a chunk share it.
    private final class Chunks: Sendable {
        private struct Held { weak var chunk: Chunk? }

        private let held: Mutex<[Int: Held]> = Mutex([:])

        func chunk(_ number: Int, make: () -> Chunk) -> Chunk {
            held.withLock { held in
                let chunk: Chunk = held[number]?.chunk ?? make()
                held[number] = Held(chunk: chunk)
                return chunk
            }
        }
    }

    /// Larger changes are written chunk by chunk.
    private static let sharedBytesMax: Int = 256 << 10
    private static let loops = Loops()
    /// Asks nginx to pass events on at once.
    private static let buffering: HTTPField.Name? = HTTPField.Name("X-Accel-Buffering")

    private let subscription: Subscription
    private let channel: any Channel
    private let line: Line
    /// Where the body's chunks are written: past the encoder, which would frame them anew for each client.
    private var rowOutput: ChannelHandlerContext?
    /// Whether the event loop writes, and no task.
    private var isDirect: Bool = false

    private init(_ subscription: Subscription, to channel: any Channel) {
        self.subscription = subscription
        self.channel = channel
        line = Self.loops.line(of: channel.eventLoop)
    }

    /// The answer that sends a subscription's events over a request's connection.
    static func response(_ subscription: Subscription, to channel: any Channel) -> Response {
        var headers: HTTPFields = [.contentType: "text/event-stream", .cacheControl: "no-store", .connection: "close"]
        if let buffering { headers[buffering] = "no" }
        let stream = EventStream(subscription, to: channel)
        return Response(
            status: .ok, headers: headers,
            body: ResponseBody { _ in
                try await channel.eventLoop.submit { try stream.watchInput() }.get()
                if Task.isShuttingDownGracefully { stream.stop() }
                try await Takeover.take(channel) { stream.begin() }
            })
    }

    private func stop() {
        subscription.close(SessionError(CoordinationError(.stopped, "the node is stopping")))
        // A client that does not read must not hold up the stop.
        channel.eventLoop.scheduleTask(in: .seconds(1)) { [channel] in channel.close(promise: nil) }
    }

    /// Sends the events that wait. Returns false after the one that says why the subscription has ended.
    private func catchUp() async throws -> Bool {
        do {
            while let event: Subscription.LiveEvent = try subscription.take() { try await send(event) }
            return true
        } catch let error as SessionError {
            try await send(Self.chunk("event: error\ndata: \(Failure(error).json.text)\n\n".utf8))
            try await send(Self.chunk([]))
            return false
        }
    }

    private func send(_ event: Subscription.LiveEvent) async throws {
        let changes: LiveChanges = event.update.changes
        guard changes.byteCount > Self.sharedBytesMax else {
            for bytes in Self.chunks(of: event) { try await send(bytes) }
            return
        }
        try await send(Self.chunk(Self.start(of: event)))
        let chunks: Chunks = changes.shared { _ in Chunks() }
        for number in changes.rows.indices {
            let chunk: Chunk = chunks.chunk(number) {
                Chunk(Self.chunk(Self.text(changes, number..<number + 1)), in: changes.budget)
            }
            defer { withExtendedLifetime(chunk) {} }
            try await send(chunk.bytes)
        }
        try await send(Self.chunk(Self.end(of: event)))
    }

    /// Writes the bytes, and returns when the socket has taken them.
    private func send(_ bytes: ByteBuffer) async throws {
        let promise: EventLoopPromise<Void> = channel.eventLoop.makePromise()
        channel.eventLoop.execute {
            self.write(bytes, promise)
            self.rowOutput?.flush()
        }
        try await promise.futureResult.get()
    }

    // MARK: On the event loop

    private func watchInput() throws {
        let pipeline: ChannelPipeline.SynchronousOperations = channel.pipeline.syncOperations
        let encoder: ChannelHandlerContext = try pipeline.context(handlerType: HTTPResponseEncoder.self)
        try pipeline.addHandler(InputWatch(self), position: .before(encoder.handler))
        rowOutput = encoder
    }

    private func begin() {
        subscription.listen { [weak self] in if let self { line.add(self) } }
        rowOutput?.read()
        isDirect = true
        deliver()
    }

    /// Sends an SSE comment to find out whether the client has gone. The write fails for such a client, but not for one
    /// that has only closed its sending side.
    private func probe() {
        guard isDirect else { return }
        write(Self.chunk(":\n\n".utf8), nil)
        rowOutput?.flush()
    }

    private func deliver() {
        guard isDirect, rowOutput != nil else { return }
        defer { rowOutput?.flush() }
        do throws(SessionError) {
            while channel.isWritable,
                let event: Subscription.LiveEvent = try subscription.take(upTo: Self.sharedBytesMax)
            {
                for bytes in Self.chunks(of: event) { write(bytes, nil) }
            }
            guard subscription.hasUpdates else { return }
        } catch {
            // The task below gets the same error, and reports it.
        }
        isDirect = false
        Task {
            do {
                guard try await catchUp() else { return channel.close(promise: nil) }
            } catch { return channel.close(promise: nil) }
            channel.eventLoop.execute {
                self.isDirect = true
                self.deliver()
            }
        }
    }

    private func write(_ bytes: ByteBuffer, _ promise: EventLoopPromise<Void>?) {
        guard let rowOutput else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        rowOutput.write(NIOAny(bytes), promise: promise)
    }

    // MARK: Events

    /// Returns the chunks of a small event. The chunk with the rows is shared with other subscribers, while the chunks
    /// around it are this subscriber's own.
    private static func chunks(of event: Subscription.LiveEvent) -> [ByteBuffer] {
        let changes: LiveChanges = event.update.changes
        guard !changes.isEmpty else { return [chunk(start(of: event) + end(of: event))] }
        let rows: RowsText = changes.shared { RowsText(bytes: chunk(text($0, $0.rows.indices))) }
        return [chunk(start(of: event)), rows.bytes, chunk(end(of: event))]
    }

    /// Returns the text before an event's rows. The event's data is one JSON object, with a line for each row.
    private static func start(of event: Subscription.LiveEvent) -> [UInt8] {
        let reset: String = event.update.isReset ? "\"reset\":true," : ""
        let stale: String = event.update.isStale ? "\"stale\":true," : ""
        let position: String = event.position.map { "\"position\":\(JSON($0).text)," } ?? ""
        return Array("data: {\"epoch\":\(event.epoch),\(reset)\(stale)\(position)\"changes\":[".utf8)
    }

    /// Returns the text behind an event's rows, which ends with the token for resuming.
    private static func end(of event: Subscription.LiveEvent) -> [UInt8] {
        Array("]}\nid: \(event.update.token)\n\n".utf8)
    }

    /// Frames the bytes as an HTTP chunk. The server uses chunked encoding for every answer without a length.
    private static func chunk(_ bytes: some Collection<UInt8>) -> ByteBuffer {
        var chunk: ByteBuffer = ByteBuffer(string: String(bytes.count, radix: 16) + "\r\n")
        chunk.writeBytes(bytes)
        chunk.writeStaticString("\r\n")
        return chunk
    }

    /// Encodes the rows of these batches as a part of an event.
    private static func text(_ changes: LiveChanges, _ batches: Range<Int>) -> [UInt8] {
        let names: [String] = changes.columns.map(\.name)
        var text: [UInt8] = []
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
        return text
    }
}

internal import NIOCore
internal import NIOHTTP1

/// Keeps slow or vanished HTTP clients from tying up a connection. It ends the connection if a request's header or
/// small body does not arrive in time, or if the client stops reading an answer. It also sends `100 Continue`, finds
/// out whether a half-closed client has gone, and discards the rest of a refused body so that the client still gets the
/// error.
///
/// This handler sits between the HTTP decoder and the server's own handlers, which only see whole requests.
final class ConnectionWatch: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    struct Limits: Sendable {
        /// How long a client may take to send a request's header, from its first byte.
        var headerTime = Duration.seconds(30)
        /// How long a small body may take to arrive.
        var bodyTime = BodyReader().time
        /// How long a client may leave an answer untouched.
        var stallTime = Duration.seconds(30)
        /// How many bytes of a refused body are still read. Many clients send the whole body before they read the
        /// answer.
        var refusedBytesMax = 256 << 20
        var refusedTime = Duration.seconds(30)
        /// After this silence, the client of a refused body is assumed to wait for the connection to end.
        var refusedQuiet = Duration.seconds(1)
    }

    /// What the routes report to the connection.
    enum Event {
        /// The body will be read. A client that asked first may now send it.
        case bodyWanted
        /// The answer is written, and the rest of the body will not be read.
        case bodyRefused
    }

    private enum Input {
        case idle
        /// Part of a header has arrived.
        case header(Scheduled<Void>)
        case body
        /// Nobody reads the rest of the body. The value counts its bytes so far.
        case refused(Int)
        /// The client sends nothing more, but may still wait for answers.
        case ended
        case closed
    }

    private let limits: Limits
    private var input = Input.idle
    /// Whether anything was decoded since the last read from the socket.
    private var hasDecoded = false
    private var awaitsContinue = false
    /// The number of requests that wait for the first byte of their answer, and whether all their clients understand
    /// interim answers.
    private var unanswered = 0
    private var understandsInterim = false
    private var stall: Scheduled<Void>?
    private var quiet: Scheduled<Void>?
    private var isBodySmall = false
    private var bodyLimit: Scheduled<Void>?

    /// Whether this handler, and not ``BodyReader``, enforces the time limit for a body of this length. A small body
    /// nearly always arrives with its header, and only this handler can see that no timer is needed then.
    static func timesBody(of length: Int?) -> Bool { length.map { $0 <= 4096 } ?? false }

    init(_ limits: Limits = Limits()) { self.limits = limits }

    func handlerRemoved(context: ChannelHandlerContext) { stop() }

    func channelInactive(context: ChannelHandlerContext) {
        stop()
        context.fireChannelInactive()
    }

    private func stop() {
        if case .header(let task) = input { task.cancel() }
        input = .closed
        stall?.cancel()
        stall = nil
        quiet?.cancel()
        quiet = nil
        bodyLimit?.cancel()
        bodyLimit = nil
    }

    // MARK: Incoming

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        hasDecoded = true
        let part = Self.unwrapInboundIn(data)
        if case .refused(let bytes) = input { return discard(part, bytes, context) }
        switch part {
        case .head(let head):
            if case .header(let task) = input { task.cancel() }
            input = .body
            unanswered += 1
            isBodySmall = Self.timesBody(of: head.headers.first(name: "content-length").flatMap { Int($0) })
            understandsInterim = head.version.major == 1 && head.version.minor >= 1
            awaitsContinue =
                understandsInterim && head.headers["expect"].contains { $0.lowercased() == "100-continue" }
        case .body: break
        case .end:
            input = .idle
            bodyLimit?.cancel()
            bodyLimit = nil
        }
        context.fireChannelRead(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if case .idle = input, !hasDecoded {
            input = .header(schedule(context, in: limits.headerTime) { $0.refuseHeader($1) })
        }
        if case .body = input, isBodySmall, bodyLimit == nil {
            bodyLimit = schedule(context, in: limits.bodyTime) { $0.refuseBody($1) }
        }
        hasDecoded = false
        if case .refused = input { context.read() }
        context.fireChannelReadComplete()
    }

    private func refuseBody(_ context: ChannelHandlerContext) {
        bodyLimit = nil
        guard case .body = input else { return }
        guard unanswered == 1 else { return context.close(promise: nil) }
        refuse(BodyReader.late(limits.bodyTime), context)
    }

    private func refuseHeader(_ context: ChannelHandlerContext) {
        refuse(Failure(.requestTimeout, "the request's header did not come within \(limits.headerTime)"), context)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? HTTPParserError, error == .headerOverflow {
            refuse(
                Failure(
                    .statement("header_too_large", 431),
                    "the request's header has more than \(HTTPServer.headerBytesMax) bytes"), context)
        }
        // The error is passed on in any case, because a body that is still being read must not look complete.
        context.fireErrorCaught(error)
    }

    /// Answers something that is not a whole request yet, and closes the connection.
    private func refuse(_ failure: Failure, _ context: ChannelHandlerContext) {
        let body = failure.json.line
        let head = HTTPResponseHead(
            version: .http1_1, status: .init(statusCode: failure.status),
            headers: [
                "content-type": "application/json", "content-length": "\(body.readableBytes)", "connection": "close",
            ])
        context.write(Self.wrapOutboundOut(.head(head)), promise: nil)
        context.write(Self.wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        let channel = context.channel
        context.writeAndFlush(Self.wrapOutboundOut(.end(nil))).whenComplete { _ in channel.close(promise: nil) }
    }

    // MARK: Clients that left

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed {
            if case .refused = input { return context.close(promise: nil) }
            // No more headers will come.
            if case .header(let task) = input { task.cancel() }
            input = .ended
            probe(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Finds out whether the client has gone. A client that has only closed its sending side still waits for the
    /// answer, and the two cases look the same until something is sent. So this sends an interim answer, which does no
    /// harm to a waiting client, and fails if the client has gone.
    private func probe(_ context: ChannelHandlerContext) {
        guard unanswered > 0, understandsInterim, context.channel.isActive else { return }
        sendContinue(context)
        _ = schedule(context, in: .seconds(1)) { $0.probe($1) }
    }

    private func sendContinue(_ context: ChannelHandlerContext) {
        context.writeAndFlush(
            Self.wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: .continue))), promise: nil)
    }

    // MARK: Outgoing

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if case .head(let head) = Self.unwrapOutboundIn(data), head.status.code >= 200 {
            unanswered -= 1
            awaitsContinue = false
        }
        context.write(data, promise: promise)
    }

    func triggerUserOutboundEvent(context: ChannelHandlerContext, event: Any, promise: EventLoopPromise<Void>?) {
        guard let event = event as? Event else {
            return context.triggerUserOutboundEvent(event, promise: promise)
        }
        switch event {
        case .bodyWanted where awaitsContinue:
            awaitsContinue = false
            sendContinue(context)
        case .bodyWanted: break
        case .bodyRefused: beginDiscarding(context)
        }
        promise?.succeed()
    }

    /// Called when the socket is full or has room again. While it is full, the writer waits for the client.
    func channelWritabilityChanged(context: ChannelHandlerContext) {
        stall?.cancel()
        stall = nil
        if !context.channel.isWritable { watchStall(context, waitingBytes(context), since: .now()) }
        context.fireChannelWritabilityChanged()
    }

    private func watchStall(_ context: ChannelHandlerContext, _ bytes: Int, since: NIODeadline) {
        stall = schedule(context, in: limits.stallTime / Self.looksPerStall) { watch, context in
            // Nothing is written meanwhile, so the waiting bytes only get fewer.
            let waiting = watch.waitingBytes(context)
            let taken = waiting < bytes ? NIODeadline.now() : since
            if .now() - taken >= TimeAmount(watch.limits.stallTime) { return context.close(promise: nil) }
            watch.watchStall(context, waiting, since: taken)
        }
    }

    private static let looksPerStall = 10

    private func waitingBytes(_ context: ChannelHandlerContext) -> Int {
        do {
            return try context.channel.syncOptions?.getOption(.bufferedWritableBytes) ?? 0
        } catch {
            return 0
        }
    }

    // MARK: Refused bodies

    private func beginDiscarding(_ context: ChannelHandlerContext) {
        switch input {
        case .body: break
        case .idle, .header, .refused, .ended, .closed: return context.close(promise: nil)
        }
        input = .refused(0)
        _ = schedule(context, in: limits.refusedTime) { $1.close(promise: nil) }
        awaitQuiet(context)
        context.read()
    }

    private func discard(_ part: HTTPServerRequestPart, _ bytes: Int, _ context: ChannelHandlerContext) {
        guard case .body(let buffer) = part, bytes + buffer.readableBytes <= limits.refusedBytesMax else {
            return context.close(promise: nil)
        }
        input = .refused(bytes + buffer.readableBytes)
        awaitQuiet(context)
    }

    private func awaitQuiet(_ context: ChannelHandlerContext) {
        quiet?.cancel()
        quiet = schedule(context, in: limits.refusedQuiet) { $1.close(promise: nil) }
    }

    /// Runs `body` later on the connection's thread, unless the connection has ended by then.
    private func schedule(
        _ context: ChannelHandlerContext, in time: Duration,
        _ body: @escaping (ConnectionWatch, ChannelHandlerContext) -> Void
    ) -> Scheduled<Void> {
        context.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(time)) {
            if case .closed = self.input { return }
            body(self, context)
        }
    }
}

/// Puts a ``ConnectionWatch`` and a ``PushShortcut`` directly behind the HTTP decoder. This takes a handler, because
/// only the finished pipeline knows that place.
final class ConnectionWatchInstaller: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = NIOAny

    private let limits: ConnectionWatch.Limits
    private let way: PushShortcut.Shared
    private let connection: ClientConnection

    init(_ limits: ConnectionWatch.Limits, _ way: PushShortcut.Shared, _ connection: ClientConnection) {
        (self.limits, self.way, self.connection) = (limits, way, connection)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let pipeline = context.pipeline.syncOperations
        do {
            let decoder = try pipeline.handler(type: ByteToMessageHandler<HTTPRequestDecoder>.self)
            try pipeline.addHandler(PushShortcut(way, connection), position: .after(decoder))
            try pipeline.addHandler(ConnectionWatch(limits), position: .after(decoder))
        } catch {
            context.fireErrorCaught(error)
            context.close(promise: nil)
        }
    }
}

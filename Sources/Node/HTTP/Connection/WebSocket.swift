internal import CCrypto
internal import Foundation
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import NIOHTTP1
internal import NIOWebSocket

/// The node's end of a WebSocket (RFC 6455) that carries text messages. Clients open one at `/live` to follow the
/// results of queries. This class does the handshake, the frames, the pings and the closing, and pauses reading while
/// too many messages wait. It knows nothing of what the messages mean.
///
/// This handler stands in front of the HTTP handlers of the connection that it takes over. Those see no further input,
/// and their output is dropped. ``ConnectionWatch`` still closes the connection of a client that takes no bytes.
// SAFETY: only the connection's event loop touches the variables.
final class WebSocket: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = NIOAny
    typealias OutboundOut = WebSocketFrame

    /// The most bytes of a message from the client.
    static let messageBytesMax: Int = 64 << 10
    /// Nothing more is read from the client while so many of its messages wait.
    private static let waitingMax: Int = 16
    /// Smaller parts of a message are copied into one frame. Larger ones are sent from the memory that they are in.
    private static let copiedBytesMax: Int = 16 << 10
    /// How long the client may take to answer the closing frame.
    private static let closingTime: TimeAmount = .seconds(1)

    let channel: any Channel
    /// The client's messages. The stream ends with the connection. Call ``acknowledge()`` for each message.
    let messages: AsyncStream<[UInt8]>
    /// Called when the socket has room again.
    var onWritable: (() -> Void)?

    private let continuation: AsyncStream<[UInt8]>.Continuation
    /// The context for writing frames. It is nil once the closing frame is sent.
    private var rowOutput: ChannelHandlerContext?
    /// The same context, which is kept until the connection has ended.
    private var inlet: ChannelHandlerContext?
    private var waiting: Int = 0
    private var isReadHeld: Bool = false
    private var unansweredPings: Int = 0

    private init(_ channel: any Channel) {
        self.channel = channel
        // Reading pauses while messages wait, and that limits the buffer.
        (messages, continuation) = AsyncStream.makeStream(bufferingPolicy: .unbounded)
    }

    /// Answers a client's opening handshake. The response of the request's route is not sent.
    static func accept(_ request: Request, on channel: any Channel) async throws -> WebSocket {
        func header(_ name: String) -> String { HTTPField.Name(name).flatMap { request.headers[$0] } ?? "" }
        let key: String = header("Sec-WebSocket-Key")
        guard request.method == .get, header("Upgrade").lowercased() == "websocket",
            header("Sec-WebSocket-Version") == "13", Data(base64Encoded: key)?.count == 16
        else {
            throw Failure(
                .badRequest("websocket"), "\(request.uri.path) takes only a WebSocket of version 13",
                hint: "If a proxy stands before the node, let it pass the headers Upgrade and Connection on.")
        }
        let socket = WebSocket(channel)
        try await channel.eventLoop.submit { try socket.open(key) }.get()
        return socket
    }

    private func open(_ key: String) throws {
        let pipeline: ChannelPipeline.SynchronousOperations = channel.pipeline.syncOperations
        let http: ChannelHandlerContext = try pipeline.context(handlerType: HTTPResponseEncoder.self)
        let head: String =
            "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: upgrade\r\n"
            + "sec-websocket-accept: \(Self.proof(of: key))\r\n\r\n"
        http.writeAndFlush(NIOAny(ByteBuffer(string: head)), promise: nil)
        let handlers: [any ChannelHandler] = [
            WebSocketFrameEncoder(), ByteToMessageHandler(WebSocketFrameDecoder(maxFrameSize: Self.messageBytesMax)),
            NIOWebSocketFrameAggregator(
                minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1024,
                maxAccumulatedFrameSize: Self.messageBytesMax), self,
        ]
        for handler in handlers { try pipeline.addHandler(handler, position: .before(http.handler)) }
    }

    /// Returns the value of Sec-WebSocket-Accept, which shows the client that the server has read its key.
    private static func proof(of key: String) -> String {
        let text = [UInt8]((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8)
        var hash = [UInt8](repeating: 0, count: 20)
        let status: Int32 = EVP_Digest(text, text.count, &hash, nil, EVP_sha1(), nil)
        precondition(status == 1, "libcrypto cannot compute SHA-1")
        return Data(hash).base64EncodedString()
    }

    /// Says that a message has been handled. Call it on any thread.
    func acknowledge() {
        channel.eventLoop.execute {
            self.waiting -= 1
            self.resumeReading()
        }
    }

    // MARK: On the event loop

    var isOpen: Bool { rowOutput != nil }

    /// Sends these parts as one message.
    func send(_ parts: [ByteBuffer]) {
        var payloads: [ByteBuffer] = [ByteBuffer()]
        for part in parts {
            if part.readableBytes > Self.copiedBytesMax {
                payloads += [part, ByteBuffer()]
            } else {
                payloads[payloads.count - 1].writeImmutableBuffer(part)
            }
        }
        for (index, payload) in payloads.enumerated() {
            write(
                WebSocketFrame(
                    fin: index == payloads.count - 1, opcode: index == 0 ? .text : .continuation, data: payload))
        }
        rowOutput?.flush()
    }

    /// Asks the client for a heartbeat. Returns how many of the earlier pings it has left unanswered.
    func ping() -> Int {
        // No ping is sent while its answer could not be read, or while it would wait behind a large message.
        guard !isReadHeld, channel.isWritable else { return 0 }
        write(WebSocketFrame(fin: true, opcode: .ping, data: ByteBuffer()))
        rowOutput?.flush()
        unansweredPings += 1
        return unansweredPings - 1
    }

    /// Sends the failure as the last message, and closes the connection.
    func end(with failure: Failure) {
        send([failure.message(about: nil)])
        close(failure.status == 413 ? .messageTooLarge : failure.status >= 500 ? .goingAway : .policyViolation)
    }

    func stop() { end(with: Failure(.notReady, "the node is stopping")) }

    /// Sends the closing frame. The connection stays open for a moment, because a socket that is closed with unread
    /// bytes loses the last bytes that it was to send.
    private func close(_ code: WebSocketErrorCode) {
        guard isOpen else { return }
        var data = ByteBuffer()
        data.write(webSocketErrorCode: code)
        write(WebSocketFrame(fin: true, opcode: .connectionClose, data: data))
        rowOutput?.flush()
        rowOutput = nil
        continuation.finish()
        resumeReading()
        channel.eventLoop.scheduleTask(in: Self.closingTime) { [channel] in channel.close(promise: nil) }
    }

    private func write(_ frame: WebSocketFrame) { rowOutput?.write(Self.wrapOutboundOut(frame), promise: nil) }

    /// Asks for the client's next bytes, unless too much waits.
    func readOn() {
        isReadHeld = isOpen && (waiting >= Self.waitingMax || !channel.isWritable)
        if !isReadHeld { inlet?.read() }
    }

    private func resumeReading() {
        guard isReadHeld else { return }
        isReadHeld = false
        readOn()
    }

    // MARK: The pipeline's events

    func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { (rowOutput, inlet) = (context, context) } else { continuation.finish() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        rowOutput = nil
        inlet = nil
        onWritable = nil
        continuation.finish()
    }

    func read(context: ChannelHandlerContext) { readOn() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame: WebSocketFrame = Self.unwrapInboundIn(data)
        unansweredPings = 0
        switch frame.opcode {
        case .connectionClose:
            close(.normalClosure)
            context.close(promise: nil)
        case .ping:
            write(WebSocketFrame(fin: true, opcode: .pong, data: frame.unmaskedData))
            rowOutput?.flush()
        case .pong: break
        case .text:
            waiting += 1
            continuation.yield(Array(frame.unmaskedData.readableBytesView))
        default: end(with: Failure(.badRequest("websocket"), "a message must be text"))
        }
    }

    /// The event is not passed on, because the HTTP handlers would then wait for the rest of a request.
    func channelReadComplete(context: ChannelHandlerContext) { readOn() }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        context.fireChannelWritabilityChanged()
        guard channel.isWritable else { return }
        // This may be called from within a flush, in the middle of sending.
        channel.eventLoop.execute {
            self.resumeReading()
            self.onWritable?()
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed { context.close(promise: nil) }
        if event is ChannelShouldQuiesceEvent { stop() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch error {
        case NIOWebSocketError.invalidFrameLength, NIOWebSocketFrameAggregator.Error.accumulatedFrameSizeIsTooLarge:
            end(with: Failure(.tooLarge, "a message may have \(Self.messageBytesMax) bytes at most"))
        case is NIOWebSocketError, is NIOWebSocketFrameAggregator.Error:
            end(with: Failure(.badRequest("websocket"), "a frame breaks the rules of WebSocket: \(error)"))
        default: if isOpen { context.close(promise: nil) }
        }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) { promise?.succeed() }
}

internal import Commands
internal import NIOCore
internal import NIOSSL
internal import NIOTLS

// The two channel handlers that surround the TLS handler on the HTTP port. One answers clients that forgot to use
// https, and the other limits the handshake's time and notes the client's certificate.

/// A channel handler in front of TLS. If a client speaks plain HTTP to a TLS port, it answers that the client must use
/// https.
final class PlainRequestGuard: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The first byte of a TLS handshake.
    private static let handshake: UInt8 = 22

    /// Whether the client speaks plain HTTP. It is nil before the first byte.
    private var isPlain: Bool?

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isPlain == nil {
            isPlain = Self.unwrapInboundIn(data).readableBytesView.first.map { $0 != Self.handshake }
            if isPlain == true { refuse(context) }
        }
        if isPlain != true { context.fireChannelRead(data) }
    }

    /// Answers with an error. The rest of the request is read and dropped, because a socket that is closed with unread
    /// bytes would lose the answer.
    private func refuse(_ context: ChannelHandlerContext) {
        let failure: Failure = Failure(
            .statement("tls_required", 400), "this node speaks TLS; write https:// in its URL")
        let body: ByteBuffer = failure.json.line
        var answer: ByteBuffer = ByteBuffer(
            string: "HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n"
                + "content-length: \(body.readableBytes)\r\n\r\n")
        answer.writeImmutableBuffer(body)
        context.writeAndFlush(Self.wrapOutboundOut(answer), promise: nil)
        context.close(mode: .output, promise: nil)
    }
}

/// A channel handler behind TLS. It limits the time of the handshake, and notes the client's certificate. It also hides
/// two differences between TLS and plain TCP from the HTTP handlers: a client may disconnect without TLS's closing
/// message, and the input side cannot be closed separately.
final class HandshakeWatch: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    private let connection: ClientConnection
    private let time: Duration
    private var limit: Scheduled<Void>?

    init(_ connection: ClientConnection, time: Duration) { (self.connection, self.time) = (connection, time) }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel: any Channel = context.channel
        limit = context.eventLoop.scheduleTask(in: TimeAmount(time)) { channel.close(promise: nil) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { limit?.cancel() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent {
            limit?.cancel()
            do {
                // A client is asked for a certificate only if an authority is set, and a certificate that does not
                // verify ends the handshake. So this one is valid.
                if let shown: NIOSSLCertificate = try context.pipeline.syncOperations.nioSSL_peerCertificate(),
                    let name: String = Certificate(der: try shown.toDERBytes())?.commonName
                {
                    connection.accept(certificateOf: name, expires: shown.notValidAfter)
                }
            } catch {
                return context.close(promise: nil)
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Many clients close without a last TLS message. HTTP notices by itself if a request was cut.
        if case .uncleanShutdown? = error as? NIOSSLError { return }
        context.fireErrorCaught(error)
    }

    /// TLS cannot close only the input side of a connection, so a request for that closes both sides.
    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        context.close(mode: mode == .input ? .all : mode, promise: promise)
    }
}

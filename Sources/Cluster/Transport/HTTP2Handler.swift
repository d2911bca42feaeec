internal import Logging
internal import NIOCore
internal import NIOSSL

/// The channel handler of one connection, for both client and server. It connects a socket to the calls and streams
/// through an ``HTTP2Session``.
///
/// All of it runs on the channel's event loop. What happens to a connection (``Phase``):
/// ```
/// connected ─► handshake ─► open ─► draining ─► closed
///                  │           └────────────────►  ▲   fault, time-out, lost peer
///                  └──────── refused ──────────────┘
/// ```
/// Until the connection is open, a server answers only the handshake and `/healthz`.
final class HTTP2Handler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Role {
        case server(ServerHandshake)
        case client(ClientHandshake, ConnectionPurpose, EventLoopPromise<PeerConnection>)
    }

    enum Phase {
        /// The peer's identity is not known yet.
        case handshake
        /// The other side is refused. The connection ends when the answer on this stream is out.
        case refused(HTTP2StreamID)
        case open(Peer)
        /// No new streams begin, and the open ones go on to their end. The peer is nil if the handshake is not done.
        case draining(Peer?)
        case closed
    }

    struct Peer {
        let identity: PeerIdentity
        let purpose: ConnectionPurpose
    }

    let shared: TransportShared
    let connection: PeerConnection
    var role: Role
    private var phase = Phase.handshake
    var session: HTTP2Session
    private(set) var context: ChannelHandlerContext?

    var calls: [HTTP2StreamID: ClientCall] = [:]
    var requests: [HTTP2StreamID: ServedRequest] = [:]
    var streams: [HTTP2StreamID: OpenStream] = [:]
    var streamIDs: [ObjectIdentifier: HTTP2StreamID] = [:]
    /// Signals for tasks that wait for the end of the connection.
    var closeSignals: [CancellationSignal] = []

    private var closeReason: CallError?
    private var isFlushing = false

    private var hasReceived = false
    private var receivedAt: Int64
    private var busyAt: Int64
    private var pingSentAt: Int64?
    private var pingNumber: UInt64 = 0
    private var tick: Scheduled<Void>?
    private var handshakeTimer: Scheduled<Void>?

    /// How many bytes of the session are gathered for one write. One DATA frame may exceed this.
    private static let writeBytesMax = 64 * 1024
    /// How many bytes are read from the socket at once. Reads grow to the maximum only while that much data arrives.
    static let reading = AdaptiveRecvByteBufferAllocator(minimum: 2 * 1024, initial: 16 * 1024, maximum: 256 * 1024)

    /// The peer's identity, from the end of the handshake to the end of the connection.
    private var known: Peer? {
        switch phase {
        case .open(let peer): peer
        case .draining(let peer): peer
        case .handshake, .refused, .closed: nil
        }
    }
    var peer: PeerIdentity? { known?.identity }
    var purpose: ConnectionPurpose? { known?.purpose }
    private var isClosed: Bool { if case .closed = phase { true } else { false } }
    /// Whether the connection is not open. A stream's reset is then reported as the loss of the connection.
    var isEnding: Bool { if case .open = phase { false } else { true } }

    var limits: TransportLimits { shared.limits }
    static var now: Int64 { Int64(clamping: NIODeadline.now().uptimeNanoseconds) }
    var isServer: Bool {
        if case .server = role { return true }
        return false
    }

    init(shared: TransportShared, connection: PeerConnection, role: Role) {
        self.shared = shared
        self.connection = connection
        self.role = role
        let now = Self.now
        receivedAt = now
        busyAt = now
        switch role {
        case .server: session = HTTP2Session(role: .server, limits: shared.limits, now: now)
        case .client: session = HTTP2Session(role: .client, limits: shared.limits, now: now)
        }
    }

    // MARK: - The channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        connection.attach(self)
        if context.channel.isActive { begin() }
    }

    func channelActive(context: ChannelHandlerContext) {
        begin()
        context.fireChannelActive()
    }

    private func begin() {
        guard let context, handshakeTimer == nil else { return }
        let loop = context.eventLoop.assumeIsolated()
        handshakeTimer = loop.scheduleTask(in: TimeAmount(limits.handshakeTimeout)) {
            // A peer that says nothing has refused nothing. It may be held up.
            self.refuse(
                CallError(.deadlineExceeded, "the handshake did not finish within \(self.limits.handshakeTimeout)"))
        }
        scheduleTick()
        beginHandshake()
        flush()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        defer { hasReceived = true }
        receivedAt = Self.now
        pingSentAt = nil
        shared.counters.update { $0.bytesReceived += buffer.readableBytes }
        buffer.withUnsafeReadableBytes { bytes in
            guard !isAlert(bytes) else { return refuse(TLSFiles.missing(at: connection.address)) }
            var events: [HTTP2Event] = []
            do throws(CallError) {
                try session.receive(bytes, now: receivedAt, into: &events)
                events.forEach(handle)
            } catch {
                events.forEach(handle)
                flush()
                abuse(error)
            }
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        flush()
        context.fireChannelReadComplete()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        flush()
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        if let reason = hangUpReason { refuse(reason) }
        finish(closeReason ?? CallError(.unavailable, "the peer at \(connection.address) closed the connection"))
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Without TLS, a broken connection is no refusal.
        if peer == nil, shared.tls != nil || hangUpReason != nil {
            refuse(hangUpReason ?? CallError(.refused, TLSFiles.explain(error)))
        } else {
            let reason = SocketFailure.text(error)
            close(CallError(.unavailable, "the connection to \(connection.address) failed: \(reason)"))
        }
    }

    /// What it probably means that the peer closed the connection during the handshake.
    private var hangUpReason: CallError? {
        guard case .server(let handshake) = role else { return nil }
        return handshake.hangUpReason.map { CallError(.refused, $0) }
    }

    /// Whether these bytes are a TLS alert. A server sends one to a client without TLS. HTTP/2 begins with other bytes.
    private func isAlert(_ bytes: UnsafeRawBufferPointer) -> Bool {
        !hasReceived && !isServer && shared.tls == nil && bytes.first == 0x15
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        finish(closeReason ?? CallError(.unavailable, "the connection to \(connection.address) ended"))
        self.context = nil
    }

    // MARK: - Output

    /// Writes the session's output as long as the socket accepts it.
    func flush() {
        guard let context, !isFlushing, !isClosed else { return }
        isFlushing = true
        defer { isFlushing = false }
        var events: [HTTP2Event] = []
        repeat {
            do throws(CallError) {
                try write(to: context)
            } catch {
                close(error)
                return
            }
            for (stream, count) in session.takeProgress() { reportProgress(of: stream, count) }
            // When output ends streams, that may lead to more output.
            events = session.takeEvents()
            events.forEach(handle)
        } while !events.isEmpty && !isClosed
        if session.isFinished { sessionEnded() }
    }

    /// Each chunk is flushed at once. If the socket accepts everything, it reports that within this call, and not again
    /// later.
    private func write(to context: ChannelHandlerContext) throws(CallError) {
        var written = 0
        while context.channel.isWritable {
            var buffer = context.channel.allocator.buffer(capacity: Self.writeBytesMax + dataFrameBytes)
            while buffer.readableBytes < Self.writeBytesMax {
                guard try session.withOutput({ _ = buffer.writeBytes($0) }) != nil else { break }
            }
            guard buffer.readableBytes > 0 else { break }
            written += buffer.readableBytes
            context.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
        }
        guard written > 0 else { return }
        let count = written
        shared.counters.update { $0.bytesSent += count }
    }

    private func sessionEnded() {
        if let fault = session.fault {
            abuse(CallError(.overloaded, fault))
        } else {
            close(closeReason)
        }
    }

    // MARK: - Events

    private func handle(_ event: HTTP2Event) {
        guard !isClosed else { return }
        switch event {
        case .headers(let stream, let headers, let isEnd):
            if isServer {
                receiveRequest(headers, on: stream, isEnd: isEnd)
            } else {
                receiveAnswer(headers, on: stream, isEnd: isEnd)
            }
        case .body(let stream, let bytes): receiveBody(bytes, of: stream)
        case .end(let stream): receiveEnd(of: stream)
        case .closed(let stream, let code): streamClosed(stream, code: code)
        case .goAway(_, let code, let reason):
            startDraining()
            if code != HTTP2ErrorCode.none {
                let status: CallStatus = code == HTTP2ErrorCode.enhanceYourCalm ? .overloaded : .unavailable
                closeReason = closeReason ?? CallError(status, "the peer ended the connection: code \(code) \(reason)")
            }
        case .pong: pingSentAt = nil
        case .settings: break
        }
    }

    private func receiveBody(_ bytes: UnsafeRawBufferPointer, of stream: HTTP2StreamID) {
        if streams[stream] != nil {
            receiveFrames(bytes, of: stream)
        } else if isServer {
            receiveRequestBody(bytes, of: stream)
        } else {
            receiveAnswerBody(bytes, of: stream)
        }
    }

    private func receiveEnd(of stream: HTTP2StreamID) {
        if streams[stream] != nil {
            streamFinished(stream)
        } else if isServer {
            requestEnded(stream)
        } else {
            answerEnded(stream)
        }
    }

    private func streamClosed(_ stream: HTTP2StreamID, code: UInt32) {
        busyAt = Self.now
        if streams[stream] != nil { byteStreamClosed(stream, code: code) }
        if let call = calls.removeValue(forKey: stream) { callClosed(call, code: code) }
        if let request = requests.removeValue(forKey: stream) { request.running?.cancel() }
        if case .refused(stream) = phase { session.terminate(code: HTTP2ErrorCode.none) }
    }

    // MARK: - Handshake

    /// Both sides now know and trust each other. From here on, the limits for authenticated peers apply.
    func open(_ peer: PeerIdentity, _ purpose: ConnectionPurpose) {
        let known = Peer(identity: peer, purpose: purpose)
        switch phase {
        case .handshake: phase = .open(known)
        case .draining(nil): phase = .draining(known)
        case .open, .draining, .refused, .closed: return
        }
        handshakeTimer?.cancel()
        connection.opened(peer, purpose)
        session.submitSettings(
            streamsMax: isServer ? (purpose == .data ? limits.dataStreamsMax : limits.controlStreamsMax) : 0,
            windowBytes: windowBytes, headerBytesMax: limits.headerBytesMax,
            dataFrameBytes: dataFrameBytes)
        if purpose == .data { session.allowResets(limits.dataResets) }
        shared.opened(connection, isServer: isServer)
        if case .client(_, _, let promise) = role { promise.succeed(connection) }
    }

    /// The window of a stream on this connection.
    var windowBytes: Int { purpose == .data ? limits.dataWindowBytes : limits.controlWindowBytes }

    private var dataFrameBytes: Int {
        purpose == .data ? limits.dataFrameBytes : TransportLimits.leastDataFrameBytes
    }

    /// Checks that the certificate belongs to the name that the peer gave, if certificates carry names.
    func checkCertificate(of node: NodeID) throws(CallError) {
        guard let tls = shared.tls, let context else { return }
        let certificate: NIOSSLCertificate?
        do {
            certificate = try context.pipeline.syncOperations.nioSSL_peerCertificate()
        } catch {
            throw CallError(.refused, "no certificate of the peer: \(error)")
        }
        try tls.check(certificate, clusterID: shared.local.clusterID, node: node)
    }

    /// Ends a connection that was not authenticated, and logs it.
    func refuse(_ reason: CallError) {
        switch phase {
        case .handshake, .draining(nil): break
        case .open, .draining, .refused, .closed: return
        }
        shared.refused(connection.address, reason, isServer: isServer)
        close(reason)
    }

    /// Refuses a client, which is told why on this stream before the connection ends.
    func refuse(_ reason: CallError, telling told: String, on stream: HTTP2StreamID) {
        shared.refused(connection.address, reason, isServer: true)
        closeReason = reason
        phase = .refused(stream)
        answer(stream, .failure(CallError(reason.status, told)))
    }

    // MARK: - The end

    /// Accepts no new streams, and closes the connection when the open ones have ended.
    func drain(reason: String) {
        if startDraining() { session.beginDrain(reason: reason) }
    }

    /// Begins to drain the connection. Returns false if it was ending already.
    @discardableResult
    private func startDraining() -> Bool {
        switch phase {
        case .handshake: phase = .draining(nil)
        case .open(let peer): phase = .draining(peer)
        case .draining, .refused, .closed: return false
        }
        connection.markDraining()
        return true
    }

    /// The peer broke the protocol or exceeded a budget.
    private func abuse(_ reason: CallError) {
        guard !isClosed else { return }
        shared.abused(connection.address, peer, reason)
        close(reason)
    }

    /// Closes the socket. All running calls and streams fail with `reason`.
    func close(_ reason: CallError?) {
        guard !isClosed else { return }
        closeReason = closeReason ?? reason
        let context = context
        finish(closeReason)
        context?.close(promise: nil)
    }

    private func finish(_ reason: CallError?) {
        guard !isClosed else { return }
        let wasOpen = known != nil
        phase = .closed
        tick?.cancel()
        handshakeTimer?.cancel()
        let ended = reason ?? CallError(.unavailable, "the connection to \(connection.address) has ended")
        // Callers that hear of the failure look for another connection at once, and must not find this one usable.
        connection.markDraining()
        for (_, call) in calls { call.fail(ended) }
        for (_, request) in requests { cutOff(request) }
        for (stream, _) in streams { byteStreamFailed(stream, ended) }
        calls = [:]
        requests = [:]
        streams = [:]
        streamIDs = [:]
        connection.markClosed(reason)
        if case .client(_, _, let promise) = role, !wasOpen { promise.fail(ended) }
        shared.closed(connection, wasOpen: wasOpen, isServer: isServer)
        for signal in closeSignals { signal.give() }
        closeSignals = []
    }

    // MARK: - Time

    private func scheduleTick() {
        guard let context, !isClosed else { return }
        tick = context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) {
            self.ticked(now: Self.now)
            self.flush()
            self.scheduleTick()
        }
    }

    /// Runs once a second. It checks keep-alive, idle time and calls that take too long.
    private func ticked(now: Int64) {
        guard peer != nil else { return }
        if session.openStreams > 0 { busyAt = now }
        if now - busyAt > limits.idleTimeout.nanoseconds { drain(reason: "idle") }
        if connection.isWornOut, session.openStreams == 0 { drain(reason: "replaced") }
        if let sentAt = pingSentAt {
            if now - sentAt > limits.keepAliveTimeout.nanoseconds {
                shared.counters.update { $0.connectionsLost += 1 }
                close(CallError(.unavailable, "no answer to a ping for \(limits.keepAliveTimeout)"))
                return
            }
        } else if now - receivedAt > limits.keepAliveInterval.nanoseconds {
            pingNumber += 1
            pingSentAt = now
            session.ping(pingNumber)
        }
        expireRequests(now: now)
    }
}

extension Duration {
    /// Whole nanoseconds, limited to 64 bits.
    var nanoseconds: Int64 {
        let (seconds, attoseconds) = components
        let (product, hasOverflowed) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        return hasOverflowed ? .max : product.addingReportingOverflow(attoseconds / 1_000_000_000).partialValue
    }
}

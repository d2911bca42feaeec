internal import Dataflow
internal import Glibc
internal import NIOCore
internal import NIOTLS
internal import Session

/// The network end of one PostgreSQL client's connection. This NIO channel handler turns NIO's callbacks into calls
/// that the connection's task can await: take the next message, or send the output and wait until the client has room
/// for more. It also bounds the buffered input, and ends the connection with a reason. The handler and the task both
/// run on the channel's event loop.
///
/// The link reads a little ahead, so it notices a client that has gone while its statement runs.
final class Link: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private static let aheadBytes: Int = 256 << 10
    /// After sending this many bytes, a connection lets the other connections of its event loop run.
    private static let timeSliceBytes: Int = 1 << 20

    let channel: any Channel
    var decoder: MessageDecoder = MessageDecoder()
    var out: Output = Output()
    /// Why the connection ends. Set once.
    private(set) var ending: SessionError?
    private(set) var isEncrypted: Bool = false
    /// Is called when the connection ends.
    var whenEnding: () -> Void = {}
    /// Is called when something has happened while no task is waiting.
    var whenWoken: () -> Void = {}
    /// nil once the channel is closed.
    private var context: ChannelHandlerContext?
    private var waiter: UnsafeContinuation<Void, Never>?
    /// The share of the memory budget that pays for a large message while it arrives.
    private let memory: MemoryBudget.Share
    private var isLarge: Bool = false
    private var isReading: Bool = false
    private var sentBytes: Int = 0
    /// The time since which the node has waited for the client. It is nil while the node works for the client.
    private var waitingSince: ContinuousClock.Instant?

    init(_ channel: any Channel, _ memory: MemoryBudget) {
        (self.channel, self.memory) = (channel, memory.share(.buffers))
    }

    /// Call this when all messages that have come were taken.
    func rest() {
        waitingSince = .now
        decoder.tidy()
        if isLarge, decoder.heldBytes < Self.aheadBytes { isLarge = !memory.set(0) }
        readOn()
    }

    /// Waits until something has happened, or until the deadline.
    func wait(until deadline: ContinuousClock.Instant? = nil) async {
        rest()
        guard ending == nil else { return }
        let timer: Scheduled<Void>? = deadline.map { end in
            channel.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(end - .now)) { self.wake() }
        }
        await withUnsafeContinuation { waiter = $0 }
        timer?.cancel()
        waitingSince = nil
    }

    /// The next message, if it has come. nil also when the connection ends.
    func take() -> FrontendMessage? {
        waitingSince = nil
        guard ending == nil else { return nil }
        do throws(SessionError) {
            return try decoder.next()
        } catch {
            end(error)
            return nil
        }
    }

    /// Waits for the next message. It throws when the connection ends, this task is cancelled, or the statement's
    /// deadline has passed.
    func next(until deadline: ContinuousClock.Instant? = nil) async throws(SessionError) -> FrontendMessage {
        while true {
            if let deadline, .now >= deadline { throw .late }
            if let message: FrontendMessage = take() { return message }
            if let ending { throw ending }
            if Task.isCancelled { throw .cancelledByUser }
            await wait(until: deadline)
        }
    }

    func wake() {
        guard let waiting: UnsafeContinuation<Void, Never> = exchange(&waiter, with: nil) else { return whenWoken() }
        waiting.resume()
    }

    func end(_ reason: SessionError) {
        guard ending == nil else { return }
        ending = reason
        whenEnding()
        wake()
    }

    /// Sends what is in ``out``. It does not wait.
    func flush() {
        guard !out.bytes.isEmpty else { return }
        context?.writeAndFlush(NIOAny(out.bytes.withUnsafeBytes { ByteBuffer(bytes: $0) }), promise: nil)
        sentBytes += out.bytes.count
        // Release a large buffer, so that an idle connection keeps little memory.
        out.bytes.removeAll(keepingCapacity: out.bytes.capacity <= (out.isFull ? 4 * Output.fullBytes : 8192))
    }

    /// Sends what is in ``out``, and waits until the client takes more, until this task is cancelled, or until the
    /// deadline.
    func drain(until deadline: ContinuousClock.Instant? = nil) async {
        flush()
        while !channel.isWritable, ending == nil, !Task.isCancelled, deadline.map({ .now < $0 }) ?? true {
            await wait(until: deadline)
        }
        guard sentBytes >= Self.timeSliceBytes else { return }
        sentBytes = 0
        // The loop looks at its other sockets only when it has nothing to run.
        await withUnsafeContinuation { (next: UnsafeContinuation<Void, Never>) in
            channel.eventLoop.scheduleTask(in: .microseconds(50)) { next.resume() }
        }
    }

    /// Ends the connection after this time, unless the returned timer is cancelled.
    func end(after time: Duration, _ reason: SessionError) -> Scheduled<Void> {
        channel.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(time)) { self.end(reason) }
    }

    /// Ends the connection if the node has waited for the client for `limit`, and the client has read no bytes
    /// meanwhile.
    func end(ifSilentFor limit: Duration, _ reason: SessionError) {
        guard let since: ContinuousClock.Instant = waitingSince, .now - since >= limit else { return }
        guard let socket = channel as? any SocketOptionProvider else { return end(reason) }
        // The kernel's buffer has megabytes, so only the kernel sees that a slow client still reads.
        socket.getTCPInfo().assumeIsolated().whenComplete { result in
            if case .success(let info) = result, .milliseconds(info.tcpi_last_data_sent) < limit { return }
            if self.waitingSince == since { self.end(reason) }
        }
    }

    /// Tells the client why the connection ends, and closes it. The link goes on reading for a moment, because
    /// otherwise a TCP reset could discard the reason before the client has read it.
    func close() {
        end(.gone)
        (whenEnding, whenWoken, decoder) = ({}, {}, MessageDecoder())
        memory.set(0)
        guard let ending, ending != .gone, channel.isActive else { return channel.close(promise: nil) }
        out.report(ending, as: .fatal)
        let channel: any Channel = channel
        channel.writeAndFlush(channel.allocator.buffer(bytes: out.bytes)).whenComplete { _ in
            channel.close(mode: .output, promise: nil)
        }
        let limit: Scheduled<Void> = channel.eventLoop.scheduleTask(in: .milliseconds(500)) {
            channel.close(promise: nil)
        }
        channel.closeFuture.whenComplete { _ in limit.cancel() }
        readOn()
    }

    private func readOn() {
        guard !isReading, decoder.heldBytes < max(Self.aheadBytes, decoder.wanted) else { return }
        isReading = true
        context?.read()
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    /// Repeats a read that was requested before the channel became active, because such a request has no effect.
    func channelActive(context: ChannelHandlerContext) {
        if isReading { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard ending == nil else { return }
        decoder.append(Self.unwrapInboundIn(data))
        guard decoder.heldBytes > 4 * Self.aheadBytes else { return }
        isLarge = true
        if !memory.set(decoder.heldBytes) { end(SessionError(.overload, .outOfMemory, memory.refusal("a message"))) }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        readOn()
        wake()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) { wake() }

    func channelInactive(context: ChannelHandlerContext) { end(.gone) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(.gone)
        context.close(promise: nil)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted? = event as? TLSUserEvent else { return }
        isEncrypted = true
        wake()
    }
}

extension SessionError {
    /// The error for a client that has gone. It is never sent, because nobody is left to receive it.
    static let gone: SessionError = SessionError(.execution, .connectionFailure, "connection to client lost")
}

internal import NIOCore
internal import Synchronization

/// The handle through which the rest of a node uses one connection to another node: it makes calls, opens streams and
/// closes the connection. Either side may have made the connection. The handle can be used from any thread, and passes
/// the work to the ``HTTP2Handler`` on the connection's event loop.
package final class PeerConnection: Sendable {
    private struct State {
        var peer: PeerIdentity?
        var purpose: ConnectionPurpose?
        var isDraining = false
        var isWornOut = false
        var closeReason: CallError?
        var isClosed = false
    }

    /// The peer's address according to the socket, for log lines.
    package let address: String
    private let channel: any Channel
    private let handler: NIOLoopBoundBox<HTTP2Handler?>
    private let limits: TransportLimits
    private let state = Mutex(State())

    /// Call this on the channel's event loop.
    init(channel: any Channel, address: String, limits: TransportLimits) {
        self.channel = channel
        self.address = address
        self.limits = limits
        handler = NIOLoopBoundBox.makeEmptyBox(eventLoop: channel.eventLoop)
    }

    /// The peer's identity. nil before the handshake has ended.
    package var peer: PeerIdentity? { state.withLock { $0.peer } }

    package var purpose: ConnectionPurpose? { state.withLock { $0.purpose } }

    /// Whether to use it for new calls and streams: it is authenticated, and neither closed nor draining nor worn out.
    package var isUsable: Bool {
        state.withLock { $0.peer != nil && !$0.isClosed && !$0.isDraining && !$0.isWornOut }
    }

    /// Whether the connection has opened as many streams as it should. Its present users can continue, and it ends when
    /// nobody uses it.
    var isWornOut: Bool { state.withLock { $0.isWornOut } }

    /// Why the connection ended. nil while it is open, or after a proper end.
    package var closeReason: CallError? { state.withLock { $0.closeReason } }

    /// Makes one call and waits for its answer.
    ///
    /// If the task is cancelled or the deadline passes, the stream is reset. This cancels the work at the peer.
    /// - Throws: the peer's status, or `deadlineExceeded`, `cancelled` or `unavailable`. After these three, the call
    ///   may or may not have run.
    package func call(
        _ path: String, _ body: [UInt8] = [], within timeout: Duration, ticket: CallTicket? = nil
    ) async throws(CallError) -> [UInt8] {
        let call = OutgoingCall(path: path, body: body, timeout: timeout, ticket: ticket)
        let outcome = await withTaskCancellationHandler {
            await withCheckedContinuation { (continuation: CheckedContinuation<OutgoingCall.Outcome, Never>) in
                call.onCompletion { continuation.resume(returning: $0) }
                onLoop { handler in
                    guard let handler else {
                        call.finish(.failure(CallError(.unavailable, "the connection to \(self.address) is closed")))
                        return
                    }
                    handler.start(call)
                }
            }
        } onCancel: {
            onLoop { $0?.abandon(call, CallError(.cancelled, "the caller of \(path) gave up")) }
            call.finish(.failure(CallError(.cancelled, "the caller of \(path) gave up")))
        }
        return try outcome.get()
    }

    /// Opens a stream. You can send on it at once. If the peer refuses it, `onClose` gives the reason.
    ///
    /// - Parameter metadata: data for the peer's acceptor, at most a few kilobytes.
    package func openStream(
        _ path: String, metadata: [UInt8] = [], receiver: StreamReceiver
    ) -> ByteStream {
        let stream = ByteStream(path: path, connection: self, sendBytesMax: limits.sendBytesMax)
        onLoop { handler in
            guard let handler else {
                stream.markClosed()
                receiver.onClose(CallError(.unavailable, "the connection to \(self.address) is closed"))
                return
            }
            handler.open(stream, metadata: metadata, receiver: receiver)
        }
        return stream
    }

    /// Accepts no new calls and streams, lets the open ones finish, and then closes the connection.
    package func drain(reason: String) {
        state.withLock { $0.isDraining = true }
        onLoop { $0?.drain(reason: reason) }
    }

    /// Closes the connection at once. Running calls and streams fail with `reason`.
    package func close(_ reason: CallError) {
        onLoop { $0?.close(reason) }
    }

    /// Returns when the connection has closed, or the task is cancelled.
    package func closed() async {
        let signal = CancellationSignal()
        let isClosed = state.withLock { $0.isClosed }
        guard !isClosed else { return }
        onLoop { handler in
            guard let handler else {
                signal.give()
                return
            }
            handler.closeSignals.append(signal)
        }
        await signal.wait()
    }

    // MARK: - For the event loop

    /// Runs `body` on the event loop. It gets nil if the connection has closed.
    func onLoop(_ body: @escaping @Sendable (HTTP2Handler?) -> Void) {
        channel.eventLoop.execute {
            let handler = self.handler.value
            body(handler)
            handler?.flush()
        }
    }

    /// Runs `body` like ``onLoop(_:)``, but at once if the caller is on the event loop, so that nothing comes between
    /// an event and its consequence.
    func onLoopNow(_ body: @escaping @Sendable (HTTP2Handler?) -> Void) {
        guard channel.eventLoop.inEventLoop else {
            onLoop(body)
            return
        }
        body(handler.value)
    }

    func attach(_ handler: HTTP2Handler) { self.handler.value = handler }

    func opened(_ peer: PeerIdentity, _ purpose: ConnectionPurpose) {
        state.withLock { state in
            state.peer = peer
            state.purpose = purpose
        }
    }

    func wearOut() { state.withLock { $0.isWornOut = true } }

    func markDraining() { state.withLock { $0.isDraining = true } }

    func markClosed(_ reason: CallError?) {
        handler.value = nil
        state.withLock { state in
            state.isClosed = true
            state.closeReason = reason
        }
    }
}

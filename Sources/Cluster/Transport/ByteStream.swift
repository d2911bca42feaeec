internal import Synchronization

// A stream of frames between two nodes, and the callbacks of its receiver. Streams carry continuous traffic such as
// rows, with flow control: a receiver returns credit for the bytes that it has processed, and only then may the peer
// send more.

/// Callbacks of a stream. They run on the connection's event loop, so they must return quickly.
package struct StreamReceiver: Sendable {
    /// A whole frame has arrived. Return its credit through ``ByteStream/consumed(_:)`` once it is processed. Until
    /// then, the sender can use only the rest of the window.
    package var onFrame: @Sendable (ReceivedFrame) -> Void
    /// `send` works again after it had returned ``ByteStream/SendResult/full``.
    package var onWritable: @Sendable () -> Void
    /// The peer has ended its side properly. This side may go on sending.
    package var onFinish: @Sendable () -> Void
    /// The stream has ended. This is called once, after everything else. nil if both sides ended properly.
    package var onClose: @Sendable (CallError?) -> Void

    package init(
        onFrame: @escaping @Sendable (ReceivedFrame) -> Void,
        onWritable: @escaping @Sendable () -> Void = {},
        onFinish: @escaping @Sendable () -> Void = {},
        onClose: @escaping @Sendable (CallError?) -> Void
    ) {
        self.onFrame = onFrame
        self.onWritable = onWritable
        self.onFinish = onFinish
        self.onClose = onClose
    }
}

/// A long-lived, ordered stream of frames between two nodes, in both directions and with flow control.
///
/// It can be used from any thread, and no method waits. A burst of sends or credits costs one hop to the event loop. If
/// the receiver does not return credit, only this stream's window closes. The sender's queue then fills up to
/// ``TransportLimits/sendBytesMax``, and `send` returns `full`.
package final class ByteStream: Sendable {
    package enum SendResult: Sendable, Equatable {
        case accepted
        /// Not accepted. `onWritable` tells when to try again.
        case full
        /// Not accepted, because this side of the stream has ended.
        case closed
    }

    private struct State {
        var outbox: [[UInt8]] = []
        /// Accepted bytes that are not yet written to the socket.
        var pendingBytes = 0
        var nextNumber: UInt64 = 0
        var credit = 0
        var isScheduled = false
        var isFinishing = false
        var wantsWritable = false
        var isClosed = false
        var resetCode: UInt32?
    }

    /// Everything that the event loop takes over at once.
    struct Outgoing {
        var chunks: [[UInt8]]
        var credit: Int
        var finishes: Bool
        var resetCode: UInt32?
    }

    /// The path with which the stream was opened.
    package let path: String
    private let connection: PeerConnection
    private let sendBytesMax: Int
    private let state = Mutex(State())

    init(path: String, connection: PeerConnection, sendBytesMax: Int) {
        self.path = path
        self.connection = connection
        self.sendBytesMax = sendBytesMax
    }

    /// The peer at the other end.
    package var peer: PeerIdentity? { connection.peer }

    /// Bytes that `send` accepted but that are not on the socket yet.
    package var pendingBytes: Int { state.withLock { $0.pendingBytes } }

    /// Sends one frame, or returns why it cannot.
    ///
    /// - Parameter beyondLimit: accept the frame even if the queue is full. This is for output that must be sent as a
    ///   whole at a barrier. The sender must limit that output. ``pendingBytes`` shows how much is waiting.
    /// - Parameter isFollowed: whether another frame follows. If so, a small frame waits and shares that frame's write.
    package func send(_ payload: [UInt8], beyondLimit: Bool = false, isFollowed: Bool = false) -> SendResult {
        let (result, mustSchedule) = state.withLock { state -> (SendResult, Bool) in
            guard !state.isClosed, !state.isFinishing else { return (.closed, false) }
            guard beyondLimit || state.pendingBytes < sendBytesMax else {
                state.wantsWritable = true
                return (.full, false)
            }
            // The checksum is computed under the lock, so that frames are numbered in the order of the queue.
            state.outbox.append(FrameFormat.head(of: payload, number: state.nextNumber))
            if !payload.isEmpty { state.outbox.append(payload) }
            state.nextNumber += 1
            state.pendingBytes += FrameFormat.headBytes + payload.count
            let waits = isFollowed && state.pendingBytes < TransportLimits.leastDataFrameBytes
            return (.accepted, !waits && Self.schedule(&state))
        }
        if mustSchedule { wakeLoop() }
        return result
    }

    /// Calls `onWritable` once the queue has fallen to half its limit, even if no `send` was refused. This is checked
    /// at the next write.
    package func notifyWhenWritable() { state.withLock { $0.wantsWritable = true } }

    /// Lets the peer send `credit` more bytes, because the receiver has processed frames of this size.
    package func consumed(_ credit: Int) {
        let mustSchedule = state.withLock { state in
            guard !state.isClosed, credit > 0 else { return false }
            state.credit += credit
            return Self.schedule(&state)
        }
        if mustSchedule { wakeLoop() }
    }

    /// Ends this side after everything that was sent.
    package func finish() {
        let mustSchedule = state.withLock { state in
            guard !state.isClosed, !state.isFinishing else { return false }
            state.isFinishing = true
            return Self.schedule(&state)
        }
        if mustSchedule { wakeLoop() }
    }

    /// Ends both sides at once with this reason. The peer's `onClose` gets it.
    package func reset(_ status: CallStatus) {
        let mustSchedule = state.withLock { state in
            guard !state.isClosed, state.resetCode == nil else { return false }
            state.isFinishing = true
            state.resetCode = HTTP2ErrorCode.of(status)
            return Self.schedule(&state)
        }
        if mustSchedule { wakeLoop() }
    }

    private static func schedule(_ state: inout State) -> Bool {
        guard !state.isScheduled else { return false }
        state.isScheduled = true
        return true
    }

    private func wakeLoop() {
        connection.onLoop { $0?.service(self) }
    }

    // MARK: - For the event loop

    func takeOutgoing() -> Outgoing {
        state.withLock { state in
            state.isScheduled = false
            let outgoing = Outgoing(
                chunks: state.outbox, credit: state.credit, finishes: state.isFinishing, resetCode: state.resetCode)
            state.outbox = []
            state.credit = 0
            return outgoing
        }
    }

    /// Notes that `count` bytes were written to the socket. Returns whether a waiting sender must be told of the room.
    func wrote(_ count: Int) -> Bool {
        state.withLock { state in
            state.pendingBytes -= count
            guard state.wantsWritable, state.pendingBytes <= sendBytesMax / 2 else { return false }
            state.wantsWritable = false
            return true
        }
    }

    /// Accepts nothing more, and drops the queue.
    func markClosed() {
        state.withLock { state in
            state.isClosed = true
            state.outbox = []
            state.pendingBytes = 0
            state.wantsWritable = false
        }
    }
}

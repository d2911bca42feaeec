internal import Commands
internal import NIOCore
internal import Session

/// The sending side of the WebSocket at `/live`, over which an application subscribes to queries. It takes batches of
/// changed rows from the connection's subscriptions (its ``LiveGroup``), and sends them as fast as the client reads
/// them. It also sends heartbeats, and ends the connections of clients that do not log in, or have gone.
///
/// Small batches are written by the connection's thread, so no task wakes up for them.
// SAFETY: only the connection's event loop touches the variables.
final class LiveSender: @unchecked Sendable {
    static let logInTime: Duration = .seconds(5)
    /// A silent connection gets a heartbeat this often, so that proxies and the client know that it lives.
    private static let beatTime: TimeAmount = .seconds(10)
    private static let unansweredPingsMax: Int = 4
    /// A larger batch becomes text on another thread, so that it holds up no other connection.
    private static let directBytesMax: Int = 256 << 10

    private let socket: WebSocket
    /// Called with the ids of subscriptions that have failed, before the client learns of them.
    private let forget: @Sendable ([Int]) -> Void
    private var group: LiveGroup?
    /// Returns a failure if the log-in has lapsed for a reason that the group cannot see.
    private var lapse: @Sendable () -> Failure? = { nil }
    private var timer: Scheduled<Void>?
    private var hasSent: Bool = false
    private var isEncoding: Bool = false
    /// Messages that must follow all batches that were ready before them.
    private var answers: [ByteBuffer] = []

    init(_ socket: WebSocket, forget: @escaping @Sendable ([Int]) -> Void) {
        self.socket = socket
        self.forget = forget
        onLoop { sender in
            socket.onWritable = { [weak sender] in sender?.deliver() }
            sender.schedule(in: TimeAmount(Self.logInTime)) {
                socket.end(with: Failure(.requestTimeout, "no login came within \(Self.logInTime)"))
            }
        }
    }

    /// Ends the time limit for the log-in. Call this as soon as the first message arrives, because checking the token
    /// may take longer than that limit.
    func stopAwaitingLogIn() { onLoop { $0.beatLater() } }

    /// Sends the group's batches from now on.
    func follow(_ group: LiveGroup, lapse: @escaping @Sendable () -> Failure?) {
        onLoop { sender in
            sender.group = group
            sender.lapse = lapse
        }
        group.listen { [weak self] in self?.onLoop { $0.deliver() } }
        // The group may have ended before it had a listener.
        onLoop { $0.deliver() }
    }

    /// Sends the message at once.
    func send(_ message: ByteBuffer) { onLoop { $0.send(parts: [message]) } }

    /// Sends the message behind the batches that are ready now.
    func sendBehindChanges(_ message: JSON) {
        onLoop { sender in
            sender.answers.append(ByteBuffer(string: message.text))
            sender.deliver()
        }
    }

    /// Ends the connection. Without a failure, it has ended already.
    func end(with failure: Failure?) {
        onLoop { sender in
            if let failure { sender.socket.end(with: failure) }
            sender.timer?.cancel()
            sender.timer = nil
            sender.group = nil
        }
    }

    private func onLoop(_ body: @escaping @Sendable (LiveSender) -> Void) {
        socket.channel.eventLoop.execute { body(self) }
    }

    // MARK: On the event loop

    private func schedule(in time: TimeAmount, _ body: @escaping @Sendable () -> Void) {
        timer?.cancel()
        timer = socket.isOpen ? socket.channel.eventLoop.scheduleTask(in: time, body) : nil
    }

    private func beatLater() { schedule(in: Self.beatTime) { [weak self] in self?.beat() } }

    private func beat() {
        if let failure: Failure = lapse() { return socket.end(with: failure) }
        guard socket.ping() < Self.unansweredPingsMax else {
            return socket.end(with: Failure(.requestTimeout, "the client has not answered the last pings"))
        }
        if !hasSent, socket.channel.isWritable { send(parts: [ByteBuffer(string: "{\"type\":\"heartbeat\"}")]) }
        hasSent = false
        beatLater()
    }

    private func send(parts: [ByteBuffer]) {
        hasSent = true
        socket.send(parts)
    }

    private func deliver() {
        guard let group, socket.isOpen, !isEncoding else { return }
        do throws(SessionError) {
            while socket.channel.isWritable {
                if let batch: LiveBatch = try group.take(upTo: Self.directBytesMax) {
                    send(batch, as: batch.message)
                } else if group.hasUpdates, let batch: LiveBatch = try group.take() {
                    return encodeElsewhere(batch)
                } else {
                    for answer in exchange(&answers, with: []) { send(parts: [answer]) }
                    return
                }
            }
        } catch {
            socket.end(with: Failure(error))
        }
    }

    private func encodeElsewhere(_ batch: LiveBatch) {
        isEncoding = true
        Task {
            let parts: [ByteBuffer] = batch.message
            self.onLoop { sender in
                sender.isEncoding = false
                sender.send(batch, as: parts)
                sender.deliver()
            }
        }
    }

    private func send(_ batch: LiveBatch, as parts: [ByteBuffer]) {
        if !batch.failures.isEmpty { forget(batch.failures.map(\.id)) }
        send(parts: parts)
    }
}

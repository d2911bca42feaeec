internal import Synchronization

/// A remote call that this node makes to another node: the request, and the slot for its outcome. The answer, a
/// time-out, a cancellation and a broken connection can race to end the call, from different threads. The first of them
/// wins, so the caller is resumed exactly once.
final class OutgoingCall: Sendable {
    typealias Outcome = Result<[UInt8], CallError>

    private struct State {
        var completion: (@Sendable (Outcome) -> Void)?
        var early: Outcome?
        var stream: HTTP2StreamID?
    }

    let path: String
    let body: [UInt8]
    let timeout: Duration
    let ticket: CallTicket?
    private let state = Mutex(State())

    init(path: String, body: [UInt8], timeout: Duration, ticket: CallTicket? = nil) {
        self.ticket = ticket
        self.path = path
        self.body = body
        self.timeout = timeout
    }

    /// Calls `completion` with the outcome, at once if it is known already.
    func onCompletion(_ completion: @escaping @Sendable (Outcome) -> Void) {
        let early = state.withLock { state -> Outcome? in
            if state.early == nil { state.completion = completion }
            return state.early
        }
        if let early { completion(early) }
    }

    var isFinished: Bool { state.withLock { $0.early != nil } }

    /// The stream that carries the call. It is set on the event loop.
    var stream: HTTP2StreamID? {
        get { state.withLock { $0.stream } }
        set { state.withLock { $0.stream = newValue } }
    }

    /// Ends the call. Returns false if it had ended before.
    @discardableResult
    func finish(_ outcome: Outcome) -> Bool {
        let (isFirst, completion) = state.withLock { state -> (Bool, (@Sendable (Outcome) -> Void)?) in
            guard state.early == nil else { return (false, nil) }
            state.early = outcome
            defer { state.completion = nil }
            return (true, state.completion)
        }
        completion?(outcome)
        return isFirst
    }
}

internal import Synchronization

/// A remote call that another node has sent to this node, from the arrival of the whole request until its answer. It
/// runs the call's handler, and cancels the handler if the caller gives up.
///
/// The call is an object apart from its connection, because a caller whose connection breaks sends the call again on a
/// new one. That further *try* joins the running call and gets its answer, so the handler runs only once.
final class IncomingCall: Sendable {
    typealias Answer = @Sendable (OutgoingCall.Outcome) -> Void

    private struct State {
        var body: [UInt8]
        var answer: Answer?
        var outcome: OutgoingCall.Outcome?
        /// How often the caller has asked.
        var tries: Int = 0
    }

    let context: CallContext
    private let handler: TransportRoutes.CallHandler
    private let onEnd: Answer?
    private let state: Mutex<State>
    private let cancellation = CancellationSignal()

    init(context: CallContext, body: [UInt8], handler: @escaping TransportRoutes.CallHandler, onEnd: Answer?) {
        self.context = context
        self.handler = handler
        self.onEnd = onEnd
        state = Mutex(State(body: body))
    }

    /// Sends the outcome to `answer` instead of to an earlier try of the same call, at once if the outcome is known.
    /// Returns the number of this try.
    func answer(to answer: @escaping Answer) -> Int {
        let (outcome, tries) = state.withLock { state -> (OutgoingCall.Outcome?, Int) in
            state.tries += 1
            if state.outcome == nil { state.answer = answer }
            return (state.outcome, state.tries)
        }
        if let outcome { answer(outcome) }
        return tries
    }

    /// Cancels the handler's task, because the caller has gone.
    func cancel() { cancellation.give() }

    /// Cancels the handler's task, unless the caller has asked again since this try.
    func cancel(after tries: Int) {
        if state.withLock({ $0.tries == tries }) { cancel() }
    }

    func end(_ outcome: OutgoingCall.Outcome) {
        let answer = state.withLock { state -> Answer? in
            state.body = []
            state.outcome = outcome
            return state.answer.take()
        }
        answer?(outcome)
        onEnd?(outcome)
    }

    /// Runs the handler and sends the answer. If the caller goes away meanwhile, it cancels the handler's task and
    /// waits for its end.
    func run() async {
        guard !cancellation.isGiven else { return end(Self.givenUp) }
        let body: [UInt8] = state.withLock { $0.body }
        let handler = handler
        let outcome = await withTaskGroup(of: OutgoingCall.Outcome?.self) { group -> OutgoingCall.Outcome? in
            group.addTask { [context] in
                do throws(CallError) {
                    return .success(try await handler(context, body))
                } catch {
                    return .failure(error)
                }
            }
            group.addTask { [cancellation] in
                await cancellation.wait()
                return nil
            }
            let first = await group.next()
            group.cancelAll()
            return first ?? nil
        }
        if let outcome { end(outcome) } else if cancellation.isGiven { end(Self.givenUp) }
    }

    private static let givenUp: OutgoingCall.Outcome = .failure(CallError(.cancelled, "the caller had given up"))
}

/// A signal that is given at most once. One task can wait for it.
final class CancellationSignal: Sendable {
    private struct State {
        var isGiven = false
        var isAbandoned = false
        var waiter: CheckedContinuation<Void, Never>?
    }

    private let state = Mutex(State())

    var isGiven: Bool { state.withLock { $0.isGiven } }

    func give() {
        let waiter = state.withLock { state in
            state.isGiven = true
            defer { state.waiter = nil }
            return state.waiter
        }
        waiter?.resume()
    }

    /// Returns when the signal is given or the waiting task is cancelled.
    func wait() async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isOver = state.withLock { state in
                    if state.isGiven || state.isAbandoned { return true }
                    precondition(state.waiter == nil, "two tasks wait for one signal")
                    state.waiter = continuation
                    return false
                }
                if isOver { continuation.resume() }
            }
        } onCancel: {
            let waiter = state.withLock { state in
                state.isAbandoned = true
                defer { state.waiter = nil }
                return state.waiter
            }
            waiter?.resume()
        }
    }
}

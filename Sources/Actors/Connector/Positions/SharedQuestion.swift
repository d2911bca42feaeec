internal import Synchronization

/// Merges concurrent requests to another system into one. For example, a hundred queries may each need to know where a
/// database's log ends now (``SourceQuestions``), and the database should not get a hundred requests.
///
/// The answer must be fresh, so a caller gets only the answer to a request that began after its call. At most one
/// request is under way, and all callers that come meanwhile share the next one.
final class SharedQuestion<Answer: Sendable>: Sendable {
    private struct State {
        /// How many questions have begun.
        var begun: Int = 0
        var isAsking: Bool = false
        var last: (number: Int, result: Result<Answer, ConnectorError>)?
        var waiters: [AsyncSignal] = []
    }

    private enum Role {
        case taker(Result<Answer, ConnectorError>)
        case caller(number: Int)
        case waiter(AsyncSignal)
    }

    private let state = Mutex(State())

    /// One of the callers runs `ask` for all. If that caller is cancelled, another one takes over.
    func answer(by ask: () async throws(ConnectorError) -> Answer) async throws(ConnectorError) -> Answer {
        let first = state.withLock { $0.begun + 1 }
        while !Task.isCancelled {
            switch role(wanting: first) {
            case .taker(let result): return try result.get()
            case .waiter(let signal): await signal.wait()
            case .caller(let number):
                let result: Result<Answer, ConnectorError>
                do throws(ConnectorError) { result = .success(try await ask()) } catch { result = .failure(error) }
                let waiters = state.withLock { state in
                    state.isAsking = false
                    if !Task.isCancelled { state.last = (number, result) }
                    return exchange(&state.waiters, with: [])
                }
                for waiter in waiters { waiter.notify() }
            }
        }
        throw .cancelled
    }

    private func role(wanting first: Int) -> Role {
        state.withLock { state in
            if let last = state.last, last.number >= first { return .taker(last.result) }
            guard !state.isAsking else {
                let signal = AsyncSignal()
                state.waiters.append(signal)
                return .waiter(signal)
            }
            state.isAsking = true
            state.begun += 1
            return .caller(number: state.begun)
        }
    }
}

internal import Actors
internal import Synchronization

/// Lets one task work at a time, in the order in which they came.
final class WaitingLine: Sendable {
    private let line: Mutex<[AsyncSignal]> = Mutex([])

    func serve<Value: Sendable>(
        _ work: () async throws(CoordinationError) -> Value
    ) async throws(CoordinationError) -> Value {
        let signal = AsyncSignal()
        line.withLock { $0.append(signal) }
        defer {
            let first: AsyncSignal? = line.withLock { line in
                line.removeAll { $0 === signal }
                return line.first
            }
            first?.notify()
        }
        while line.withLock({ $0.first !== signal }) {
            guard !Task.isCancelled else { throw CoordinationError(.timeout, "nobody waits for the rows any more") }
            await signal.wait()
        }
        return try await work()
    }
}

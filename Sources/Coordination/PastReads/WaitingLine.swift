internal import Actors
internal import Synchronization

/// An asynchronous mutex that is granted in order of arrival. ``PastReads`` and ``Verifications`` use it to compute
/// only one set of views again at a time, because each such computation takes much memory. ``serve(_:)`` runs the work
/// of one task at a time, and a task that is cancelled while it waits leaves the line.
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

internal import Actors
internal import Synchronization

/// Lets one task work at a time, in the order in which they came.
final class WaitingLine: Sendable {
    private let line: Mutex<[Doorbell]> = Mutex([])

    func serve<Value: Sendable>(
        _ work: () async throws(CoordinationError) -> Value
    ) async throws(CoordinationError) -> Value {
        let bell: Doorbell = Doorbell()
        line.withLock { $0.append(bell) }
        defer {
            let first: Doorbell? = line.withLock { line in
                line.removeAll { $0 === bell }
                return line.first
            }
            first?.ring()
        }
        while line.withLock({ $0.first !== bell }) {
            guard !Task.isCancelled else { throw CoordinationError(.timeout, "nobody waits for the rows any more") }
            await bell.wait()
        }
        return try await work()
    }
}

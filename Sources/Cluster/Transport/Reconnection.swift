/// Retries connections and calls, so that one broken connection does not make a healthy peer look lost.
package enum Reconnection {
    /// Provides a usable connection to the peer, and makes it if necessary.
    package typealias Connect = @Sendable () async throws(CallError) -> PeerConnection

    /// How long to keep trying a peer that is not known to be gone.
    package static let limit: Duration = .seconds(4)
    /// How long a call goes on after its connection has ended, so that its caller can ask again.
    static let grace: Duration = .seconds(10)
    private static let firstPause: Duration = .milliseconds(2)
    private static let longestPause: Duration = .milliseconds(200)

    /// Tries until there is a connection, for as long as the failures may pass (``CallError/mayPass``).
    package static func connection(
        within limit: Duration = limit, _ connect: Connect
    ) async throws(CallError) -> PeerConnection {
        let end: ContinuousClock.Instant = .now + limit
        var pause: Duration = firstPause
        while true {
            do throws(CallError) {
                return try await connect()
            } catch {
                guard error.mayPass, .now + pause < end else { throw error }
                do { try await Task.sleep(for: pause) } catch _ { throw CallError(.cancelled, "the caller gave up") }
                pause = min(longestPause, pause * 2)
            }
        }
    }

    /// Makes a call, and repeats it on a new connection whenever its own breaks.
    ///
    /// - Parameter once: the peer runs the call only once, and gives a repetition the same answer.
    package static func call(
        _ path: String, _ body: [UInt8], within timeout: Duration, once: Bool, connectTimeout: Duration = limit,
        _ connect: Connect
    ) async throws(CallError) -> [UInt8] {
        var connection: PeerConnection = try await Self.connection(within: min(connectTimeout, timeout), connect)
        var ticket: CallTicket? = once ? CallTicket.next() : nil
        let end: ContinuousClock.Instant = .now + timeout
        var left: Duration = timeout
        while true {
            do throws(CallError) {
                return try await connection.call(path, body, within: left, ticket: ticket)
            } catch {
                guard error.status == .unavailable, !connection.isUsable else { throw error }
                let next: PeerConnection = try await Self.connection(within: min(connectTimeout, end - .now), connect)
                left = end - .now
                guard next !== connection, left > .zero else { throw error }
                connection = next
                ticket?.isRepetition = true
            }
        }
    }
}

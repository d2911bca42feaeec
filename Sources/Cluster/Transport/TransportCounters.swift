internal import Synchronization

// What the transport between nodes shows to administrators: counters for the metrics, and a throttle that keeps refused
// connections from flooding the log output.

/// Counts since the transport was created, for metrics. Every field except `connections` only grows.
package struct TransportCounts: Sendable, Equatable {
    /// Open connections, made by either side.
    package var connections = 0
    package var connectionsAccepted = 0
    package var connectionsMade = 0
    /// Accepted connections that were closed at once because there were too many.
    package var connectionsOverLimit = 0
    /// Failed handshakes: strangers, other clusters, wrong secrets or certificates, and time-outs.
    package var connectionsRefused = 0
    /// Connections ended because the peer broke the protocol or a budget.
    package var connectionsAbused = 0
    /// Connections whose ping was not answered.
    package var connectionsLost = 0
    package var callsMade = 0
    package var callsFailed = 0
    package var callsServed = 0
    package var streamsOpened = 0
    package var framesReceived = 0
    package var bytesReceived = 0
    package var bytesSent = 0

    package init() {}
}

/// The counters themselves. Many threads update them.
final class TransportCounters: Sendable {
    private let counts = Mutex(TransportCounts())

    /// Updates several counts together. Call it once per event or read of a socket, never per row.
    func update(_ body: (inout TransportCounts) -> Void) {
        counts.withLock { body(&$0) }
    }

    var current: TransportCounts { counts.withLock { $0 } }
}

/// Lets one log line of each kind through per interval, and counts the others. So a flood of refusals gives only a few
/// lines. An identical line must wait longer.
package final class LogThrottle: Sendable {
    private struct Kind {
        var nextAt: Int64
        var suppressed: Int
    }

    private struct State {
        var kinds: [String: Kind] = [:]
        /// Until when each text counts as a repetition.
        var said: [String: Int64] = [:]
    }

    private static let intervalNanoseconds: Int64 = 1_000_000_000
    private static let repetitionNanoseconds: Int64 = 10_000_000_000
    private let state = Mutex(State())

    package init() {}

    /// How many lines of this kind were held back since the last one. nil if this line must be held back, too.
    ///
    /// - Parameter text: identical texts count as repetitions. nil if none does.
    package func pass(_ kind: String, _ text: String? = nil, now: Int64) -> Int? {
        state.withLock { state in
            let known = state.kinds[kind]
            let isRepeated = text.flatMap { state.said[$0] }.map { now < $0 } ?? false
            if isRepeated || known.map({ now < $0.nextAt }) ?? false {
                state.kinds[kind] = Kind(nextAt: known?.nextAt ?? now, suppressed: (known?.suppressed ?? 0) + 1)
                return nil
            }
            // One line per kind and interval is let through, so only a few recent texts are remembered.
            state.said = state.said.filter { now < $0.value }
            if let text { state.said[text] = now + Self.repetitionNanoseconds }
            state.kinds[kind] = Kind(nextAt: now + Self.intervalNanoseconds, suppressed: 0)
            return known?.suppressed ?? 0
        }
    }
}

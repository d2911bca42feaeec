internal import Dataflow
internal import NIOCore
internal import Session

/// Ends the connection of a client that stalls in a transaction. A transaction locks whole tables, so such a client
/// would block all other writers.
extension Conversation {
    /// Call it while another transaction waits for a lock of this one. It ends the connection if the client has neither
    /// sent nor taken a byte for longer than its settings allow.
    func endIfStalled() {
        guard let limit: Duration = session.assumeIsolated({ $0.stallLimit }) else { return }
        var reason = SessionError(
            .execution, .idleInTransactionSessionTimeout,
            "terminating connection because its client has stalled while another transaction waits for its lock",
            hint: "The transaction was rolled back. If the client needs such pauses, raise stalled_client_timeout.")
        reason.detail = "The client has sent nothing and read nothing for \(limit)."
        link.end(ifSilentFor: limit, reason)
    }

    /// When a statement that now begins to send or take rows must end. nil if it has no limit.
    var statementEnd: ContinuousClock.Instant? {
        session.assumeIsolated { $0.settings.statementLimit < SessionSettings.noLimit ? $0.deadline : nil }
    }
}

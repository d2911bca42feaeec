/// A message from one worker to another on behalf of an exchange. Messages must be delivered in the order in which they
/// were sent.
package enum ExchangeMessage: Sendable {
    /// Rows for the receiver's vnodes. `edge` is the id of the exchange node.
    case rows(edge: OperatorID, Delta)
    /// From a worker: it has flushed a stage, and knows of no work before the stage `next`.
    ///
    /// To a worker: all have sent the barrier with this number, and it has the rows that they sent before. `next` is the
    /// least of theirs.
    case barrier(Int, next: Int)

    /// The stage of the operators with no exchange behind them. No barrier follows it.
    package static var lastStage: Int { 1 << 20 }
}

/// A message with the worker that it is for.
package struct OutboundMessage: Sendable {
    /// The target of a barrier.
    package static var everyone: Int { -1 }
    /// The barrier of a message that its receiver waits for anyway.
    package static var noBarrier: Int { -1 }

    package var target: Int
    package var message: ExchangeMessage
    /// The number of the barrier that must not overtake it.
    package var barrier: Int

    package init(target: Int, message: ExchangeMessage, barrier: Int) {
        self.target = target
        self.message = message
        self.barrier = barrier
    }
}

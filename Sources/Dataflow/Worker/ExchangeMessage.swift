/// Several workers compute the views together, each for its own share of the keys. They work in numbered steps, called
/// *epochs*, and must pass rows to each other within an epoch, for example to bring the rows of one group together.
///
/// A message between workers. An *exchange* is the operator that sends each row to the worker that owns its key, and a
/// *barrier* says that a worker has sent all rows of one stage of the epoch (see ``Schedule``). Messages must be
/// delivered in the order in which they were sent.
package enum ExchangeMessage: Sendable {
    /// Rows whose keys the receiver owns. `edge` is the id of the exchange operator.
    case rows(edge: OperatorID, Delta)
    /// Sent by a worker, it says that the worker has flushed a stage, and knows of no work before the stage `next`.
    ///
    /// Received by a worker, it says that all workers have sent the barrier with this number, and that the rows they
    /// sent before have arrived. `next` is then the least of their values.
    case barrier(Int, next: Int)

    /// The stage of the operators with no exchange behind them. No barrier follows it.
    package static var lastStage: Int { 1 << 20 }
}

/// A message with the worker that it is for.
package struct OutboundMessage: Sendable {
    /// The target of a barrier.
    package static var everyone: Int { -1 }
    /// The value of ``barrier`` for a message that no barrier must wait for, because its receiver waits for it anyway.
    package static var noBarrier: Int { -1 }

    package var target: Int
    package var message: ExchangeMessage
    /// The number of the barrier that must not overtake this message.
    package var barrier: Int

    package init(target: Int, message: ExchangeMessage, barrier: Int) {
        self.target = target
        self.message = message
        self.barrier = barrier
    }
}

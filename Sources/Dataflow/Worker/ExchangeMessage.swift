/// What one worker sends to another for an exchange, in order.
package enum ExchangeMessage: Sendable {
    /// Rows for the receiver's vnodes. `edge` is the id of the exchange node.
    case rows(edge: OperatorID, Delta)
    /// The sender has sent all rows of the current epoch for this edge.
    case barrier(edge: OperatorID)

    package var edge: OperatorID {
        switch self {
        case .rows(let edge, _), .barrier(let edge): edge
        }
    }
}

/// A message with the worker that it is for.
package struct OutboundMessage: Sendable {
    /// The target of a barrier that stands for one to each worker: see ``Worker/gathersBarriers``.
    package static let everyone: Int = -1

    package var target: Int
    package var message: ExchangeMessage

    package init(target: Int, message: ExchangeMessage) {
        self.target = target
        self.message = message
    }
}

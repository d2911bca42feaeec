/// Collects the messages that a worker has for other workers. A ``Worker`` does no I/O itself, so its caller drains the
/// outbox and delivers the messages.
///
/// A message has either rows whose keys another worker owns, or a *barrier*, which says that this worker has sent all
/// rows of one stage of the current epoch (a step of the pipeline). The outbox numbers the barriers, and labels rows
/// with the barrier that must not overtake them.
final class Outbox {
    private var messages: [OutboundMessage] = []
    /// The barriers of an epoch are numbered from 0.
    private var nextBarrier: Int = 0

    /// Begins an epoch, which has one barrier between each two stages.
    func begin() { nextBarrier = 0 }

    func send(_ rows: Delta, on edge: OperatorID, to target: Int) {
        messages.append(OutboundMessage(target: target, message: .rows(edge: edge, rows), barrier: nextBarrier))
    }

    func sendBarrier(next: Int) {
        let barrier: ExchangeMessage = .barrier(nextBarrier, next: next)
        messages.append(OutboundMessage(target: OutboundMessage.everyone, message: barrier, barrier: nextBarrier))
        nextBarrier += 1
    }

    /// Passes all messages to `body` and removes them. Messages that `body` adds wait for the next call.
    func drain(_ body: (OutboundMessage) -> Void) {
        guard !messages.isEmpty else { return }
        var taken: [OutboundMessage] = exchange(&messages, with: [])
        taken.forEach(body)
        taken.removeAll(keepingCapacity: true)
        if messages.isEmpty { messages = taken }
    }
}

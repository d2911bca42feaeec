internal import Dataflow
internal import Session

/// The answer to a subscription, which goes on until an error ends it. No task waits for its rows, because a task would
/// double a subscriber's memory.
final class SubscriptionAnswer {
    fileprivate let rows: Answer
    fileprivate let write: (Delta, inout Range<Int>, inout Output) -> Void
    /// Whether ReadyForQuery follows the error.
    var isOwedReady: Bool = false
    var isCancelled: Bool = false

    fileprivate init(_ cursor: Cursor, _ write: @escaping (Delta, inout Range<Int>, inout Output) -> Void) {
        rows = Answer("", counting: cursor)
        rows.isFetch = true
        self.write = write
    }
}

extension Conversation {
    /// Makes the rows of an endless cursor the answer to the present message.
    func subscribe(_ cursor: Cursor, _ write: @escaping (Delta, inout Range<Int>, inout Output) -> Void) {
        subscription = SubscriptionAnswer(cursor, write)
        cursor.listen(wake)
    }

    /// Says that the subscription's rows become stale with the next epoch, or are complete again with the last one.
    func tellSubscriber(isStale: Bool) {
        let text: String =
            isStale
            ? "these rows are stale, because a table under them is loading or has stopped"
            : "these rows are no longer stale"
        tell(text, isWarning: isStale)
    }

    /// Sends the rows that are there, and returns when it would have to wait for an epoch.
    func sendUpdates(of answer: SubscriptionAnswer) async throws(SessionError) {
        repeat {
            guard !answer.isCancelled, !Task.isCancelled else {
                answer.rows.cursor?.hasFailed = true
                throw .cancelledByUser
            }
            answer.rows.left = .max
            if answer.rows.cursor?.wouldWait == false { _ = try await send(answer.rows, limit: .max, answer.write) }
            await link.drain()
        } while answer.rows.cursor?.wouldWait == false || Task.isCancelled
        answer.rows.cursor?.tidy()
        link.decoder.tidy()
    }
}

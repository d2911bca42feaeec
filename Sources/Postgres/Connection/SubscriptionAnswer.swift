internal import Dataflow
internal import Session

/// With `SUBSCRIBE`, a PostgreSQL client receives the changes of a view as an answer that goes on until an error or a
/// cancel ends it. This class holds the state of that answer, and the extension below sends the changes.
///
/// No task waits for the next change, because a task would double a subscriber's memory. Instead, new rows wake the
/// connection, which then calls `sendUpdates(of:)`.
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

    /// Tells the client that the rows from now on are stale, or that the rows just sent are complete again.
    func tellSubscriber(isStale: Bool) {
        let text: String =
            isStale
            ? "these rows are stale, because a table under them is loading or has stopped"
            : "these rows are no longer stale"
        tell(text, isWarning: isStale)
    }

    /// Sends the rows that are ready, and returns when it would have to wait for further changes.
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

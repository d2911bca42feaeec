import Synchronization

/// Dataprism processes records in numbered steps, called *epochs*, and appends a record to the log that says how far
/// each epoch reads. A commit of its own for that record would cost another sync of the disk. So the writer *offers*
/// the append in advance, and the log adds it to the next commit of users' records, which the epoch then covers. This
/// class is the handshake between that writer and the log's committing thread.
///
/// A log may ignore an offer. The writer must call ``withdraw()`` to learn whether the append was made.
package final class AppendOffer: Sendable {
    /// Makes the append. Its argument is what ``EventLog/ends(since:)`` will return after the commit. It runs within
    /// the transaction, so it must be quick. Returning nil ends the offer.
    package typealias Maker = @Sendable (_ ends: [TopicPartition: Int64]) -> PartitionAppend?

    /// The result of an offer whose append was made and is durable.
    package struct Accepted: Sendable {
        package let firstOffset: Int64
        /// The log's position after the commit that has made the append.
        package let mark: AppendCursor
    }

    typealias Outcome = Result<Accepted?, LogError>

    private enum State {
        case open
        case taken(waiter: CheckedContinuation<Outcome, Never>?)
        case over(Outcome)
    }

    let mark: AppendCursor
    let make: Maker
    private let isDue: @Sendable () -> Bool
    private let state = Mutex(State.open)

    /// - Parameter isDue: while this returns false, commits leave the offer alone.
    package init(since mark: AppendCursor, isDue: @escaping @Sendable () -> Bool, make: @escaping Maker) {
        self.mark = mark
        self.isDue = isDue
        self.make = make
    }

    /// Returns true if the log may make the append. The log must then call ``finish(_:)``.
    func take() -> Bool {
        state.withLock { state in
            guard case .open = state, isDue() else { return false }
            state = .taken(waiter: nil)
            return true
        }
    }

    func finish(_ outcome: Outcome) {
        if case .taken(let waiter) = state.withLock({ exchange(&$0, with: .over(outcome)) }) {
            waiter?.resume(returning: outcome)
        }
    }

    /// Ends the offer. If a commit has taken it, this waits for that commit. Returns nil if nothing was appended.
    ///
    /// - Throws: `indefinite` if it is unknown whether the append was made.
    package func withdraw() async throws(LogError) -> Accepted? {
        let outcome: Outcome = await withCheckedContinuation { waiter in
            state.withLock { state in
                if case .open = state { state = .over(.success(nil)) }
                if case .over(let outcome) = state {
                    waiter.resume(returning: outcome)
                } else {
                    state = .taken(waiter: waiter)
                }
            }
        }
        return try outcome.get()
    }
}

package import Coordination
package import Dataflow

/// The subscriptions of one client, for any protocol. Their changes come together, in one batch for each epoch.
///
/// The group follows the client's rights. It ends when the log-in expires or is revoked, when it is closed, and when it is released.
package final class LiveGroup: Sendable {
    private static let unavailable = SessionError(.statement, .featureNotSupported, "live queries are not available")

    package init(for client: Client, _ sessions: Sessions) {}

    /// Begins a subscription, and returns its columns. Its first rows come with a batch, which may be there before this returns.
    package func add(_ request: LiveRequest, as id: Int) async throws(SessionError) -> [ColumnSchema] {
        throw Self.unavailable
    }

    /// Ends a subscription. No batch that is taken afterwards has an update of it.
    package func remove(_ id: Int) {}

    /// Gives the group other credentials. Each subscription gets the difference to the rows that these allow, or fails.
    package func change(to client: Client) async throws(SessionError) { throw Self.unavailable }

    /// From now on, `listener` is called on any thread when there may be news. It must return at once.
    package func listen(_ listener: @escaping @Sendable () -> Void) {}

    /// Whether ``take(upTo:)`` has a batch or an error.
    package var hasNews: Bool { true }

    /// The next batch. nil if there is none yet, or if its rows have more than `bytesMax` bytes. It never waits.
    ///
    /// - Throws: why the whole group has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(SessionError) -> LiveBatch? { throw Self.unavailable }

    /// Ends all subscriptions, and drops what waits. ``take(upTo:)`` throws this error from now on.
    package func close(_ error: SessionError) {}
}

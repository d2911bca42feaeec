package import Coordination
package import Dataflow

/// A client can subscribe to several queries over one connection, and is then sent the changes of their results. This
/// is the handle with which a protocol's code adds and removes the subscriptions of one client, and takes their
/// changes. The changes are delivered together, in one ``LiveBatch`` for each epoch (a numbered step of the pipeline),
/// so that the client's results stay consistent with each other.
///
/// The group follows changes of the client's rights. It ends when the log-in expires or is revoked, when it is closed,
/// or when the last reference to it is released.
package final class LiveGroup: Sendable {
    package static let subscriptionsMax: Int = 1_000

    private let outbox: LiveOutbox
    private let sessions: Sessions
    /// The client as it was when the group was made. Only the first subscription uses it; from then on, the node tracks
    /// the group's client.
    private let firstClient: Client

    package init(for client: Client, _ sessions: Sessions) {
        self.sessions = sessions
        firstClient = client
        outbox = LiveOutbox { [live = sessions.live] outbox, serial in Task { await live.remove(serial, from: outbox) }
        }
    }

    deinit { close(SessionError(CoordinationError(.stopped, "the client has gone"))) }

    /// Begins a subscription, and returns its columns. Its first rows come with a batch, which may be there before this
    /// returns.
    package func add(_ request: LiveRequest, as id: Int) async throws(SessionError) -> [ColumnSchema] {
        try await add(request, as: id, serial: try reserve(id))
    }

    /// Takes the id for ``add(_:as:serial:)``, and returns the serial number. From now on, ``remove(_:)`` ends that
    /// subscription, even if it has not begun.
    package func reserve(_ id: Int) throws(SessionError) -> Int { try outbox.open(id, countMax: Self.subscriptionsMax) }

    /// Begins a subscription whose id is reserved.
    package func add(_ request: LiveRequest, as id: Int, serial: Int) async throws(SessionError) -> [ColumnSchema] {
        // This runs in a child task, because a task keeps the memory of its deepest calls until it ends, and the
        // caller's task lasts as long as the connection.
        let result: Result<[ColumnSchema], SessionError>? = await withTaskGroup { [self] tasks in
            tasks.addTask { () async -> Result<[ColumnSchema], SessionError> in
                do throws(SessionError) {
                    return .success(
                        try await self.sessions.live.add(
                            request, id: id, serial: serial, to: self.outbox, of: self.firstClient, self.sessions))
                } catch {
                    self.outbox.remove(id, serial: serial)
                    return .failure(error)
                }
            }
            return await tasks.next()
        }
        return try (result ?? .failure(.cancelled)).get()
    }

    /// Ends a subscription. No batch that is taken afterwards has an update of it.
    package func remove(_ id: Int) {
        guard let serial: Int = outbox.remove(id) else { return }
        Task { [live = sessions.live, outbox] in await live.remove(serial, from: outbox) }
    }

    /// Gives the group other credentials. Each subscription gets the difference to the rows that these allow, or fails.
    /// A group without subscriptions follows its client's rights only from the first call on.
    package func change(to client: Client) async throws(SessionError) {
        try await sessions.live.change(outbox, to: client, sessions)
    }

    /// Waits for the writes that `settings` name. Then all changes that they have made are ready for ``take(upTo:)``.
    package func catchUp(_ settings: SessionSettings) async throws(SessionError) {
        try await sessions.live.catchUp(outbox, settings)
    }

    /// From now on, `listener` is called on any thread when there may be updates. It must return at once.
    package func listen(_ listener: @escaping @Sendable () -> Void) { outbox.listen(listener) }

    /// Whether ``take(upTo:)`` has a batch or an error.
    package var hasUpdates: Bool { outbox.hasUpdates }

    /// The next batch. nil if there is none yet, or if its rows have more than `bytesMax` bytes. It never waits.
    ///
    /// - Throws: why the whole group has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(SessionError) -> LiveBatch? { try outbox.take(upTo: bytesMax) }

    /// Ends all subscriptions, and drops what waits. ``take(upTo:)`` throws this error from now on.
    package func close(_ error: SessionError) {
        outbox.close(error)
        Task { [live = sessions.live, outbox] in await live.close(outbox, error) }
    }
}

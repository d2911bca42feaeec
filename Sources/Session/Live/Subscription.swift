internal import Actors
package import Coordination
package import Dataflow
package import Log
internal import Synchronization

/// A stream that carries a single subscription, as `SUBSCRIBE`, `LISTEN` and server-sent events need it. The
/// subscription ends when the last reference to this object is released.
package final class Subscription: Sendable {
    /// What the client gets for one epoch.
    package struct LiveEvent: Sendable {
        package let epoch: Epoch
        /// See ``LiveBatch/position``.
        package let position: String?
        package let update: LiveUpdate
    }

    package let columns: [ColumnSchema]
    private let group: LiveGroup
    private let signal = AsyncSignal()
    private let lastToken: Mutex<String?> = Mutex(nil)

    package init(_ request: LiveRequest, for client: Client, _ sessions: Sessions) async throws(SessionError) {
        group = LiveGroup(for: client, sessions)
        columns = try await group.add(request, as: 0)
        group.listen { [signal] in signal.notify() }
    }

    /// From now on, `listener` is called on any thread when there may be updates. It must return at once.
    package func listen(_ listener: @escaping @Sendable () -> Void) {
        group.listen { [signal] in
            signal.notify()
            listener()
        }
    }

    /// Whether ``take(upTo:)`` has an event or an error.
    package var hasUpdates: Bool { group.hasUpdates }

    /// The next event. nil if there is none yet, or if it has more than `bytesMax` bytes.
    ///
    /// - Throws: why the subscription has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(SessionError) -> LiveEvent? {
        do throws(SessionError) {
            guard let batch: LiveBatch = try group.take(upTo: bytesMax) else { return nil }
            if let error: SessionError = batch.failures.first?.error {
                group.close(error)
                throw error
            }
            lastToken.withLock { $0 = batch.updates[0].token }
            return LiveEvent(epoch: batch.epoch, position: batch.position, update: batch.updates[0])
        } catch {
            var ended: SessionError = error
            let mayResume: Bool =
                if case .node(let code) = error.origin { code != .relationUnknown } else { error.origin == .overload }
            if mayResume, error.hint != LiveQueries.beginAgain, let token: String = lastToken.withLock({ $0 }) {
                ended.hint = "Subscribe again, on any node, after the last token that you got: \(token)"
            }
            throw ended
        }
    }

    /// Waits for the next event. One task may wait at a time.
    package func next() async throws(SessionError) -> LiveEvent {
        while true {
            if let event: LiveEvent = try take() { return event }
            if Task.isCancelled { throw .cancelled }
            await signal.wait()
        }
    }

    /// Drops what waits. ``take(upTo:)`` throws this error from now on.
    package func close(_ error: SessionError) { group.close(error) }
}

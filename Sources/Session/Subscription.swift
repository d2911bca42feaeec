internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import Synchronization

/// One client's subscription to a view, for any protocol. It ends when it is released.
package final class Subscription: Sendable {
    package struct Options: Sendable {
        package var start: SubscriptionStart = .rows
        /// The bytes of merged changes that may wait for the client.
        package var budget: Int = Subscriber.budgetDefault
        /// How long to wait for a node that has not reached the token yet.
        package var timeout: Duration = .seconds(30)

        package init() {}
    }

    package let view: Relation
    /// Wait and listen with it, but take the changes from here.
    package let subscriber: Subscriber
    private let caller: Caller
    /// The last token that the client got, and the policy that allowed it until a time.
    private let last: Mutex<(token: String?, policy: Policy?, until: Int64)> = Mutex((nil, nil, .min))

    /// The caller must be allowed to read the view.
    package init(to view: Relation, _ options: Options, for caller: Caller) async throws(SessionError) {
        (self.view, self.caller) = (view, caller)
        let rights: Rights? = try await caller.rights()
        do throws(CoordinationError) {
            subscriber = try await caller.coordinator.subscribe(
                to: view, from: options.start, budget: options.budget, timeout: options.timeout, rights: rights)
        } catch {
            var error: SessionError = SessionError(ofThePast: error)
            if [.snapshotTooOld, .invalidParameterValue].contains(error.code) {
                error.hint = "Subscribe without a token to begin with all rows."
            }
            throw error
        }
    }

    deinit { subscriber.close(CoordinationError(.stopped, "the client has gone")) }

    /// The next changes. nil if there are none yet, or if they have more than `bytesMax` bytes.
    ///
    /// - Throws: why the subscription has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(SessionError) -> ViewChanges? {
        try checkRights()
        do throws(CoordinationError) {
            guard let changes: ViewChanges = try subscriber.take(upTo: bytesMax) else { return nil }
            last.withLock { $0.token = changes.token }
            return changes
        } catch {
            var ended: SessionError = SessionError(ofThePast: error)
            if error.code != .relationUnknown, let token: String = last.withLock({ $0.token }) {
                ended.hint =
                    ended.code == .snapshotTooOld
                    ? "Subscribe without a token to begin with all rows."
                    : "Subscribe again, on any node, after the last token that you got: \(token)"
            }
            throw ended
        }
    }

    /// A node reads the control log up to an epoch before it serves that. So its last policy holds for all changes here.
    private func checkRights() throws(SessionError) {
        guard let policy: Policy = caller.coordinator.lastPolicy else { return }
        if last.withLock({ $0.policy === policy && ($0.until == .max || $0.until > WallClock.microseconds) }) { return }
        let identity: Identity = caller.client.identity
        guard identity != .anyone || !policy.hasUsers,
            let rights: Rights = policy.rights(ofClient: caller.client, now: WallClock.microseconds)
        else {
            let reason: String =
                identity == .anyone ? "the node now asks for a log-in" : "this log-in has expired or was revoked"
            throw SessionError(
                .statement, .invalidAuthorizationSpecification, reason,
                hint: "Log in, and subscribe after the last token that you got.")
        }
        // The end of a dropped view has its own error.
        let own: Relation? = policy.catalog[view.id] ?? policy.catalog[named: view.name]
        // After a release, it is the version that serves that counts.
        guard let id: RelationID = view.standby == nil ? own?.standby?.serving ?? own?.id : own?.id else { return }
        if let reason: String = rights.refusal(of: .read(id)) {
            throw SessionError(.statement, .insufficientPrivilege, "permission denied: \(reason)")
        }
        last.withLock { ($0.policy, $0.until) = (policy, rights.expires) }
    }
}

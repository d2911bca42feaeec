internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import SQL
internal import Synchronization

/// One client's subscription to a view, for any protocol. It follows the client's rights, and ends when it is released.
package final class Subscription: Sendable {
    package typealias Options = SubscriptionRequest

    private struct State {
        var subscriber: Subscriber
        /// What the subscriber has begun with.
        var request: Options
        /// The version whose rights count.
        var followed: (id: RelationID, name: String)
        /// The policy that has allowed it until a time.
        var policy: Policy?
        var until: Int64 = .min
        /// Why its rights could not be followed.
        var failure: SessionError?
        var listener: (@Sendable () -> Void)?
    }

    package let view: Relation
    /// It keeps the role and the settings that it began with.
    private let caller: Caller
    private let sessions: Sessions
    private let state: Mutex<State>

    /// Wait with it, but take the changes from here. Other rights bring another one.
    package var subscriber: Subscriber { state.withLock { $0.subscriber } }

    /// Signs the tokens of a subscription that has its own kind of them. nil if the client's tokens need no signature.
    package static func signer(for rights: Rights?, _ sessions: Sessions) async throws(SessionError) -> TokenSigner? {
        do throws(CoordinationError) { return try await sessions.coordinator.tokenSigner(for: rights) } catch {
            throw SessionError(error)
        }
    }

    /// The caller must be allowed to read all columns of the view.
    package init(to view: Relation, _ options: Options, for client: Client, _ sessions: Sessions)
        async throws(SessionError)
    {
        self.view = view
        self.sessions = sessions
        let caller = Caller(client, sessions.coordinator)
        self.caller = caller
        let rights: Rights? = try await caller.rights()
        var request: Options = options
        request.filter = try await Self.filter(of: view, (view.id, view.name), rights, client, sessions)
        let first: Subscriber = try await Self.subscribe(to: view, request, rights, sessions)
        state = Mutex(State(subscriber: first, request: request, followed: (view.id, view.name)))
        begin(first, request, rights)
    }

    deinit { subscriber.close(CoordinationError(.stopped, "the client has gone")) }

    private static func subscribe(to view: Relation, _ request: Options, _ rights: Rights?, _ sessions: Sessions)
        async throws(SessionError) -> Subscriber
    {
        do throws(CoordinationError) {
            return try await sessions.coordinator.subscribe(to: view, request, rights: rights)
        } catch {
            var error: SessionError = SessionError(ofThePast: error)
            if [.snapshotTooOld, .invalidParameterValue].contains(error.code) { error.hint = beginAgain }
            throw error
        }
    }

    private static let beginAgain: String = "Subscribe without a token to begin with all rows."

    private func begin(_ next: Subscriber, _ request: Options, _ rights: Rights?) {
        // Its sub-queries have run at an earlier epoch.
        if next.filter?.relations.isEmpty == false { next.hold() }
        state.withLock { state in
            state.subscriber = next
            state.request = request
            state.policy = rights?.policy
            state.until = rights?.expires ?? .min
            if let listener = state.listener { next.listen(listener) }
        }
        next.vet { [weak self] in await self?.review($0) }
    }

    /// From now on, `listener` is called when there may be news. It must return at once.
    package func listen(_ listener: @escaping @Sendable () -> Void) {
        state.withLock { state in
            state.listener = listener
            state.subscriber.listen(listener)
        }
    }

    /// The next changes. nil if there are none yet, or if they have more than `bytesMax` bytes.
    ///
    /// - Throws: why the subscription has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(SessionError) -> ViewChanges? {
        let own: Subscriber = subscriber
        try checkRights(own)
        do throws(CoordinationError) { return try own.take(upTo: bytesMax) } catch {
            guard own === subscriber else { return try take(upTo: bytesMax) }
            if let failure: SessionError = state.withLock({ $0.failure }) { throw failure }
            var ended: SessionError = SessionError(ofThePast: error)
            if error.code != .relationUnknown, let token: String = own.lastToken {
                ended.hint =
                    ended.code == .snapshotTooOld
                    ? Self.beginAgain : "Subscribe again, on any node, after the last token that you got: \(token)"
            }
            throw ended
        }
    }

    // MARK: Rights

    /// After a release, it is the version that serves that counts, unless the client has named another one.
    private static func serving(_ known: (id: RelationID, name: String), like view: Relation, _ rights: Rights)
        throws(SessionError) -> (relation: Relation, part: Restriction)
    {
        let catalog: CatalogState = rights.policy.catalog
        guard let own: Relation = catalog[known.id] ?? catalog[named: known.name],
            let now: Relation = view.standby == nil ? catalog[catalog.serving(for: own.id)] : own
        else { throw SessionError(ofThePast: CoordinationError(.relationUnknown, "\"\(view.name)\" was dropped")) }
        let lack: String? = rights.refusal(of: .readSome(now.id, column: nil))
        guard lack == nil, let part: Restriction = rights.restriction(on: now.id, in: catalog) else {
            throw SessionError(
                .statement, .insufficientPrivilege, "permission denied: \(lack ?? "its policies have changed")")
        }
        return (now, part)
    }

    /// nil for all rows.
    private static func filter(
        of view: Relation, _ known: (id: RelationID, name: String), _ rights: Rights?, _ client: Client,
        _ sessions: Sessions
    ) async throws(SessionError) -> RowFilter? {
        guard let rights, !rights.mayDoAll else { return nil }
        var (now, part): (Relation, Restriction) = try serving(known, like: view, rights)
        guard part.rows != nil else { return nil }
        now.columns = view.columns
        return try await sessions.open(SessionSettings(), for: client).filter(of: now, part, rights)
    }

    /// A node reads the control log up to an epoch before it serves that. So its last policy holds for all changes here.
    private func checkRights(_ own: Subscriber) throws(SessionError) {
        guard let policy: Policy = caller.coordinator.lastPolicy else { return }
        if state.withLock({ $0.policy === policy && ($0.until == .max || $0.until > WallClock.microseconds) }) {
            return
        }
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
        if !rights.mayDoAll || own.filter != nil {
            let (now, part) = try Self.serving(state.withLock { $0.followed }, like: view, rights)
            state.withLock { $0.followed = (now.id, now.name) }
            if part.rows != nil || own.filter != nil { own.hold() }
        }
        state.withLock { state in
            guard state.subscriber === own else { return }
            state.policy = policy
            state.until = rights.expires
        }
    }

    /// If policies give the client other rows now, it resumes after its last token, and so gets the difference.
    private func review(_ own: Subscriber) async {
        do throws(SessionError) {
            let rights: Rights? = try await caller.rights()
            let known: (id: RelationID, name: String) = state.withLock { $0.followed }
            var request: Options = state.withLock { $0.request }
            request.filter = try await Self.filter(of: view, known, rights, caller.client, sessions)
            if case let read:[RelationID] = request.filter?.relations ?? [], read != own.watched {
                // They may have changed while nothing watched them.
                own.watched = read
                own.hold()
            }
            // A filter with a clock of its own is made anew each time, and the difference brings all changes.
            let hasAged: Bool = own.filter?.clock != nil && own.lastToken != nil
            guard request.filter?.digest != own.filter?.digest || hasAged else { return }
            own.hold()
            if let token: String = own.lastToken {
                request.start = .after(token)
                request.former = own
            }
            let now: Relation =
                try rights.map { own throws(SessionError) in
                    try Self.serving(known, like: view, own).relation
                } ?? view
            guard ColumnMap(from: now.columns, to: view.columns).isSame else {
                throw SessionError(
                    .statement, .insufficientPrivilege, "the policies on \"\(view.name)\" now give you other rows",
                    hint: Self.beginAgain)
            }
            let next: Subscriber = try await Self.subscribe(to: now, request, rights, sessions)
            let end = CoordinationError(.stopped, "the subscription has ended")
            if own.isOver { next.close(end) }
            begin(next, request, rights)
            own.close(end)
        } catch {
            state.withLock { $0.failure = error }
            own.close(CoordinationError(.stopped, error.message))
        }
    }
}

extension SQLSession {
    /// Whether a query reads the clock, itself or in the policies that hold for the client now.
    package func readsClock(_ text: String) async throws(SessionError) -> Bool {
        guard let query: ParsedStatement = try await statements(text).rest.first,
            case .query(let plan, _) = try await bind(query, await platform.catalogForQueries())
        else { return false }
        return plan.readsClock
    }

    /// Plans the policies as a write does, and runs what their sub-queries need no row for.
    fileprivate func filter(of view: Relation, _ part: Restriction, _ own: Rights) async throws(SessionError)
        -> RowFilter
    {
        rights = own
        // The policies have its names, while queries may still get those from before a rename.
        let catalog = Catalog(own.policy.catalog).limited(to: own).with(platform.sessions.system.objects)
        let test: WritePlan.Query
        do throws(SQLError) {
            test = try await SQLCompiler.binding { () throws(Failure) in try Restriction.test([part], of: view, catalog)
            }
        } catch { throw SessionError(error) }
        let (rest, parts) = test.plan.cut(around: WritePlan.given)
        let read: [RelationID] = Set(parts.values.flatMap(\.relations)).sorted()
        var pin: PinnedEpoch?
        do throws(CoordinationError) {
            if parts.count > 1 {
                pin = try await platform.coordinator.pin(
                    for: read, after: Frontier(), needsClock: false, timeout: settings.waitLimit)
            }
        } catch { throw SessionError(error) }
        // A tick for each subscriber would burden the log, so this node's own clock counts.
        let now: Int64 = WallClock.microseconds
        var known: [RelationID: [Delta]] = [:]
        for (name, (plan, relations)) in parts {
            known[name] = try await query(plan.at(clock: now), relations, isExplained: false, pin: pin).result.rows?
                .collected()
        }
        return RowFilter(
            rest, over: WritePlan.given, width: view.columns.count, known: known, reading: read,
            conditions: part.meaning, clock: test.plan.readsClock ? now : nil)
    }
}

internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import SQL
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
    /// The rows that policies leave to the client, and the same as a condition. Both are nil for all rows.
    private let rows: Restriction.Rows?
    /// The roles that its policies were evaluated with.
    private let roles: Set<String>
    private let condition: Expression?
    /// The last token that the client got, and the policy that allowed it until a time.
    private let last: Mutex<(token: String?, policy: Policy?, until: Int64)> = Mutex((nil, nil, .min))
    /// The version whose rights count.
    private let followed: Mutex<(id: RelationID, name: String)>

    /// The caller must be allowed to read all columns of the view.
    package init(to view: Relation, _ options: Options, for client: Client, _ sessions: Sessions)
        async throws(SessionError)
    {
        // It keeps the role and the settings that it began with.
        let caller = Caller(client, sessions.coordinator)
        let rights: Rights? = try await caller.rights()
        let part: Restriction? = rights.flatMap { rights in
            let catalog: CatalogState = rights.policy.catalog
            return Self.serving((view.id, view.name), like: view, catalog).flatMap {
                rights.restriction(on: $0.id, in: catalog)
            }
        }
        let queries: [String] = (part?.rows.map { $0.any + $0.all } ?? []).flatMap(\.subqueries).map(\.query)
        // Only a query checks whose relations they read.
        if !queries.isEmpty {
            try await sessions.open(SessionSettings(), for: client).execute(
                "SELECT FROM \(SQLText.typed(view)) LIMIT 0")
        }
        let results: [String: String] = try await Self.run(queries, of: view, client, sessions)
        var condition: Expression?
        if var part, let own: Restriction.Rows = part.rows {
            part.rows = Restriction.Rows(
                any: own.any.map { $0.filled(with: results) }, all: own.all.map { $0.filled(with: results) })
            do throws(SQLError) {
                let bound: Expression? = try await SQLCompiler.binding { [part] () throws(Failure) -> Expression? in
                    try part.condition(on: view)
                }
                condition = bound
            } catch { throw SessionError(error) }
        }
        (self.view, self.caller) = (view, caller)
        rows = part?.rows
        roles = part?.roles ?? []
        self.condition = condition
        followed = Mutex((view.id, view.name))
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
        guard !queries.isEmpty else { return }
        subscriber.vet {
            do throws(SessionError) {
                guard try await Self.run(queries, of: view, client, sessions) != results else { return nil }
            } catch {
                return CoordinationError(
                    .notReady, "the policies on \"\(view.name)\" cannot be checked: \(error.message)")
            }
            return CoordinationError(.refused, Self.otherRows)
        }
    }

    private static let otherRows: String = "the sub-queries of its policies now give you other rows"

    /// The values of its policies' sub-queries.
    private static func run(_ queries: [String], of view: Relation, _ client: Client, _ sessions: Sessions)
        async throws(SessionError) -> [String: String]
    {
        var results: [String: String] = [:]
        for query in queries {
            var settings = SessionSettings()
            settings.searchPath = view.policyPath
            do throws(SessionError) {
                results[query] = TextFormat.string(try await sessions.open(settings, for: client).rows(of: query)[0][0])
            } catch {
                guard [.undefinedColumn, .undefinedTable].contains(error.code) else { throw error }
                throw SessionError(
                    .statement, .featureNotSupported,
                    "a subscription cannot follow a policy whose sub-query names a column of \"\(view.name)\"",
                    hint: "Write it as column IN (SELECT …).")
            }
        }
        return results
    }

    deinit { subscriber.close(CoordinationError(.stopped, "the client has gone")) }

    /// The next changes. nil if there are none yet, or if they have more than `bytesMax` bytes.
    ///
    /// - Throws: why the subscription has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(SessionError) -> ViewChanges? {
        try checkRights()
        guard let all: ViewChanges = try takeAll(upTo: bytesMax) else { return nil }
        let changes: ViewChanges = try shown(all)
        last.withLock { $0.token = changes.token }
        return changes
    }

    private func shown(_ changes: ViewChanges) throws(SessionError) -> ViewChanges {
        guard let condition, !changes.rows.isEmpty else { return changes }
        var errors: [RowError] = []
        let test: CompiledExpression
        do throws(GraphError) { test = try CompiledExpression(condition) } catch {
            throw SessionError(.execution, .internalError, error.message)
        }
        let kept: [Delta] = changes.rows.map { rows in
            let holds: Column = test.evaluate(rows.columns, count: rows.count, errors: &errors)
            return holds.withValues(as: UInt8.self) { values in rows.kept { values[$0] != 0 && !holds.isNull($0) } }
        }
        guard let error: RowError = errors.first else { return changes.keeping(kept, in: caller.coordinator.memory) }
        // Its own message may have a value of a hidden row.
        let failure: SessionError = SessionError(.execution, error.code, "a policy on \"\(view.name)\" fails for a row")
        subscriber.close(CoordinationError(.stopped, failure.message))
        throw failure
    }

    private func takeAll(upTo bytesMax: Int) throws(SessionError) -> ViewChanges? {
        do throws(CoordinationError) {
            return try subscriber.take(upTo: bytesMax)
        } catch {
            if error.message == Self.otherRows {
                throw SessionError(
                    .statement, .insufficientPrivilege, error.message,
                    hint: "Subscribe without a token to begin with all rows.")
            }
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

    /// After a release, it is the version that serves that counts, unless the client has named another one.
    private static func serving(_ known: (id: RelationID, name: String), like view: Relation, _ catalog: CatalogState)
        -> Relation?
    {
        guard let own: Relation = catalog[known.id] ?? catalog[named: known.name] else { return nil }
        return view.standby == nil ? catalog[catalog.serving(for: own.id)] : own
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
        if !rights.mayDoAll || rows != nil {
            guard let now: Relation = Self.serving(followed.withLock({ $0 }), like: view, policy.catalog) else {
                throw SessionError(ofThePast: CoordinationError(.relationUnknown, "\"\(view.name)\" was dropped"))
            }
            followed.withLock { $0 = (now.id, now.name) }
            if let reason: String = rights.refusal(of: .readSome(now.id, column: nil)) {
                throw SessionError(.statement, .insufficientPrivilege, "permission denied: \(reason)")
            }
            guard let part: Restriction = rights.restriction(on: now.id, in: policy.catalog), part.rows == rows,
                rows?.asksForRoles != true || part.roles == roles
            else {
                throw SessionError(
                    .statement, .insufficientPrivilege, "the policies on \"\(view.name)\" now give you other rows",
                    hint: "Subscribe without a token to begin with all rows.")
            }
        }
        last.withLock { ($0.policy, $0.until) = (policy, rights.expires) }
    }
}

internal import Synchronization
package import SQL
package import Coordination
package import Dataflow
internal import Log

/// Stands for the client on whose behalf a session or a request acts. It checks what that client may do, and writes the
/// audit log of what the client does. The extensions at the end hide from a catalog and from a result what the client
/// may not see.
///
/// Rights can change while a session is open, so code asks ``rights()`` before each operation instead of keeping the
/// answer. Throughout this module, rights that are nil mean that nothing restricts the client: it is the node itself or
/// the administrator, or the node asks for no log-in. Copies of a `Caller` share one client, so all of them follow a
/// `SET ROLE`.
package struct Caller: Sendable {
    private final class State: Sendable {
        let client: Mutex<Client>

        init(_ client: Client) { self.client = Mutex(client) }
    }

    private let state: State
    let runtime: NodeRuntime

    package init(_ client: Client, _ runtime: NodeRuntime) {
        state = State(client)
        self.runtime = runtime
    }

    package var client: Client { state.client.withLock { $0 } }

    func follow(_ session: SessionFacts) { state.client.withLock { $0.session = session } }

    /// Returns what the client may do now, or nil if nothing restricts the client. Throws if its log-in has expired or
    /// was revoked.
    package func rights() async throws(SessionError) -> Rights? {
        let client: Client = client
        if [.node, .anyone, .admin].contains(client.identity), client.session.role == nil { return nil }
        let policy: Policy
        do throws(CoordinationError) { policy = try await runtime.policy() } catch { throw SessionError(error) }
        guard let rights: Rights = policy.rights(ofClient: client, now: WallClock.microseconds) else {
            if let role: String = client.session.role {
                throw SessionError(
                    .statement, .insufficientPrivilege, "permission denied: you no longer have the role \"\(role)\"",
                    hint: "Run RESET ROLE.")
            }
            throw SessionError(
                .statement, .invalidAuthorizationSpecification, "this log-in has expired or was revoked",
                hint: "Log in again.")
        }
        return rights
    }

    package func act() async throws(SessionError) -> Release.Act {
        let rights: Rights? = try await rights()
        var act = Release.Act(user: rights?.user ?? Access.admin, time: WallClock.microseconds)
        if let rights, rights.login.user != rights.user, await runtime.keepsHistory {
            act.login = rights.login.user
        }
        return act
    }

    /// Whether ``rights()`` would still return `known`. This check never waits.
    func stillHas(_ known: Rights?) -> Bool {
        let client: Client = client
        guard let known else {
            return [.node, .anyone, .admin].contains(client.identity) && client.session.role == nil
        }
        return known.hold(under: runtime.currentPolicy, as: client.session.role, now: WallClock.microseconds)
            && (known.policy.access.rowSecurity == nil || known.session == client.session)
    }

    /// Throws, and writes the refusal to the audit log, unless `rights` meet all `demands`. `action` names the attempt
    /// there.
    package func require(
        _ demands: [Demand], _ rights: Rights?, in catalog: Catalog? = nil, for action: @autoclosure () -> String
    ) async throws(SessionError) {
        guard let rights, let reason: String = demands.lazy.compactMap({ rights.refusal(of: $0, in: catalog) }).first
        else { return }
        let error: SessionError = SessionError(.statement, .insufficientPrivilege, "permission denied: \(reason)")
        throw await refused(error, rights, action())
    }

    /// Writes a refusal to the audit log, and returns it.
    package func refused(_ error: SessionError, _ rights: Rights, _ action: String) async -> SessionError {
        await runtime.audit(
            often: AuditEntry(
                client, user: rights.login.user, action, outcome: AuditEntry.refused, reason: error.message))
        var error: SessionError = error
        if error.code == .insufficientPrivilege {
            error.hint = error.hint ?? "SHOW ACCESS shows your roles. An owner or an administrator can GRANT more."
        }
        return error
    }

    /// Whether the client's changes go to the audit log. Where nobody logs in, there is nobody to name.
    package var isAudited: Bool { client.identity != .node && client.identity != .anyone }

    /// Writes a change to the audit log. `failure` is why it failed.
    package func record(_ action: String, _ rights: Rights?, failure: String?) async {
        await runtime.audit(
            AuditEntry(
                client, user: rights?.login.user ?? Access.admin, action,
                outcome: failure == nil ? AuditEntry.done : "failed",
                reason: failure))
    }

    /// Makes a change, and writes it to the audit log before the client learns of it.
    func audited<Value>(
        _ action: @autoclosure () -> String, always: Bool = false, _ change: () async throws(SessionError) -> Value
    ) async throws(SessionError) -> Value {
        guard isAudited || always else { return try await change() }
        let rights: Rights? = try await rights()
        do {
            let value: Value = try await change()
            await record(action(), rights, failure: nil)
            return value
        } catch {
            // A conflict is not audited, because the change is tried again.
            guard error.origin != .node(.conflict) else { throw error }
            // Such a message may quote a row, and nothing is erased from the audit log.
            let quotesRow: Bool = error.code.isDataException || error.code.text.hasPrefix("23")
            await record(action(), rights, failure: quotesRow ? "a value was refused (\(error.code))" : error.message)
            throw error
        }
    }
}

extension Catalog {
    /// Returns a copy of the catalog that shows and binds only what `rights` allow.
    package func limited(to rights: Rights?) -> Catalog {
        guard let rights, !rights.mayDoAll else { return self }
        var limited: Catalog = self
        limited.refusal = { use, id in
            let demand: Demand =
                switch use {
                case .see: .see(id)
                case .read: .read(id)
                case .call: .call(id)
                case .history: .history(id)
                case .readDeadLetters: .readDeadLetters(id)
                // Any right to write will do here. The bound statement says which one it needs.
                case .write: .anyChange(id)
                }
            return rights.refusal(of: demand, in: self)
        }
        limited.restriction = { rights.restriction(on: $0, in: state) }
        limited.writeRestriction = { rights.restriction(on: $0, for: $1, in: state) }
        return limited
    }
}

extension StatementResult {
    /// Removes what the result would reveal about relations that the query has not read, or that the client may not
    /// see.
    package mutating func limit(to rights: Rights?, reading relations: [RelationID]) {
        guard let rights, !rights.mayDoAll else { return }
        frontier = frontier.map { rights.part(of: $0, below: relations) }
        guard !stoppedTables.isEmpty else { return }
        let catalog = Catalog(rights.policy.catalog).limited(to: rights)
        func shown(_ name: String) -> String { catalog[named: name].map { catalog.name(of: $0.id) } ?? name }
        stoppedTables = stoppedTables.map(shown)
        loadingTables = loadingTables.map(shown)
    }
}

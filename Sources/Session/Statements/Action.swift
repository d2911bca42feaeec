package import Coordination
package import Dataflow
package import SQL

/// Besides standard SQL, Dataprism has administrative statements such as `VERIFY`, which separate features implement.
/// An `Action` lets the session run any of them without knowing it: the action lists the rights that the client needs,
/// and holds the code that carries the statement out.
///
/// A feature's statement returns an `Action` when it is bound, that is, when its names are resolved in the catalog. The
/// session checks ``needs`` against the client's rights, and then calls ``body`` with a ``Context``. An action that
/// changes something is recorded in the audit log, and is refused inside a transaction. If another session changes the
/// catalog first, the statement is checked and run again.
package struct Action: StatementAction {
    /// The client, its rights and the node's services, as an action's body gets them.
    package struct Context {
        package let sessions: Sessions
        package let caller: Caller
        /// The client's rights, or nil if nothing restricts the client.
        package let rights: Rights?
        /// The version of the catalog that the statement was checked against. The action passes it along with a change
        /// of the catalog, which fails with a conflict if the catalog has a newer version by then. The statement is
        /// then checked and run again.
        package let version: Int64
        /// The client's connection, or nil if it has none of its own.
        package let connection: OpenSession?
        /// If this is set, a change of rights must wait for COMMIT, and is collected here instead of being carried out.
        package var held: HeldGrant?
        var runtime: NodeRuntime { sessions.runtime }
        package var backend: SessionBackend { SessionBackend(sessions, for: caller.client, on: connection) }
        package var drafts: any DraftFeature {
            get throws(SessionError) { try sessions.features.first((any DraftFeature).self) }
        }
    }

    /// The statement, as errors name it.
    let name: String
    /// The rights that the client must have.
    let needs: [Demand]
    /// Whether the action changes nothing. Only such an action may run inside a transaction, because ROLLBACK cannot
    /// undo an action.
    let isReadOnly: Bool
    package var auditsItself: Bool
    /// The columns of its rows, for clients that ask before it runs.
    package var columns: [ColumnSchema]?
    /// An optional step that changes the session or its transaction before `body` runs.
    package var onSession: (@Sendable (isolated SQLSession) async throws(SessionError) -> Void)? = nil
    let body: @Sendable (Context) async throws -> StatementResult

    package init(
        name: String, needs: [Demand], isReadOnly: Bool, auditsItself: Bool = false,
        body: @escaping @Sendable (Context) async throws -> StatementResult
    ) {
        self.name = name
        self.needs = needs
        self.isReadOnly = isReadOnly
        self.auditsItself = auditsItself
        self.body = body
    }

    /// Describes the action for the audit log.
    func text(_ catalog: Catalog) -> String {
        needs.reduce(name) { text, need in
            switch need {
            case .own(let id), .steer(let id): "\(text): \(catalog.name(of: id))"
            default: text
            }
        }
    }

    /// Runs the action that a statement was bound to. Unless the action is read-only or audits itself, the run is
    /// recorded in the audit log.
    package static func run(
        _ action: any StatementAction, _ context: Context, _ catalog: Catalog, isInTransaction: Bool
    ) async throws(SessionError) -> StatementResult {
        guard let action = action as? Action else { preconditionFailure("\(action) is no Action") }
        guard action.isReadOnly || !isInTransaction else {
            throw SessionError(
                .statement, .activeSQLTransaction, "\(action.name) cannot run inside a transaction block")
        }
        if action.isReadOnly || action.auditsItself { return try await action.run(context) }
        return try await context.caller.audited(action.text(catalog)) { () async throws(SessionError) in
            try await action.run(context)
        }
    }

    private func run(_ context: Context) async throws(SessionError) -> StatementResult {
        do {
            return try await body(context)
        } catch let error as SessionError {
            throw error
        } catch let error as CoordinationError {
            throw SessionError(error)
        } catch {
            throw SessionError(.execution, .internalError, "\(name) failed: \(error)")
        }
    }
}

extension BoundStatement {
    /// Runs `body` on the node. It may throw a `SessionError` or a `CoordinationError`. Unless it says what it
    /// `needs`, only administrators may run it.
    package static func action(
        _ name: String, needs: [Demand] = [.right(.admin)], isReadOnly: Bool = false,
        _ body: @escaping @Sendable (Action.Context) async throws -> StatementResult
    ) -> BoundStatement {
        .action(Action(name: name, needs: needs, isReadOnly: isReadOnly, body: body))
    }
}

extension Action.Context {
    /// Makes a context in which a change of rights is only collected in `held`, and not carried out.
    package init(_ backend: SessionBackend, rights: Rights?, holding held: HeldGrant) {
        self.init(
            sessions: backend.sessions, caller: backend.caller, rights: rights, version: 0, connection: nil,
            held: held)
    }

    /// Makes the context of a job of the node. No rights restrict a job, and no client waits for it.
    package init(ofNode sessions: Sessions) {
        self.init(
            sessions: sessions, caller: Caller(.node, sessions.runtime),
            rights: nil, version: 0, connection: nil)
    }
}

package import Coordination
package import Dataflow
internal import Log
package import SQL
internal import Synchronization

/// How a session gets the contents of the system schemas `pg_catalog`, `information_schema` and `dataprism`, and the
/// results of functions that look at the catalog or the session. Before a query runs, the session passes its plan to
/// `fill`, with a ``SystemContext`` that holds the session's state. The module `SystemTables` implements this protocol,
/// so that `Session` need not depend on that module.
package protocol SystemSchemas: Sendable {
    /// What the binder must know about the system's tables and functions.
    var objects: SystemObjects { get }

    /// Returns the plan with the rows and values of the system's tables and functions filled in, so that it no longer
    /// names any of them. The plan can run as long as `lease` is kept.
    func fill(_ plan: QueryPlan, in context: SystemContext, _ lease: FunctionLease) async throws(SessionError)
        -> QueryPlan
}

/// The state of the session and the node that system tables and functions read during one run of a query.
package struct SystemContext: Sendable {
    package let runtime: NodeRuntime
    package let queries: QueryScheduler
    /// The client's rights, or nil if nothing restricts the client.
    package let rights: Rights?
    /// The catalog, including the changes of the session's transaction. Its `shown` relations are those that the client
    /// may see.
    package let catalog: Catalog
    package let settings: SessionSettings
    package let sessions: OpenSessions
    /// The session's own connection, or nil over HTTP.
    package let own: OpenSession?
    package let prepared: [String: PreparedStatement]
    package let changes: SettingChanges
    package let session: SQLSession
    package let locks: LockCalls?
    /// When the statement began. nil if it reads the clock of the log.
    package var began: Int64?
    /// See ``TransactionWork/successors``.
    package var successors: [RelationID: RelationID] = [:]
    package var memo: QueryMemo = QueryMemo()
    /// If the query filters the system table by one name, this is that name, and other rows need not be made.
    package var onlyName: String?

    package func allows(_ demand: Demand) -> Bool { rights?.allows(demand, in: catalog) ?? true }

    package var backend: SessionBackend { session.backend }

    /// Opens an internal session whose queries see everything that the client has written.
    package func reader() async -> SQLSession {
        var own: SessionSettings = SessionSettings()
        (own.after, own.waitLimit) = (settings.after.merging(await session.seen), settings.waitLimit)
        return session.backend.sessions.open(own)
    }
}

/// Keeps what all system tables and functions of one query share.
package final class QueryMemo: Sendable {
    private let kept: Mutex<(any Sendable)?> = Mutex(nil)

    package init() {}

    package var value: (any Sendable)? {
        get { kept.withLock { $0 } }
        set { kept.withLock { $0 = newValue } }
    }
}

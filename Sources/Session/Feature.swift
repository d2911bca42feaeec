package import Coordination
package import Dataflow
package import SQL

/// A set of statements and background jobs that a module adds to a node.
///
/// `Session` runs SQL without depending on the modules for releases (deployed changes of the pipeline's SQL),
/// corrections, roles and so on. Each of those modules provides a `Feature`, and the node collects them in
/// ``Features``. A session offers the features' statements to the parser, and tells each feature before it changes the
/// catalog. One node of the cluster, the driver, runs the features' jobs. Where a session needs a particular feature,
/// it finds it by a narrower protocol such as ``DraftFeature``. The protocols at the end of the file mark statements
/// that a session treats specially.
///
/// docs/internals.md says how to write a feature.
package protocol Feature: Sendable {
    var statements: [any CustomStatement.Type] { get }

    /// Returns the jobs that the driver should run now. The driver asks again when the catalog changes.
    func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder]

    /// Returns the harmful effects of a change that a statement or a COMMIT is about to make, as far as only the
    /// present rows can show them.
    func effects(of operations: [CatalogOperation], _ catalog: Catalog, _ backend: SessionBackend)
        async throws(SessionError)
        -> [ReleaseEffect]

    /// Called before a change of the catalog, which may still fail.
    func willChange(_ operations: [CatalogOperation], _ catalog: Catalog, _ sessions: Sessions) async
}

extension Feature {
    package func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] { [] }

    package func effects(of operations: [CatalogOperation], _ catalog: Catalog, _ backend: SessionBackend)
        async throws(SessionError) -> [ReleaseEffect]
    { [] }

    package func willChange(_ operations: [CatalogOperation], _ catalog: Catalog, _ sessions: Sessions) async {}
}

/// Carries out the statements that need new versions of relations, such as CREATE OR REPLACE. Such a statement compiles
/// to a *draft*, which describes the release that builds the new versions and switches to them.
package protocol DraftFeature: Feature {
    /// Returns the operations that carry out the draft within a transaction's change, or nil if it changes nothing.
    func operations(of draft: ReleaseDraft, _ catalog: Catalog, _ backend: SessionBackend) async throws(SessionError)
        -> [CatalogOperation]?

    /// If a transaction's change takes materialized views away and creates others, builds the new ones on trial and
    /// drops them again. That is a change of the catalog.
    ///
    /// - Throws: why a new view cannot be built.
    func tryViews(of operations: [CatalogOperation], after version: Int64, _ backend: SessionBackend)
        async throws(SessionError)

    /// Makes a transaction's change of the catalog, so that it loses neither rows nor views. Returns what to tell the
    /// client.
    ///
    /// - Parameters:
    ///   - session: the one that commits. It holds back the writers of the tables that the change alters.
    ///   - checkConsent: refuses the change if it has harmful effects. It is called again if later records could add
    ///     some.
    func commit(
        _ operations: [CatalogOperation], access: [AccessOperation], after version: Int64, in session: SQLSession,
        _ backend: SessionBackend, checkConsent: @Sendable () async throws(SessionError) -> Void
    ) async throws(SessionError) -> [String]

    /// Called when a transaction's rows have reached the relations that it has created. Returns what to tell the
    /// client.
    func didCommit(creating created: Set<RelationID>, _ backend: SessionBackend) async -> [String]

    /// Releases a draft, and waits until queries see the new versions. Returns notices for the client, or nil if the
    /// draft changes nothing.
    func run(_ draft: ReleaseDraft, _ context: Action.Context) async throws(SessionError) -> [String]?

    /// Releases new versions that are computed from the log. Returns notes on how that affects other releases.
    func rebuild(_ draft: ReleaseDraft, _ context: Action.Context) async throws(SessionError) -> [String]

    /// The operators that a materialized view would get if it were planned now. nil if it would get the same plan.
    func newPlan(of view: Relation, _ catalog: Catalog, _ sessions: Sessions) async throws(SessionError) -> [GraphNode]?

    /// Makes a change that drops versions, and returns once this node has it.
    func drop(_ operations: [CatalogOperation], after version: Int64, _ backend: SessionBackend)
        async throws(SessionError)

    /// Waits until a job that goes on by itself is over.
    func awaitEnd(of running: JobRecord, _ backend: SessionBackend) async throws(SessionError)
}

/// Commits updates and deletions in tables without a key. They are stored as *amendments*, which cancel records of the
/// log.
package protocol AmendingFeature: Feature {
    /// Runs all checks that can refuse the amendments, and then appends their new rows. No reader sees those rows yet.
    func prepare(_ all: [PendingAmendment], acceptsLoss: Bool, _ context: Action.Context) async throws(SessionError)
        -> [AmendedTable]

    /// Applies the amendments, and waits until queries see them. Returns the notice for the client.
    func amend(_ tables: [AmendedTable], acceptsLoss: Bool, _ context: Action.Context) async throws(SessionError)
        -> String

    /// Returns the operations that amend the tables as a part of a transaction's change, and what to tell the client.
    func operations(amending tables: [AmendedTable], acceptsLoss: Bool, _ catalog: Catalog, _ context: Action.Context)
        async throws(SessionError) -> ([CatalogOperation], notices: [String])
}

/// Gets the answer of a recorded function for a query, which then runs again.
package protocol FunctionCallingFeature: Feature {
    /// Gets the answer that `error` reports as missing.
    ///
    /// - Parameter asked: the messages of the query's earlier tries.
    /// - Throws: `error` if the answer cannot be got for this query.
    func ask(
        for error: SessionError, _ asked: inout Set<[UInt8]>, among read: [RelationID], _ catalog: inout Catalog,
        in session: isolated SQLSession
    ) async throws(SessionError)
}

/// The features of a node. Where statements begin with the same words, they are tried in this order.
package struct Features: Sendable {
    let list: [any Feature]
    /// All statements besides PostgreSQL's.
    package let statements: [any CustomStatement.Type]

    package init(_ all: [any Feature]) {
        list = all
        statements =
            SQLCompiler.definitions + [LockTables.self, Listen.self] + all.flatMap(\.statements)
    }

    func first<Wanted>(_ kind: Wanted.Type) throws(SessionError) -> Wanted {
        for case let feature as Wanted in list { return feature }
        throw SessionError(.statement, .featureNotSupported, "this node was built without a \(kind)")
    }
}

/// A statement whose columns a client may ask for before it runs.
package protocol RowStatement: CustomStatement {
    /// The columns of the result, or nil if only binding the statement can tell them.
    static var resultColumns: [ColumnSchema]? { get }
}

extension RowStatement {
    package static var resultColumns: [ColumnSchema]? { nil }
}

/// A statement that checks existing rows. It always runs in a transaction, which keeps writers out during the check.
package protocol RowCheckingStatement: CustomStatement {}

/// A statement that changes rights, and may do so inside a transaction. See ``HeldGrant``.
package protocol RightsStatement: CustomStatement {}

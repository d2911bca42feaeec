package import Coordination
internal import Dataflow
internal import Log
internal import SQL
package import Synchronization

// GRANT and REVOKE inside a transaction. They are checked at once, but take effect at COMMIT: after the transaction's
// change of the catalog, and before its rows are written.

/// Captures the operations that a GRANT or a REVOKE would make, so that they can be applied later: when its transaction
/// commits, or when its release, a deployed change of the pipeline's SQL, takes effect.
package final class HeldGrant: Sendable {
    package let change: Mutex<(operations: [AccessOperation], needs: [Demand])> = Mutex(([], []))
    /// In a release, the rights of all roles as the release's earlier statements have left them.
    package let access: Access?

    package init(after access: Access? = nil) { self.access = access }
}

extension SQLSession {
    func hold(grant action: Action, in open: Transaction, _ catalog: Catalog) async throws(SessionError)
        -> StatementResult
    {
        try refuseIfReadOnly(action.name, in: open)
        var context: Action.Context = try await backend.context()
        let held: HeldGrant = HeldGrant()
        context.held = held
        let result: StatementResult = try await Action.run(action, context, catalog, isInTransaction: false)
        let (operations, needs): ([AccessOperation], [Demand]) = held.change.withLock { $0 }
        try await backend.caller.require(needs, context.rights, in: catalog, for: action.name.lowercased())
        guard open.work.grants.count + operations.count <= Self.grantsMax else {
            throw SessionError(
                .statement, .programLimitExceeded, "a transaction can hold \(Self.grantsMax) grants at most",
                hint: "COMMIT first.")
        }
        try await context.check(operations, temporary.removed(from: catalog))
        open.needed.append((needs, catalog))
        open.work.grants += operations
        return result
    }

    private static let grantsMax: Int = 10_000

    /// Carries out the transaction's grants. An error is returned instead of thrown, because the rest of the commit
    /// must go on. `done` is the work as it was committed.
    func makeGrants(of work: TransactionWork, done: TransactionWork, _ context: Action.Context) async -> SessionError? {
        guard !work.grants.isEmpty else { return nil }
        do {
            try await backend.runtime.readControlLog()
            let newest: Catalog = await backend.catalog().0
            _ = try await context.change(
                work.grants(asIn: done.catalog, newest), needs: [.logIn], tag: "GRANT")
            return nil
        } catch {
            var failure: SessionError = SessionError(any: error)
            failure.code = .transactionResolutionUnknown
            failure.detail = "The transaction is committed, but perhaps without its GRANT and REVOKE. Run those again."
            return failure
        }
    }
}

extension Action.Context {
    /// Throws the error that applying the operations would cause, without applying them.
    func check(_ operations: [AccessOperation], _ catalog: Catalog) async throws(SessionError) {
        guard !operations.isEmpty else { return }
        await runtime.readAccessUpdates()
        var access: Access = try policy.access
        if let last: Policy = runtime.lastPolicy { access = last.access }
        do throws(AccessError) { try access.apply(operations, catalog.state, time: WallClock.microseconds) } catch {
            throw SessionError(error)
        }
    }
}

extension TransactionWork {
    /// Maps each relation that the transaction has altered or truncated to the new version, which gets the relation's
    /// grants.
    var successors: [RelationID: RelationID] {
        operations.deployments.reversed().reduce(into: [:]) { successors, new in
            if let former: RelationID = new.succeeds {
                successors[former] = successors[new.relation.id] ?? new.relation.id
            }
        }
    }

    /// Returns the transaction's grants, without those on relations that it has dropped. The relations that it has
    /// created get other ids if COMMIT binds its statements again, so the grants on them are translated.
    func grants(asIn committed: Catalog?, _ newest: Catalog) -> [AccessOperation] {
        let dropped: Set<RelationID> = Set(operations.dropped)
        let successors: [RelationID: RelationID] = successors
        func present(_ object: String) -> String? {
            if let schema: Namespace = catalog?.namespaces.values.first(where: { $0.id == object }) {
                return committed?.namespaces[schema.name]?.id
            }
            if let connection: Connection = catalog?.connections.values.first(where: { $0.id == object }) {
                return committed?.connections[connection.name]?.id
            }
            var id: RelationID = successors[RelationID(object)] ?? RelationID(object)
            if dropped.contains(id) { return nil }
            if created[id] != nil, let name: String = catalog?[id]?.name { id = committed?[named: name]?.id ?? id }
            return newest.serving(for: id).rawValue
        }
        return grants.map { operation in
            if case .defaults(.grant(let given, let isGranted)) = operation {
                let own: [DefaultGrant] = given.compactMap { grant in
                    guard let schema: String = grant.schema, let catalog else { return grant }
                    var moved: DefaultGrant = grant
                    moved.schema = catalog.namespaces.values.contains { $0.id == schema } ? present(schema) : nil
                    return moved.schema == nil ? nil : moved
                }
                return .defaults(.grant(own, isGranted: isGranted))
            }
            guard case .grant(let given, let role, let isGranted) = operation else { return operation }
            let own: [Grant] = given.compactMap { grant in
                var moved: Grant = grant
                moved.object = grant.object.flatMap(present)
                return (moved.object == nil) == (grant.object == nil) ? moved : nil
            }
            return .grant(own, to: role, isGranted: isGranted)
        }
    }
}

internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Makes `ALTER DEFAULT PRIVILEGES` apply to the objects that the same transaction creates later, as in `BEGIN; ALTER
// DEFAULT PRIVILEGES …; CREATE TABLE t …; COMMIT`.
//
// That does not happen by itself. At COMMIT, new objects get the default privileges that were committed before, and
// only then are the transaction's changes of rights applied. So the session adds explicit grants and revocations to the
// transaction that make up the difference.

extension SQLSession {
    /// Adds to the transaction the grants and revocations that give a statement's new objects the transaction's default
    /// privileges instead of the committed ones.
    ///
    /// - Parameter catalog: the catalog before the statement.
    func holdDefaultGrants(onNewObjectsOf operations: [CatalogOperation], _ catalog: Catalog, in open: Transaction) {
        let held: [AccessOperation] = open.work.grants.filter { if case .defaults = $0 { true } else { false } }
        guard !held.isEmpty, let committed: Access = backend.lastPolicy?.access else { return }
        var own: Access = committed
        for operation in held {
            // The transaction may have dropped the schema since. Any other error fails its COMMIT.
            do throws(AccessError) { try own.apply([operation], catalog.state, time: 0) } catch { continue }
        }
        let given: [RoleDefaults.Given] = committed.defaults?.grants(onNewObjectsOf: operations, catalog.state) ?? []
        let wanted: [RoleDefaults.Given] = own.defaults?.grants(onNewObjectsOf: operations, catalog.state) ?? []
        open.work.grants += Set(given).subtracting(wanted).map { .grant([$0.grant], to: $0.role, isGranted: false) }
        open.work.grants += wanted.map { .grant([$0.grant], to: $0.role, isGranted: true) }
    }

    /// The grants of a transaction that must be part of its change of the catalog. Without them, a new relation would
    /// have a default grant for a moment although the transaction has revoked it.
    ///
    /// - Parameter catalog: the catalog after that change.
    func grantsOfSameMoment(_ work: TransactionWork, _ catalog: Catalog?) -> [AccessOperation] {
        guard let catalog, backend.lastPolicy?.access.defaults?.grants.isEmpty == false else { return [] }
        return work.grants(asIn: catalog, catalog)
    }
}

internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Nothing that a transaction does may be visible to others before COMMIT. So its statements only collect their changes
/// in this value: written rows, changes of the catalog (such as `CREATE TABLE`), grants, and checks that are still due.
/// COMMIT applies them, and ROLLBACK discards them. A savepoint is a copy of this value.
struct TransactionWork {
    /// The uncommitted rows for one topic, which is a table's part of the log.
    struct Rows {
        var records: TopicRecords = TopicRecords()
        /// The tables through which statements have written these rows. Several tables can share a topic.
        var tables: Set<RelationID> = []
        /// Whether the commit must have the topic's lock.
        var needsLock: Bool = false
        /// Whether some rows were written after the transaction had altered their table.
        var isOfNewVersion: Bool = false
        /// The least event time among the rows. nil if none was written to a table in which rows can be late.
        var earliestTime: Int64?
        /// The committed rows that statements have updated or deleted: their keys, and the offsets of their records.
        var updated: [Delta] = []
        var updatedBytes: Int = 0
        /// The transaction's own records that it has deleted or replaced again, in a table without a key.
        var void: OffsetSet = OffsetSet()
    }

    private(set) var operations: [CatalogOperation] = []
    /// The statements that produced ``operations``. COMMIT binds them again if another session has changed the catalog
    /// meanwhile.
    private(set) var definitions: [(statement: ParsedStatement, settings: SessionSettings)] = []
    /// The catalog that the transaction's statements see: the catalog at its first change, with its own changes
    /// applied.
    private(set) var catalog: Catalog?
    private(set) var version: Int64 = 0
    private(set) var created: [RelationID: Deployment] = [:]
    var topics: [String: Rows] = [:]
    var amendments: [PendingAmendment] = []
    /// For each table that the transaction has created or restarted, the next number of each column that has given out
    /// numbers.
    var numbers: [RelationID: [String: Int64]] = [:]
    /// COMMIT waits for these views, even if they were created for the background.
    var refreshed: Set<RelationID> = []

    /// The session's temporary relations, or nil if the transaction has neither created nor dropped any.
    var temporary: TemporaryRelations?
    /// The operations of the transaction's GRANT and REVOKE statements.
    var grants: [AccessOperation] = []
    /// The checks of keys that are deferred until COMMIT.
    var deferred: [KeyCheck] = []
    var deferredBytes: Int = 0
    /// The constraints that the transaction has added. COMMIT checks them again if rows have arrived meanwhile.
    var addedRules: [AddedRule] = []
    /// Whether SET CONSTRAINTS has deferred a constraint, by the constraint's name. The key nil stands for ALL.
    var deferrals: [String?: Bool] = [:]
    /// For each table that the transaction has written, the constraints that the table had at that time.
    var rules: [RelationID: Set<TableRule>] = [:]

    /// The version that a table had before the transaction altered it.
    func firstVersion(of id: RelationID) -> RelationID { created[id]?.relation.inheritance?.from ?? id }

    var isEmpty: Bool { operations.isEmpty && topics.isEmpty && amendments.isEmpty && grants.isEmpty }

    mutating func add(
        _ all: [CatalogOperation], of statement: ParsedStatement, _ settings: SessionSettings, _ before: Catalog,
        _ version: Int64
    ) {
        let added: [CatalogOperation] = settings.temporary?.split(all).others ?? all
        if catalog == nil { self.version = version }
        var after: Catalog = before
        for operation in added { after.apply(operation) }
        catalog = after
        operations += added
        definitions.append((statement.keeping(topic: added.deployments.first?.relation.schema?.topic), settings))
        for deployment in added.deployments {
            created[deployment.relation.id] = deployment
            if deployment.relation.isSequence { numbers[deployment.relation.id] = [:] }
            guard let table: TableSchema = deployment.relation.schema else { continue }
            numbers[table.id] =
                deployment.relation.inheritance == nil ? [:] : table.lineage.flatMap { numbers[$0.predecessor] }
        }
        for id in added.dropped {
            created[id] = nil
            // The rows stay if another table shows them.
            guard let topic: String = before[id]?.schema?.topic else { continue }
            topics[topic]?.tables.remove(id)
            if !before.relations(with: .topic(topic)).contains(where: { after[$0.id] != nil }) { topics[topic] = nil }
        }
    }

    /// The catalog for queries and writes. A materialized view has no rows before the commit, so it is inlined.
    var catalogForRows: Catalog? {
        guard var catalog: Catalog = catalog else { return nil }
        for id in created.keys {
            guard var view: Relation = catalog[id], view.isQueryable else { continue }
            view.kind = .view
            view.bindings = view.bindings ?? Dictionary(view.dependencies.map { ($0.label, $0) }) { first, _ in first }
            catalog.state.show(former: view)
        }
        return catalog
    }
}

extension [CatalogOperation] {
    /// Returns these operations, changed so that none of `views` is built in the background.
    func awaiting(_ views: Set<RelationID>) -> [CatalogOperation] {
        map { operation in
            guard case .create(var deployment) = operation, views.contains(deployment.relation.id) else {
                return operation
            }
            deployment.isBackground = nil
            return .create(deployment)
        }
    }
}

internal import Actors
package import Dataflow
internal import Log

// When a user deploys changed SQL (a release), the new version of a table or view runs beside the old version for a
// while. The new version needs state. Computing it from the log is slow, and impossible if old records were deleted, so
// the new version inherits the old version's state from a snapshot where it can.
//
// These functions tell the planners which state a version can inherit from which snapshot, whether dropping an old
// version would lose state for good, and which version of a table serves (is in use). The last function fixes which of
// a topic's existing records a new table version reads with the columns of its predecessors.

extension ControlState {
    /// Returns the topic's tables that are in use: they accept or refuse its new records, and run its connector.
    package func servingTables(of topic: Topic) -> [Topic.Table] { topic.tables(servingIn: catalog) }

    /// Returns the state that a relation takes from another version in this snapshot. Returns nil if the snapshot has
    /// the relation's own state, or nothing that it can use.
    func inheritance(of id: RelationID, from snapshot: SnapshotManifest) -> Inheritance? {
        if let lease: Inheritance = snapshot.loans?[id] { return lease }
        guard let relation: Relation = catalog[id], !snapshot.has(relation),
            let successor: Inheritance = relation.inheritance
        else { return nil }
        if let lease: Inheritance = snapshot.loans?[successor.from], lease.rows != nil {
            return successor.takingRows(through: lease)
        }
        // The switch removes a sink's former version from the catalog, so that version is found by its sequence number.
        guard catalog[successor.from].map(snapshot.has) ?? (snapshot.input(of: relation) == successor.sequence),
            relation.schema?.primaryKey.isEmpty != false || successor.rows != nil, lies(snapshot, at: successor.limits)
        else { return nil }
        return successor
    }

    /// Whether the snapshot covers exactly the records before `start`. See ``Inheritance/limits``.
    package func lies(_ snapshot: SnapshotManifest, at start: [StartOffsets]?) -> Bool {
        guard let start else { return true }
        guard let frontier: Frontier = frontier(of: snapshot) else { return false }
        return start.allSatisfy { limit in
            zip(topics[limit.topic]?.partitions ?? [], limit.offsets).allSatisfy { frontier[$0] == $1 }
        }
    }

    /// Whether the relation can begin with this snapshot.
    func begins(_ relation: Relation, with snapshot: SnapshotManifest) -> Bool {
        snapshot.has(relation) || inheritance(of: relation.id, from: snapshot) != nil
    }

    /// Returns the state that each of these relations inherits in the snapshot. See ``SnapshotSource/successors``.
    func successors(among ids: Set<RelationID>, of snapshot: SnapshotManifest) -> [RelationID: Inheritance]? {
        var successors: [RelationID: Inheritance] = [:]
        for id in ids { successors[id] = inheritance(of: id, from: snapshot) }
        return successors.isEmpty ? nil : successors
    }

    /// Whether a table that no snapshot has can be built as it was the first time.
    func canBuildAgain(table id: RelationID) -> Bool {
        guard let table: Relation = catalog[id] else { return false }
        // A version that is inactive may have given its rows away.
        let hasBorrowed: Bool =
            !table.key.isEmpty && (table.inactive != nil || snapshots.contains { $0.loans?[id] != nil })
        guard hasBorrowed || table.inheritance.flatMap({ catalog[$0.from] }) != nil else { return false }
        return table.key.isEmpty || !snapshots(withRowsOf: [id]).isEmpty
    }

    /// Returns a new version whose history would be lost with the relations `gone`, because neither the log nor the
    /// newest snapshot has that history.
    package func successorWithoutSnapshot(of gone: Set<RelationID>) -> Relation? {
        guard !gone.isEmpty else { return nil }
        return catalog.ordered.first { relation in
            guard relation.sharesState == true || relation.inheritance != nil, !gone.contains(relation.id),
                snapshots.last?.keeps(relation) != true, readsCutTable(relation.id)
            else { return false }
            let givers: [RelationID] = catalog.nodes(upTo: Set(nodes(of: relation.id).map(\.id))).map(\.owner)
            return !gone.isDisjoint(with: givers + (relation.inheritance.map { [$0.from] } ?? []))
        }
    }
}

extension Inheritance {
    /// Adapts this inheritance to a former version that had no rows of its own, but shared those of a third version as
    /// `lease` describes. Returns nil if the table cannot take these rows.
    fileprivate func takingRows(through lease: Inheritance) -> Inheritance? {
        guard var own: Rows = rows, let lent: Rows = lease.rows, let origins: ColumnOrigins = lease.columnOrigins else {
            return nil
        }
        own.types = lent.types
        own.key = lent.key
        own.values = own.values.map(origins.substituted(in:))
        var successor: Inheritance = self
        successor.rows = own
        successor.operators = operators.compactMapValues { lease.operators[$0] }
        return successor
    }
}

extension ControlState.Topic {
    /// Returns the topic's tables that serve. Of the versions of one table, only one serves.
    package func tables(servingIn catalog: CatalogState) -> [Table] {
        guard tables.count > 1 else { return tables }
        var serving: [Table] = tables.filter { !catalog.standsBy($0.schema.id) }
        // While names switch, both versions are active, and the newer one serves.
        let ids: Set<RelationID> = Set(serving.map(\.schema.id))
        serving.removeAll { catalog[$0.schema.id]?.inheritance.map { ids.contains($0.from) } == true }
        return serving.isEmpty ? tables : serving
    }
}

extension ControlRecord.Change {
    /// A schema version is a range of a topic's records that is read with the columns of an earlier table version. This
    /// ends the open ranges of new table versions at the current ends of their topics, and leaves out ranges without
    /// records.
    package mutating func endSchemaVersions(_ bounds: (_ topic: String) -> [Int: Range<Int64>]) {
        for case (let place, .create(var deployment)) in operations.enumerated() {
            guard var schema: TableSchema = deployment.relation.schema,
                var schemaVersions = schema.lineage?.schemaVersions, !schemaVersions.isEmpty
            else { continue }
            var left: [Int: Range<Int64>] = bounds(schema.topic)
            let ends: [Int: Int64] = left.mapValues(\.upperBound)
            for index in schemaVersions.indices where schemaVersions[index].ends == nil {
                schemaVersions[index].ends = ends
            }
            schema.lineage?.schemaVersions = schemaVersions.filter { schemaVersion in
                let before: [Int: Range<Int64>] = left
                for (partition, end) in schemaVersion.ends ?? [:] {
                    left[partition] = left[partition]?.clamped(to: end..<Int64.max)
                }
                return schemaVersion.isOpen || before.contains { $0.value.count != left[$0.key]?.count }
            }
            deployment.relation.set(schema: schema)
            operations[place] = .create(deployment)
        }
    }
}

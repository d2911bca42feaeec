internal import Actors
package import Dataflow
internal import Log

/// Versions of relations that run side by side, and the state that new ones take from old ones.
extension ControlState {
    /// The tables that judge a topic's new records and run its connector.
    package func servingTables(of topic: Topic) -> [Topic.Table] { topic.tables(servingIn: catalog) }

    /// What the relation takes from this snapshot instead of its own state. nil if it has that, or neither.
    func inheritance(of id: RelationID, from snapshot: SnapshotManifest) -> Inheritance? {
        if let loan: Inheritance = snapshot.loans?[id] { return loan }
        guard let relation: Relation = catalog[id], !snapshot.has(relation),
            let heir: Inheritance = relation.inheritance
        else { return nil }
        if let loan: Inheritance = snapshot.loans?[heir.from], loan.rows != nil {
            return heir.takingRows(through: loan)
        }
        // A sink's former version goes with the switch.
        guard catalog[heir.from].map(snapshot.has) ?? (snapshot.input(of: relation) == heir.sequence),
            relation.schema?.primaryKey.isEmpty != false || heir.rows != nil, lies(snapshot, at: heir.limits)
        else { return nil }
        return heir
    }

    /// Whether the snapshot covers just the records before a start. See ``Inheritance/limits``.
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

    /// See ``SnapshotSource/heirs``.
    func heirs(among ids: Set<RelationID>, of snapshot: SnapshotManifest) -> [RelationID: Inheritance]? {
        var heirs: [RelationID: Inheritance] = [:]
        for id in ids { heirs[id] = inheritance(of: id, from: snapshot) }
        return heirs.isEmpty ? nil : heirs
    }

    /// Whether a table that no snapshot has can be built as it was the first time.
    func canBuildAgain(table id: RelationID) -> Bool {
        guard let table: Relation = catalog[id] else { return false }
        // A version that stands by may have given its rows away.
        let hasBorrowed: Bool =
            !table.key.isEmpty && (table.standby != nil || snapshots.contains { $0.loans?[id] != nil })
        guard hasBorrowed || table.inheritance.flatMap({ catalog[$0.from] }) != nil else { return false }
        return table.key.isEmpty || !snapshots(withRowsOf: [id]).isEmpty
    }

    /// A new version that has history from these relations, which neither the log nor the newest snapshot has.
    package func heirWithoutSnapshot(of gone: Set<RelationID>) -> Relation? {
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
    /// The same for a table whose former version has borrowed its rows by this `loan`. nil if it cannot take that version's rows.
    fileprivate func takingRows(through loan: Inheritance) -> Inheritance? {
        guard var own: Rows = rows, let lent: Rows = loan.rows, let origins: ColumnOrigins = loan.columnOrigins else {
            return nil
        }
        own.types = lent.types
        own.key = lent.key
        own.values = own.values.map(origins.substituted(in:))
        var heir: Inheritance = self
        heir.rows = own
        heir.operators = operators.compactMapValues { loan.operators[$0] }
        return heir
    }
}

extension ControlState.Topic {
    /// Of the versions of a table, that is one.
    package func tables(servingIn catalog: CatalogState) -> [Table] {
        guard tables.count > 1 else { return tables }
        var serving: [Table] = tables.filter { !catalog.standsBy($0.schema.id) }
        // While names switch, queries have both.
        let ids: Set<RelationID> = Set(serving.map(\.schema.id))
        serving.removeAll { catalog[$0.schema.id]?.inheritance.map { ids.contains($0.from) } == true }
        return serving.isEmpty ? tables : serving
    }
}

extension ControlRecord.Change {
    /// The eras of new versions of tables end where their topics do now. Those without records are left out.
    package mutating func endEras(_ bounds: (_ topic: String) -> [Int: Range<Int64>]) {
        for case (let place, .create(var deployment)) in operations.enumerated() {
            guard var schema: TableSchema = deployment.relation.schema, var eras = schema.lineage?.eras, !eras.isEmpty
            else { continue }
            var left: [Int: Range<Int64>] = bounds(schema.topic)
            let ends: [Int: Int64] = left.mapValues(\.upperBound)
            for index in eras.indices where eras[index].ends == nil { eras[index].ends = ends }
            schema.lineage?.eras = eras.filter { era in
                let before: [Int: Range<Int64>] = left
                for (partition, end) in era.ends ?? [:] {
                    left[partition] = left[partition]?.clamped(to: end..<Int64.max)
                }
                return era.isOpen || before.contains { $0.value.count != left[$0.key]?.count }
            }
            deployment.relation.set(schema: schema)
            operations[place] = .create(deployment)
        }
    }
}

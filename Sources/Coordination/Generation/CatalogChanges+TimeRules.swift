internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Reading

// A table refuses records whose event time is late or too far ahead, by a time rule that a user can change. A replay
// must judge each old record as before, so a new rule applies only from the topic's current offsets on. Before a change
// of the catalog is stored, this file adds the new rule to it, with these offsets.
//
// Several versions of the table may run side by side. The version in use (the serving version) treats new records as
// its definition says. All other versions adopt that rule, so a record is late in all of them or in none.

extension CatalogChanges {
    /// Adds the rules for event times that begin with this change.
    func beginTimeRules(in change: inout ControlRecord.Change) async throws(CoordinationError) {
        var ids: Set<RelationID> = []
        for operation in change.operations {
            switch operation {
            case .alter(let id, _), .setInactive(let id, nil): ids.insert(id)
            case .create(let new) where new.relation.schema?.timeRules != nil: ids.insert(new.relation.id)
            default: break
            }
        }
        guard !ids.isEmpty else { return }
        var after: CatalogState = state.catalog
        for operation in change.operations { after.apply(operation) }
        var added: [CatalogOperation] = []
        for table in after.relations(among: ids) where table.inactive == nil {
            guard let schema: TableSchema = table.schema, !schema.followsStatedTimeRule else { continue }
            var rule: TimeRule = schema.statedTimeRule
            rule.starts = try await boundary(of: schema.topic, alwaysHolding: true).filter { $0.value > 0 }
            if rule.column != schema.timeRules?.last?.column { rule.watermarks = watermarks(ofNewColumnOf: schema) }
            for version in after.relations(with: .topic(schema.topic)) where version.firstVersion == table.firstVersion
            {
                var alteration = Alteration()
                alteration.timeRule = version.id == table.id ? rule : version.following(rule, of: table)
                alteration.generation = context.cluster == nil ? nil : state.cluster.generation.rawValue
                added.append(.alter(version.id, alteration))
            }
        }
        guard !added.isEmpty else { return }
        change.operations += added
        change.wire = max(change.wire, WireVersions.safeDefaults)
    }

    /// Returns, by partition, the watermark that the records so far give the column which is about to become the
    /// table's event time. A version that a transaction has created has not read those records, so it gets no
    /// watermark.
    private func watermarks(ofNewColumnOf table: TableSchema) -> [Int: Int64]? {
        guard let name: String = table.timeColumn?.name else { return nil }
        var watermarks: [Int: Int64] = [:]
        for partition in state.topics[table.topic]?.partitions ?? [] {
            let origins: Origins? = generation.sourceReports[table.id, partition]?.origins
            watermarks[partition.partition] = origins?.watermark(ofOwnColumn: name)
        }
        return watermarks.isEmpty ? nil : watermarks
    }
}

extension Relation {
    fileprivate var firstVersion: RelationID { schema?.lineage?.first ?? id }

    /// Translates a new rule of the serving version into the columns of this version of the same table.
    fileprivate func following(_ given: TimeRule, of serving: Relation) -> TimeRule {
        guard let own: TableSchema = schema, let other: TableSchema = serving.schema else { return given }
        var rule: TimeRule = given
        rule.column = given.column.map { column in
            // All versions have had the same rules, each in terms of its own columns.
            if let (_, known) = zip(other.allTimeRules, own.allTimeRules).first(where: { $0.0.column == column }),
                let same: TimeRule.Column = known.column
            {
                return same
            }
            guard let theirs: ColumnSchema = column.place.map({ serving.columns[$0] }), theirs.generated == nil,
                let name: String = serving.columnNames(in: self)[theirs.name],
                let place: Int = columns.firstIndex(where: { $0.name == name }), place != own.eventTime?.column,
                columns[place].type == theirs.type, columns[place].generated == nil,
                columns[place].defaultValue == theirs.defaultValue
            else { return other.detached(column) }
            return TimeRule.Column(name: column.name, place: place)
        }
        if let time: TimeRule.Column = own.timeColumn, rule.column != time,
            own.allTimeRules.last?.keepsWindowsClosed(over: time) == true
        {
            rule.closedColumn = time
        }
        return rule
    }
}

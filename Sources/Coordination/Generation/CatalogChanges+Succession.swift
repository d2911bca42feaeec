internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// When a user changes a table, its new version may accept other records than the old version. Each record is accepted
// or refused by the version that was in use (that served) when the record arrived, and a later replay must decide the
// same. So before a change of the catalog is stored, this step writes into it the offsets at which one version takes
// over from another, called borders.

extension CatalogChanges {
    /// Records the offsets at which table versions with a ``Succession`` begin or cease to serve. A version that is
    /// created inactive has no such offset yet, so its open schema version gets `Int64.max` as its end.
    func noteBorders(in change: inout ControlRecord.Change) async throws(CoordinationError) {
        var borders: [RelationID: [Int: Int64]] = [:]
        for (index, operation) in change.operations.enumerated() {
            switch operation {
            case .create(var new):
                guard var table: TableSchema = new.relation.schema, let schemaVersions = table.lineage?.schemaVersions,
                    table.lineage?.succession != nil, let topic: ControlState.Topic = state.topics[table.topic]
                else { continue }
                var ends = Dictionary(uniqueKeysWithValues: topic.partitions.map { ($0.partition, Int64.max) })
                if new.relation.inactive == nil {
                    ends = try await boundary(of: table.topic)
                    table.lineage?.succession?.borders = [ends]
                }
                // A transaction may have made several versions, and none but the last one ever serves.
                let first: Int = schemaVersions.firstIndex { $0.ends == nil } ?? schemaVersions.count
                table.lineage?.schemaVersions = Array(schemaVersions.prefix(first + 1))
                if first < schemaVersions.count { table.lineage?.schemaVersions[first].ends = ends }
                new.relation.set(schema: table)
                change.operations[index] = .create(new)
                change.wire = max(change.wire, WireVersions.safeDefaults)
            case .setInactive(let id, let inactive):
                guard let before: Relation = state.catalog[id], let table: TableSchema = before.schema,
                    table.lineage?.succession != nil,
                    table.borders.count.isMultiple(of: 2)
                        ? inactive == nil : before.inactive == nil && inactive?.role == .staged
                else { continue }
                borders[id] = try await boundary(of: table.topic)
            default: break
            }
        }
        if !borders.isEmpty { change.borders = borders }
    }
}

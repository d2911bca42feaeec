internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

extension CatalogChanges {
    /// Notes where the versions with a ``Succession`` begin or cease to serve. A staged one gets an era without an end.
    func noteBorders(in change: inout ControlRecord.Change) async throws(CoordinationError) {
        var borders: [RelationID: [Int: Int64]] = [:]
        for (index, operation) in change.operations.enumerated() {
            switch operation {
            case .create(var new):
                guard var table: TableSchema = new.relation.schema, let eras = table.lineage?.eras,
                    table.lineage?.succession != nil, let topic: ControlState.Topic = state.topics[table.topic]
                else { continue }
                var ends = Dictionary(uniqueKeysWithValues: topic.partitions.map { ($0.partition, Int64.max) })
                if new.relation.standby == nil {
                    ends = try await boundary(of: table.topic)
                    table.lineage?.succession?.borders = [ends]
                }
                // A transaction may have made several versions, and none but the last one ever serves.
                let first: Int = eras.firstIndex { $0.ends == nil } ?? eras.count
                table.lineage?.eras = Array(eras.prefix(first + 1))
                if first < eras.count { table.lineage?.eras[first].ends = ends }
                new.relation.set(schema: table)
                change.operations[index] = .create(new)
                change.wire = max(change.wire, WireVersions.safeDefaults)
            case .standBy(let id, let standby):
                guard let before: Relation = state.catalog[id], let table: TableSchema = before.schema,
                    table.lineage?.succession != nil,
                    table.borders.count.isMultiple(of: 2)
                        ? standby == nil : before.standby == nil && standby?.role == .staged
                else { continue }
                borders[id] = try await boundary(of: table.topic)
            default: break
            }
        }
        if !borders.isEmpty { change.borders = borders }
    }
}

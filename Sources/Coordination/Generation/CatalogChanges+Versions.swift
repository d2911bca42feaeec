internal import Actors
internal import Dataflow
internal import Log

/// What new versions of relations need before their change is decided.
extension CatalogChanges {
    /// State that the log cannot give again passes from one version to the next by way of a snapshot. So one is made
    /// before the new version is built, and one before the old version goes.
    func keepHistory(through operations: [CatalogOperation]) async throws(CoordinationError) {
        guard state.orderedTopics.contains(where: { !$0.trimmed.isEmpty }) else { return }
        let dropped: Set<RelationID> = Set(operations.dropped)
        let givers: [RelationID] = operations.deployments.map(\.relation).compactMap { relation in
            relation.schema?.primaryKey.isEmpty == true ? nil : relation.inheritance?.from
        }.filter(state.readsCutTable)
        guard !givers.isEmpty || state.heirWithoutSnapshot(of: dropped) != nil else { return }
        if let giver: RelationID = givers.first(where: dropped.contains) {
            throw CoordinationError(
                .refused, "\"\(state.catalog.name(of: giver))\" must stay until its new version has taken its state")
        }
        _ = try await snapshots.make()
        if let giver: Relation = givers.compactMap({ state.catalog[$0] }).first(where: { giver in
            !state.snapshots.contains { $0.has(giver) }
        }) {
            throw CoordinationError(
                .refused, "the first records under \"\(giver.name)\" were deleted, and no snapshot has its state")
        }
        guard let heir: Relation = state.heirWithoutSnapshot(of: dropped) else { return }
        throw CoordinationError(
            .refused,
            "\"\(heir.name)\" needs the state of what would be dropped, because the log no longer has the records; wait until it is built, or drop it too"
        )
    }

    func endEras(of change: inout ControlRecord.Change) async throws(CoordinationError) {
        var bounds: [String: [Int: Range<Int64>]] = [:]
        for table in change.operations.deployments.compactMap(\.relation.schema) {
            guard table.lineage?.eras.isEmpty == false, bounds[table.topic] == nil else { continue }
            let partitions: [TopicPartition] = (0..<change.partitions[table.topic, default: 0]).map {
                TopicPartition(table.topic, $0)
            }
            for (partition, own) in try await context.bounds(partitions) {
                bounds[table.topic, default: [:]][partition.partition] = own.earliest..<own.end
            }
        }
        if !bounds.isEmpty { change.endEras { bounds[$0] ?? [:] } }
    }
}

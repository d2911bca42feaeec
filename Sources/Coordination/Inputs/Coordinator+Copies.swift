package import Actors
package import Dataflow
internal import Log

/// Tables that are copied from other systems.
extension Coordinator {
    /// What the log has of these tables. It leaves out those that are not copied.
    package func copyStates(of tables: [RelationID]) async -> [RelationID: CopyState] {
        var found: [RelationID: CopyState] = [:]
        let groups: [SourceGroup] = tables.isEmpty ? [] : control.state.sourceGroups
        for table in tables.compactMap({ control.state.catalog[$0]?.schema }) where connectors.copiesTables(table) {
            for group in groups {
                // It has the columns of all versions.
                guard let fed: TableSchema = group.members.first(where: { $0.schema.topic == table.topic })?.schema
                else { continue }
                found[table.id] = await sourceTasks.copyState(of: fed, in: group) ?? CopyState(isComplete: false)
            }
        }
        return found
    }

    /// Returns when this node's queries see the records that these tables have now.
    package func awaitRecords(of tables: [RelationID]) async throws(CoordinationError) {
        let partitions: [TopicPartition] = tables.compactMap { control.state.catalog[$0]?.schema?.topic }
            .flatMap { control.state.topics[$0]?.partitions ?? [] }
        guard !partitions.isEmpty else { return }
        let ends: Frontier = Frontier(try await context.bounds(partitions).mapValues(\.end))
        let isOver: Bool = await news(of: .epochs).wait {
            served.serving?.frontier.covers(ends) == true
                || tables.contains { control.state.catalog[$0] == nil || served.serving?.stale[$0] != nil }
        }
        guard isOver else { throw CoordinationError(.notReady, "queries do not see the copied rows yet") }
    }
}

package import Dataflow
internal import Log

// A source may become unreadable, for example when a file that a table reads in place was changed. The first
// computation of a view (its build) may also fail, and old records may have been deleted. A query or a new view that
// depends on such data would get wrong rows. These checks refuse the query or the `CREATE`, and give the client the
// reason instead.

extension EpochProgress {
    /// Why a relation cannot answer. nil if it can.
    package func lostReason(_ id: RelationID, _ controlState: ControlState) -> String? {
        if let message = failedBuilds[id] { return message }
        guard let lost = stoppedTables(under: id, controlState).first(where: { $0.source.isLost }) else { return nil }
        return "its source \"\(controlState.catalog.name(of: lost.table))\" has stopped: \(lost.source.message)"
    }

    /// Refuses a relation that cannot answer.
    package func checkNotLost(_ id: RelationID, _ controlState: ControlState) throws(CoordinationError) {
        guard let reason = lostReason(id, controlState) else { return }
        throw CoordinationError(.sourceFailed, "\"\(controlState.catalog.name(of: id))\" cannot be queried: \(reason)")
    }

    /// Refuses new relations that would read sources that cannot be read again.
    package func checkReadable(_ deployments: [Deployment], _ controlState: ControlState) throws(CoordinationError) {
        let successors = Set(deployments.map(\.relation).filter { $0.inheritance != nil }.map(\.id))
        if let table = controlState.cutTable(
            neededBy: deployments.flatMap(\.graph.nodes), controlState.catalog, besides: successors)
        {
            throw CoordinationError(.refused, controlState.cutReason(table))
        }
        for deployment in deployments {
            if let schema: TableSchema = deployment.relation.schema, let topic = controlState.topics[schema.topic],
                let source = stoppedSources[topic.frontierName]
            {
                throw CoordinationError(
                    .sourceFailed, "topic \"\(schema.topic)\" cannot be read again: \(source.message)")
            }
            for id in deployment.relation.dependencies {
                if let reason = lostReason(id, controlState) {
                    throw CoordinationError(
                        .sourceFailed, "\"\(controlState.catalog.name(of: id))\" cannot be read: \(reason)")
                }
                guard let relation = controlState.catalog[id] else { continue }
                // A stale view's rows are correct as far as they go. A table would have to be read again from its
                // start.
                if relation.isQueryable { continue }
                if let stopped = stoppedTables(under: id, controlState).first {
                    throw CoordinationError(
                        .sourceFailed,
                        "\"\(controlState.catalog.name(of: stopped.table))\" cannot be read again: \(stopped.source.message)"
                    )
                }
            }
        }
    }
}

internal import Actors
package import Dataflow
internal import Log

// A new table may be put on a topic of the log that exists already, such as a Kafka topic that other producers write.
// Dataprism then cannot guarantee everything that the table declares: the topic may not keep its records, other
// producers would not obey the table's constraints, and existing records were never checked. `CatalogChanges` runs
// these checks before it stores a change, and refuses the change with advice for the user.

extension CatalogChanges {
    /// Throws `refused` if the topic of a new or altered table cannot guarantee what the table declares.
    ///
    /// - Parameter isTrial: whether the change is only planned, so that nothing may be written to the log.
    func checkTopics(for operations: [CatalogOperation], isTrial: Bool = false) async throws(CoordinationError) {
        let new: [Deployment] = operations.deployments.filter {
            guard let table: TableSchema = $0.relation.schema else { return false }
            let formerTopic: String? = $0.succeeds.flatMap { state.catalog[$0] }?.schema?.topic
            return table.lineage == nil && table.topic != formerTopic && table.options["storage"] != "virtual"
        }
        if let log: any StoredLog = context.stored, !new.isEmpty {
            let topics: [String] = new.compactMap(\.relation.schema?.topic)
            try await context.once { () async throws(LogError) in try await log.checkKeepsRecords(topics: topics) }
            for topic in topics where state.topics[topic] == nil && !isTrial {
                try await context.once { () async throws(LogError) in try await log.beginReading(topic: topic) }
            }
        }
        for deployment in new {
            try await checkOnlyWriter(of: deployment.relation)
            // The switch of a release checks the rows of a new version.
            guard deployment.beginsEmpty != true, deployment.succeeds == nil else { continue }
            try await checkNoRecords(under: deployment.relation)
        }
        // A release drops and adds foreign keys in order to point them to new versions.
        guard !operations.switchVersions else { return }
        for operation in operations {
            guard var table: Relation = operation.tableWithNewRule.flatMap({ state.catalog[$0] }) else { continue }
            table.constraints = nil
            table.indexes = nil
            if case .addConstraint(_, let constraint) = operation { table.constraints = [constraint] }
            if case .index(_, _, let index?) = operation { table.indexes = [index] }
            try await checkOnlyWriter(of: table)
        }
    }

    /// Refuses constraints on a table whose topic belongs to another system, whose producers would not obey them.
    private func checkOnlyWriter(of table: Relation) async throws(CoordinationError) {
        guard let rule: TableRule = table.ownRules.first, let topic: String = table.schema?.topic else { return }
        let reason: String? = try await context.once { () async throws(LogError) in
            try await context.stored?.reasonToKeep(topic: topic)
        }
        guard reason != nil else { return }
        throw CoordinationError(
            .refused,
            "constraint \"\(rule.name)\" cannot be enforced, because topic \"\(topic)\" belongs to another system. "
                + "Use an expectation instead. If nothing else writes to the topic, first run ADOPT TOPIC \"\(topic)\"")
    }

    /// Refuses constraints on a new table whose topic already has records, because nobody has checked those records.
    private func checkNoRecords(under table: Relation) async throws(CoordinationError) {
        guard let rule: TableRule = table.ownRules.first, let topic: String = table.schema?.topic else { return }
        let all: [TopicDescription] = try await context.once { () async throws(LogError) in
            try await context.log.topics()
        }
        let count: Int = all.first { $0.name == topic }?.configuration.partitions ?? 0
        let bounds = try await context.bounds((0..<count).map { TopicPartition(topic, $0) })
        guard bounds.values.contains(where: { $0.end > $0.earliest }) else { return }
        throw CoordinationError(
            .refused,
            "topic \"\(topic)\" has records that may break constraint \"\(rule.name)\" of the new table \"\(table.name)\". "
                + "Create the table without the constraint and add it afterwards, which checks the rows. "
                + "To begin without these records, first run DROP TOPIC \"\(topic)\"")
    }
}

extension NodeRuntime {
    /// Fails if a change with these operations would be refused for the topics of its tables. It changes nothing.
    package func tryTopics(for operations: [CatalogOperation]) async throws(CoordinationError) {
        try await changes.checkTopics(for: operations, isTrial: true)
    }
}

extension CatalogOperation {
    /// The table to which the operation adds a constraint or an index, or nil for other operations.
    fileprivate var tableWithNewRule: RelationID? {
        switch self {
        case .addConstraint(let id, _), .index(let id, _, _?): id
        default: nil
        }
    }
}

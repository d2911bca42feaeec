internal import Actors
internal import Cluster
package import Dataflow

// During an upgrade, a cluster has nodes of older builds, which must not get definitions that they would misread. So
// each change of the catalog states its wire version: the version of the formats that a node must know to read it.
// These properties find the features of new tables and sinks that need a higher wire version. One of them instead gives
// new tables the older reading rules (the versioned rules by which records are decoded), so that old nodes can run
// them.

extension WireVersions {
    /// The wire version that a node needs for ordered sinks, for keys and groups in Kafka, for virtual topics that
    /// expire, for generated columns and for joins by append time.
    package static let topics: Int = 12
}

extension [CatalogOperation] {
    /// Whether these operations create a table whose reading rules need ``WireVersions/safeDefaults``.
    package var needUnambiguousRules: Bool {
        deployments.contains { $0.relation.schema?.rules.needsSafeDefaults == true }
    }

    /// Whether these operations create a column of an upstream type, which came with ``WireVersions/safeDefaults``.
    var needUpstreamTypes: Bool {
        deployments.contains { $0.relation.columns.contains { $0.modifier?.upstreamType != nil } }
    }

    /// These operations, with new tables limited to the reading rules that nodes before ``WireVersions/safeDefaults``
    /// know.
    package var withFormerRules: [CatalogOperation] {
        map { operation in
            guard case .create(var deployment) = operation, var table: TableSchema = deployment.relation.schema else {
                return operation
            }
            table.rules = table.rules.knownToPreviousRelease
            deployment.relation.set(schema: table)
            return .create(deployment)
        }
    }

    /// Whether these operations need ``WireVersions/topics``.
    var needTopics: Bool {
        func isNew(_ options: [String: String]) -> Bool {
            ["key_format", "key_columns", "value_columns", "group_id"].contains { options[$0] != nil }
        }
        for case .setOptions(_, let options, _) in self where isNew(options) { return true }
        for table in deployments.compactMap(\.relation.schema) where table.rules.keepsNegativeZero {
            if table.columns.contains(where: { $0.type.element == .real || $0.type.element == .double }) { return true }
        }
        if deployments.contains(where: { $0.relation.schema?.hasGeneratedColumns == true }) { return true }
        if deployments.contains(where: { $0.graph.nodes.contains(where: \.kind.isLookup) }) { return true }
        for case .sink(let sink) in deployments.flatMap(\.graph.nodes).map(\.kind) {
            let hasEnvelope: Bool = sink.connector == "kafka" && sink.options.keys.contains { $0.hasSuffix("_column") }
            if sink.isOrdered == true || hasEnvelope || isNew(sink.options) { return true }
        }
        return deployments.contains { isNew($0.relation.schema?.options ?? [:]) }
    }
}

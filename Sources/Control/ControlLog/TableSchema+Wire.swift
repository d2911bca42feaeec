internal import Actors
internal import Cluster
internal import Dataflow

extension WireVersions {
    /// What a node must speak for ``ReadingRules/exact``, and to read files as documents.
    static let exactRules: Int = 10
    /// What a node must speak to lend chunks, to number rows, and for the connectors and options below.
    static let wholeDatabases: Int = 10
    /// What a node must speak for ordered sinks, for keys and groups in Kafka, and for virtual topics that expire.
    package static let topics: Int = 12
}

extension [CatalogOperation] {
    /// Whether they need ``WireVersions/topics``.
    var needTopics: Bool {
        func isNew(_ options: [String: String]) -> Bool {
            ["key_format", "key_columns", "value_columns", "group_id"].contains { options[$0] != nil }
        }
        for case .setOptions(_, let options, _) in self where isNew(options) { return true }
        for table in deployments.compactMap(\.relation.schema) where table.rules >= ReadingRules.signedZeros {
            if table.columns.contains(where: { $0.type.element == .real || $0.type.element == .double }) { return true }
        }
        for case .sink(let sink) in deployments.flatMap(\.graph.nodes).map(\.kind) {
            let hasEnvelope: Bool = sink.connector == "kafka" && sink.options.keys.contains { $0.hasSuffix("_column") }
            if sink.isOrdered == true || hasEnvelope || isNew(sink.options) { return true }
        }
        return deployments.contains { isNew($0.relation.schema?.options ?? [:]) }
    }

    /// Whether they need ``WireVersions/wholeDatabases``.
    var needWholeDatabases: Bool {
        func isNew(_ connector: String, _ options: [String: String], isNumbered: Bool = false) -> Bool {
            guard ["postgres", "mysql"].contains(connector) else {
                return ["clickhouse", "opensearch", "iceberg"].contains(connector)
            }
            return isNumbered
                || ["family", "slot", "skip_tables", "follow_columns", "verify"].contains { options[$0] != nil }
        }
        for case .connection(_, let new?) in self where isNew(new.connector, new.options) { return true }
        return deployments.contains { new in
            new.relation.schema.map { isNew($0.connector, $0.options, isNumbered: $0.isNumbered) } == true
                || new.graph.nodes.contains {
                    if case .sink(let sink) = $0.kind { isNew(sink.connector, sink.options) } else { false }
                }
        }
    }
}

extension TableSchema {
    /// Whether a build before ``WireVersions/exactRules`` would make other records of the table's input.
    var needsExactRules: Bool {
        if connector == "file", options["mode"] == "document" { return true }
        if connector == "api", options["error_field"] != nil { return true }
        return rules >= ReadingRules.exact
            && (options["path"] != nil || ["avro", "protobuf"].contains(options["format"]))
    }
}

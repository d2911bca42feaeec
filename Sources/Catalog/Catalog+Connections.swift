// Looks up connections for the relations that use them. A connection is a named set of options for an external system.
// A table or sink stores only the connection's name, so these functions add the options that the connection has now.

extension CatalogState {
    /// The options of a table or sink, with those that its connection has now.
    package func connected(_ options: [String: String]) -> [String: String] {
        var all = options.merging(options[Connection.option].flatMap { connections[$0]?.options } ?? [:]) { $1 }
        guard let bucket = options[SourceHistory.connectionOption].flatMap({ connections[$0] }) else { return all }
        for option in bucket.options { all[SourceHistory.connectionPrefix + option.key] = option.value }
        return all
    }

    /// The table, with the options that its connection has now.
    package func connected(_ table: TableSchema) -> TableSchema {
        var table: TableSchema = table
        table.options = connected(table.options)
        return table
    }

    package func externalTables(ofConnection name: String) -> [Relation] {
        users(ofConnection: name).filter { $0.schema?.options["storage"] == "virtual" }
    }

    /// The tables, sinks and recorded functions that name a connection, in order of creation.
    package func users(ofConnection name: String) -> [Relation] {
        var sinks: Set<RelationID> = []
        for node in nodes {
            if case .sink(let sink) = node.kind, sink.options[Connection.option] == name { sinks.insert(sink.id) }
        }
        return ordered.filter { relation in
            let options: [String: String] = relation.recorded?.options ?? relation.schema?.options ?? [:]
            return options[Connection.option] == name || options[SourceHistory.connectionOption] == name
                || sinks.contains(relation.id)
        }
    }
}

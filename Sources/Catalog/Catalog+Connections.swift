extension CatalogState {
    /// The options of a table or sink, with those that its connection has now.
    package func connected(_ options: [String: String]) -> [String: String] {
        options.merging(options[Connection.option].flatMap { connections[$0]?.options } ?? [:]) { $1 }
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
        return ordered.filter {
            ($0.recorded?.options ?? $0.schema?.options)?[Connection.option] == name || sinks.contains($0.id)
        }
    }
}

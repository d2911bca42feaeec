internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

// Detects the options that a new Kafka source's statement leaves out, such as `key_format`, by looking at its topic.
// The found values are stored with the source, so that all nodes and all later replays decode its records in the same
// way.

extension SessionBackend {
    /// Returns the operations with the ``FoundOptions`` added to each source of a new topic.
    ///
    /// If the topic does not reveal an option yet, a source that copies its records into the log is created anyway,
    /// because it can decide at its first records. An external table, which is read in place, has nowhere to keep such
    /// a decision, so it is refused.
    func withFoundOptions(_ operations: [CatalogOperation], _ before: Catalog) async throws(SessionError)
        -> [CatalogOperation]
    {
        guard operations.deployments.contains(where: { $0.relation.schema?.connector == "kafka" }) else {
            return operations
        }
        var catalog: Catalog = before
        for case .connection(let name, let connection) in operations { catalog.apply(.connection(name, connection)) }
        var completed: [CatalogOperation] = operations
        var foundByTopic: [String: [String: String]] = [:]
        var silentServers: Set<[String?]> = []
        for case (let index, .create(var deployment)) in operations.enumerated() {
            guard var table: TableSchema = deployment.relation.schema else { continue }
            table.options.merge(foundByTopic[table.topic] ?? [:]) { written, _ in written }
            let connected: TableSchema = catalog.state.connected(table)
            let others: [TableSchema] = before.relations(with: .topic(table.topic)).compactMap(\.schema)
            for option in runtime.connectors.openOptions(of: connected) {
                // If other tables read the topic already, their way of reading it stays. A source that copies the
                // records can still decide by itself.
                let isNew: Bool = others.allSatisfy {
                    table.isExternal
                        && !runtime.connectors.openOptions(of: catalog.state.connected($0)).contains(option)
                }
                guard isNew, option == FoundOptions.keyFormat || !before.hasFormerNodes else { continue }
                let server: [String?] = [option, connected.options["brokers"], connected.options["schema_registry"]]
                var problem: String = "its topic has no keys to look at"
                do throws(ConnectorError) {
                    if !silentServers.contains(server) || table.isExternal {
                        table.options[option] = try await runtime.connectors.find(option, of: connected)
                    }
                } catch {
                    guard !Task.isCancelled else { throw .cancelled }
                    silentServers.insert(server)
                    problem = error.message
                }
                foundByTopic[table.topic, default: [:]][option] = table.options[option]
                guard table.isExternal, table.options[option] == nil else { continue }
                throw SessionError(
                    .statement, .invalidTableDefinition,
                    "the option \"\(option)\" of \"\(table.name)\" cannot be found: \(problem)",
                    hint: "Give \(option) in the statement, or leave out storage = 'virtual'.")
            }
            deployment.relation.set(schema: table)
            completed[index] = .create(deployment)
        }
        return completed
    }

    /// Tells the client who has created a source how the keys of its topic are read, unless the statement has said
    /// that.
    func noticeOfKeyFormat(ofNew relation: Relation) async -> String? {
        guard let written: TableSchema = relation.schema, written.connector == "kafka", relation.inheritance == nil
        else { return nil }
        let catalog: Catalog = await catalog().0
        guard runtime.connectors.openOptions(of: catalog.state.connected(written)).contains(FoundOptions.keyFormat)
        else { return nil }
        guard let found: String = catalog[relation.id]?.schema?.options[FoundOptions.keyFormat] else {
            return "\"\(relation.name)\" has no key_format, so the first keys that it reads decide their format. "
                + "dataprism.tasks will show it"
        }
        return "\"\(relation.name)\" reads the keys of its topic with key_format = '\(found)'. "
            + "If the keys have another format, create it with that option"
    }
}

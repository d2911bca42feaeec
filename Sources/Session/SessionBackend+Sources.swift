package import Actors
package import Coordination
package import Dataflow
package import SQL

// Checks new and changed sources and sinks against their external systems, before the catalog changes. So a missing
// table, a forbidden file or an occupied target fails the statement at once, instead of stopping a connector later.

extension SessionBackend {
    /// Returns the notice for a client that does not wait until a table's new columns are copied, or nil if no column
    /// needs a copy.
    package func copyNotice(of table: TableSchema, _ catalog: Catalog) -> String? {
        guard runtime.connectors.copiesTables(table), table.lineage?.origins.contains(nil) == true else {
            return nil
        }
        let name: String = catalog.name(of: table.id)
        return table.primaryKey.isEmpty
            ? "\"\(name)\" has no key, so it is not copied again: its old rows have NULL in new columns"
            : "the old rows of \"\(name)\" have NULL in new columns until its source has copied them again"
    }

    /// Refuses to move a source in Kafka to a start that its topic lacks. Returns what to tell the client of a doubtful
    /// start, or of brokers that do not answer.
    func checkBrokers(for operations: [CatalogOperation], _ before: Catalog) async throws(SessionError) -> [String] {
        var notices: [String] = []
        for case .connection(let name, let new?) in operations where new.connector == "kafka" {
            guard before.connections[name].map({ $0.options != new.options }) == true else { continue }
            do throws(ConnectorError) {
                try await runtime.connectors.tryConnection(new.connector, new.options)
            } catch {
                notices.append("all that use connection \"\(name)\" wait until it works: \(error.message)")
            }
        }
        guard case .setOptions(let id, let options, _)? = operations.first, case .order(id, _)? = operations.last,
            var table: TableSchema = before[id]?.schema
        else { return notices + before.notices(ofOptionsIn: operations, runtime.connectors.descriptions) }
        table.options = options
        let problem: String?
        do throws(ConnectorError) {
            problem = try await runtime.connectors.startProblem(of: before.state.connected(table))
        } catch { return ["the start cannot be checked now: \(error.message)"] }
        if let problem { throw SessionError(.statement, .invalidParameterValue, problem) }
        return [runtime.connectors.description(of: table.connector)?.source?.notice?(table)].compactMap { $0 }
    }

    /// Refuses new sources and sinks that name a forbidden file, and new sinks whose targets have other people's rows.
    /// A sink whose target cannot be asked is created, and looks there itself before it writes.
    ///
    /// - Parameter catalog: a catalog that has the connections of the new relations.
    func checkPlaces(of deployments: [Deployment], _ catalog: Catalog) async throws(SessionError) {
        var silentServers: Set<[String?]> = []
        let hasSinks: Bool = deployments.contains { $0.relation.kind == .sink }
        let sinks: [(name: String?, sink: SinkDefinition)] =
            hasSinks ? catalog.sinks(seenWith: try await caller.rights()) : []
        for deployment in deployments where deployment.relation.inheritance == nil && deployment.relation.history == nil
        {
            let relation: Relation = deployment.relation
            var reason: String?
            if let table: TableSchema = relation.schema.map(catalog.state.connected) {
                reason = runtime.connectors.refusedFile(of: table.connector, table.options)
            } else if relation.kind == .sink,
                let sink = SinkDefinition(
                    relation,
                    catalog[relation.id] == nil ? catalog.applying([.create(deployment)]).state : catalog.state)
            {
                reason = runtime.connectors.refusedFile(of: sink.connector, sink.options)
                let server: [String?] = ["host", "port", "brokers", "url"].map { sink.options[$0] }
                // A sink that replaces another one on the same target has no option take_over.
                let isNew: Bool =
                    await self.catalog().0[named: relation.name] == nil
                    || sink.options[ConnectorOption.takeOver.name] != nil
                if reason == nil { reason = await runtime.connectors.refusedSharing(by: sink, among: sinks) }
                if reason == nil, isNew, !silentServers.contains(server) {
                    do throws(ConnectorError) {
                        reason = try await runtime.connectors.refusedTarget(of: sink)
                    } catch {
                        silentServers.insert(server)
                    }
                }
            }
            guard let reason else { continue }
            throw SessionError(
                .node(.refused), .objectNotInPrerequisiteState, "cannot create \"\(relation.name)\": \(reason)")
        }
    }

    /// Refuses new tables on topics that cannot keep what they declare, as a change with these operations would. It
    /// changes nothing.
    package func checkTopics(for operations: [CatalogOperation]) async throws(SessionError) {
        do throws(CoordinationError) { try await runtime.tryTopics(for: operations) } catch {
            throw SessionError(error)
        }
    }

    /// Refuses new sources for which their database lacks a table, a column, a right or a setting. A source whose
    /// database does not answer is created, and waits for it.
    func checkSources(of operations: [CatalogOperation], _ before: Catalog) async throws(SessionError) {
        let connectors: ConnectorRegistry = runtime.connectors
        let tables: [TableSchema] = operations.deployments.compactMap(\.relation.schema).filter { table in
            connectors.copiesTables(table) && before.relations(with: .topic(table.topic)).isEmpty
        }
        guard !tables.isEmpty else { return }
        var (catalog, silent): (Catalog, Set<[String?]>) = (before, [])
        for case .connection(let name, let connection) in operations { catalog.apply(.connection(name, connection)) }
        for table in tables.map(catalog.state.connected) {
            let server: [String?] = [table.options["host"], table.options["port"]]
            let missing: [String]
            guard !silent.contains(server) else { continue }
            do throws(ConnectorError) { missing = try await connectors.missing(for: table) } catch {
                guard !Task.isCancelled else { throw .cancelled }
                connection?.ask(.notice("source \"\(table.name)\" waits for its database: \(error.message)"))
                silent.insert(server)
                continue
            }
            guard !missing.isEmpty else { continue }
            throw SessionError(
                .node(.refused), .invalidTableDefinition,
                "source \"\(table.name)\" cannot be read: \(missing.joined(separator: ". "))")
        }
    }
}

extension Catalog {
    /// Returns the active sinks. The name is nil for a sink that a client with these rights may not see.
    package func sinks(seenWith rights: Rights?) -> [(name: String?, sink: SinkDefinition)] {
        entries(with: .sink).compactMap { relation in
            SinkDefinition(relation, state).map {
                (rights?.allows(.see(relation.id), in: self) == false ? nil : relation.name, $0)
            }
        }
    }
}

internal import Actors
internal import Coordination
package import Dataflow
package import SQL

extension Platform {
    /// For a client that does not wait for the copy of a table's new columns. nil if it has none.
    package func copyNotice(of table: TableSchema, _ catalog: Catalog) -> String? {
        guard coordinator.connectors.copiesTables(table), table.lineage?.origins.contains(nil) == true else {
            return nil
        }
        let name: String = catalog.name(of: table.id)
        return table.primaryKey.isEmpty
            ? "\"\(name)\" has no key, so it is not copied again: its old rows have NULL in new columns"
            : "the old rows of \"\(name)\" have NULL in new columns until its source has copied them again"
    }

    /// Refuses new sources for which their database lacks a table, a column, a right or a setting. One that cannot be
    /// asked may come later.
    func checkSources(of operations: [CatalogOperation], _ before: Catalog) async throws(SessionError) {
        let connectors: ConnectorRegistry = coordinator.connectors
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

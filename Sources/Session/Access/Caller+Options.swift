package import Coordination
package import Dataflow
package import SQL

// Decides which rights a client needs to change the options of a source or a sink. Owning the relation is not enough: a
// changed option, such as the host, could send a stored password to another server. So the client also needs rights on
// the connector's *reach*, which is the files, secrets and servers that the new options name.

extension Caller {
    /// The options that change nothing about how a table uses its files, secrets and servers.
    private static let optionsWithoutReach: [String] =
        ConnectorOption.common.map(\.name) + ["start", "on_gap", "group_id"]

    /// Returns the rights that an operation needs which gives a table or a sink other options. A changed option could
    /// send a secret to another server, so the client needs the rights on everything that the options name.
    package func reach(ofOptionsIn operation: CatalogOperation, _ catalog: Catalog) -> [Demand] {
        switch operation {
        case .setOptions(let id, let options, _):
            guard let table: TableSchema = catalog[id]?.schema else { return [] }
            let changed: Set<String> = Set(options.keys).union(table.options.keys).filter {
                options[$0] != table.options[$0]
            }
            return changed.isSubset(of: Self.optionsWithoutReach) ? [] : reach(table.connector, options)
        case .alter(let id, let alteration):
            guard let options: [String: String] = alteration.sinkOptions,
                case .sink(let sink)? = catalog.state.node(catalog[id]?.node)?.kind, options != sink.options
            else { return [] }
            return reach(sink.connector, options)
        default: return []
        }
    }
}

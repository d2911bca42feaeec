package import Coordination
package import Dataflow
package import SQL

extension Caller {
    /// The rights for the files, secrets and servers that an operation newly names in the options of a table or a sink.
    package func newReach(of operation: CatalogOperation, _ catalog: Catalog) -> [Demand] {
        func added(_ connector: String, from old: [String: String], to new: [String: String]) -> [Demand] {
            let known: [Demand] = reach(connector, old)
            return reach(connector, new).filter { !known.contains($0) }
        }
        switch operation {
        case .setOptions(let id, let options, _):
            return catalog[id]?.schema.map { added($0.connector, from: $0.options, to: options) } ?? []
        case .alter(let id, let alteration):
            guard let options: [String: String] = alteration.sinkOptions,
                case .sink(let sink)? = catalog.state.node(catalog[id]?.node)?.kind
            else { return [] }
            return added(sink.connector, from: sink.options, to: options)
        default: return []
        }
    }
}

package import Coordination
internal import Dataflow
package import SQL

extension Coordinator {
    /// The relations that statements can name, and the version to expect when changing them.
    package func catalog() -> (Catalog, version: Int64) {
        var catalog = Catalog(catalogState.state)
        catalog.state.numbersIDs = true
        catalog.olderNode = olderNode
        return (catalog, catalogState.version)
    }

    /// The relations that queries can name.
    package func catalogForQueries() -> Catalog { Catalog(servedState) }
}

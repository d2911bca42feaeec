internal import Actors
package import Coordination
package import Dataflow
internal import Log
package import SQL

extension CatalogService {
    /// The relations that statements can name, and the version to expect when changing them.
    @NodeActor package func catalog() -> (Catalog, version: Int64) {
        var catalog = Catalog(catalogState.state)
        catalog.state.numbersIDs = true
        return (catalog, catalogState.version)
    }

    /// The relations that queries can name.
    @NodeActor package func catalogForQueries() -> Catalog { Catalog(servedState) }

    @NodeActor package func change(_ operations: [CatalogOperation], after version: Int64)
        async throws(CoordinationError)
    {
        try await change(operations, access: [], after: version)
    }
}

extension RowService {
    /// An amendment must find all records that were acknowledged before it, whoever has sent them.
    @NodeActor package func catchUp(beforeAmending table: TableSchema) async throws(SessionError) {
        guard topic(of: table)?.plan.origin.isStored == true else { return }
        do throws(CoordinationError) { try await catchUp(with: table) } catch { throw SessionError(error) }
    }
}

extension StatusService {
    @NodeActor package func measures() async -> Measures { await measures(Measures.Wanted()) }
}

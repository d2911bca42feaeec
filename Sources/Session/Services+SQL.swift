internal import Actors
package import Coordination
package import Dataflow
internal import Log
package import SQL

// Sessions and features reach the node through service protocols, such as `CatalogService`. This file adds conveniences
// to these protocols: getting the catalog in the form that the SQL compiler needs, changing it, waiting until a table
// has read all its records before they are corrected, finding the arguments with which views call a recorded function
// (an external call whose answers are kept in the log), and getting the node's measurements.

extension CatalogService {
    /// The relations that statements can name, and the version to expect when changing them.
    @NodeActor package func catalog() -> (Catalog, version: Int64) {
        var catalog = Catalog(catalogState.state)
        catalog.isLogInKafka = isLogInKafka
        catalog.hasFormerNodes = !keepsHistory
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
    /// Waits until the table has read its whole topic. An amendment must find all records that were acknowledged before
    /// it, whoever has sent them.
    @NodeActor package func catchUp(beforeAmending table: TableSchema) async throws(SessionError) {
        guard topic(of: table)?.plan.origin.isStored == true else { return }
        do throws(CoordinationError) { try await catchUp(with: table) } catch { throw SessionError(error) }
    }
}

extension ReplayService {
    /// Returns the arguments with which views and sinks now call any version of a recorded function. A replay finds
    /// them.
    package func questionsInUse(of function: TableSchema, _ catalog: Catalog) async throws(CoordinationError)
        -> Set<Question>
    {
        let versions: [Relation] = catalog.relations(with: .topic(function.topic)).filter { $0.recorded != nil }
        let graph: [GraphNode] = catalog.questionGraph(
            of: versions.flatMap { catalog.callers(of: $0.id) }, withAnswered: true)
        let messages: [String] = try await questions(of: graph, in: catalog.state)
        return Set(versions.flatMap { messages.compactMap($0.question) })
    }
}

extension StatusService {
    @NodeActor package func measures() async -> Measures { await measures(Measures.Wanted()) }
}

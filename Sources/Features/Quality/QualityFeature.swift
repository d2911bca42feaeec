package import Coordination
package import Dataflow
package import SQL
package import Session

/// Plugs the tools for watching a pipeline's health into the SQL sessions. It registers the statements `EXPLAIN WHY`
/// (why does a view lag?) and `EXPLAIN STOP` (what would an outage do?), and one background job for each alert, which
/// runs the alert's query at intervals. It also hooks into changes of the catalog, so that dropping an alert or its
/// sink does not leave the alert firing for ever in an outside system.
package struct QualityFeature: Feature {
    package let statements: [any CustomStatement.Type] = [ExplainWhy.self, ExplainStop.self]

    package init() {}

    package func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] {
        catalog.entries(with: .alert).map {
            JobOrder("alert", of: $0.name, key: $0.id.rawValue, AlertWatch(sessions: sessions, id: $0.id))
        }
    }

    package func effects(of operations: [CatalogOperation], _ catalog: Catalog, _ backend: SessionBackend)
        async throws(SessionError) -> [ReleaseEffect]
    {
        try await backend.sessions.abandonedFirings(of: operations, catalog)
    }

    package func willChange(_ operations: [CatalogOperation], _ catalog: Catalog, _ sessions: Sessions) async {
        await sessions.endAlerts(of: operations, catalog)
    }
}

package typealias QualityServices = any CatalogService & SnapshotService & StatusService

extension Sessions {
    var services: QualityServices { allServices }
}

extension Action.Context {
    var services: QualityServices { sessions.services }
}

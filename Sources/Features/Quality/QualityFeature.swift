package import Coordination
package import Dataflow
package import SQL
package import Session

/// Registers the jobs that evaluate alerts, and the statements that answer "why is it slow?" and "what stops if this
/// stops?".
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

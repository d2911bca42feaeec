internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The job that evaluates one alert again and again, with an ``AlertRun`` at each interval. It waits longer than the
/// interval if the alert's query is costly.
struct AlertWatch: Job {
    let sessions: Sessions
    let id: RelationID

    func step() async throws -> Wake {
        let began: ContinuousClock.Instant = .now
        let catalog = Catalog(await sessions.services.currentCatalog())
        guard let table: Relation = catalog.entry(id), let alert: Alert = table.alert,
            await sessions.services.findsRows
        else { return .after(.milliseconds(500)) }
        try await AlertRun(table: table, alert: alert, catalog: catalog, sessions: sessions).run()
        // A costly query takes a fifth of the time at most.
        return .after(max(.microseconds(alert.interval), min((.now - began) * 4, .seconds(60))))
    }
}

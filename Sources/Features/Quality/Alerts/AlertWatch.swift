internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The background job that keeps one alert up to date. An alert is a user's query whose result rows are problems to
/// report, so the query must run again and again. Each step evaluates it once with an ``AlertRun``, and then waits for
/// the alert's interval, or longer if the query is costly.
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

internal import Coordination
package import Dataflow
internal import Log
internal import SQL

/// Runs the query of an alert.
struct AlertWatch: Job {
    let sessions: Sessions
    let id: RelationID

    func step() async throws -> Wake {
        let began: ContinuousClock.Instant = .now
        let catalog = Catalog(await sessions.coordinator.currentCatalog())
        guard let table: Relation = catalog.entry(id), let alert: Alert = table.alert,
            await sessions.coordinator.findsRows
        else { return .after(.milliseconds(500)) }
        try await AlertRun(table: table, alert: alert, catalog: catalog, sessions: sessions).run()
        // A costly query takes a fifth of the time at most.
        return .after(max(.microseconds(alert.interval), min((.now - began) * 4, .seconds(60))))
    }
}

extension SQLSession {
    /// All rows of a query whose answer is small.
    package func rows(of query: String) async throws(SessionError) -> [[Datum]] {
        let result: StatementResult? = try await execute(query).first
        var rows: [[Datum]] = []
        while let batch: Delta = try await result?.rows?.pull() {
            for row in 0..<batch.count { rows.append(batch.columns.map { $0.datum(at: row) }) }
        }
        return rows
    }
}

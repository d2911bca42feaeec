internal import Coordination
package import Dataflow
internal import Log
internal import SQL

extension Sessions {
    /// On the driver: runs the queries of all alerts, until the task is cancelled. Each has a task of its own, so a slow one
    /// holds up no other. `failed` is called once for each reason why an alert's state cannot be written.
    package func watchAlerts(failed: @escaping @Sendable (_ alert: String, _ reason: String) -> Void) async {
        await runOnDriver { catalog in
            catalog.relations(with: .alert).filter { $0.standby == nil }.map(\.id)
        } each: { id in
            await self.watch(id, failed)
        }
    }

    private func watch(_ id: RelationID, _ failed: @Sendable (String, String) -> Void) async {
        var told: String?
        while true {
            let (began, catalog): (ContinuousClock.Instant, Catalog) = (.now, await coordinator.currentCatalog())
            var pause: Duration = .milliseconds(500)
            if let table: Relation = catalog[id], table.standby == nil, let alert: Alert = table.alert,
                await coordinator.findsRows
            {
                do throws(SessionError) {
                    try await AlertRun(table: table, alert: alert, catalog: catalog, sessions: self).run()
                    told = nil
                    // A costly query takes a fifth of the time at most.
                    pause = max(.microseconds(alert.interval), min((.now - began) * 4, .seconds(60)))
                } catch {
                    if told != error.message, !Task.isCancelled { failed(table.name, error.message) }
                    told = error.message
                }
            }
            do { try await Task.sleep(for: pause) } catch { return }
        }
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

internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

extension Sessions {
    /// A sink of files writes every ten seconds.
    private static let sinkPatience: Duration = .seconds(15)

    /// Resolves the firings of the alerts that a change drops, and gives their sinks some time to tell that.
    ///
    /// It never fails, because an alert must be able to go while its sinks or the log are in trouble.
    func endAlerts(of operations: [CatalogOperation], _ catalog: Catalog) async {
        var ids: [RelationID] = operations.dropped
        for case .standBy(let id, let standby?) in operations where standby.serving == nil { ids.append(id) }
        let alerts: [Relation] = ids.compactMap { catalog[$0] }.filter { $0.alert != nil && $0.standby == nil }
        var told: Set<RelationID> = []
        for alert in alerts {
            let sinks: [RelationID] = catalog.sinks(behind: alert.id)
            if !sinks.isEmpty, await AlertRun.end(alert, self) { told.formUnion(sinks) }
        }
        guard !told.isEmpty else { return }
        let began: ContinuousClock.Instant = .now
        await services.statusNews().wait(atMost: Self.sinkPatience) {
            // A sink has written them once all that it lacks is younger. Clocks may differ a little.
            let age: Int64 = max(0, Int64((.now - began) / .microseconds(1)) - 1_000_000)
            let measures: Measures = await services.measures()
            told = told.filter { measures.flows[$0]?.freshness ?? .max > age }
            return told.isEmpty
        }
    }
}

extension Catalog {
    /// Those that read it, also through views, and are not paused.
    fileprivate func sinks(behind id: RelationID) -> [RelationID] {
        var reached: Set<RelationID> = [id]
        for relation in ordered where relation.dependencies.contains(where: reached.contains) {
            reached.insert(relation.id)
        }
        return reached.filter { self[$0]?.kind == .sink && self[$0]?.orders?.isPaused != true }
    }
}

internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// An alert is a query that watches for problems. It "fires" while a problem lasts, and sinks report each firing to an
// outside system. If a user drops the alert or its sink meanwhile, that system never hears that the firing is resolved,
// and shows it for ever. So before such a drop, `QualityFeature` calls this file, which blocks dropping only the sink
// of a firing alert, and resolves the firings of an alert that is itself dropped.

extension Sessions {
    /// How long to wait for the sinks. The limit allows for a sink of files, which writes every ten seconds.
    private static let sinkTimeout: Duration = .seconds(15)

    /// Returns an effect for each sink that a change drops while its alert stays and fires. The sink's target would
    /// never learn that the firings are resolved. They cannot be resolved now either, because the problem goes on and
    /// other sinks may report it.
    func abandonedFirings(of operations: [CatalogOperation], _ catalog: Catalog) async throws(SessionError)
        -> [ReleaseEffect]
    {
        var effects: [ReleaseEffect] = []
        for (alert, sinks) in catalog.alerts(losingSinksBy: operations) {
            let query: String = "SELECT id FROM \(SQLText.typed(alert)) WHERE status = 'firing'"
            let count: Int = try await open().rows(of: query).count
            effects += sinks.filter { _ in count > 0 }.map { sink in
                ReleaseEffect(
                    "firings:\(sink.name)",
                    "the target of sink \"\(sink.name)\" would never learn that \(count) open \(count == 1 ? "firing is" : "firings are") "
                        + "resolved. Wait until its alert is resolved, or drop the alert with CASCADE, which resolves it first",
                    .blocked)
            }
        }
        return effects
    }

    /// Resolves the firings of the alerts that a change drops, and gives their sinks some time to write the
    /// resolutions. A sink that is dropped without its alert gets that time too, because firings may have been resolved
    /// a moment ago.
    ///
    /// It never fails, because an alert must be able to go while its sinks or the log are in trouble.
    func endAlerts(of operations: [CatalogOperation], _ catalog: Catalog) async {
        var ids: [RelationID] = operations.dropped
        for case .setInactive(let id, let inactive?) in operations where inactive.serving == nil { ids.append(id) }
        let alerts: [Relation] = ids.compactMap { catalog[$0] }.filter { $0.alert != nil && $0.inactive == nil }
        let leaving: [Relation] = catalog.alerts(losingSinksBy: operations).flatMap(\.sinks)
        var told = Set(leaving.filter { $0.orders?.isPaused != true }.map(\.id))
        for alert in alerts {
            let sinks: [RelationID] = catalog.sinks(behind: alert.id).filter { $0.orders?.isPaused != true }.map(\.id)
            if !sinks.isEmpty, await AlertRun.end(alert, self) { told.formUnion(sinks) }
        }
        guard !told.isEmpty else { return }
        let began: ContinuousClock.Instant = .now
        await services.statusWatch().wait(atMost: Self.sinkTimeout) {
            // A sink has written the resolutions once all its unwritten changes are younger. Clocks may differ a
            // little.
            let age: Int64 = max(0, Int64((.now - began) / .microseconds(1)) - 1_000_000)
            let measures: Measures = await services.measures()
            told = told.filter { measures.flows[$0]?.freshness ?? .max > age }
            return told.isEmpty
        }
    }
}

extension Catalog {
    /// The sinks that read a relation, also through views.
    fileprivate func sinks(behind id: RelationID) -> [Relation] {
        var reached: Set<RelationID> = [id]
        for relation in ordered where relation.dependencies.contains(where: reached.contains) {
            reached.insert(relation.id)
        }
        return relations(among: reached).filter { $0.kind == .sink }
    }

    /// The alerts that outlast a change, each with those of its sinks that the change drops and does not create again.
    fileprivate func alerts(losingSinksBy operations: [CatalogOperation]) -> [(alert: Relation, sinks: [Relation])] {
        let dropped = Set(operations.dropped)
        guard dropped.contains(where: { self[$0]?.kind == .sink }) else { return [] }
        let created = Set(operations.deployments.map(\.relation).filter { $0.kind == .sink }.map(\.name))
        return entries(with: .alert).filter { !dropped.contains($0.id) }.compactMap { alert in
            let leaving: [Relation] = sinks(behind: alert.id).filter {
                dropped.contains($0.id) && !created.contains($0.name)
            }
            return leaving.isEmpty ? nil : (alert, leaving)
        }
    }
}

internal import SQL
internal import Coordination
internal import Dataflow

// The Prometheus metrics about the whole pipeline: how far views and sinks are behind, rows per second, anomalies of
// sources, and the number of nodes that the work needs. One node of a cluster starts and commits all processing steps
// (epochs). Only that node measures these figures, so only its `/metrics` has them.

extension Metrics {
    /// Adds the metrics of `measures`.
    static func append(_ measures: Measures, _ catalog: Catalog, to metrics: inout MetricsText) {
        func gauge(_ name: String, _ help: String, _ value: (Relation, Measures.Flow) -> Double?) {
            let samples: [(labels: String, value: String)] = catalog.ordered.compactMap { relation in
                measures.flows[relation.id].flatMap { value(relation, $0) }.map {
                    (MetricsText.label("relation", relation.name), "\($0)")
                }
            }
            metrics.family(name, "gauge", help, samples)
        }
        gauge("freshness_seconds", "The age of the oldest record that a view or the target of a sink lacks.") {
            $1.freshness.map { Double($0) / 1e6 }
        }
        gauge("freshness_promise_seconds", "The freshness target of a view or sink.") { relation, _ in
            relation.freshness.map { Double($0) / 1e6 }
        }
        gauge("rows_in_per_second", "Records or changes that a table, view or sink gets.") { $1.rowsIn }
        gauge("rows_out_per_second", "Changes that it passes on, or writes to its target.") { $1.rowsOut }
        let anomalies: [(labels: String, value: String)] = catalog.ordered.filter { $0.schema != nil }.flatMap {
            table in
            Measures.Anomaly.Kind.allCases.map { kind in
                (
                    MetricsText.label("table", table.name) + "," + MetricsText.label("kind", kind.rawValue),
                    measures.anomalies.contains { $0.table == table.id && $0.kind == kind } ? "1" : "0"
                )
            }
        }
        metrics.family(
            "source_anomaly", "gauge", "1 if a table has fallen silent, or its share of refusals or NULLs has jumped.",
            anomalies)
        if let needed: Int = measures.capacity?.nodesNeeded {
            metrics.gauge("nodes_needed", "How many such nodes the work and the state need. For autoscalers.", needed)
        }
    }
}

internal import SQL
internal import Dataflow
internal import Session

// The Prometheus metrics with which operators monitor data quality: rows that violate an *expectation* (a user's rule
// for good rows), firing alerts, and the calls of *recorded functions* (calls of outside models or services, whose
// answers are stored). The figures are read from the system tables by SQL.

extension Metrics {
    /// Adds the figures of `dataprism.expectations`, `alerts` and `calls`. They are left out while those tables cannot
    /// be read.
    static func appendQuality(_ sessions: Sessions, _ catalog: Catalog, to metrics: inout MetricsText) async {
        let hasAny: Bool = catalog.ordered.contains { $0.expectation != nil || $0.alert != nil || $0.recorded != nil }
        var settings: SessionSettings = SessionSettings()
        (settings.statementLimit, settings.waitLimit) = (.seconds(2), .seconds(2))
        let name: String = "CASE schema WHEN 'public' THEN name ELSE schema || '.' || name END"
        func rows(_ query: String) async -> [[Datum]] {
            guard hasAny else { return [] }
            do throws(SessionError) { return try await sessions.open(settings).rows(of: query) } catch { return [] }
        }
        func samples(_ rows: [[Datum]], _ label: String, _ column: Int) -> [(String, String)] {
            rows.filter { !$0[column].isNull }.map {
                (MetricsText.label(label, TextFormat.string($0[0])), TextFormat.string($0[column]))
            }
        }
        let expectations: [[Datum]] = await rows(
            "SELECT \(name), violations, (held_epoch IS NOT NULL)::int FROM dataprism.expectations")
        metrics.family(
            "expectation_violations", "gauge", "Rows that violate an expectation.",
            samples(expectations, "expectation", 1))
        metrics.family(
            "expectation_holding", "gauge", "1 while an expectation holds the views behind it.",
            samples(expectations, "expectation", 2))
        let alerts: [[Datum]] = await rows(
            "SELECT \(name), count(*) FILTER (WHERE state = 'firing'), max((state = 'failed')::int) "
                + "FROM dataprism.alerts GROUP BY 1 ORDER BY 1")
        metrics.family("alert_firing", "gauge", "For how many things an alert fires.", samples(alerts, "alert", 1))
        metrics.family("alert_failed", "gauge", "1 while the query of an alert fails.", samples(alerts, "alert", 2))
        let calls: [[Datum]] = await rows("SELECT \(name), waiting, calls, failed FROM dataprism.calls")
        metrics.family(
            "function_waiting", "gauge", "Arguments that wait for a recorded function.", samples(calls, "function", 1))
        metrics.family(
            "function_calls_total", "counter", "Calls of a recorded function.", samples(calls, "function", 2))
        metrics.family(
            "function_failures_total", "counter", "Those of them that have failed.", samples(calls, "function", 3))
    }
}

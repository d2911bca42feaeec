internal import Session

/// Collects how long ad-hoc queries took and how much memory they held, for `/metrics`.
final class QueryMetrics: Sendable {
    private struct State {
        var times = TimeHistogram()
        var stateBytesMax = 0
    }

    private let state = Mutexed(State())

    /// Records a query that has ended.
    func record(_ query: QueryMeasure) {
        state.with {
            $0.times.record(query.time)
            $0.stateBytesMax = max($0.stateBytesMax, query.stateBytes)
        }
    }

    func append(to metrics: inout MetricsText, running: Int, _ counts: SharedPlans.RunCounts) {
        let state = state.with { $0 }
        metrics.gauge("queries_running", "Running ad-hoc queries.", running)
        metrics.histograms(
            "query_seconds", "Ad-hoc queries by how long they took, with the wait for their rows.", [("", state.times)])
        metrics.gauge(
            "query_state_bytes_max", "The most memory that one query's operators have held since the node started.",
            state.stateBytesMax)
        metrics.family("query_plans_total", "counter", "How often a query was planned.", [("", "\(counts.plans)")])
        metrics.family(
            "prepared_runs_total", "counter",
            "Runs of prepared queries, by whether they were small and ran at once, or went on in the ordinary way.",
            [(#"way="small""#, "\(counts.answered)"), (#"way="ordinary""#, "\(counts.declined)")])
        metrics.family(
            "prepared_rows_read_total", "counter",
            "Rows that shards have looked at for these runs, while they were small.",
            [("", "\(counts.rowsRead)")])
        metrics.family(
            "prepared_round_trips_total", "counter", "Steps of these runs that have asked other nodes.",
            [("", "\(counts.roundTrips)")])
    }
}

internal import Actors

// The Prometheus metrics about sources and sinks, which read from and write to other systems. The work of each can be
// split into several parallel *tasks*. These metrics show the state and the lag of every task, so that an operator sees
// which one is stuck.

extension Metrics {
    /// Adds the state and the lag of each task that this node runs.
    static func appendTasks(_ connectors: [(key: String, value: ConnectorStatus)], to metrics: inout MetricsText) {
        let tasks: [(labels: String, status: ConnectorStatus)] = connectors.flatMap { name, status in
            (status.state == .passive || status.state == .starting && status.node == nil
                ? [] : status.tasks ?? [status]).map {
                    (MetricsText.label("source", name) + "," + MetricsText.label("task", "\($0.task ?? 0)"), $0)
                }
        }
        func gauge(_ name: String, _ help: String, _ value: (ConnectorStatus) -> String?) {
            metrics.family(
                name, "gauge", help, tasks.compactMap { task in value(task.status).map { (task.labels, $0) } })
        }
        metrics.family(
            "task_state", "gauge", "1 for the state that a task of a source or sink is in.",
            tasks.map { ($0.labels + "," + MetricsText.label("state", $0.status.state.rawValue), "1") })
        gauge("task_failing", "1 if a task waits or has stopped after an error; the status has the error.") {
            $0.isFailing ? "1" : "0"
        }
        gauge("task_lag_records", "Records that wait for a task.") { $0.behind?.records.map { "\($0)" } }
        gauge("task_lag_seconds", "For how long the oldest of them has waited.") {
            ($0.behind?.microseconds ?? $0.lag).map { "\(Double($0) / 1e6)" }
        }
        gauge("task_held_bytes", "What the other side must keep for a task, such as a write-ahead log.") {
            $0.behind?.heldBytes.map { "\($0)" }
        }
    }
}

internal import Actors
internal import Coordination
internal import Dataflow

/// Turns the node's status into the Prometheus metrics that `/metrics` serves.
enum Metrics {
    static func append(_ status: PipelineStatus, to metrics: inout MetricsText) {
        let label = MetricsText.label
        metrics.gauge(
            "ready", "1 once the node covers everything that the log held when the node started.",
            status.isReady ? 1 : 0)
        metrics.family(
            "replay_records", "gauge",
            "Records that the node's workers replay at their start: done so far, and in total.",
            [(label("part", "done"), "\(status.replay.done)"), (label("part", "total"), "\(status.replay.total)")])
        metrics.gauge("epoch_committed", "The newest epoch that queries see.", status.committedEpoch)
        metrics.gauge("epochs_per_second", "Epochs committed a second.", status.epochsPerSecond)
        metrics.gauge(
            "records_per_second", "Records per second that committed epochs covered.", status.recordsPerSecond)
        metrics.gauge("memory_bytes", "Resident memory of the process.", status.memoryBytes)
        let cold: ColdDisk.Counters = ColdDisk.shared?.counters ?? ColdDisk.Counters()
        metrics.gauge(
            "state_disk_bytes", "State that is on disk because it exceeds --state-memory.",
            StateDisk.shared.bytes + cold.bytes)
        metrics.gauge(
            "state_disk_full", "1 while no more state can go to disk.", ColdDisk.shared?.problem == nil ? 0 : 1)
        metrics.gauge("state_disk_index_bytes", "The memory that finds keys on disk.", cold.indexBytes)
        metrics.gauge("state_compactions", "Compactions of that state that run now.", cold.compactions)
        for (name, help, count) in [
            ("work_rows_total", "Rows that operators have taken, or read and written in their state.", WorkCount.total),
            ("state_disk_reads_total", "Reads for keys on disk.", cold.reads),
            ("state_disk_written_bytes_total", "What was written to the files of state.", cold.writtenBytes),
            ("state_compacted_bytes_total", "The part of it that compactions have written.", cold.compactedBytes),
        ] { metrics.family(name, "counter", help, [("", "\(count)")]) }
        metrics.gauge(
            "backlog_disk_bytes", "Files with dead letters and the changes that sinks have not written.",
            StateDisk.backlog.bytes)
        let backlogs: [(key: String, value: ViewShard.Size)] = (status.backlogs ?? [:]).sorted { $0.key < $1.key }
        metrics.family(
            "backlog_rows", "gauge", "Dead letters of a table or view, or changes that a sink has not written.",
            backlogs.map { (label("relation", $0.key), "\($0.value.rows)") })
        metrics.family(
            "backlog_bytes", "gauge", "Bytes that a backlog takes, in memory or on disk.",
            backlogs.map { (label("relation", $0.key), "\($0.value.bytes)") })
        if let memory = status.memory {
            metrics.family(
                "memory_kept_bytes", "gauge",
                "What views, queries, answers that clients have not taken, and buffers keep in memory.",
                [
                    ("views", memory.views), ("queries", memory.queries), ("answers", memory.answers),
                    ("buffers", memory.buffers),
                ].map { (label("kind", $0.0), "\($0.1)") })
            metrics.family(
                "memory_limit_bytes", "gauge",
                "What views may keep, and what queries, answers and buffers may keep together: --memory divided.",
                [("views", memory.viewsMax), ("others", memory.othersMax)].map { (label("of", $0.0), "\($0.1)") })
            metrics.family(
                "memory_outside_bytes", "gauge",
                "The memory of the plug-ins' processes, and what lies in the overflow file because --memory is full.",
                [("plugins", memory.plugins), ("overflow", memory.overflow)].map {
                    (label("kind", $0.0), "\($0.1 ?? 0)")
                })
        }
        metrics.family(
            "log_trouble", "gauge", "1 while the log takes no records or cannot be read, by reason.",
            LogTrouble.Kind.allCases.map { kind in
                (label("reason", kind.rawValue), status.logTrouble?.kind == kind ? "1" : "0")
            })
        let views = status.views.sorted { $0.key < $1.key }
        metrics.family(
            "view_rows", "gauge", "Rows of a view.", views.map { (label("view", $0.key), "\($0.value.rows)") })
        metrics.family(
            "view_bytes", "gauge", "Bytes that a view's rows take.",
            views.map { (label("view", $0.key), "\($0.value.bytes)") })
        metrics.family(
            "view_active", "gauge", "1 once a view is built.",
            views.map { (label("view", $0.key), $0.value.isActive ? "1" : "0") })
        metrics.family(
            "view_stopped", "gauge", "1 if a view gets no new rows, because it is too large or too slow.",
            views.map { name, view in
                let isStopped: Bool =
                    view.stoppedTables.contains(name) && view.correction == nil
                    && status.sources[name]?.phase == nil
                return (label("view", name), view.failure != nil || isStopped ? "1" : "0")
            })
        metrics.gauge(
            "corrections_waiting",
            "Views and sinks that an upgrade cannot compute again without their owner's decision.",
            status.correctionsWaiting ?? 0)
        let sources = status.sources.sorted { $0.key < $1.key }
        metrics.family(
            "source_records_total", "counter",
            "Records of a source by result; read is the sum of the others.",
            sources.flatMap { name, source in
                [
                    ("read", source.counters.read), ("applied", source.counters.applied),
                    ("late", source.counters.late),
                    ("skewed", source.counters.skewed), ("malformed", source.counters.malformed),
                    ("skipped", source.counters.skipped),
                ].map { ("\(label("source", name)),\(label("result", $0.0))", "\($0.1)") }
            })
        metrics.family(
            "source_lag_records", "gauge", "Records not yet covered by the committed epoch.",
            sources.map { (label("source", $0.key), "\($0.value.lag)") })
        metrics.family(
            "source_stopped", "gauge", "1 if a source can no longer be read; the status says why.",
            sources.map { (label("source", $0.key), $0.value.failure == nil ? "0" : "1") })
        metrics.family(
            "source_oldest_record_age_seconds", "gauge", "How long the log has had the oldest record of a table.",
            sources.compactMap { name, source in source.oldestAge.map { (label("source", name), "\(Double($0) / 1e6)") }
            })
        metrics.family(
            "source_retention_seconds", "gauge", "How long the log is to keep the records of a table.",
            sources.compactMap { name, source in source.retention.map { (label("source", name), "\(Double($0) / 1e6)") }
            })
        metrics.family(
            "source_retention_overdue", "gauge", "1 if a table's retention is held up; the status says by what.",
            sources.map { (label("source", $0.key), $0.value.retentionDelay == nil ? "0" : "1") })
        if let unread = status.unreadTopics {
            metrics.gauge("unread_topics", "Topics of the log that no table reads.", unread.count)
            metrics.gauge("unread_topics_bytes", "Bytes of all topics that no table reads.", unread.bytes)
            metrics.family(
                "unread_topic_bytes", "gauge", "Bytes of each of the largest topics that no table reads.",
                unread.largest.map { (label("topic", $0.topic), "\($0.bytes)") })
        }
        let appended = (status.appended ?? [:]).sorted { $0.key < $1.key }
        metrics.family(
            "appended_records_total", "counter", "Records that clients appended here, by a push or an INSERT.",
            appended.map { (label("topic", $0.key), "\($0.value)") })
        let connectors = status.connectors.sorted { $0.key < $1.key }
        metrics.family(
            "connector_records_total", "counter", "Records that a connector appended.",
            connectors.map { (label("source", $0.key), "\($0.value.records)") })
        metrics.family(
            "connector_restarts_total", "counter", "How often a connector was restarted.",
            connectors.map { (label("source", $0.key), "\($0.value.restarts)") })
        appendTasks(connectors, to: &metrics)
        metrics.family(
            "sink_lag_seconds", "gauge", "For how long a sink has had changes that are not at its target.",
            connectors.compactMap { name, connector in
                connector.lag.map { (label("sink", name), "\(Double($0) / 1e6)") }
            })
        metrics.family(
            "worker_busy_share", "gauge", "Share of the time that a worker's thread worked.",
            status.workers.enumerated().map { (label("worker", "\($0.offset)"), "\($0.element.busyShare)") })
        let quantiles = [("0.5", status.latency.p50), ("0.9", status.latency.p90), ("0.99", status.latency.p99)]
        metrics.family(
            "append_to_queryable_seconds", "summary",
            "Time from append until queries see a record, by quantile (upper bound of the bucket).",
            quantiles.compactMap { quantile, value in
                value.map { (label("quantile", quantile), "\(Double($0) / 1e6)") }
            })
    }
}

# Alert rules for Prometheus; docs/operating.md says what to do for each. They expect the nodes as targets of a job named dataprism.
groups:
  - name: dataprism
    rules:
      - alert: DataprismDown
        expr: up{job="dataprism"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} does not answer. Read the end of its output, and start it again."

      - alert: DataprismNotReady
        expr: dataprism_ready == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} has not been ready for 10 minutes. If dataprism_replay_records changes, wait. Otherwise check that the node can reach the log and the other nodes."

      - alert: DataprismNodeSick
        expr: max by (job, node, reason) (max_over_time(dataprism_node_trouble[30s])) == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The node {{ $labels.node }} does not do its share of the work: {{ $labels.reason }}. The node's output has the error."

      - alert: DataprismLogTrouble
        expr: dataprism_log_trouble == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} cannot write to the log or cannot read it, so pushes fail. The reason is {{ $labels.reason }}. See dataprism status."

      - alert: DataprismDiskFills
        expr: >
          dataprism_log_disk_free_bytes < 0.1 * dataprism_log_disk_bytes
          or predict_linear(dataprism_log_disk_free_bytes[6h], 86400) < 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The log's disk on {{ $labels.instance }} is over 90 % full, or will be full within a day. Free space, or give large tables a retention."

      - alert: DataprismSnapshotsFail
        expr: dataprism_snapshot_failing == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The node {{ $labels.instance }} cannot write snapshots: starts get slower, and the log grows. Run dataprism snapshot create to see the reason."

      - alert: DataprismTopicsUnsafe
        expr: dataprism_topics_unsafe == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The settings of a topic in Kafka can lose records of the log. On {{ $labels.instance }}, dataprism status names the topic and the setting to change."

      - alert: DataprismNoBackup
        expr: time() - max by (job) (dataprism_backup_time_seconds) > 7 * 86400
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "No backup was made in the last seven days. If the log is lost, so is all that came after the last backup. Schedule dataprism backup create, or find out why it fails."

      - alert: DataprismOpen
        expr: dataprism_open == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has no users, so every program that reaches it may read and change all data. Create a user with CREATE USER."

      - alert: DataprismRecordsExpiring
        expr: dataprism_records_expiring == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Kafka will soon delete records that no snapshot covers. On {{ $labels.instance }}, dataprism status says why. Remove that cause, or give the topic a longer retention."

      - alert: DataprismArchiveFails
        expr: dataprism_archive_failing == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The node {{ $labels.instance }} cannot keep the archive up to date, so the log grows. Check the archive's bucket or disk."

      - alert: DataprismViewsBehind
        expr: >
          sum by (instance, job) (dataprism_source_lag_records)
            > 60 * clamp_min(sum by (instance, job) (dataprism_records_per_second), 1)
          or (sum by (instance, job) (dataprism_source_lag_records) > 0
            and sum by (instance, job) (changes(dataprism_epoch_committed[5m])) == 0)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The views on {{ $labels.instance }} are more than a minute behind the log, by {{ $value }} records. Run dataprism why to find the cause."

      - alert: DataprismPromiseBroken
        expr: >
          max by (job, relation) (dataprism_freshness_seconds)
            > max by (job, relation) (dataprism_freshness_promise_seconds)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.relation }} is {{ $value | humanizeDuration }} behind, which is more than its freshness target. Run dataprism why to find the cause."

      - alert: DataprismTableUnusual
        expr: max by (job, table, kind) (dataprism_source_anomaly) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The records of {{ $labels.table }} are unusual: {{ $labels.kind }}. Check whether a sender has stopped, or has changed its records."

      - alert: DataprismViewStopped
        expr: max by (job, view) (dataprism_view_stopped) == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The view {{ $labels.view }} has stopped, so it shows old rows or none. It is too large or too slow, or an expectation holds it. See dataprism status."

      - alert: DataprismCorrectionWaits
        expr: max by (job) (dataprism_corrections_waiting) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "After an upgrade, {{ $value }} views or sinks may have wrong rows, and you must decide how to correct them. Run dataprism status for their names and your choices."

      - alert: DataprismSourceStopped
        expr: dataprism_source_stopped == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The source {{ $labels.source }} is not read any more: its views show old rows. Check the source's file or server."

      - alert: DataprismRetentionOverdue
        expr: max by (job, source) (dataprism_source_retention_overdue) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The table {{ $labels.source }} has records that are older than its retention. Resume or drop the view that still needs them, or find out why snapshots fail."

      - alert: DataprismUnreadTopic
        expr: max by (job, topic) (dataprism_unread_topic_bytes) > 0
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "No table reads the topic {{ $labels.topic }}, which takes {{ $value | humanize1024 }}B."

      - alert: DataprismSinkBehind
        expr: dataprism_sink_lag_seconds > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Changes for the sink {{ $labels.sink }} have waited for {{ $value | humanizeDuration }}. Check the sink's target, and whether it refuses a row."

      - alert: DataprismRecordsRefused
        expr: >
          sum by (job, source) (rate(dataprism_source_records_total{result=~"malformed|late|skewed"}[10m]))
            > 0.01 * sum by (job, source) (rate(dataprism_source_records_total{result="read"}[10m]))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "More than 1 % of the records of {{ $labels.source }} are refused. The table's dead letters give the reasons."

      - alert: DataprismRequestsFail
        expr: >
          sum by (instance, job) (rate(dataprism_http_request_seconds_count{status=~"5.."}[5m]))
            > 0.01 * sum by (instance, job) (rate(dataprism_http_request_seconds_count[5m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "More than 1 % of the requests to {{ $labels.instance }} fail. Status 503 means a recovery, 504 views that lag, and 507 a full disk."

      - alert: DataprismMemoryShort
        expr: >
          dataprism_memory_bytes > 0.9 * dataprism_memory_max_bytes
          or dataprism_memory_kept_bytes{kind="views"}
            > ignoring (kind, of) 0.8 * dataprism_memory_limit_bytes{of="views"}
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} or its views use {{ $value | humanize1024 }}B of memory, which is near the limit. Add memory or a node, or shrink the largest view."

      - alert: DataprismDescriptorsShort
        expr: dataprism_descriptors_open > 0.8 * dataprism_descriptors_max
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The node {{ $labels.instance }} has {{ $value }} files and connections open, more than 80 % of its limit. Let clients reuse connections, or raise LimitNOFILE=."

      - alert: DataprismCertificateExpires
        expr: dataprism_certificate_expiry_time_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.setting }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. Renew it."

      - alert: DataprismStateDiskFull
        expr: dataprism_state_disk_full > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} cannot move more state of views to disk. Free space, raise --state-disk, or add a node."

      - alert: DataprismCopyDiffers
        expr: max without (instance) (dataprism_verify_differing_rows) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} rows of {{ $labels.view }} differed when it was last verified. Repair a copied table with dataprism verify --repair, or replay a view."

      - alert: DataprismSourceHoldsLog
        expr: max without (source, task) (dataprism_task_held_bytes) > 2^30
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "PostgreSQL keeps {{ $value | humanize1024 }}B of its write-ahead log for a source on {{ $labels.instance }}, so its disk is filling. Resume the source, or look for an old open transaction in the database."

      - alert: DataprismFunctionFails
        expr: rate(dataprism_function_failures_total[5m]) > 0.5 * rate(dataprism_function_calls_total[5m])
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Most calls of the recorded function {{ $labels.function }} fail. See last_error in dataprism.calls."

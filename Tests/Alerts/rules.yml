# What each rule of docs/alerts.yml says to figures as they are when all is well, and when it is not. promtool reads this.
rule_files: [../../docs/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    name: all is well
    input_series: &well
      - {series: 'up{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_ready{job="dataprism",instance="a"}', values: '0x5 1x55'}
      - {series: 'dataprism_log_trouble{job="dataprism",instance="a",reason="diskFull"}', values: '0x60'}
      - {series: 'dataprism_log_disk_free_bytes{job="dataprism",instance="a"}', values: '50000000000x60'}
      - {series: 'dataprism_log_disk_bytes{job="dataprism",instance="a"}', values: '100000000000x60'}
      - {series: 'dataprism_source_lag_records{job="dataprism",instance="a",source="orders"}', values: '40000x60'}
      - {series: 'dataprism_records_per_second{job="dataprism",instance="a"}', values: '100000x60'}
      - {series: 'dataprism_epoch_committed{job="dataprism",instance="a"}', values: '10+60x60'}
      - {series: 'dataprism_source_stopped{job="dataprism",instance="a",source="orders"}', values: '0x60'}
      - {series: 'dataprism_source_retention_overdue{job="dataprism",instance="a",source="orders"}', values: '0x60'}
      - {series: 'dataprism_sink_lag_seconds{job="dataprism",instance="a",sink="revenue_files"}', values: '10x60'}
      - {series: 'dataprism_source_records_total{job="dataprism",instance="a",source="orders",result="read"}', values: '0+6000000x60'}
      - {series: 'dataprism_source_records_total{job="dataprism",instance="a",source="orders",result="late"}', values: '0+6000x60'}
      - {series: 'dataprism_http_request_seconds_count{job="dataprism",instance="a",route="/sql",status="200"}', values: '0+6000x60'}
      - {series: 'dataprism_http_request_seconds_count{job="dataprism",instance="a",route="/sql",status="503"}', values: '0+6x60'}
      - {series: 'dataprism_http_request_seconds_count{job="dataprism",instance="a",route="/sql",status="404"}', values: '0+600x60'}
      - {series: 'dataprism_memory_bytes{job="dataprism",instance="a"}', values: '6000000000x60'}
      - {series: 'dataprism_memory_max_bytes{job="dataprism",instance="a"}', values: '8000000000x60'}
      - {series: 'dataprism_descriptors_open{job="dataprism",instance="a"}', values: '700x60'}
      - {series: 'dataprism_descriptors_max{job="dataprism",instance="a"}', values: '1024x60'}
      - {series: 'dataprism_memory_kept_bytes{job="dataprism",instance="a",kind="views"}', values: '700x60'}
      - {series: 'dataprism_memory_limit_bytes{job="dataprism",instance="a",of="views"}', values: '1000x60'}
      - {series: 'dataprism_view_stopped{job="dataprism",instance="a",view="pairs"}', values: '0x60'}
      - {series: 'dataprism_corrections_waiting{job="dataprism",instance="a"}', values: '0x60'}
      - {series: 'dataprism_backup_time_seconds{job="dataprism",instance="a"}', values: '-500000x60'}
      - {series: 'dataprism_open{job="dataprism",instance="a"}', values: '0x60'}
      - {series: 'dataprism_snapshot_failing{job="dataprism",instance="a"}', values: '0x26 1x5 0x28'}
      - {series: 'dataprism_freshness_seconds{job="dataprism",instance="a",relation="pairs"}', values: '4x60'}
      - {series: 'dataprism_freshness_seconds{job="dataprism",instance="a",relation="unpromised"}', values: '900x60'}
      - {series: 'dataprism_freshness_promise_seconds{job="dataprism",instance="a",relation="pairs"}', values: '5x60'}
      - {series: 'dataprism_source_anomaly{job="dataprism",instance="a",table="orders",kind="silent"}', values: '0x28 1x2 0x28'}
    alert_rule_test: &quiet
      - {eval_time: 30m, alertname: DataprismPromiseBroken}
      - {eval_time: 30m, alertname: DataprismTableUnusual}
      - {eval_time: 30m, alertname: DataprismSnapshotsFail}
      - {eval_time: 30m, alertname: DataprismViewStopped}
      - {eval_time: 30m, alertname: DataprismCorrectionWaits}
      - {eval_time: 30m, alertname: DataprismNoBackup}
      - {eval_time: 30m, alertname: DataprismOpen}
      - {eval_time: 30m, alertname: DataprismDown}
      - {eval_time: 30m, alertname: DataprismNotReady}
      - {eval_time: 30m, alertname: DataprismLogTrouble}
      - {eval_time: 30m, alertname: DataprismDiskFills}
      - {eval_time: 30m, alertname: DataprismViewsBehind}
      - {eval_time: 30m, alertname: DataprismSourceStopped}
      - {eval_time: 30m, alertname: DataprismRetentionOverdue}
      - {eval_time: 30m, alertname: DataprismSinkBehind}
      - {eval_time: 30m, alertname: DataprismRecordsRefused}
      - {eval_time: 30m, alertname: DataprismRequestsFail}
      - {eval_time: 30m, alertname: DataprismMemoryShort}
      - {eval_time: 30m, alertname: DataprismDescriptorsShort}

  - interval: 1m
    name: an idle cluster whose nodes have nothing to do
    input_series:
      - {series: 'up{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_source_lag_records{job="dataprism",instance="a",source="orders"}', values: '0x60'}
      - {series: 'dataprism_records_per_second{job="dataprism",instance="a"}', values: '0x60'}
      - {series: 'dataprism_epoch_committed{job="dataprism",instance="a"}', values: '10x60'}
      - {series: 'dataprism_source_records_total{job="dataprism",instance="a",source="orders",result="read"}', values: '7x60'}
      - {series: 'dataprism_source_records_total{job="dataprism",instance="a",source="orders",result="late"}', values: '7x60'}
    alert_rule_test: *quiet

  - interval: 1m
    name: all is wrong
    input_series:
      - {series: 'up{job="dataprism",instance="a"}', values: '0x60'}
      - {series: 'dataprism_topics_unsafe{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_backup_time_seconds{job="dataprism",instance="a"}', values: '-700000x60'}
      - {series: 'dataprism_open{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_records_expiring{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_archive_failing{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_snapshot_failing{job="dataprism",instance="a"}', values: '1x60'}
      - {series: 'dataprism_ready{job="dataprism",instance="a"}', values: '0x60'}
      - {series: 'dataprism_log_trouble{job="dataprism",instance="a",reason="diskFull"}', values: '1x60'}
      - {series: 'dataprism_log_disk_free_bytes{job="dataprism",instance="a"}', values: '5000000000x60'}
      - {series: 'dataprism_log_disk_bytes{job="dataprism",instance="a"}', values: '100000000000x60'}
      - {series: 'dataprism_source_lag_records{job="dataprism",instance="a",source="orders"}', values: '7000000x60'}
      - {series: 'dataprism_records_per_second{job="dataprism",instance="a"}', values: '100000x60'}
      - {series: 'dataprism_epoch_committed{job="dataprism",instance="a"}', values: '10+60x60'}
      - {series: 'dataprism_source_stopped{job="dataprism",instance="a",source="orders"}', values: '1x60'}
      - {series: 'dataprism_source_retention_overdue{job="dataprism",instance="a",source="orders"}', values: '1x60'}
      - {series: 'dataprism_sink_lag_seconds{job="dataprism",instance="a",sink="revenue_files"}', values: '0+60x60'}
      - {series: 'dataprism_source_records_total{job="dataprism",instance="a",source="orders",result="read"}', values: '0+6000x60'}
      - {series: 'dataprism_source_records_total{job="dataprism",instance="a",source="orders",result="malformed"}', values: '0+600x60'}
      - {series: 'dataprism_http_request_seconds_count{job="dataprism",instance="a",route="/sql",status="200"}', values: '0+600x60'}
      - {series: 'dataprism_http_request_seconds_count{job="dataprism",instance="a",route="/sql",status="503"}', values: '0+60x60'}
      - {series: 'dataprism_memory_bytes{job="dataprism",instance="a"}', values: '7500000000x60'}
      - {series: 'dataprism_memory_max_bytes{job="dataprism",instance="a"}', values: '8000000000x60'}
      - {series: 'dataprism_descriptors_open{job="dataprism",instance="a"}', values: '1000x60'}
      - {series: 'dataprism_descriptors_max{job="dataprism",instance="a"}', values: '1024x60'}
      - {series: 'dataprism_freshness_seconds{job="dataprism",instance="a",relation="pairs"}', values: '6x60'}
      - {series: 'dataprism_freshness_promise_seconds{job="dataprism",instance="a",relation="pairs"}', values: '5x60'}
      - {series: 'dataprism_source_anomaly{job="dataprism",instance="a",table="orders",kind="silent"}', values: '1x60'}
    promql_expr_test:
      - expr: sort(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="DataprismPromiseBroken"}', value: 1}
          - {labels: '{alertname="DataprismTableUnusual"}', value: 1}
          - {labels: '{alertname="DataprismDown"}', value: 1}
          - {labels: '{alertname="DataprismTopicsUnsafe"}', value: 1}
          - {labels: '{alertname="DataprismNoBackup"}', value: 1}
          - {labels: '{alertname="DataprismOpen"}', value: 1}
          - {labels: '{alertname="DataprismRecordsExpiring"}', value: 1}
          - {labels: '{alertname="DataprismArchiveFails"}', value: 1}
          - {labels: '{alertname="DataprismSnapshotsFail"}', value: 1}
          - {labels: '{alertname="DataprismNotReady"}', value: 1}
          - {labels: '{alertname="DataprismLogTrouble"}', value: 1}
          - {labels: '{alertname="DataprismDiskFills"}', value: 1}
          - {labels: '{alertname="DataprismViewsBehind"}', value: 1}
          - {labels: '{alertname="DataprismSourceStopped"}', value: 1}
          - {labels: '{alertname="DataprismRetentionOverdue"}', value: 1}
          - {labels: '{alertname="DataprismSinkBehind"}', value: 1}
          - {labels: '{alertname="DataprismRecordsRefused"}', value: 1}
          - {labels: '{alertname="DataprismRequestsFail"}', value: 1}
          - {labels: '{alertname="DataprismMemoryShort"}', value: 1}
          - {labels: '{alertname="DataprismDescriptorsShort"}', value: 1}

  - interval: 1m
    name: a pipeline that stands still with a few records, and a disk that fills
    input_series:
      - {series: 'dataprism_source_lag_records{job="dataprism",instance="a",source="orders"}', values: '3x60'}
      - {series: 'dataprism_records_per_second{job="dataprism",instance="a"}', values: '0x60'}
      - {series: 'dataprism_epoch_committed{job="dataprism",instance="a"}', values: '10x60'}
      - {series: 'dataprism_log_disk_free_bytes{job="dataprism",instance="a"}', values: '50000000000-50000000x60'}
      - {series: 'dataprism_log_disk_bytes{job="dataprism",instance="a"}', values: '100000000000x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="DataprismViewsBehind"}', value: 1}
          - {labels: '{alertname="DataprismDiskFills"}', value: 1}

  - interval: 1m
    name: views fill their part of a machine that has room, and one is suspended
    input_series:
      - {series: 'dataprism_memory_kept_bytes{job="dataprism",instance="a",kind="views"}', values: '850x60'}
      - {series: 'dataprism_memory_limit_bytes{job="dataprism",instance="a",of="views"}', values: '1000x60'}
      - {series: 'dataprism_view_stopped{job="dataprism",instance="a",view="pairs"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="DataprismMemoryShort"}', value: 1}
          - {labels: '{alertname="DataprismViewStopped"}', value: 1}

  - interval: 1m
    name: an upgrade cannot correct two views
    input_series:
      - {series: 'dataprism_corrections_waiting{job="dataprism",instance="a"}', values: '2x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="DataprismCorrectionWaits"}', value: 1}

  - interval: 1m
    name: one certificate lasts ten days, and another a year
    input_series:
      - {series: 'dataprism_certificate_expiry_time_seconds{job="dataprism",instance="a",setting="http-cert"}', values: '864000x60'}
      - {series: 'dataprism_certificate_expiry_time_seconds{job="dataprism",instance="a",setting="tls-cert"}', values: '31536000x60'}
    promql_expr_test:
      - expr: count by (alertname, setting) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="DataprismCertificateExpires",setting="http-cert"}', value: 1}

  - interval: 1m
    name: two nodes tell of a topic that no table reads, and of an empty one
    input_series:
      - {series: 'dataprism_unread_topic_bytes{job="dataprism",instance="a",topic="staging"}', values: '2097152x1500'}
      - {series: 'dataprism_unread_topic_bytes{job="dataprism",instance="b",topic="staging"}', values: '2097152x1500'}
      - {series: 'dataprism_unread_topic_bytes{job="dataprism",instance="a",topic="empty"}', values: '0x1500'}
    alert_rule_test:
      - {eval_time: 23h, alertname: DataprismUnreadTopic}
      - eval_time: 25h
        alertname: DataprismUnreadTopic
        exp_alerts:
          - exp_labels: {job: dataprism, topic: staging, severity: ticket}
            exp_annotations: {summary: "No table reads the topic staging, which takes 2MiB."}

  - interval: 1m
    name: one of two copies differs, and two sources share a slot that grows
    input_series:
      - {series: 'dataprism_verify_differing_rows{job="dataprism",instance="a",view="orders"}', values: '2x30'}
      - {series: 'dataprism_verify_differing_rows{job="dataprism",instance="a",view="users"}', values: '0x30'}
      - {series: 'dataprism_task_held_bytes{job="dataprism",instance="a",source="orders",task="0"}', values: '0+100000000x30'}
      - {series: 'dataprism_task_held_bytes{job="dataprism",instance="a",source="users",task="0"}', values: '0+100000000x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="DataprismCopyDiffers"}', value: 1}
      - expr: count(ALERTS{alertstate="firing",alertname="DataprismSourceHoldsLog"})
        eval_time: 20m
        exp_samples:
          - {labels: '{}', value: 1}

  - interval: 1m
    name: one of two recorded functions fails
    input_series:
      - {series: 'dataprism_function_calls_total{job="dataprism",instance="a",function="down"}', values: '0+10x30'}
      - {series: 'dataprism_function_failures_total{job="dataprism",instance="a",function="down"}', values: '0+10x30'}
      - {series: 'dataprism_function_calls_total{job="dataprism",instance="a",function="well"}', values: '0+10x30'}
      - {series: 'dataprism_function_failures_total{job="dataprism",instance="a",function="well"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (alertname, function) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DataprismFunctionFails",function="down"}', value: 1}

# For `promtool test rules`: each alert fires for the member "bad" and not for the member "good".
rule_files: [../../doc/packaging/alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="good", instance="good"}', values: 1x20}
      - {series: 'up{job="other", instance="not-etcd"}', values: 0x20}
      - {series: 'up{job="bad", instance="down"}', values: 1 0x20}
      - {series: 'etcd_server_has_leader{job="bad", instance="down"}', values: 1 stale}
      - {series: 'etcd_server_has_leader{job="good", instance="good"}', values: 1x20}
      - {series: 'etcd_server_has_leader{job="bad", instance="bad"}', values: 0x20}
      - {series: 'etcd_server_leader_changes_seen_total{job="good"}', values: 1x10 4x10}
      - {series: 'etcd_server_leader_changes_seen_total{job="bad"}', values: 0+1x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="good", le="0.008"}', values: 0+100x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="good", le="0.256"}', values: 0+100x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="good", le="+Inf"}', values: 0+100x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="bad", le="0.008"}', values: 0+90x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="bad", le="0.256"}', values: 0+100x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="bad", le="+Inf"}', values: 0+100x20}
      - {series: 'etcd_server_condition{job="good", reason="disk_full"}', values: 0x20}
      - {series: 'etcd_server_condition{job="bad", reason="disk_full"}', values: 1x20}
      - {series: 'etcd_server_quota_warning_percent{job="good"}', values: 0x20}
      - {series: 'etcd_server_quota_warning_percent{job="bad"}', values: 80x20}
      - {series: 'etcd_debugging_server_alarms{job="good", alarm_type="NOSPACE"}', values: 0x20}
      - {series: 'etcd_debugging_server_alarms{job="bad", alarm_type="NOSPACE"}', values: 1x20}
      - {series: 'etcd_server_memory_shedding{job="good"}', values: 0x20}
      - {series: 'etcd_server_memory_shedding{job="bad"}', values: 1x20}
      - {series: 'etcd_server_tls_certificate_expiry_timestamp_seconds{job="good"}', values: 2000000x20}
      - {series: 'etcd_server_tls_certificate_expiry_timestamp_seconds{job="bad"}', values: 1000000x20}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EtcdMemberDown", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdNoLeader", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdFrequentElections", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdSlowSyncs", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberSteppedAside", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdQuotaNearlyFull", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdAlarm", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemoryLimit", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiry", job="bad"}', value: 1}

# For `promtool test rules`: each alert fires for the jobs that it should, and never for "good".
rule_files: [../../../doc/packaging/alerts.yml]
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
      - {series: 'etcd_server_is_isolated{job="good"}', values: 0x20}
      - {series: 'etcd_server_is_isolated{job="narrow"}', values: 1x20}
      - {series: 'etcd_server_condition{job="good", reason="disk_full"}', values: 0x20}
      - {series: 'etcd_server_condition{job="bad", reason="disk_full"}', values: 1x20}
      - {series: 'etcd_server_quota_warning_percent{job="good"}', values: 0x20}
      - {series: 'etcd_server_quota_warning_percent{job="bad"}', values: 80x20}
      - {series: 'etcd_debugging_server_alarms{job="good", alarm_type="NOSPACE"}', values: 0x20}
      - {series: 'etcd_debugging_server_alarms{job="bad", alarm_type="NOSPACE"}', values: 1x20}
      - {series: 'etcd_server_memory_shedding{job="good"}', values: 0x20}
      - {series: 'etcd_server_memory_shedding{job="bad"}', values: 1x20}
      - {series: 'etcd_server_quota_reserve_stage{job="good"}', values: 0x20}
      - {series: 'etcd_server_quota_reserve_stage{job="bad"}', values: 1x20}
      - {series: 'etcd_server_quota_reserve_refused_total{job="good"}', values: 7x20}
      - {series: 'etcd_server_quota_reserve_refused_total{job="bursts"}', values: 0+1x20}
      - {series: 'etcd_server_memory_refused_total{job="good"}', values: 7x20}
      - {series: 'etcd_server_memory_refused_total{job="bursts"}', values: 0+1x20}
      - {series: 'etcd_server_tls_client_certificate_expiry_timestamp_seconds{job="good"}', values: 2000000x20}
      - {series: 'etcd_server_tls_client_certificate_expiry_timestamp_seconds{job="bad"}', values: 1000000x20}
      - {series: 'etcd_grpc_proxy_tls_client_certificate_expiry_timestamp_seconds{job="proxy"}', values: 1000000x20}
      - {series: 'etcd_server_tls_certificate_expiry_timestamp_seconds{job="good"}', values: 2000000x20}
      - {series: 'etcd_server_tls_certificate_expiry_timestamp_seconds{job="bad"}', values: 1000000x20}
      - {series: 'up{job="bad", instance="bad"}', values: 1x20}
      - {series: 'up{job="dead", instance="a"}', values: 1 0x20}
      - {series: 'etcd_server_has_leader{job="dead", instance="a"}', values: 1 stale}
      - {series: 'up{job="gone", instance="a"}', values: 1 stale}
      - {series: 'etcd_server_has_leader{job="gone", instance="a"}', values: 1 stale}
      - {series: 'up{job="gone-too", instance="not-etcd"}', values: 1 stale}
      - {series: 'etcd_server_condition{job="good", reason="diverged"}', values: 0x20}
      - {series: 'etcd_server_condition{job="judged", reason="diverged"}', values: 1x20}
      - {series: 'etcd_server_data_differs{job="good"}', values: 0x18 1 0}
      - {series: 'etcd_server_data_differs{job="judged"}', values: 1x20}
      - {series: 'etcd_server_data_differs{job="bad"}', values: 1x20}
      - {series: 'etcd_server_other_history_peers{job="good"}', values: 0x20}
      - {series: 'etcd_server_other_history_peers{job="judged"}', values: 1x20}
      - {series: 'etcd_server_other_history_peers{job="bad"}', values: 1x20}
      - {series: 'etcd_network_peer_cluster_id_mismatch{job="good", To="a"}', values: 0x18 1 0}
      - {series: 'etcd_network_peer_cluster_id_mismatch{job="bad", instance="b", To="a"}', values: 1x20}
      - {series: 'etcd_network_peer_cluster_id_mismatch{job="bad", instance="c", To="a"}', values: 1x20}
      - {series: 'etcd_network_peer_cluster_id_mismatch{job="good", To="removed"}', values: 1x20}
      - {series: 'etcd_network_known_peers{job="good", Remote="a"}', values: 1x20}
      - {series: 'etcd_network_active_peers{job="good", Remote="a"}', values: 1x20}
      - {series: 'etcd_network_known_peers{job="bad", instance="b", Remote="a"}', values: 1x20}
      - {series: 'etcd_network_known_peers{job="bad", instance="c", Remote="a"}', values: 1x20}
      - {series: 'etcd_network_active_peers{job="bad", instance="c", Remote="a"}', values: 1x20}
      - {series: 'etcd_mvcc_db_damaged{job="good"}', values: 0x17 1x2}
      - {series: 'etcd_mvcc_db_damaged{job="bad"}', values: 1x20}
      - {series: 'etcd_server_scrub_wal_damaged{job="good"}', values: 0x20}
      - {series: 'etcd_server_scrub_wal_damaged{job="bad"}', values: 1x20}
      - {series: 'etcd_server_scrub_interval_seconds{job="good"}', values: 120x20}
      - {series: 'etcd_server_scrub_last_clean_timestamp_seconds{job="good"}', values: 1+60x20}
      - {series: 'etcd_server_scrub_started_timestamp_seconds{job="good"}', values: 1x20}
      - {series: 'etcd_server_scrub_interval_seconds{job="off"}', values: 0x20}
      - {series: 'etcd_server_scrub_last_clean_timestamp_seconds{job="off"}', values: 1x20}
      - {series: 'etcd_server_scrub_started_timestamp_seconds{job="off"}', values: 0x20}
      - {series: 'etcd_server_scrub_interval_seconds{job="new"}', values: 900x20}
      - {series: 'etcd_server_scrub_last_clean_timestamp_seconds{job="new"}', values: 0x20}
      - {series: 'etcd_server_scrub_started_timestamp_seconds{job="new"}', values: 1x20}
      - {series: 'etcd_server_scrub_interval_seconds{job="bad"}', values: 120x20}
      - {series: 'etcd_server_scrub_last_clean_timestamp_seconds{job="bad"}', values: 1x20}
      - {series: 'etcd_server_scrub_started_timestamp_seconds{job="bad"}', values: 1+60x20}
      - {series: 'etcd_server_scrub_interval_seconds{job="never"}', values: 120x20}
      - {series: 'etcd_server_scrub_last_clean_timestamp_seconds{job="never"}', values: 0x20}
      - {series: 'etcd_server_scrub_started_timestamp_seconds{job="never"}', values: 1x20}
      - {series: 'etcd_backup_last_success_timestamp_seconds{job="good"}', values: -43200x20}
      - {series: 'etcd_backup_last_run_success{job="good"}', values: 1x20}
      - {series: 'etcd_backup_last_success_timestamp_seconds{job="bad"}', values: -46800x20}
      - {series: 'etcd_backup_last_run_success{job="bad"}', values: 1x20}
      - {series: 'etcd_backup_last_success_timestamp_seconds{job="once"}', values: 0x20}
      - {series: 'etcd_backup_last_run_success{job="once"}', values: 0x20}
      - {series: 'etcd_backup_last_run_success{job="never"}', values: 0x20}
      - {series: 'etcd_backup_archive_usable{job="good"}', values: 1x20}
      - {series: 'etcd_backup_archive_lag_seconds{job="good"}', values: 1x20}
      - {series: 'etcd_backup_archive_usable{job="bad"}', values: 1x20}
      - {series: 'etcd_backup_archive_lag_seconds{job="bad"}', values: 900x20}
      - {series: 'etcd_backup_archive_usable{job="never"}', values: 0x20}
      - {series: 'kube_cronjob_created{job="good", cronjob="etcd-backup"}', values: -90000x20}
      - {series: 'kube_cronjob_created{job="bad", cronjob="etcd-backup"}', values: -90000x20}
      - {series: 'kube_cronjob_created{job="never", cronjob="etcd-backup"}', values: -90000x20}
      - {series: 'kube_cronjob_created{job="new", cronjob="etcd-backup"}', values: 0x20}
      - {series: 'kube_cronjob_status_last_successful_time{job="good", cronjob="etcd-backup"}', values: -43200x20}
      - {series: 'kube_cronjob_status_last_successful_time{job="bad", cronjob="etcd-backup"}', values: -46800x20}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EtcdMemberDown", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberDown", job="dead"}', value: 1}
          - {labels: '{alertname="EtcdAllMembersDown", job="dead"}', value: 1}
          - {labels: '{alertname="EtcdTargetsVanished", job="gone"}', value: 1}
          - {labels: '{alertname="EtcdNoLeader", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdFrequentElections", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdSlowSyncs", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberIsolated", job="narrow"}', value: 1}
          - {labels: '{alertname="EtcdMemberSteppedAside", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemberSteppedAside", job="judged"}', value: 1}
          - {labels: '{alertname="EtcdMemberDiverged", job="judged"}', value: 1}
          - {labels: '{alertname="EtcdDataDiffers", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdTwoHistories", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdTwoClusters", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdStoreDamaged", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdWalDamaged", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdScrubOverdue", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdScrubOverdue", job="never"}', value: 1}
          - {labels: '{alertname="EtcdBackupOverdue", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdBackupOverdue", job="never"}', value: 1}
          - {labels: '{alertname="EtcdBackupFailed", job="once"}', value: 1}
          - {labels: '{alertname="EtcdBackupFailed", job="never"}', value: 1}
          - {labels: '{alertname="EtcdArchiveBehind", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdArchiveBehind", job="never"}', value: 1}
          - {labels: '{alertname="EtcdBackupJobOverdue", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdBackupJobOverdue", job="never"}', value: 1}
          - {labels: '{alertname="EtcdQuotaNearlyFull", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdAlarm", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemoryLimit", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdMemoryLimit", job="bursts"}', value: 1}
          - {labels: '{alertname="EtcdQuotaReserve", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdQuotaReserve", job="bursts"}', value: 1}
          - {labels: '{alertname="EtcdClientCertificateExpiry", job="bad"}', value: 1}
          - {labels: '{alertname="EtcdClientCertificateExpiry", job="proxy"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiry", job="bad"}', value: 1}

  # One alert for each member that the survivor misses, whatever became of its target.
  - interval: 1m
    input_series:
      - {series: 'up{job="pods", instance="a"}', values: 1x1600}
      - {series: 'etcd_server_id{job="pods", instance="a", server_id="a"}', values: 1x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="a"}', values: 1x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="unscraped"}', values: 1x1600}
      - {series: 'etcd_network_active_peers{job="pods", instance="a", Remote="unscraped"}', values: 1x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="vanished"}', values: 1x1600}
      - {series: 'etcd_network_active_peers{job="pods", instance="a", Remote="vanished"}', values: 1 0x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="unseen"}', values: 1x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="removed"}', values: 1 0x1600}
      - {series: 'etcd_network_active_peers{job="pods", instance="a", Remote="removed"}', values: 1 0x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="moved"}', values: 1x1600}
      - {series: 'etcd_network_active_peers{job="pods", instance="a", Remote="moved"}', values: 1 0x1600}
      - {series: 'etcd_network_known_peers{job="pods", instance="a", Remote="static"}', values: 1x1600}
      - {series: 'etcd_network_active_peers{job="pods", instance="a", Remote="static"}', values: 1 0x1600}
      - {series: 'up{job="pods", instance="old"}', values: 1 stale}
      - {series: 'etcd_server_id{job="pods", instance="old", server_id="moved"}', values: 1 stale}
      - {series: 'up{job="pods", instance="new"}', values: _ 0x1600}
      - {series: 'up{job="pods", instance="s"}', values: 1 0x1600}
      - {series: 'etcd_server_id{job="pods", instance="s", server_id="static"}', values: 1 stale}
      - {series: 'etcd_server_has_leader{job="pods", instance="s"}', values: 1 stale}
    promql_expr_test:
      - expr: count by (instance, Remote) (ALERTS{alertname="EtcdMemberDown", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{Remote="vanished"}', value: 1}
          - {labels: '{Remote="unseen"}', value: 1}
          - {labels: '{Remote="moved"}', value: 1}
          - {labels: '{instance="s"}', value: 1}
      - expr: count by (instance, Remote) (ALERTS{alertname="EtcdMemberDown", alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - {labels: '{Remote="vanished"}', value: 1}
          - {labels: '{Remote="unseen"}', value: 1}
          - {labels: '{Remote="moved"}', value: 1}
          - {labels: '{Remote="static"}', value: 1}

  # An outage of more than a day is reported until a member responds or the job is removed.
  - interval: 5m
    input_series:
      - {series: 'up{job="dead"}', values: 1 0x320}
      - {series: 'etcd_server_has_leader{job="dead"}', values: 1 stale}
      - {series: 'up{job="back"}', values: 1 0x300 1x20}
      - {series: 'etcd_server_has_leader{job="back"}', values: 1 stale _x300 1x20}
      - {series: 'up{job="retired"}', values: 1 0x300 stale}
      - {series: 'etcd_server_has_leader{job="retired"}', values: 1 stale}
      - {series: 'up{job="other"}', values: 0x320}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="EtcdAllMembersDown", job="dead"}', value: 1}

  # Alerts are routed by their namespace, and the limit for backups follows the schedule.
  - interval: 1m
    input_series:
      - {series: 'up{namespace="n", job="dead"}', values: 1 0x30}
      - {series: 'etcd_server_has_leader{namespace="n", job="dead"}', values: 1 stale}
      - {series: 'etcd_debugging_server_alarms{namespace="n", job="full", alarm_type="NOSPACE"}', values: 1x30}
      - {series: 'kube_cronjob_created{job="daily", cronjob="etcd-backup"}', values: -900000x30}
      - {series: 'kube_cronjob_status_last_schedule_time{job="daily", cronjob="etcd-backup"}', values: 0x30}
      - {series: 'kube_cronjob_next_schedule_time{job="daily", cronjob="etcd-backup"}', values: 86400x30}
      - {series: 'kube_cronjob_status_last_successful_time{job="daily", cronjob="etcd-backup"}', values: -86400x30}
      - {series: 'kube_cronjob_created{job="hourly", cronjob="etcd-backup"}', values: -900000x30}
      - {series: 'kube_cronjob_status_last_schedule_time{job="hourly", cronjob="etcd-backup"}', values: 0x30}
      - {series: 'kube_cronjob_next_schedule_time{job="hourly", cronjob="etcd-backup"}', values: 3600x30}
      - {series: 'kube_cronjob_status_last_successful_time{job="hourly", cronjob="etcd-backup"}', values: -14400x30}
    promql_expr_test:
      - expr: count by (alertname, namespace, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="EtcdAllMembersDown", namespace="n", job="dead"}', value: 1}
          - {labels: '{alertname="EtcdAlarm", namespace="n", job="full"}', value: 1}
          - {labels: '{alertname="EtcdBackupJobOverdue", job="hourly"}', value: 1}
          - {labels: '{alertname="EtcdMemberDown", namespace="n", job="dead"}', value: 1}

# Prometheus alert rules for etcd. They expect one scrape job for each cluster.
# `runbook` names an entry of the manual, which is installed in share/doc/etcd-c.
groups:
  - name: etcd
    rules:
      # A member is recognized by its metrics of the last day, so the job may have any name.
      # The second part needs no target: the others list the member, but none is connected to it.
      # It leaves out members that are scraped, or that the first part names.
      - alert: EtcdMemberDown
        expr: |
          up == 0 and on (job, instance) last_over_time(etcd_server_has_leader[1d])
          or max by (namespace, job, Remote) (etcd_network_known_peers) == 1
            unless on (job, Remote) etcd_network_active_peers == 1
            unless on (job, Remote) label_replace(
              etcd_server_id or last_over_time(etcd_server_id[1d]) and on (job, instance) up == 0,
              "Remote", "$1", "server_id", "(.+)")
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ or $labels.instance $labels.Remote }} of {{ $labels.job }} does not respond."
          description: Start the member again, or replace it if its data is lost.
          runbook: troubleshooting.md#a-member-is-down

      # Once the metrics are a day old, the job is recognized by this alert itself.
      - alert: EtcdAllMembersDown
        expr: >-
          max by (namespace, job) (up) == 0 and on (job) (last_over_time(etcd_server_has_leader[1d])
          or last_over_time(ALERTS{alertname="EtcdAllMembersDown"}[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} responds."
          description: Start the members, or repair the network to them.
          runbook: troubleshooting.md#all-members-are-down

      - alert: EtcdTargetsVanished
        expr: count by (namespace, job) (last_over_time(etcd_server_has_leader[1d])) unless on (job) up
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus no longer finds any member of {{ $labels.job }}."
          description: Check whether the members still exist, and the service discovery.
          runbook: troubleshooting.md#all-members-are-down

      - alert: EtcdNoLeader
        expr: etcd_server_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader."
          description: It cannot reach a quorum of the members. Run etcd-ctl doctor.
          runbook: troubleshooting.md#there-is-no-leader

      - alert: EtcdFrequentElections
        expr: max by (namespace, job) (increase(etcd_server_leader_changes_seen_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changed more than 4 times in 15 minutes."
          description: Check the disk latency, the CPU and the network between the members.
          runbook: troubleshooting.md#requests-are-slow-or-the-leader-keeps-changing

      - alert: EtcdSlowSyncs
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 % of the WAL syncs of {{ $labels.instance }} take longer than 100 ms."
          description: Every write waits for a sync. Move the WAL to a faster or less busy disk.
          runbook: troubleshooting.md#requests-are-slow-or-the-leader-keeps-changing

      - alert: EtcdMemberIsolated
        expr: etcd_server_is_isolated == 1 unless etcd_server_has_leader == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows a leader, but cannot work with it."
          description: Check their link for packet loss, bandwidth and the MTU.
          runbook: troubleshooting.md#a-member-is-isolated

      - alert: EtcdMemberSteppedAside
        expr: etcd_server_condition == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stepped aside: {{ $labels.reason }}."
          description: The other members carry on. Its log says why, and what to do.
          runbook: troubleshooting.md#a-member-has-stepped-aside

      - alert: EtcdMemberDiverged
        expr: etcd_server_condition{reason="diverged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has other data than its cluster, and does not serve."
          description: Run etcd-ctl doctor. This member may have the only copy of some data.
          runbook: troubleshooting.md#members-have-diverged

      - alert: EtcdDataDiffers
        expr: >-
          max by (namespace, job) (etcd_server_data_differs) == 1
          unless on (job) etcd_server_condition{reason="diverged"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The members of {{ $labels.job }} serve different data."
          description: No majority agrees, so none has stepped aside. Run etcd-ctl doctor.
          runbook: troubleshooting.md#members-have-diverged

      - alert: EtcdTwoHistories
        expr: >-
          max by (namespace, job) (etcd_server_other_history_peers) > 0
          unless on (job) etcd_server_condition{reason="diverged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A member of {{ $labels.job }} is in contact with another cluster of its ID."
          description: Both may accept writes. Run etcd-ctl doctor.
          runbook: troubleshooting.md#members-have-diverged

      # The metric of a removed member keeps its last value.
      - alert: EtcdTwoClusters
        expr: >-
          max by (namespace, job, To) (etcd_network_peer_cluster_id_mismatch == 1 and on (job, instance, To)
          label_replace(etcd_network_known_peers == 1, "To", "$1", "Remote", "(.+)"))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Another cluster has responded in place of member {{ $labels.To }} of {{ $labels.job }}."
          description: Both may accept writes, and one may be empty. Run etcd-ctl doctor.
          runbook: troubleshooting.md#members-belong-to-two-clusters

      - alert: EtcdStoreDamaged
        expr: etcd_mvcc_db_damaged == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The store of {{ $labels.instance }} is damaged, and has not been repaired."
          description: Read the member's log, and check its disk and memory.
          runbook: troubleshooting.md#the-store-is-damaged

      - alert: EtcdWalDamaged
        expr: etcd_server_scrub_wal_damaged == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The WAL of {{ $labels.instance }} is damaged."
          description: The member may not start again. Save a backup, and check its disk.
          runbook: troubleshooting.md#the-store-is-damaged

      - alert: EtcdScrubOverdue
        expr: >-
          time() - (etcd_server_scrub_last_clean_timestamp_seconds > 0
          or etcd_server_scrub_started_timestamp_seconds > 0)
          > 2 * (etcd_server_scrub_interval_seconds > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no clean scrub for two intervals."
          description: Damage to its files may go unnoticed. Read the member's log.
          runbook: troubleshooting.md#a-scrub-is-overdue

      # From etcd-ctl backup --metrics-file. The limit suits a backup every six hours.
      - alert: EtcdBackupOverdue
        expr: >-
          time() - etcd_backup_last_success_timestamp_seconds > 13 * 3600
          or (etcd_backup_last_run_success == 0 unless etcd_backup_last_success_timestamp_seconds)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has had no good backup for 13 hours, or ever."
          description: Check the timer, and the output of its last run.
          runbook: troubleshooting.md#a-backup-is-overdue

      - alert: EtcdBackupFailed
        expr: etcd_backup_last_run_success == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last backup to {{ $labels.dir }} on {{ $labels.instance }} has failed."
          description: Read the output of that run.
          runbook: troubleshooting.md#a-backup-is-overdue

      # As of the last etcd-ctl backup --archive. Delete this rule if you archive no WAL.
      - alert: EtcdArchiveBehind
        expr: etcd_backup_archive_usable == 0 or etcd_backup_archive_lag_seconds > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The WAL archive of {{ $labels.dir }} on {{ $labels.instance }} was behind or unusable at the last backup."
          description: Writes since that backup may not be recoverable. Check the archiver and its member.
          runbook: troubleshooting.md#the-archive-is-behind

      # For cronjob.yaml, from kube-state-metrics. The limit is an hour above twice the longest gap
      # in the last week's schedule. A suspended CronJob has no schedule, and gets 13 hours.
      - alert: EtcdBackupJobOverdue
        expr: >-
          time() - (kube_cronjob_status_last_successful_time{cronjob="etcd-backup"}
          or kube_cronjob_created{cronjob="etcd-backup"}) > 3600 + 2 * (
          max_over_time((kube_cronjob_next_schedule_time{cronjob="etcd-backup"}
          - (kube_cronjob_status_last_schedule_time{cronjob="etcd-backup"}
          or kube_cronjob_created{cronjob="etcd-backup"}))[8d:10m])
          or 0 * kube_cronjob_created{cronjob="etcd-backup"} + 6 * 3600)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The CronJob {{ $labels.namespace }}/{{ $labels.cronjob }} has missed two backups."
          description: Check that it is not suspended, and read the log of its last pod.
          runbook: troubleshooting.md#a-backup-is-overdue

      - alert: EtcdQuotaReserve
        expr: etcd_server_quota_reserve_stage > 0 or increase(etcd_server_quota_reserve_refused_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects some writes, because its store has reached the quota's reserve."
          description: Stop the client that fills it and delete its keys, or raise --quota-backend-bytes.
          runbook: troubleshooting.md#the-quota-is-full

      - alert: EtcdQuotaNearlyFull
        expr: etcd_server_quota_warning_percent >= 80
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses at least {{ $value }} % of its quota."
          description: Run etcd-ctl du. Delete keys, compact and defragment, or raise --quota-backend-bytes.
          runbook: troubleshooting.md#the-quota-is-full

      - alert: EtcdAlarm
        expr: max by (namespace, job, alarm_type) (etcd_debugging_server_alarms) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} rejects writes because of a {{ $labels.alarm_type }} alarm."
          description: Run etcd-ctl doctor, remove the cause, then run etcd-ctl alarm disarm.
          runbook: troubleshooting.md#an-alarm-is-active

      - alert: EtcdMemoryLimit
        expr: max_over_time(etcd_server_memory_shedding[2m]) > 0 or increase(etcd_server_memory_refused_total[2m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects requests because of its memory limit."
          description: Delete keys, compact and defragment, or raise --memory-limit.
          runbook: troubleshooting.md#memory-is-short

      - alert: EtcdClientCertificateExpiry
        expr: >-
          (etcd_server_tls_client_certificate_expiry_timestamp_seconds
          or etcd_grpc_proxy_tls_client_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.subject }}, a client of {{ $labels.instance }}, expires within 14 days."
          description: Renew it, and have the client reconnect.
          runbook: troubleshooting.md#a-certificate-expires

      - alert: EtcdCertificateExpiry
        expr: etcd_server_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 14 days."
          description: Replace the file; the server reloads it.
          runbook: troubleshooting.md#a-certificate-expires

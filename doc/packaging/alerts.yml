# Prometheus alert rules for etcd. They expect one scrape job for each cluster.
# `runbook` names an entry of the manual, which is installed in share/doc/etcd-c.
groups:
  - name: etcd
    rules:
      # A member is recognized by its metrics of the last day, so the job may have any name.
      - alert: EtcdMemberDown
        expr: up == 0 and on (job, instance) last_over_time(etcd_server_has_leader[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          description: Start the member again, or replace it if its data is lost.
          runbook: troubleshooting.md#a-member-is-down

      - alert: EtcdNoLeader
        expr: etcd_server_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader."
          description: It cannot reach a majority of the members. Run etcd-ctl doctor.
          runbook: troubleshooting.md#there-is-no-leader

      - alert: EtcdFrequentElections
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) > 4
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

      - alert: EtcdMemberSteppedAside
        expr: etcd_server_condition == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stepped aside: {{ $labels.reason }}."
          description: The other members carry on. Check the disk that its log names.
          runbook: troubleshooting.md#a-member-has-stepped-aside

      - alert: EtcdQuotaNearlyFull
        expr: etcd_server_quota_warning_percent >= 80
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses at least {{ $value }} % of its quota."
          description: Compact and defragment, or raise --quota-backend-bytes.
          runbook: troubleshooting.md#the-quota-is-full

      - alert: EtcdAlarm
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} rejects writes because of a {{ $labels.alarm_type }} alarm."
          description: Run etcd-ctl doctor, remove the cause, then run etcd-ctl alarm disarm.
          runbook: troubleshooting.md#an-alarm-is-active

      - alert: EtcdMemoryLimit
        expr: max_over_time(etcd_server_memory_shedding[2m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects requests because of its memory limit."
          description: Delete keys and compact, or raise --memory-limit.
          runbook: troubleshooting.md#memory-is-short

      - alert: EtcdCertificateExpiry
        expr: etcd_server_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 14 days."
          description: Replace the file; the server reloads it.
          runbook: troubleshooting.md#a-certificate-expires

# Prometheus alerts for a litecd cluster. They also work for etcd, except those that use litecd_ or nodejs_ metrics.
# The scrape job must be named etcd or litecd. Runbook: docs/guides/monitoring.md.
groups:
  - name: litecd
    rules:
      - alert: LitecdMemberDown
        expr: up{job=~"etcd|litecd"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: The cluster stays available while a quorum is up. Restart or replace this member.

      - alert: LitecdQuorumAtRisk
        expr: |
          sum by (namespace, service, job) (up{job=~"etcd|litecd"})
            <= floor(count by (namespace, service, job) (up{job=~"etcd|litecd"}) / 2) + 1
            and count by (namespace, service, job) (up{job=~"etcd|litecd"}) > sum by (namespace, service, job) (up{job=~"etcd|litecd"})
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has lost its quorum, or will lose it if one more member fails"
          description: Without a quorum, writes fail and only stale reads are possible.

      - alert: LitecdNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: The member rejects writes and linearizable reads. Check the network between the members.

      - alert: LitecdManyElections
        expr: increase(etcd_server_leader_changes_seen_total[15m]) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes"
          description: The disks or the network are too slow for --heartbeat-interval and --election-timeout.

      - alert: LitecdHeartbeatsLate
        expr: increase(etcd_server_heartbeat_send_failures_total[10m]) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader {{ $labels.instance }} is sending heartbeats late"
          description: The leader's CPU is overloaded or its machine was paused. Followers may start an election.

      - alert: LitecdDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 Raft log fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: Every write waits for this fsync. Put the Raft log on a dedicated disk with --wal-dir.

      - alert: LitecdDiskStalled
        expr: litecd_disk_write_pending_seconds > 10 unless etcd_server_snapshot_apply_in_progress_total == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} has stalled"
          description: Writes and linearizable reads on this member time out. Check its disk with dmesg and iostat.

      - alert: LitecdApplySlow
        expr: |
          litecd_recent_long_applies >= 2 or litecd_apply_pending_seconds >= 2
          or sum without (op, success, version) (rate(etcd_server_apply_duration_seconds_sum[2m])) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Requests take long to apply on {{ $labels.instance }}"
          description: Other writes wait for these requests. Search the log for "apply request took too long", and stop the client that sends them.

      - alert: LitecdClientLimited
        expr: rate(litecd_client_limited_total{action="refused", mode="enforce"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A client of {{ $labels.instance }} is refused by --max-client-{{ $labels.limit }}"
          description: Run "litectl clients --sort limited". Fix the client, or raise its limit.

      - alert: LitecdAccessLogFails
        expr: litecd_access_log_failing == 1 or increase(litecd_access_log_dropped_lines_total[10m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The access log of {{ $labels.instance }} is losing lines"
          description: Its disk is full or too slow. Requests are not delayed.

      - alert: LitecdPeerSlow
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 round-trip time from {{ $labels.instance }} to member {{ $labels.To }} is {{ $value | humanizeDuration }}"
          description: Every write waits for a quorum, so peer latency adds to write latency.

      - alert: LitecdProposalsFail
        expr: increase(etcd_server_proposals_failed_total[15m]) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} proposals failed on {{ $labels.instance }} in 15 minutes"
          description: The cluster had no leader or no quorum, or the proposals timed out.

      - alert: LitecdCallsFail
        expr: |
          100 * sum by (namespace, service, job, instance, grpc_service, grpc_method) (rate(
            grpc_server_handled_total{grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum by (namespace, service, job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total[5m])) > 5
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value | printf "%.1f" }}% of {{ $labels.grpc_method }} calls are failing on {{ $labels.instance }}'
          description: Only server errors are counted, not invalid requests.

      - alert: LitecdSpaceRunsOut
        expr: |
          (litecd_quota_used_bytes or etcd_mvcc_db_total_size_in_bytes) / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          description: At 100%, the cluster rejects writes, unless --auto-maintenance frees enough space. Delete keys, compact and defragment, or raise --quota-backend-bytes.

      - alert: LitecdDiskFillsUp
        expr: litecd_disk_free_bytes < 2 * litecd_disk_needed_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B free in {{ $labels.dir }}"
          description: Free up space or enlarge the disk before the member has to pause.

      - alert: LitecdDiskFull
        expr: litecd_disk_free_bytes < litecd_disk_needed_bytes
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B free in {{ $labels.dir }}"
          description: The member pauses, or the cluster rejects writes if no quorum has space. Both recover once space is freed.

      - alert: LitecdSpaceFragmented
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes / etcd_mvcc_db_total_size_in_bytes < 0.5
            and etcd_mvcc_db_total_size_in_bytes > 1e8
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the state database on {{ $labels.instance }} is in use"
          description: Run litectl defrag on one member at a time. With --auto-maintenance, the log shows why the member has not defragmented.

      - alert: LitecdAlarm
        expr: max by (namespace, service, job, server_id, alarm_type) (etcd_debugging_server_alarms) == 1
        labels:
          severity: critical
        annotations:
          summary: "Member {{ $labels.server_id }} has an active {{ $labels.alarm_type }} alarm"
          description: The cluster rejects writes until the NOSPACE or CORRUPT alarm is cleared. Reads still work. See litectl alarm list.

      - alert: LitecdWalGrows
        expr: litecd_state_wal_size_in_bytes > 512 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The write-ahead log of {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B"
          description: A long read, such as a snapshot or hash, is blocking SQLite checkpoints, or the disk cannot keep up.

      - alert: LitecdEventLoopBusy
        expr: nodejs_eventloop_lag_p99_seconds{job=~"etcd|litecd"} > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 event loop lag on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: The main thread is overloaded. Check request rates and take a CPU profile (--enable-pprof).

      - alert: LitecdFilesRunOut
        expr: os_fd_used{job=~"etcd|litecd"} / os_fd_limit{job=~"etcd|litecd"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"
          description: Each connection uses a file descriptor. Raise the limit (LimitNOFILE in systemd).

      # Only the end of a certificate's lifetime counts, so that short-lived certificates that are renewed in time raise no alert.
      - alert: LitecdCertificateExpiresSoon
        expr: |
          litecd_certificate_expiry_timestamp_seconds - time() < clamp_max(litecd_certificate_lifetime_seconds / 5, 30 * 86400)
            and litecd_certificate_expiry_timestamp_seconds - time() >= clamp_max(litecd_certificate_lifetime_seconds / 10, 3 * 86400)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: After expiry, new connections fail. litectl doctor names the certificate and the fix.

      - alert: LitecdCertificateExpires
        expr: litecd_certificate_expiry_timestamp_seconds - time() < clamp_max(litecd_certificate_lifetime_seconds / 10, 3 * 86400)
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} has expired or is about to expire"
          description: After expiry, new connections fail. litectl doctor names the certificate and the fix.

      # The members report the same certificates, so these two alerts fire once per cluster.
      - alert: LitecdClientCertificateExpiresSoon
        expr: |
          min by (namespace, service, job) (
            litecd_client_certificate_expiry_timestamp_seconds - time() < clamp_max(litecd_client_certificate_lifetime_seconds / 5, 30 * 86400)
              and litecd_client_certificate_expiry_timestamp_seconds - time() >= clamp_max(litecd_client_certificate_lifetime_seconds / 10, 3 * 86400)
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of a client of {{ $labels.job }} expires in {{ $value | humanizeDuration }}"
          description: After expiry, the client cannot connect. litectl doctor identifies the certificate. Replace or revoke it.

      - alert: LitecdClientCertificateExpires
        expr: |
          min by (namespace, service, job) (
            litecd_client_certificate_expiry_timestamp_seconds - time() < clamp_max(litecd_client_certificate_lifetime_seconds / 10, 3 * 86400)
          )
        labels:
          severity: critical
        annotations:
          summary: "The certificate of a client of {{ $labels.job }} has expired or is about to expire"
          description: After expiry, the client cannot connect. litectl doctor identifies the certificate. Replace or revoke it.

      - alert: LitecdRevocationListUnusable
        expr: litecd_revocation_list_unusable == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses every new {{ $labels.use }} connection, because its revocation list is unusable"
          description: Repair the file in --client-crl-file or --peer-crl-file. Do not restart the member, which would not start without it.

      - alert: LitecdPeerCertificateRejected
        expr: litecd_peer_certificate_rejected == 1
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} and member {{ $labels.Remote }} cannot connect because of a certificate: {{ $labels.reason }}"
          description: Run litectl doctor to find out which member has the wrong certificate or CA file.

      # The verdict of litectl backup status, from the leader or else from the followers. Only members with --backup-url export it.
      # The average keeps a restart or a brief recovery from resetting the alert.
      - alert: LitecdBackupUnhealthy
        expr: |
          avg_over_time((
            min by (namespace, service, job) (litecd_backup_healthy and etcd_server_is_leader == 1)
              or max by (namespace, service, job) (litecd_backup_healthy)
          )[5m:15s]) < 0.5
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup of {{ $labels.job }} is unhealthy"
          description: Data may not be restorable. Run litectl backup status to see the cause.

      # A member without a leader cannot learn how far the backup reaches.
      - alert: LitecdBackupBehind
        expr: litecd_backup_lag_seconds > 300 and etcd_server_has_leader == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup is {{ $value | humanizeDuration }} behind {{ $labels.instance }}"
          description: Newer writes would be lost with the cluster. Run litectl backup status to see the cause.

      # increase() misses a gap that a member finds before its first scrape.
      - alert: LitecdBackupGap
        expr: |
          increase(litecd_backup_gaps_total[1h]) > 0
            or (litecd_backup_gaps_total > 0 and time() - process_start_time_seconds < 3600)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} found a gap in the backup"
          description: Points within the gap cannot be restored. Run litectl backup status and litectl backup list.

# Prometheus alerts for a cluster of litecd, or of etcd: the names of the metrics are the same, but for those that begin with
# litecd_ or nodejs_. The scrape job has to be called etcd or litecd. Runbook: docs/guides/monitoring.md.
groups:
  - name: litecd
    rules:
      - alert: LitecdMemberDown
        expr: up{job=~"etcd|litecd"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The cluster goes on while most of its members do. Start this one again, or replace it.

      - alert: LitecdQuorumAtRisk
        expr: |
          sum by (job) (up{job=~"etcd|litecd"}) <= floor(count by (job) (up{job=~"etcd|litecd"}) / 2) + 1
            and count by (job) (up{job=~"etcd|litecd"}) > sum by (job) (up{job=~"etcd|litecd"})
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} loses its quorum with the next member that fails, or has lost it"
          description: Without a quorum nothing can be written and nothing be read but stale data.

      - alert: LitecdNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: It refuses writes and linearizable reads. Look at the network between the members.

      - alert: LitecdManyElections
        expr: increase(etcd_server_leader_changes_seen_total[15m]) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} leaders in 15 minutes"
          description: Disks or network are too slow for --heartbeat-interval and --election-timeout.

      - alert: LitecdHeartbeatsLate
        expr: increase(etcd_server_heartbeat_send_failures_total[10m]) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader {{ $labels.instance }} sends its heartbeats too late"
          description: Its processor is busy or the machine was paused; followers may depose it.

      - alert: LitecdDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to store a batch of the log"
          description: Every write waits for it. Give the log a disk of its own with --wal-dir.

      - alert: LitecdPeerSlow
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "From {{ $labels.instance }} to member {{ $labels.To }} and back takes {{ $value | humanizeDuration }}"
          description: Writes wait for a majority of the members.

      - alert: LitecdProposalsFail
        expr: increase(etcd_server_proposals_failed_total[15m]) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} writes through {{ $labels.instance }} ended without a result"
          description: There was no leader, no quorum, or not enough time.

      - alert: LitecdCallsFail
        expr: |
          100 * sum by (job, instance, grpc_service, grpc_method) (rate(
            grpc_server_handled_total{grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
            / sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total[5m])) > 5
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value | printf "%.1f" }} % of the calls of {{ $labels.grpc_method }} fail on {{ $labels.instance }}'
          description: These are failures of the server, not of requests.

      - alert: LitecdSpaceRunsOut
        expr: |
          etcd_mvcc_db_total_size_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          description: At 100 % the cluster refuses writes. Compact and defragment, or raise --quota-backend-bytes.

      - alert: LitecdDiskFillsUp
        expr: litecd_disk_free_bytes < 2 * litecd_disk_needed_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B free in {{ $labels.dir }}"
          description: Free space on that disk or enlarge it, before the member has to pause.

      - alert: LitecdDiskFull
        expr: litecd_disk_free_bytes < litecd_disk_needed_bytes
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: {{ $value | humanize1024 }}B free in {{ $labels.dir }}"
          description: The member pauses, or the cluster refuses writes if no quorum has space. Both end when there is space.

      - alert: LitecdSpaceFragmented
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes / etcd_mvcc_db_total_size_in_bytes < 0.5
            and etcd_mvcc_db_total_size_in_bytes > 1e8
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the state file of {{ $labels.instance }} is in use"
          description: litectl defrag gives the rest back to the disk, one member at a time.

      - alert: LitecdAlarm
        expr: max by (job, server_id, alarm_type) (etcd_debugging_server_alarms) == 1
        labels:
          severity: critical
        annotations:
          summary: "Member {{ $labels.server_id }} has the alarm {{ $labels.alarm_type }}"
          description: While it lasts the cluster refuses writes (NOSPACE) or everything (CORRUPT). See litectl alarm list.

      - alert: LitecdWalGrows
        expr: litecd_state_wal_size_in_bytes > 512 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The write-ahead log of {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B"
          description: A long read (a snapshot, a hash) keeps it from being emptied, or the disk cannot follow.

      - alert: LitecdEventLoopBusy
        expr: nodejs_eventloop_lag_p99_seconds{job=~"etcd|litecd"} > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} answers {{ $value | humanizeDuration }} late"
          description: Its main thread is busy. Look at request rates, and at a profile (--enable-pprof).

      - alert: LitecdFilesRunOut
        expr: os_fd_used{job=~"etcd|litecd"} / os_fd_limit{job=~"etcd|litecd"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"
          description: Each connection takes one. Raise the limit (LimitNOFILE in systemd).

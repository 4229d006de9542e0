# Tests when each alert in deploy/monitoring/alerts.yml fires. monitoring.test.ts runs this file with promtool.
rule_files:
  - ../../../deploy/monitoring/alerts.yml
evaluation_interval: 1m
tests:
  - name: one of three members is down
    interval: 1m
    input_series:
      - { series: 'up{job="litecd", instance="a"}', values: "1x20" }
      - { series: 'up{job="litecd", instance="b"}', values: "1x20" }
      - { series: 'up{job="litecd", instance="c"}', values: "1x5 0x14" }
    alert_rule_test:
      - { eval_time: 5m, alertname: LitecdMemberDown, exp_alerts: [] }
      - { eval_time: 5m, alertname: LitecdQuorumAtRisk, exp_alerts: [] }
      - eval_time: 12m
        alertname: LitecdMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, job: litecd, instance: c }
            exp_annotations:
              summary: c is down
              description: The cluster stays available while a quorum is up. Restart or replace this member.
      - eval_time: 12m
        alertname: LitecdQuorumAtRisk
        exp_alerts:
          - exp_labels: { severity: critical, job: litecd }
            exp_annotations:
              summary: litecd has lost its quorum, or will lose it if one more member fails
              description: Without a quorum, writes fail and only stale reads are possible.
  - name: no quorum alert when one of five members is down
    interval: 1m
    input_series:
      - { series: 'up{job="etcd", instance="a"}', values: "0x20" }
      - { series: 'up{job="etcd", instance="b"}', values: "1x20" }
      - { series: 'up{job="etcd", instance="c"}', values: "1x20" }
      - { series: 'up{job="etcd", instance="d"}', values: "1x20" }
      - { series: 'up{job="etcd", instance="e"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 15m, alertname: LitecdQuorumAtRisk, exp_alerts: [] }
  - name: stalled disks and expensive requests, but not a snapshot install or a single request
    interval: 1m
    input_series:
      - { series: 'litecd_disk_write_pending_seconds{instance="a"}', values: "0+60x10" }
      - { series: 'litecd_disk_write_pending_seconds{instance="b"}', values: "0+60x10" }
      - { series: 'etcd_server_snapshot_apply_in_progress_total{instance="a"}', values: "0x10" }
      - { series: 'etcd_server_snapshot_apply_in_progress_total{instance="b"}', values: "1x10" }
      - { series: 'litecd_recent_long_applies{instance="a"}', values: "9x1 0x8" }
      - { series: 'litecd_apply_pending_seconds{instance="a"}', values: "0 0 60 120 0x6" }
      - { series: 'etcd_server_apply_duration_seconds_sum{instance="a", op="Txn"}', values: "0 0 0+55x8" }
      - { series: 'etcd_server_apply_duration_seconds_sum{instance="b", op="Txn"}', values: "0+30x10" }
      - { series: 'litecd_recent_long_applies{instance="b"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 6m
        alertname: LitecdDiskStalled
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: The disk of a has stalled
              description: Writes and linearizable reads on this member time out. Check its disk with dmesg and iostat.
      - eval_time: 6m
        alertname: LitecdApplySlow
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: Requests take long to apply on a
              description: Other writes wait for these requests. Search the log for "apply request took too long", and stop the client that sends them.
  - name: client limits and the access log
    interval: 1m
    input_series:
      - {
          series: 'litecd_client_limited_total{instance="a", limit="watches", action="refused", mode="enforce"}',
          values: "0+1x20",
        }
      - {
          series: 'litecd_client_limited_total{instance="b", limit="watches", action="refused", mode="report"}',
          values: "0+1x20",
        }
      - {
          series: 'litecd_client_limited_total{instance="b", limit="read-rate", action="delayed", mode="enforce"}',
          values: "0+1x20",
        }
      - { series: 'litecd_access_log_failing{instance="a"}', values: "0x20" }
      - { series: 'litecd_access_log_failing{instance="b"}', values: "1x20" }
    alert_rule_test:
      - eval_time: 15m
        alertname: LitecdClientLimited
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, limit: watches, action: refused, mode: enforce }
            exp_annotations:
              summary: A client of a is refused by --max-client-watches
              description: Run "litectl clients --sort limited". Fix the client, or raise its limit.
      - eval_time: 15m
        alertname: LitecdAccessLogFails
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: The access log of b is losing lines
              description: Its disk is full or too slow. Requests are not delayed.
  - name: leaders, disks, peers, proposals and calls
    interval: 1m
    input_series:
      - { series: 'etcd_server_has_leader{instance="a"}', values: "1x10 0x20" }
      - { series: 'etcd_server_leader_changes_seen_total{instance="a"}', values: "1+1x30" }
      - { series: 'etcd_server_leader_changes_seen_total{instance="b"}', values: "1x30" }
      - { series: 'etcd_server_heartbeat_send_failures_total{instance="a"}', values: "0+5x30" }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="a", le="0.512"}', values: "0+10x30" }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="a", le="1.024"}', values: "0+100x30" }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="a", le="+Inf"}', values: "0+100x30" }
      - {
          series: 'etcd_network_peer_round_trip_time_seconds_bucket{instance="a", To="b", le="0.1024"}',
          values: "0+1x30",
        }
      - {
          series: 'etcd_network_peer_round_trip_time_seconds_bucket{instance="a", To="b", le="0.2048"}',
          values: "0+50x30",
        }
      - {
          series: 'etcd_network_peer_round_trip_time_seconds_bucket{instance="a", To="b", le="+Inf"}',
          values: "0+50x30",
        }
      - { series: 'etcd_server_proposals_failed_total{instance="a"}', values: "0+1x30" }
      - series: 'grpc_server_handled_total{instance="a", grpc_service="KV", grpc_method="Put", grpc_code="OK"}'
        values: "0+90x30"
      - series: 'grpc_server_handled_total{instance="a", grpc_service="KV", grpc_method="Put", grpc_code="Unavailable"}'
        values: "0+10x30"
      - series: 'grpc_server_handled_total{instance="a", grpc_service="KV", grpc_method="Range", grpc_code="NotFound"}'
        values: "0+10x30"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="LitecdNoLeader"}', value: 1 }
          - { labels: '{alertname="LitecdManyElections"}', value: 1 }
          - { labels: '{alertname="LitecdHeartbeatsLate"}', value: 1 }
          - { labels: '{alertname="LitecdDiskSlow"}', value: 1 }
          - { labels: '{alertname="LitecdPeerSlow"}', value: 1 }
          - { labels: '{alertname="LitecdProposalsFail"}', value: 1 }
          - { labels: '{alertname="LitecdCallsFail"}', value: 1 }
  - name: space, alarms, files and a busy process
    interval: 1m
    input_series:
      - { series: 'etcd_mvcc_db_total_size_in_bytes{instance="a"}', values: "9e8x60" }
      - { series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="a"}', values: "1e8x60" }
      - { series: 'etcd_server_quota_backend_bytes{instance="a"}', values: "1e9x60" }
      - { series: 'etcd_mvcc_db_total_size_in_bytes{instance="unlimited"}', values: "9e9x60" }
      - { series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="unlimited"}', values: "9e9x60" }
      - { series: 'etcd_server_quota_backend_bytes{instance="unlimited"}', values: "-1x60" }
      - { series: 'etcd_debugging_server_alarms{instance="a", server_id="7", alarm_type="NOSPACE"}', values: "1x60" }
      - { series: 'etcd_debugging_server_alarms{instance="b", server_id="7", alarm_type="NOSPACE"}', values: "1x60" }
      - { series: 'etcd_debugging_server_alarms{instance="a", server_id="7", alarm_type="CORRUPT"}', values: "0x60" }
      - { series: 'litecd_state_wal_size_in_bytes{instance="a"}', values: "6e8x60" }
      - { series: 'nodejs_eventloop_lag_p99_seconds{job="litecd", instance="a"}', values: "0.2x60" }
      - { series: 'nodejs_eventloop_lag_p99_seconds{job="website", instance="a"}', values: "0.2x60" }
      - { series: 'os_fd_used{job="litecd", instance="a"}', values: "900x60" }
      - { series: 'os_fd_limit{job="litecd", instance="a"}', values: "1024x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - { labels: '{alertname="LitecdSpaceRunsOut"}', value: 1 }
          - { labels: '{alertname="LitecdSpaceFragmented"}', value: 1 }
          - { labels: '{alertname="LitecdAlarm"}', value: 1 }
          - { labels: '{alertname="LitecdWalGrows"}', value: 1 }
          - { labels: '{alertname="LitecdEventLoopBusy"}', value: 1 }
          - { labels: '{alertname="LitecdFilesRunOut"}', value: 1 }
  - name: a disk fills up
    interval: 1m
    input_series:
      - { series: 'litecd_disk_free_bytes{instance="a", dir="/d"}', values: "4096x5 1536x14 512x5" }
      - { series: 'litecd_disk_needed_bytes{instance="a", dir="/d"}', values: "1024x30" }
    alert_rule_test:
      - { eval_time: 5m, alertname: LitecdDiskFillsUp, exp_alerts: [] }
      - { eval_time: 18m, alertname: LitecdDiskFull, exp_alerts: [] }
      - eval_time: 18m
        alertname: LitecdDiskFillsUp
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, dir: /d }
            exp_annotations:
              summary: a has only 1.5kiB free in /d
              description: Free up space or enlarge the disk before the member has to pause.
      - eval_time: 22m
        alertname: LitecdDiskFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, dir: /d }
            exp_annotations:
              summary: "The disk of a is nearly full: 512B free in /d"
              description: The member pauses, or the cluster rejects writes if no quorum has space. Both recover once space is freed.
  - name: certificates expire or are rejected
    interval: 1m
    input_series:
      # At 30m: 45 of 90 days, 30 of 60 minutes and 31 of 365 days are left. These are healthy.
      - { series: 'litecd_certificate_expiry_timestamp_seconds{instance="renewed", use="peer"}', values: "3889800x60" }
      - { series: 'litecd_certificate_lifetime_seconds{instance="renewed", use="peer"}', values: "7776000x60" }
      - { series: 'litecd_certificate_expiry_timestamp_seconds{instance="hourly", use="peer"}', values: "3600x60" }
      - { series: 'litecd_certificate_lifetime_seconds{instance="hourly", use="peer"}', values: "3600x60" }
      - { series: 'litecd_certificate_expiry_timestamp_seconds{instance="a", use="client"}', values: "2680200x60" }
      - { series: 'litecd_certificate_lifetime_seconds{instance="a", use="client"}', values: "31536000x60" }
      # 20 of 3650 days, and 2 of 365 days.
      - { series: 'litecd_certificate_expiry_timestamp_seconds{instance="a", use="peer-ca"}', values: "1729800x60" }
      - { series: 'litecd_certificate_lifetime_seconds{instance="a", use="peer-ca"}', values: "315360000x60" }
      - { series: 'litecd_certificate_expiry_timestamp_seconds{instance="b", use="peer"}', values: "174600x60" }
      - { series: 'litecd_certificate_lifetime_seconds{instance="b", use="peer"}', values: "31536000x60" }
      - {
          series: 'litecd_peer_certificate_rejected{instance="a", Remote="7", direction="dial", reason="host"}',
          values: "1x60",
        }
      - {
          series: 'litecd_peer_certificate_rejected{instance="a", Remote="8", direction="dial", reason="host"}',
          values: "1x5 0x55",
        }
      - { series: 'litecd_revocation_list_unusable{instance="a", use="client"}', values: "1x60" }
      - { series: 'litecd_revocation_list_unusable{instance="a", use="peer"}', values: "0x60" }
    promql_expr_test:
      - expr: count by (alertname, instance, use, Remote) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="LitecdCertificateExpires", instance="b", use="peer"}', value: 1 }
          - { labels: '{alertname="LitecdPeerCertificateRejected", instance="a", Remote="7"}', value: 1 }
          - { labels: '{alertname="LitecdRevocationListUnusable", instance="a", use="client"}', value: 1 }
          - { labels: '{alertname="LitecdCertificateExpiresSoon", instance="a", use="peer-ca"}', value: 1 }
    alert_rule_test:
      - eval_time: 30m
        alertname: LitecdCertificateExpiresSoon
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, use: peer-ca }
            exp_annotations:
              summary: The peer-ca certificate of a expires in 20d 0h 0m 0s
              description: After expiry, new connections fail. litectl doctor names the certificate and the fix.
  - name: client certificates raise one alert per cluster, until they are replaced or revoked
    interval: 1m
    input_series:
      # In "soon", 20 of 365 days are left until the certificate is replaced at 40m. In "now", 2 days are left until it is revoked.
      - series: 'litecd_client_certificate_expiry_timestamp_seconds{job="soon", instance="a", source="issued"}'
        values: "1729800x39 31536000x20"
      - series: 'litecd_client_certificate_lifetime_seconds{job="soon", instance="a", source="issued"}'
        values: "31536000x60"
      - series: 'litecd_client_certificate_expiry_timestamp_seconds{job="soon", instance="b", source="issued"}'
        values: "1729800x39 31536000x20"
      - series: 'litecd_client_certificate_lifetime_seconds{job="soon", instance="b", source="issued"}'
        values: "31536000x60"
      - series: 'litecd_client_certificate_expiry_timestamp_seconds{job="now", instance="c", source="issued"}'
        values: "174600x39 stale"
      - series: 'litecd_client_certificate_lifetime_seconds{job="now", instance="c", source="issued"}'
        values: "31536000x39 stale"
      - series: 'litecd_client_certificate_expiry_timestamp_seconds{job="hourly", instance="d", source="issued"}'
        values: "3600x39 7200x20"
      - series: 'litecd_client_certificate_lifetime_seconds{job="hourly", instance="d", source="issued"}'
        values: "3600x60"
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="LitecdClientCertificateExpiresSoon", job="soon"}', value: 1 }
          - { labels: '{alertname="LitecdClientCertificateExpires", job="now"}', value: 1 }
      - { expr: ALERTS, eval_time: 42m, exp_samples: [] }
  - name: with auto-maintenance, only pages in use count against the quota
    interval: 1m
    input_series:
      - { series: 'etcd_server_quota_backend_bytes{instance="a"}', values: "1000x40" }
      - { series: 'etcd_mvcc_db_total_size_in_bytes{instance="a"}', values: "1100x40" }
      - { series: 'litecd_quota_used_bytes{instance="a"}', values: "600x20 900x20" }
    alert_rule_test:
      - { eval_time: 20m, alertname: LitecdSpaceRunsOut, exp_alerts: [] }
      - eval_time: 35m
        alertname: LitecdSpaceRunsOut
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a uses 90% of its quota
              description: At 100%, the cluster rejects writes, unless --auto-maintenance frees enough space. Delete keys, compact and defragment, or raise --quota-backend-bytes.
  - name: the backup falls behind and catches up, and a member without a leader is ignored
    interval: 1m
    input_series:
      - { series: 'litecd_backup_lag_seconds{instance="a"}', values: "0+60x15 0x10" }
      - { series: 'etcd_server_has_leader{instance="a"}', values: "1x26" }
      - { series: 'litecd_backup_lag_seconds{instance="b"}', values: "0+60x26" }
      - { series: 'etcd_server_has_leader{instance="b"}', values: "0x26" }
    alert_rule_test:
      - { eval_time: 10m, alertname: LitecdBackupBehind, exp_alerts: [] }
      - eval_time: 12m
        alertname: LitecdBackupBehind
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: The backup is 12m 0s behind a
              description: Newer writes would be lost with the cluster. Run litectl backup status to see the cause.
      - { eval_time: 17m, alertname: LitecdBackupBehind, exp_alerts: [] }
  - name: a gap in the backup is reported for an hour, even if it was found before the first scrape
    interval: 1m
    input_series:
      - { series: 'litecd_backup_gaps_total{instance="a"}', values: "0x10 1x80" }
      - { series: 'process_start_time_seconds{instance="a"}', values: "-9000x91" }
      - { series: 'litecd_backup_gaps_total{instance="b"}', values: "_x10 1x80" }
      - { series: 'process_start_time_seconds{instance="b"}', values: "_x10 590x80" }
    alert_rule_test:
      - { eval_time: 9m, alertname: LitecdBackupGap, exp_alerts: [] }
      - eval_time: 30m
        alertname: LitecdBackupGap
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a found a gap in the backup
              description: Points within the gap cannot be restored. Run litectl backup status and litectl backup list.
          - exp_labels: { severity: warning, instance: b }
            exp_annotations:
              summary: b found a gap in the backup
              description: Points within the gap cannot be restored. Run litectl backup status and litectl backup list.
      - { eval_time: 80m, alertname: LitecdBackupGap, exp_alerts: [] }
  - name: an unhealthy backup raises one alert through leader changes, restarts and brief recoveries
    interval: 1m
    input_series:
      - { series: 'litecd_backup_healthy{job="broken", instance="a"}', values: "1x4 0x3 1 0x4 stale 0x3 1 0x3 1x9" }
      - { series: 'etcd_server_is_leader{job="broken", instance="a"}', values: "1x8 0x25" }
      - { series: 'litecd_backup_healthy{job="broken", instance="b"}', values: "1x4 0x3 1 0x4 stale 0x3 1 0x3 1x9" }
      - { series: 'etcd_server_is_leader{job="broken", instance="b"}', values: "0x8 1x25" }
      - { series: 'litecd_backup_healthy{job="leader-without-url", instance="a"}', values: "0x24 1x9" }
      - { series: 'etcd_server_is_leader{job="leader-without-url", instance="a"}', values: "0x34" }
      - { series: 'litecd_backup_healthy{job="isolated-follower", instance="a"}', values: "1x34" }
      - { series: 'etcd_server_is_leader{job="isolated-follower", instance="a"}', values: "1x34" }
      - { series: 'litecd_backup_healthy{job="isolated-follower", instance="b"}', values: "0x34" }
      - { series: 'litecd_backup_healthy{job="brief-faults", instance="a"}', values: "0 1x8 0x2 1x21" }
    promql_expr_test:
      - expr: sum by (job) (count_over_time(ALERTS{alertname="LitecdBackupUnhealthy", alertstate="firing"}[1h]))
        eval_time: 34m
        exp_samples:
          - { labels: '{job="broken"}', value: 15 } # minutes 13 to 27
          - { labels: '{job="leader-without-url"}', value: 23 } # minutes 5 to 27

# Critical alerts should page; warnings can wait for working hours. The tests are in *_test.yml (promtool test rules).
# No rule needs a certain job name: a member is a target that has the metric holdfast_raft_has_leader.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastNoLeader
        expr: max by (job) (etcd_server_has_leader and holdfast_raft_has_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: No consensus node has a leader
          description: Writes and linearizable reads fail. A majority of the nodes must be up and reach each other.
      - alert: HoldfastMemberWithoutLeader
        expr: (etcd_server_has_leader == 0 and holdfast_raft_has_leader) or holdfast_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: The member is partitioned from the other members, or they are down.
      # A member that is down has no metrics, so its earlier ones identify it, and after a day the alert itself does.
      # Only the job's name can identify one that Prometheus has never reached.
      - alert: HoldfastMemberDown
        expr: |
          up == 0 and on (job, instance)
            (last_over_time(holdfast_raft_has_leader[1d]) or ALERTS{alertname="HoldfastMemberDown"} or up{job=~".*etcd.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Consensus node {{ $labels.instance }} is unreachable"
          description: The cluster stays available while a majority of the members is up.
      - alert: HoldfastManyLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total[15m]) > 4 and holdfast_raft_has_leader
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value }} leader changes in 15 minutes"
          description: Check disk sync latency and the network between the nodes.
      - alert: HoldfastSlowLog
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The Raft log of {{ $labels.instance }} takes {{ $value }} s to sync at the 99th percentile"
          description: Every write waits for a majority of the members to sync their logs. Check the disk.
      - alert: HoldfastMemberDegraded
        expr: holdfast_member_degraded == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is much slower than the other members: check its {{ $labels.cause }}"
          description: The others have taken over its work. If one of them fails, every write may have to wait for this member.
      - alert: HoldfastDatabaseNearlyFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The database of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          description: Writes fail with NOSPACE at the quota. Compact the history, or raise --quota-backend-bytes.
      - alert: HoldfastAlarm
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms) > 0
        labels: {severity: critical}
        annotations:
          summary: "The alarm {{ $labels.alarm_type }} is raised"
          description: Puts are refused. Run holdfast status for the cause and the next step.
      - alert: HoldfastDiskSpaceLow
        expr: holdfast_disk_space_low > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space"
          description: The member has stopped replicating. It recovers by itself when space is freed.
      - alert: HoldfastNoQuorumHasDiskSpace
        expr: max by (job) (holdfast_disk_quorum_space_low) > 0
        labels: {severity: critical}
        annotations:
          summary: No quorum of members has disk space
          description: Puts and lease grants are refused. They resume by themselves when space is freed.
      - alert: HoldfastDatabaseDamaged
        expr: holdfast_store_damaged > 0
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} is damaged"
          description: Remove the member, empty its data directory and add it again.
      - alert: HoldfastMembersDiverged
        expr: holdfast_members_diverged > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has other data than another member"
          description: Neither side has a majority. Run holdfast status, and keep the data of both sides.
      - alert: HoldfastTwoGenerations
        expr: holdfast_history_conflict > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "A listed peer of {{ $labels.instance }} belongs to another cluster or generation"
          description: Clients may write to two clusters. Run holdfast status, and keep the data of both sides.
      - alert: HoldfastClocksDiffer
        expr: max by (job, instance) (abs(holdfast_peer_clock_offset_seconds)) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from another member's by more than a second"
          description: Run holdfast status to see which clock is wrong, and synchronize the clocks.
      - alert: HoldfastPeerBehind
        expr: holdfast_raft_peer_lag_entries > 50000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.peer }} is {{ $value }} entries behind"
      - alert: HoldfastPeerUnreachable
        expr: sum by (instance, To) (rate(etcd_network_peer_sent_failures_total[2m])) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach member {{ $labels.To }}"
          description: The member is down, or the network between the two members has failed.
      - alert: HoldfastPeerSlow
        expr: histogram_quantile(0.99, sum by (instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The round trip from {{ $labels.instance }} to member {{ $labels.To }} takes {{ $value | humanizeDuration }}"
          description: Every write waits for a round trip to a majority of the members. Check the network.
      - alert: HoldfastFailedWrites
        expr: rate(etcd_server_proposals_failed_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value }} writes per second"
          description: Raft refused or lost the proposals, or they timed out.
      - alert: HoldfastLateHeartbeats
        expr: increase(etcd_server_heartbeat_send_failures_total[5m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} sends its heartbeats late"
          description: Its CPU or disk is overloaded. After ten missed intervals the other members elect a new leader.
      - alert: HoldfastManyErrors
        expr: |
          sum by (grpc_service, grpc_method) (rate(grpc_server_handled_total{grpc_code=~"Unavailable|Internal|Unknown|DataLoss|DeadlineExceeded",grpc_type="unary"}[5m]))
            / sum by (grpc_service, grpc_method) (rate(grpc_server_handled_total{grpc_type="unary"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.grpc_service }}/{{ $labels.grpc_method }} fail"
      - alert: HoldfastWatchHubBehind
        expr: holdfast_watch_lag_revisions > 1000
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Watch-hub {{ $labels.instance }} is {{ $value }} revisions behind"
          description: Watch events are delayed but not lost.
      - alert: HoldfastBusGaps
        expr: sum by (instance) (increase(holdfast_watch_gaps_total[5m])) > 30
        labels: {severity: warning}
        annotations:
          summary: "Watch-hub {{ $labels.instance }} missed changes on the bus {{ $value }} times in 5 minutes"
          description: The hub fetched the changes from a node instead. Check whether NATS is overloaded.
      - alert: HoldfastBusLost
        expr: holdfast_bus_connected == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to NATS"
          description: Watches continue over direct streams. Lease events wait, and are dropped once their queue is full.
      - alert: HoldfastCertificateExpiresSoon
        expr: holdfast_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 14 days"
          description: Replace the file. The process reloads it without a restart.
      - alert: HoldfastCertificateExpiryImminent
        expr: holdfast_tls_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: {severity: critical}
        annotations:
          summary: "A certificate in {{ $labels.file }} on {{ $labels.instance }} expires within 2 days or has expired"
          description: New connections fail after it expires. If the file has been replaced, check the log for a failed reload.
      - alert: HoldfastLeaseServiceLate
        expr: holdfast_lease_heartbeat_age_seconds > 2 or holdfast_lease_heartbeat_age_seconds < 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Lease-service {{ $labels.instance }} has no confirmed heartbeat"
          description: It acknowledges no keepalives until a heartbeat is confirmed. If this affects all instances, no lease expires either.
      - alert: HoldfastNoLeaseService
        expr: absent(holdfast_lease_heartbeat_age_seconds)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No lease-service is running
          description: Keepalives are not answered and leases do not expire.
      - alert: HoldfastAuditLinesDropped
        expr: increase(holdfast_audit_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped lines of its audit log"
          description: The output is full, broken or too slow. Calls continue without being logged.
      - alert: HoldfastOverloaded
        expr: histogram_quantile(0.5, rate(holdfast_queue_wait_seconds_bucket[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Calls wait more than 1 s in the queue {{ $labels.queue }} of {{ $labels.instance }}"
          description: "`holdfast top` shows which clients cause the load."
      - alert: HoldfastCallsRefused
        expr: increase(holdfast_queue_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses calls in the queue {{ $labels.queue }}"
          description: "Clients get `too many requests`. `holdfast top` shows which clients cause the load."
      - alert: HoldfastNoWatchHub
        expr: absent(holdfast_watch_hub_position_revision)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No watch-hub is running
          description: Watches receive no events. They catch up when a hub returns.
      - alert: HoldfastNoProxy
        expr: absent(etcd_debugging_mvcc_watcher_total)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No proxy is running
          description: Clients cannot be served.
  - name: holdfast-backup
    rules:
      - alert: HoldfastBackupLagging
        expr: holdfast_backup_lag_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Backup {{ $labels.instance }} is more than 30 s behind"
          description: Its log says whether the bucket or the cluster is unavailable. If a compaction passes it, the backup has a gap.
      # The range keeps the alert firing for a day after the last instance has disappeared.
      - alert: HoldfastBackupStale
        expr: time() - max without (instance, pod) (max_over_time(holdfast_backup_last_success_timestamp_seconds[1d])) > 600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No backup has succeeded recently
          description: Losing the cluster would lose every write since the last success. Check that the backup runs, and its log.
      - alert: HoldfastBackupSnapshotOld
        expr: time() - (holdfast_backup_last_snapshot_timestamp_seconds > 0) > 25 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The newest snapshot of backup {{ $labels.instance }} is more than a day old"
          description: Restores get slower and retention deletes nothing newer. Check the log and the space in --temp-dir.
      - alert: HoldfastBackupGap
        expr: time() - (holdfast_backup_last_gap_timestamp_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "Backup {{ $labels.instance }} had to start a new timeline, or its bucket lost objects"
          description: Some revisions may not be restorable. `holdfast backup list` shows which, and why.
  - name: holdfast-standby
    rules:
      - alert: HoldfastStandbyLagging
        expr: max by (job) (holdfast_standby_lag_seconds) > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The standby is {{ $value | printf "%.0f" }} s behind its primary'
          description: A forced promotion would lose the writes of that time. Run holdfast status on the standby for the cause.

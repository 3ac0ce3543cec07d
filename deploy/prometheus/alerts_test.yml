# promtool test rules deploy/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 5s
tests:
  - interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="holdfast-etcd",instance="a"}', values: "90x20"}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="holdfast-etcd",instance="b"}', values: "80x20"}
      - {series: 'etcd_server_quota_backend_bytes{job="holdfast-etcd",instance="a"}', values: "100x20"}
      - {series: 'etcd_server_quota_backend_bytes{job="holdfast-etcd",instance="b"}', values: "100x20"}
      - {series: 'holdfast_raft_peer_lag_entries{job="holdfast-etcd",instance="a",peer="b"}', values: "60000x20"}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast-etcd",instance="a",le="0.512"}', values: "0x20"}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast-etcd",instance="a",le="1.024"}', values: "0+100x20"}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast-etcd",instance="a",le="+Inf"}', values: "0+100x20"}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast-etcd",instance="b",le="0.001"}', values: "0+100x20"}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast-etcd",instance="b",le="+Inf"}', values: "0+100x20"}
    alert_rule_test:
      - eval_time: 16m
        alertname: HoldfastDatabaseNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-etcd, instance: a}
            exp_annotations:
              summary: The database of a uses 90% of its quota
              description: Writes fail with NOSPACE at the quota. Compact the history, or raise --quota-backend-bytes.
      - eval_time: 16m
        alertname: HoldfastPeerBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-etcd, instance: a, peer: b}
            exp_annotations: {summary: Member b is 60000 entries behind}
      - eval_time: 18m
        alertname: HoldfastSlowLog
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: The Raft log of a takes 1.01888 s to sync at the 99th percentile
              description: Every write waits for a majority of the members to sync their logs. Check the disk.
  - interval: 15s
    input_series:
      - {series: 'grpc_server_handled_total{job="holdfast-etcd",instance="p",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="OK"}', values: "0+90x80"}
      - {series: 'grpc_server_handled_total{job="holdfast-etcd",instance="p",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_code="Unavailable"}', values: "0+10x80"}
      - {series: 'grpc_server_handled_total{job="holdfast-etcd",instance="p",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Range",grpc_code="OK"}', values: "0+90x80"}
      - {series: 'grpc_server_handled_total{job="holdfast-etcd",instance="p",grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Range",grpc_code="NotFound"}', values: "0+10x80"}
      - {series: 'holdfast_watch_lag_revisions{job="holdfast-watch-hub",instance="h"}', values: "5000x80"}
      - {series: 'holdfast_watch_gaps_total{job="holdfast-watch-hub",instance="h",cause="missing"}', values: "0+5x80"}
      - {series: 'holdfast_watch_gaps_total{job="holdfast-watch-hub",instance="i",cause="missing"}', values: "0+1x80"}
      - {series: 'holdfast_lease_heartbeat_age_seconds{job="holdfast-lease-service",instance="l"}', values: "3x80"}
    alert_rule_test:
      - eval_time: 12m
        alertname: HoldfastManyErrors
        exp_alerts:
          - exp_labels: {severity: critical, grpc_service: etcdserverpb.KV, grpc_method: Put}
            exp_annotations: {summary: 10% of etcdserverpb.KV/Put fail}
      - eval_time: 12m
        alertname: HoldfastWatchHubBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-watch-hub, instance: h}
            exp_annotations: {summary: Watch-hub h is 5000 revisions behind, description: Watch events are delayed but not lost.}
      - eval_time: 12m
        alertname: HoldfastBusGaps
        exp_alerts:
          - exp_labels: {severity: warning, instance: h}
            exp_annotations:
              summary: Watch-hub h missed changes on the bus 100 times in 5 minutes
              description: The hub fetched the changes from a node instead. Check whether NATS is overloaded.
      - eval_time: 12m
        alertname: HoldfastLeaseServiceLate
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-lease-service, instance: l}
            exp_annotations:
              summary: Lease-service l has no confirmed heartbeat
              description: It acknowledges no keepalives until a heartbeat is confirmed. If this affects all instances, no lease expires either.
  - interval: 1m
    input_series:
      - {series: 'etcd_network_peer_sent_failures_total{job="holdfast-etcd",instance="a",To="b1"}', values: "0+600x20"}
      - {series: 'etcd_network_peer_sent_failures_total{job="holdfast-etcd",instance="a",To="c1"}', values: "0+1x20"}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="holdfast-etcd",instance="a",To="b1",le="0.2048"}', values: "0x20"}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="holdfast-etcd",instance="a",To="b1",le="0.4096"}', values: "0+15x20"}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="holdfast-etcd",instance="a",To="b1",le="+Inf"}', values: "0+15x20"}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="holdfast-etcd",instance="a",To="c1",le="0.0016"}', values: "0+15x20"}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="holdfast-etcd",instance="a",To="c1",le="+Inf"}', values: "0+15x20"}
      - {series: 'etcd_server_proposals_failed_total{job="holdfast-etcd",instance="a"}', values: "0+120x20"}
      - {series: 'etcd_server_proposals_failed_total{job="holdfast-etcd",instance="b"}', values: "0+6x20"}
      - {series: 'etcd_server_heartbeat_send_failures_total{job="holdfast-etcd",instance="a"}', values: "0+4x20"}
      - {series: 'etcd_server_heartbeat_send_failures_total{job="holdfast-etcd",instance="b"}', values: "0+1x20"}
    alert_rule_test:
      - eval_time: 20m
        alertname: HoldfastPeerUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, To: b1}
            exp_annotations: {summary: a cannot reach member b1, description: "The member is down, or the network between the two members has failed."}
      - eval_time: 20m
        alertname: HoldfastPeerSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, To: b1}
            exp_annotations:
              summary: The round trip from a to member b1 takes 407.6ms
              description: Every write waits for a round trip to a majority of the members. Check the network.
      - eval_time: 20m
        alertname: HoldfastFailedWrites
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-etcd, instance: a}
            exp_annotations:
              summary: a fails 2 writes per second
              description: "Raft refused or lost the proposals, or they timed out."
      - eval_time: 20m
        alertname: HoldfastLateHeartbeats
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-etcd, instance: a}
            exp_annotations:
              summary: The leader a sends its heartbeats late
              description: Its CPU or disk is overloaded. After ten missed intervals the other members elect a new leader.
  - interval: 15s
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="holdfast-etcd",instance="a",server_id="a1",alarm_type="NOSPACE"}', values: "1x20"}
      - {series: 'etcd_debugging_server_alarms{job="holdfast-etcd",instance="b",server_id="a1",alarm_type="NOSPACE"}', values: "1x20"}
      - {series: 'holdfast_bus_connected{job="holdfast-watch-hub",instance="h"}', values: "1 0x20"}
      - {series: 'holdfast_lease_heartbeat_age_seconds{job="holdfast-lease-service",instance="l"}', values: "-1x10"}
      - {series: 'holdfast_watch_hub_position_revision{job="holdfast-watch-hub",instance="h"}', values: "5x20"}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastAlarm
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-etcd, alarm_type: NOSPACE}
            exp_annotations:
              summary: The alarm NOSPACE is raised
              description: Puts are refused. Run holdfast status for the cause and the next step.
      - eval_time: 2m
        alertname: HoldfastBusLost
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-watch-hub, instance: h}
            exp_annotations:
              summary: h has no connection to NATS
              description: Watches continue over direct streams. Lease events wait, and are dropped once their queue is full.
      - eval_time: 2m
        alertname: HoldfastLeaseServiceLate
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-lease-service, instance: l}
            exp_annotations:
              summary: Lease-service l has no confirmed heartbeat
              description: It acknowledges no keepalives until a heartbeat is confirmed. If this affects all instances, no lease expires either.
      - {eval_time: 2m, alertname: HoldfastNoLeaseService, exp_alerts: []}
      - {eval_time: 2m, alertname: HoldfastNoWatchHub, exp_alerts: []}
      - eval_time: 2m
        alertname: HoldfastNoProxy
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: No proxy is running, description: Clients cannot be served.}
  - interval: 15s
    input_series:
      - {series: 'holdfast_disk_space_low{job="holdfast-etcd",instance="a"}', values: "0 1x20"}
      - {series: 'holdfast_disk_space_low{job="holdfast-etcd",instance="b"}', values: "0x20"}
      - {series: 'holdfast_disk_quorum_space_low{job="holdfast-etcd",instance="b"}', values: "0 1x20"}
      - {series: 'holdfast_store_damaged{job="holdfast-etcd",instance="c"}', values: "0 1x20"}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastDiskSpaceLow
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-etcd, instance: a}
            exp_annotations:
              summary: a is low on disk space
              description: The member has stopped replicating. It recovers by itself when space is freed.
      - eval_time: 1m
        alertname: HoldfastNoQuorumHasDiskSpace
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-etcd}
            exp_annotations:
              summary: No quorum of members has disk space
              description: Puts and lease grants are refused. They resume by themselves when space is freed.
      - eval_time: 1m
        alertname: HoldfastDatabaseDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-etcd, instance: c}
            exp_annotations:
              summary: The database of c is damaged
              description: Remove the member, empty its data directory and add it again.
  - interval: 1m
    input_series:
      - {series: 'holdfast_audit_lines_dropped_total{instance="a"}', values: "0 0 0 7 7"}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastAuditLinesDropped, exp_alerts: []}
      - eval_time: 4m
        alertname: HoldfastAuditLinesDropped
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: a has dropped lines of its audit log
              description: The output is full, broken or too slow. Calls continue without being logged.
  - interval: 1m
    input_series:
      - {series: 'holdfast_members_diverged{instance="a"}', values: "0 0 1 1 0"}
      - {series: 'holdfast_history_conflict{instance="b"}', values: "0 0 1 1 0"}
    alert_rule_test:
      - {eval_time: 1m, alertname: HoldfastMembersDiverged, exp_alerts: []}
      - {eval_time: 4m, alertname: HoldfastTwoGenerations, exp_alerts: []}
      - eval_time: 3m
        alertname: HoldfastMembersDiverged
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: a has other data than another member
              description: Neither side has a majority. Run holdfast status, and keep the data of both sides.
      - eval_time: 3m
        alertname: HoldfastTwoGenerations
        exp_alerts:
          - exp_labels: {severity: critical, instance: b}
            exp_annotations:
              summary: A listed peer of b belongs to another cluster or generation
              description: Clients may write to two clusters. Run holdfast status, and keep the data of both sides.
  # A peer's clock falls ten minutes behind that of a. Those of b stay within a second.
  - interval: 1m
    input_series:
      - {series: 'holdfast_peer_clock_offset_seconds{job="holdfast",instance="a",To="1"}', values: "0 -600 -600 -600"}
      - {series: 'holdfast_peer_clock_offset_seconds{job="holdfast",instance="b",To="2"}', values: "0.9 0.9 0.9 0.9"}
    alert_rule_test:
      - {eval_time: 1m, alertname: HoldfastClocksDiffer, exp_alerts: []}
      - eval_time: 3m
        alertname: HoldfastClocksDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: The clock of a differs from another member's by more than a second
              description: Run holdfast status to see which clock is wrong, and synchronize the clocks.
  # Calls wait for 2 s at a, which later refuses some, and for 10 ms at b.
  - interval: 1m
    input_series:
      - {series: 'holdfast_queue_wait_seconds_bucket{instance="a",queue="writes",le="1.024"}', values: "0+0x10"}
      - {series: 'holdfast_queue_wait_seconds_bucket{instance="a",queue="writes",le="4.096"}', values: "0+100x10"}
      - {series: 'holdfast_queue_wait_seconds_bucket{instance="a",queue="writes",le="+Inf"}', values: "0+100x10"}
      - {series: 'holdfast_queue_wait_seconds_bucket{instance="b",queue="writes",le="0.016"}', values: "0+100x10"}
      - {series: 'holdfast_queue_wait_seconds_bucket{instance="b",queue="writes",le="+Inf"}', values: "0+100x10"}
      - {series: 'holdfast_queue_refused_total{instance="a",queue="writes"}', values: "0x5 3x4"}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastOverloaded, exp_alerts: []}
      - {eval_time: 3m, alertname: HoldfastCallsRefused, exp_alerts: []}
      - eval_time: 8m
        alertname: HoldfastOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, queue: writes}
            exp_annotations:
              summary: Calls wait more than 1 s in the queue writes of a
              description: "`holdfast top` shows which clients cause the load."
      - eval_time: 8m
        alertname: HoldfastCallsRefused
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, queue: writes}
            exp_annotations:
              summary: a refuses calls in the queue writes
              description: "Clients get `too many requests`. `holdfast top` shows which clients cause the load."
  - interval: 15s
    input_series:
      - {series: 'holdfast_member_degraded{job="holdfast-etcd",instance="a",cause="disk"}', values: "1x20"}
      - {series: 'holdfast_member_degraded{job="holdfast-etcd",instance="a",cause="cpu"}', values: "0x20"}
      - {series: 'holdfast_member_degraded{job="holdfast-etcd",instance="b",cause="network"}', values: "0x9 1x3 0x6"}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastMemberDegraded
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-etcd, instance: a, cause: disk}
            exp_annotations:
              summary: "a is much slower than the other members: check its disk"
              description: The others have taken over its work. If one of them fails, every write may have to wait for this member.
  - interval: 1m
    input_series:
      - {series: 'holdfast_standby_lag_seconds{job="holdfast-etcd",instance="a"}', values: "0.3x3 60+60x3"}
      - {series: 'holdfast_standby_lag_seconds{job="holdfast-etcd",instance="b"}', values: "0.3x3 60+60x3"}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastStandbyLagging, exp_alerts: []}
      - eval_time: 6m
        alertname: HoldfastStandbyLagging
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-etcd}
            exp_annotations:
              summary: The standby is 180 s behind its primary
              description: A forced promotion would lose the writes of that time. Run holdfast status on the standby for the cause.

# What to wake somebody for, and what to look at in the morning. alerts_test.yml holds an example of each (promtool test rules).
groups:
  - name: holdfast
    rules:
      - alert: HoldfastNoLeader
        expr: max by (job) (etcd_server_has_leader{job=~".*etcd.*"}) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: No consensus node has a leader
          description: Writes and linearizable reads fail. A majority of the nodes must be up and reach each other.
      - alert: HoldfastMemberWithoutLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: It is cut off from the others, or they are down.
      - alert: HoldfastMemberDown
        expr: up{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Consensus node {{ $labels.instance }} does not answer"
          description: The cluster goes on as long as a majority is up.
      - alert: HoldfastManyLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value }} changes of leader in 15 minutes"
          description: Look at the disks' sync times and at the network between the nodes.
      - alert: HoldfastSlowLog
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} takes {{ $value }} s to sync at the 99th percentile"
          description: Every write waits for a majority of the logs.
      - alert: HoldfastDatabaseNearlyFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The database of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          description: At the quota writes end with NOSPACE. Compact, or raise --quota-backend-bytes.
      - alert: HoldfastAlarm
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms) > 0
        labels: {severity: critical}
        annotations:
          summary: "The alarm {{ $labels.alarm_type }} is raised"
          description: Puts are refused until the cause is gone and somebody has ended it with etcdctl alarm disarm.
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
          description: It is down, or the network between the two is.
      - alert: HoldfastPeerSlow
        expr: histogram_quantile(0.99, sum by (instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "From {{ $labels.instance }} to member {{ $labels.To }} and back takes {{ $value | humanizeDuration }}"
          description: Every write waits for the faster half of the members.
      - alert: HoldfastFailedWrites
        expr: rate(etcd_server_proposals_failed_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value }} writes a second"
          description: Raft refused or lost them, or said nothing of them in time.
      - alert: HoldfastLateHeartbeats
        expr: increase(etcd_server_heartbeat_send_failures_total[5m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} sends its heartbeats late"
          description: Its processor or its disk is overloaded. Past ten intervals the others elect another.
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
          description: Watchers see changes late. They miss none.
      - alert: HoldfastBusGaps
        expr: sum by (instance) (increase(holdfast_watch_gaps_total[5m])) > 30
        labels: {severity: warning}
        annotations:
          summary: "Watch-hub {{ $labels.instance }} missed changes on the bus {{ $value }} times in 5 minutes"
          description: It fetched them from a node. NATS is overloaded.
      - alert: HoldfastBusLost
        expr: holdfast_bus_connected == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to NATS"
          description: Watches go on over direct streams. Subscribers to lease events hear nothing.
      - alert: HoldfastLeaseServiceLate
        expr: holdfast_lease_heartbeat_age_seconds > 2 or holdfast_lease_heartbeat_age_seconds < 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Lease-service {{ $labels.instance }} has no heartbeat confirmed"
          description: It acknowledges no keepalive until then. If no instance does, nothing expires either.
      - alert: HoldfastNoLeaseService
        expr: absent(holdfast_lease_heartbeat_age_seconds)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No lease-service is there
          description: No keepalive is answered, and no lease expires.
      - alert: HoldfastNoWatchHub
        expr: absent(holdfast_watch_hub_position_revision)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No watch-hub is there
          description: Watches hear nothing. They will miss nothing.
      - alert: HoldfastNoProxy
        expr: absent(etcd_debugging_mvcc_watcher_total)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No proxy is there
          description: No client is served.

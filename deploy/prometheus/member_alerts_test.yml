# promtool test rules deploy/prometheus/member_alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: no member has a leader, and neither a proxy nor a real etcd counts as one
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="db",instance="a"}', values: "1x2 0x9"}
      - {series: 'holdfast_raft_has_leader{job="db",instance="a"}', values: "1x2 0x9"}
      - {series: 'etcd_server_has_leader{job="db",instance="proxy"}', values: "1x11"}
      - {series: 'etcd_server_has_leader{job="other",instance="etcd"}', values: "0x11"}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastNoLeader, exp_alerts: []}
      - eval_time: 5m
        alertname: HoldfastNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: db}
            exp_annotations:
              summary: No consensus node has a leader
              description: Writes and linearizable reads fail. A majority of the nodes must be up and reach each other.
  - name: single members have no leader, for their clients or for Raft
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="db",instance="a"}', values: "0x5"}
      - {series: 'holdfast_raft_has_leader{job="db",instance="a"}', values: "1x5"}
      - {series: 'etcd_server_has_leader{job="db",instance="b"}', values: "1x5"}
      - {series: 'holdfast_raft_has_leader{job="db",instance="b"}', values: "0x5"}
      - {series: 'etcd_server_has_leader{job="db",instance="c"}', values: "1x5"}
      - {series: 'holdfast_raft_has_leader{job="db",instance="c"}', values: "1x5"}
      - {series: 'etcd_server_has_leader{job="db",instance="proxy"}', values: "0x5"}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastNoLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: HoldfastMemberWithoutLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: db, instance: a}
            exp_annotations: {summary: a has no leader, description: "The member is partitioned from the other members, or they are down."}
          - exp_labels: {severity: critical, job: db, instance: b}
            exp_annotations: {summary: b has no leader, description: "The member is partitioned from the other members, or they are down."}
  - name: a member stops for more than a day, in a job with other programs
    interval: 1m
    input_series:
      - {series: 'up{job="pods",instance="a"}', values: "1x2 0x1499 1x5"}
      - {series: 'holdfast_raft_has_leader{job="pods",instance="a"}', values: "1x2 stale"}
      - {series: 'up{job="pods",instance="web"}', values: "1x2 0x1505"}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastMemberDown, exp_alerts: []}
      - eval_time: 5m
        alertname: HoldfastMemberDown
        exp_alerts: &down
          - exp_labels: {severity: critical, job: pods, instance: a}
            exp_annotations: {summary: Consensus node a is unreachable, description: The cluster stays available while a majority of the members is up.}
      - {eval_time: 25h, alertname: HoldfastMemberDown, exp_alerts: *down}
      - {eval_time: 25h5m, alertname: HoldfastMemberDown, exp_alerts: []}
  - name: a member of the shipped job has never been reached
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast-etcd",instance="a"}', values: "0x5"}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastMemberDown
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-etcd, instance: a}
            exp_annotations: {summary: Consensus node a is unreachable, description: The cluster stays available while a majority of the members is up.}
  - name: the leader keeps changing
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="db",instance="a"}', values: "0+1x20"}
      - {series: 'holdfast_raft_has_leader{job="db",instance="a"}', values: "1x20"}
      - {series: 'etcd_server_leader_changes_seen_total{job="db",instance="b"}', values: "3x20"}
      - {series: 'holdfast_raft_has_leader{job="db",instance="b"}', values: "1x20"}
      - {series: 'etcd_server_leader_changes_seen_total{job="other",instance="etcd"}', values: "0+1x20"}
    alert_rule_test:
      - eval_time: 16m
        alertname: HoldfastManyLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning, job: db, instance: a}
            exp_annotations:
              summary: a saw 15 leader changes in 15 minutes
              description: Check disk sync latency and the network between the nodes.

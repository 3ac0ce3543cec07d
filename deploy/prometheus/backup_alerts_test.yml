# promtool test rules deploy/prometheus/backup_alerts_test.yml
# These cases span a day. promtool evaluates every rule at each interval, so they have a longer one.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  # The test's clock starts at 0. The certificates of a and b are 14 and 2 days from expiry after one
  # minute. That of c has expired, and is renewed then.
  - interval: 1m
    input_series:
      - {series: 'holdfast_tls_certificate_expiry_timestamp_seconds{instance="a",file="peer.crt"}', values: "1209660x5"}
      - {series: 'holdfast_tls_certificate_expiry_timestamp_seconds{instance="b",file="ca.crt"}', values: "172860x5"}
      - {series: 'holdfast_tls_certificate_expiry_timestamp_seconds{instance="c",file="peer.crt"}', values: "0 31536000x4"}
    alert_rule_test:
      - {eval_time: 1m, alertname: HoldfastCertificateExpiryImminent, exp_alerts: []}
      - eval_time: 2m
        alertname: HoldfastCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, file: peer.crt}
            exp_annotations:
              summary: A certificate in peer.crt on a expires within 14 days
              description: Replace the file. The process reloads it without a restart.
          - exp_labels: {severity: warning, instance: b, file: ca.crt}
            exp_annotations:
              summary: A certificate in ca.crt on b expires within 14 days
              description: Replace the file. The process reloads it without a restart.
      - eval_time: 2m
        alertname: HoldfastCertificateExpiryImminent
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, file: ca.crt}
            exp_annotations:
              summary: A certificate in ca.crt on b expires within 2 days or has expired
              description: New connections fail after it expires. If the file has been replaced, check the log for a failed reload.
  - name: a backup falls behind and then disappears, and another has a gap and takes no snapshots
    interval: 1m
    input_series:
      - {series: 'holdfast_backup_lag_seconds{job="a",instance="a"}', values: "0 0 60+60x4"}
      - {series: 'holdfast_backup_last_success_timestamp_seconds{job="a",instance="a"}', values: "0 60x5"}
      - {series: 'holdfast_backup_last_gap_timestamp_seconds{job="a",instance="a"}', values: "0x6"}
      - {series: 'holdfast_backup_last_success_timestamp_seconds{job="b",instance="b"}', values: "0+60x1600"}
      - {series: 'holdfast_backup_last_gap_timestamp_seconds{job="b",instance="b"}', values: "0 60x1600"}
      - {series: 'holdfast_backup_last_snapshot_timestamp_seconds{job="b",instance="b"}', values: "0 60x1600"}
    alert_rule_test:
      - {eval_time: 3m, alertname: HoldfastBackupLagging, exp_alerts: []}
      - eval_time: 5m
        alertname: HoldfastBackupLagging
        exp_alerts:
          - exp_labels: {severity: warning, job: a, instance: a}
            exp_annotations:
              summary: Backup a is more than 30 s behind
              description: Its log says whether the bucket or the cluster is unavailable. If a compaction passes it, the backup has a gap.
      - {eval_time: 15m, alertname: HoldfastBackupStale, exp_alerts: []}
      - eval_time: 30m
        alertname: HoldfastBackupStale
        exp_alerts:
          - exp_labels: {severity: critical, job: a}
            exp_annotations:
              summary: No backup has succeeded recently
              description: Losing the cluster would lose every write since the last success. Check that the backup runs, and its log.
      - eval_time: 5m
        alertname: HoldfastBackupGap
        exp_alerts:
          - exp_labels: {severity: warning, job: b, instance: b}
            exp_annotations:
              summary: Backup b had to start a new timeline, or its bucket lost objects
              description: Some revisions may not be restorable. `holdfast backup list` shows which, and why.
      - {eval_time: 62m, alertname: HoldfastBackupGap, exp_alerts: []}
      - {eval_time: 25h, alertname: HoldfastBackupSnapshotOld, exp_alerts: []}
      - eval_time: 26h
        alertname: HoldfastBackupSnapshotOld
        exp_alerts:
          - exp_labels: {severity: warning, job: b, instance: b}
            exp_annotations:
              summary: The newest snapshot of backup b is more than a day old
              description: Restores get slower and retention deletes nothing newer. Check the log and the space in --temp-dir.

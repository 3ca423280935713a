# Tests of alerts.yaml: promtool test rules docker/observe/alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a dead node is reported under any job name until it returns, and no other target is
    interval: 1m
    input_series:
      - series: 'up{instance="a", job="pods"}'
        values: 1x4 0x200 1x20
      - series: 'starling_ready{instance="a", job="pods"}'
        values: 1x4 stale _x199 1x20
      - series: 'up{instance="web", job="pods"}'
        values: 1x4 0x220
    promql_expr_test:
      - expr: &firing 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="NodeDown", instance="a"}', value: 1}
      - expr: *firing
        eval_time: 200m
        exp_samples:
          - {labels: '{alertname="NodeDown", instance="a"}', value: 1}
      - expr: *firing
        eval_time: 210m
        exp_samples: []
  - name: a node is reported if it is not ready or has never started
    interval: 1m
    input_series:
      - series: 'up{instance="a", job="pods"}'
        values: 1x9
      - series: 'starling_ready{instance="a", job="pods"}'
        values: 0x9
      - series: 'up{instance="b", job="starling"}'
        values: 0x9
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="NodeDown", instance="a"}', value: 1}
          - {labels: '{alertname="NodeDown", instance="b"}', value: 1}
  - name: the peers report a member that is no longer scraped
    interval: 1m
    input_series:
      - series: 'starling_members_down{instance="a"}'
        values: 0 1x9
      - series: 'starling_members_down{instance="b"}'
        values: 0 1x9
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="MemberDown"}', value: 1}
  - name: a disk is full whichever files fill it
    interval: 1m
    input_series:
      - series: 'starling_disk_free_bytes{instance="a"}'
        values: 100e9x9
      - series: 'starling_disk_size_bytes{instance="a"}'
        values: 1000e9x9
      - series: 'starling_store_bytes{instance="a"}'
        values: 20e9x9
      - series: 'starling_disk_free_bytes{instance="small"}'
        values: 3e9x9
      - series: 'starling_disk_size_bytes{instance="small"}'
        values: 4e9x9
      - series: 'starling_store_bytes{instance="small"}'
        values: 1e9x9
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="DiskFull", instance="a"}', value: 1}
  - name: the disk of a node that does not report its size
    interval: 1m
    input_series:
      - series: 'starling_disk_free_bytes{instance="a"}'
        values: 3e9x9
      - series: 'starling_store_bytes{instance="a"}'
        values: 1e9x9
      - series: 'starling_disk_free_bytes{instance="b"}'
        values: 50e9x9
      - series: 'starling_store_bytes{instance="b"}'
        values: 900e9x9
      - series: 'starling_disk_free_bytes{instance="roomy"}'
        values: 50e9x9
      - series: 'starling_store_bytes{instance="roomy"}'
        values: 50e9x9
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="DiskFull", instance="a"}', value: 1}
          - {labels: '{alertname="DiskFull", instance="b"}', value: 1}
  - name: the first burst of errors is reported, but not invalid statements
    interval: 1m
    input_series:
      - series: 'starling_requests_total{instance="a", operation="write", outcome="timeout"}'
        values: 0x4 30x20
      - series: 'starling_requests_total{instance="b", operation="write", outcome="invalid"}'
        values: 0+9x24
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RequestsFail", instance="a"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples: []
  - name: faults that are reported at once
    interval: 1m
    input_series:
      - series: 'starling_commit_refusals_for_space_total{instance="a"}'
        values: 0x4 1x9
      - series: 'starling_store_salvages_total{instance="a"}'
        values: 0x4 1x9
      - series: 'starling_loss_reported{instance="a"}'
        values: 0x4 1x9
      - series: 'starling_peer_connections_corrupt_total{instance="a"}'
        values: 0x4 1x9
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="WritesRefusedForSpace", instance="a"}', value: 1}
          - {labels: '{alertname="StoreDamaged", instance="a"}', value: 1}
          - {labels: '{alertname="WritesMayBeLost", instance="a"}', value: 1}
          - {labels: '{alertname="NetworkDamaged", instance="a"}', value: 1}
  - name: conditions that are reported when they last
    interval: 1m
    input_series:
      - series: 'starling_hints_pending{instance="a"}'
        values: 2000+100x70
      - series: 'starling_clock_skew_seconds{instance="a"}'
        values: 0.7x70
      - series: 'starling_repair_last_complete_age_seconds{instance="a"}'
        values: 90000+60x70
      - series: 'starling_commit_overloads_total{instance="a"}'
        values: 0+5x70
      - series: 'starling_client_writes_leaving_siblings_total{instance="a"}'
        values: 0+600x70
      - series: 'starling_logins_failed_total{instance="a"}'
        values: 0+5x70
      - series: 'starling_logins_failed_total{instance="typos"}'
        values: 0+1x70
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="HintsGrow", instance="a"}', value: 1}
          - {labels: '{alertname="ClockSkew", instance="a"}', value: 1}
          - {labels: '{alertname="NotRepaired", instance="a"}', value: 1}
          - {labels: '{alertname="WritesOverload", instance="a"}', value: 1}
          - {labels: '{alertname="SiblingsPileUp", instance="a"}', value: 1}
          - {labels: '{alertname="LoginsFail", instance="a"}', value: 1}
  - name: purging is blocked for days
    interval: 4m
    input_series:
      - series: 'starling_purge_blocked{instance="a"}'
        values: 3x750
    promql_expr_test:
      - expr: *firing
        eval_time: 47h
        exp_samples: []
      - expr: *firing
        eval_time: 49h
        exp_samples:
          - {labels: '{alertname="PurgeBlocked", instance="a"}', value: 1}
  - name: background work is reported when it stays behind, and not while it catches up
    interval: 1m
    input_series:
      - series: 'starling_repair_behind_seconds{instance="a"}'
        values: 0+60x400
      - series: 'starling_repair_failures_total{instance="a"}'
        values: 0+6x400
      - series: 'starling_purge_overdue_seconds{instance="a"}'
        values: 0+60x400
      - series: 'starling_purge_backlog{instance="a"}'
        values: 0+1000x400
      - series: 'starling_purge_overdue_seconds{instance="b"}'
        values: 0+60x400
      - series: 'starling_purge_backlog{instance="b"}'
        values: 400000-1000x400
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 390m
        exp_samples:
          - {labels: '{alertname="RepairBehind", instance="a"}', value: 1}
          - {labels: '{alertname="RepairFails", instance="a"}', value: 1}
          - {labels: '{alertname="PurgeBehind", instance="a"}', value: 1}
  - name: a certificate is reported four weeks before it expires, and again when it has
    interval: 1m
    input_series:
      - series: 'starling_certificate_expiry_seconds{instance="a", certificate="derived"}'
        values: 2592000-60x100
      - series: 'starling_certificate_expiry_seconds{instance="a", certificate="tls_cert"}'
        values: 2400000-60x100
      - series: 'starling_certificate_expiry_seconds{instance="b", certificate="tls_cert"}'
        values: 600-60x100
      - series: 'starling_certificate_expiry_seconds{instance="c", certificate="tls_cert"}'
        values: 86400-60x100
      - series: 'starling_certificate_notice_seconds{instance="a", certificate="derived"}'
        values: 2419200x100
      - series: 'starling_certificate_notice_seconds{instance="a", certificate="tls_cert"}'
        values: 2419200x100
      - series: 'starling_certificate_notice_seconds{instance="b", certificate="tls_cert"}'
        values: 2419200x100
      - series: 'starling_certificate_notice_seconds{instance="c", certificate="tls_cert"}'
        values: 14400x100
    promql_expr_test:
      - expr: count by (alertname, instance, certificate) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="CertificateExpires", instance="a", certificate="tls_cert"}', value: 1}
          - {labels: '{alertname="CertificateExpired", instance="b", certificate="tls_cert"}', value: 1}
  - name: a backup is reported as old only if no node knows a newer one
    interval: 1m
    input_series:
      - series: 'starling_backup_age_seconds{job="late", instance="a"}'
        values: 129000+60x30
      - series: 'starling_backup_age_seconds{job="late", instance="b"}'
        values: _x28 NaN NaN NaN
      - series: 'starling_backup_age_seconds{job="fresh", instance="a"}'
        values: 500000+60x30
      - series: 'starling_backup_age_seconds{job="fresh", instance="b"}'
        values: 0+60x30
      - series: 'starling_backup_age_seconds{job="never", instance="a"}'
        values: _x28 NaN NaN NaN
      - series: 'starling_backup_age_seconds{job="failing", instance="a"}'
        values: _x28 NaN NaN NaN
      - series: 'starling_backup_attempt_age_seconds{job="failing", instance="a"}'
        values: 43000+60x30
      - series: 'starling_backup_attempt_age_seconds{job="failing", instance="b"}'
        values: _x28 NaN NaN NaN
      - series: 'starling_backup_attempt_age_seconds{job="fresh", instance="a"}'
        values: 400000+60x30
      - series: 'starling_backup_attempt_age_seconds{job="first is running", instance="a"}'
        values: 0+60x30
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="BackupOld", job="late"}', value: 1}
          - {labels: '{alertname="BackupOld", job="failing"}', value: 1}
  - name: change logs that are cut early are reported, and those that expire are not
    interval: 1m
    input_series:
      - series: 'starling_change_log_evicted_bytes_total{instance="a"}'
        values: 0x10 500000000x50
      - series: 'starling_change_log_evicted_bytes_total{instance="b"}'
        values: 0x60
      - series: 'starling_change_log_expired_bytes_total{instance="b"}'
        values: 0+1000x60
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="ChangeLogsEvicted", instance="a"}', value: 1}

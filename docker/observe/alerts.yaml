# Prometheus alerting rules. docs/how-to/monitor.md explains how to respond.
# `promtool test rules alerts_test.yaml` tests them.
groups:
  - name: starling
    rules:
      # Under another job name, a target is a node if it has reported starling_ready. The alert's own
      # series then keeps it firing, however long the node is down.
      - alert: NodeDown
        expr: >
          starling_ready == 0
          or up{job="starling"} == 0
          or (up == 0 and on (job, instance)
              (last_over_time(starling_ready[1h]) or ALERTS{alertname="NodeDown"}))
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not serve clients"
      # Also fires if service discovery has dropped the node, as it does for a deleted pod.
      - alert: MemberDown
        expr: max by (job, namespace) (starling_members_down) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} members are down: `starling status` names them"
      - alert: RequestsFail
        expr: >
          sum without (operation) (increase(starling_requests_total{outcome!~"ok|invalid"}[5m])) > 0
        annotations:
          summary: "requests to {{ $labels.instance }} fail with the outcome {{ $labels.outcome }}"
      - alert: HintsGrow
        expr: deriv(starling_hints_pending[10m]) > 0 and starling_hints_pending > 1000
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} has a growing backlog of undelivered hints"
      # Earlier releases do not report the size of the disk. For them, the rule assumes that only the
      # store uses it, and also fires below 5 GB.
      - alert: DiskFull
        expr: >
          starling_disk_free_bytes / starling_disk_size_bytes < 0.15
          or ((starling_disk_free_bytes / (starling_disk_free_bytes + starling_store_bytes) < 0.15
               or starling_disk_free_bytes < 5e9)
              unless starling_disk_size_bytes)
        for: 5m
        annotations:
          summary: "the disk of {{ $labels.instance }} is nearly full"
      - alert: WritesRefusedForSpace
        expr: increase(starling_commit_refusals_for_space_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} refuses writes: its disk is nearly full"
      - alert: ClockSkew
        expr: starling_clock_skew_seconds > 0.5
        for: 5m
        annotations:
          summary: "the clocks of {{ $labels.instance }} and another node differ by {{ $value }} s"
      - alert: NotRepaired
        expr: starling_repair_last_complete_age_seconds > 86400
        for: 1h
        annotations:
          summary: "{{ $labels.instance }} has not repaired some rows for more than a day"
      - alert: RepairBehind
        expr: starling_repair_behind_seconds > 21600
        annotations:
          summary: "anti-entropy of {{ $labels.instance }} with a live replica has been incomplete for six hours"
      - alert: RepairFails
        expr: increase(starling_repair_failures_total[10m]) > 0
        for: 1h
        annotations:
          summary: "repair sessions of {{ $labels.instance }} keep failing: starling status says why"
      - alert: PurgeBehind
        expr: starling_purge_overdue_seconds > 21600 and delta(starling_purge_backlog[6h]) > 0
        annotations:
          summary: "the backlog of dead rows on {{ $labels.instance }} has grown for six hours"
      - alert: PurgeBlocked
        expr: starling_purge_blocked > 0
        for: 2d
        annotations:
          summary: "{{ $labels.instance }} cannot purge tombstones: a member has been down for a long time"
      - alert: ChangeLogsEvicted
        expr: increase(starling_change_log_evicted_bytes_total[6h]) > 0
        annotations:
          summary: "{{ $labels.instance }} removes changes before cdc.retention: cdc.bytes_max is reached, or the disk is full"
      - alert: StoreDamaged
        expr: increase(starling_store_salvages_total[1h]) > 0
        annotations:
          summary: "the disk of {{ $labels.instance }} has returned damaged data"
      - alert: WritesMayBeLost
        expr: starling_loss_reported > 0
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged writes: `starling status` says what to do"
      - alert: NetworkDamaged
        expr: increase(starling_peer_connections_corrupt_total[10m]) > 0
        annotations:
          summary: "the network corrupts data sent to {{ $labels.instance }}"
      - alert: WritesOverload
        expr: increase(starling_commit_overloads_total[5m]) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} receives more writes than its disk can handle"
      - alert: SiblingsPileUp
        expr: rate(starling_client_writes_leaving_siblings_total[10m]) > 1
        for: 30m
        annotations:
          summary: "clients of {{ $labels.instance }} leave siblings: its log names the table"
      - alert: LoginsFail
        expr: increase(starling_logins_failed_total[5m]) > 10
        for: 10m
        annotations:
          summary: "logins to {{ $labels.instance }} keep failing: its audit log names the clients"
      # For daily backups. The age is NaN until the first one. A node that was down reports too much.
      - alert: BackupOld
        expr: min by (job, namespace) (starling_backup_age_seconds) > 36 * 3600
        annotations:
          summary: "the last complete backup is {{ $value | humanizeDuration }} old"
      # A failed daily backup makes the rule above fire 12 hours later. So does a failed first one.
      - alert: BackupOld
        expr: >-
          max by (job, namespace) (starling_backup_attempt_age_seconds) > 12 * 3600
          unless min by (job, namespace) (starling_backup_age_seconds) >= 0
        labels:
          backups: none
        annotations:
          summary: "no backup has succeeded, although the first was attempted {{ $value | humanizeDuration }} ago"
      - alert: CertificateExpires
        expr: starling_certificate_expiry_seconds < starling_certificate_notice_seconds > 0
        for: 5m
        annotations:
          summary: "the certificate {{ $labels.certificate }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
      - alert: CertificateExpired
        expr: starling_certificate_expiry_seconds <= 0
        annotations:
          summary: "the certificate {{ $labels.certificate }} of {{ $labels.instance }} has expired: `starling status` names it"

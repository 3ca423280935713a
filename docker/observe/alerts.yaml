# Prometheus alerting rules. docs/operating.md explains how to respond.
groups:
  - name: starling
    rules:
      - alert: NodeDown
        expr: up{job="starling"} == 0 or starling_ready == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not serve clients"
      - alert: HintsGrow
        expr: deriv(starling_hints_pending[10m]) > 0 and starling_hints_pending > 1000
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} has a growing backlog of undelivered hints"
      - alert: DiskFull
        expr: starling_disk_free_bytes / (starling_disk_free_bytes + starling_store_bytes) < 0.15
        for: 5m
        annotations:
          summary: "less than 15 % of the disk of {{ $labels.instance }} is free"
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
      - alert: PurgeBlocked
        expr: starling_purge_blocked > 0
        for: 2d
        annotations:
          summary: "{{ $labels.instance }} cannot purge tombstones: a member has been down for a long time"
      - alert: StoreDamaged
        expr: increase(starling_store_salvages_total[1h]) > 0
        annotations:
          summary: "the disk of {{ $labels.instance }} has returned damaged data"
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

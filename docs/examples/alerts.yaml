# Rules for Prometheus; docs/metrics.md says what the metrics mean.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastGroupDown
        expr: max by (holdfast_cluster, holdfast_group) (holdfast_group_active) < 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.holdfast_group }} serves nowhere; `holdfast why {{ $labels.holdfast_group }}` says why"
      - alert: HoldfastNobodyLeads
        expr: max by (holdfast_cluster) (holdfast_leader) < 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "No decider leads {{ $labels.holdfast_cluster }}: nothing would be moved; are most voters up?"
      - alert: HoldfastHostDown
        expr: max by (holdfast_cluster, holdfast_node) (holdfast_node_up) < 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.holdfast_node }} is not heard: the next loss may be one too many"
      - alert: HoldfastVolumeNotRedundant
        expr: max by (holdfast_cluster, holdfast_volume) (holdfast_volume_in_sync) < 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Only one copy of volume {{ $labels.holdfast_volume }} has every write"
      - alert: HoldfastWitnessDown
        expr: max by (holdfast_cluster, holdfast_node) (holdfast_witness_up) < 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The witness {{ $labels.holdfast_node }} does not vote: the loss of a host may now stop every group"
      - alert: HoldfastRehearsalFailed
        expr: max by (holdfast_cluster, holdfast_group, holdfast_node) (holdfast_rehearsal_passed) < 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.holdfast_group }} failed its last rehearsal on {{ $labels.holdfast_node }}: a failover to it may fail too"
      - alert: HoldfastRehearsalOverdue
        expr: min by (holdfast_cluster, holdfast_group, holdfast_node) (holdfast_rehearsal_overdue) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The rehearsal of {{ $labels.holdfast_group }} on {{ $labels.holdfast_node }} is overdue; `holdfast status` says why"
      # The rules above need a running decider. This one names a silent cluster for seven days, also
      # one that was removed on purpose. After that it fires only if no cluster reports at all.
      - alert: HoldfastClusterSilent
        expr: >-
          (max by (holdfast_cluster) (last_over_time(holdfast_leader[7d]))
          unless max by (holdfast_cluster) (holdfast_leader))
          or absent_over_time(holdfast_leader[7d])
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No metrics from {{ or $labels.holdfast_cluster \"any cluster\" }}: all its places are down, or the collector is"

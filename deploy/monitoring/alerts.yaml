# Alert rules for Prometheus. Each node has /metrics on the port of its API. See ../README.md.
groups:
  - name: dps-node
    rules:
      - alert: DpsNodeDown
        expr: up{job="dps-node"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: 'Start it. If it is lost, follow "A machine has died" in docs/how-to/recovery.md.'

      - alert: DpsFilesUnreadable
        expr: max(dps_files_failures_tolerated) < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some files can't be read"
          description: 'Start the nodes that are away. `dps-node repair ls` lists the files.'

      - alert: DpsNoNodeMayFail
        expr: max(dps_files_failures_tolerated) == 0 and max(dps_cluster_members) > 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: 'Some files have no copy to spare'
          description: 'Start the nodes that are away, or add a node or a disk.'

      - alert: DpsNoLeader
        expr: dps_cluster_has_leader == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} can only read: it knows no leader'
          description: 'Too few voters answer, or this node is cut off. See `dps-node cluster status`.'

      - alert: DpsRepairStuck
        expr: max(dps_files_repair_left_bytes) > 0 and max(delta(dps_files_repair_left_bytes[1h])) >= 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'Missing copies have not become fewer for an hour'
          description: 'See `dps-node repair status`. Often a disk is full.'

      - alert: DpsDiskNearlyFull
        expr: dps_store_free_bytes < 0.1 * (dps_store_free_bytes + dps_store_used_bytes)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has less than a tenth of its space left'
          description: 'Add a disk (`dps-node disk add DIR`), or empty the trash (`dps-node trash empty`).'

      - alert: DpsSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(dps_raft_save_seconds_bucket[10m]))) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} needs more than a second to write to its disk'
          description: 'All changes wait for it. Move the data directory to a faster disk, or look for one that fails.'

      - alert: DpsDeviceNeedsAttention
        expr: max by (reason) (dps_devices_needing_attention) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Sync on a device needs a person: {{ $labels.reason }}'
          description: 'See `dps-node status`.'

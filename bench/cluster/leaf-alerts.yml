# Alert rules for the leaves of a hub. docs/monitoring.md explains the metrics.
groups:
  - name: warren-leaves
    rules:
      - alert: WarrenLeafSilent
        expr: time() - warren_leaf_last_contact_seconds > 900
        labels:
          severity: warning
        annotations:
          summary: The leaf {{ $labels.leaf }} in {{ $labels.room }} has not been connected for 15 minutes.
      - alert: WarrenLeafBacklog
        expr: warren_leaf_backlog_messages > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Lines have waited at the leaf {{ $labels.leaf }} in {{ $labels.room }} for 30 minutes.
      - alert: WarrenLeafWaiting
        expr: warren_leaves_waiting > 0
        for: 5m
        labels:
          severity: info
        annotations:
          summary: A board waits for approval at {{ $labels.instance }}. 'warren members' lists it.

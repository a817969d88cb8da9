# Alert rules for the devices of a fleet. docs/use/monitoring.md explains the metrics.
groups:
  - name: warren-leaves
    rules:
      - alert: WarrenDeviceSilent
        expr: time() - warren_device_last_contact_seconds > 900
        labels:
          severity: warning
        annotations:
          summary: The device {{ $labels.device }} in {{ $labels.room }} has not been online for 15 minutes.
      - alert: WarrenDeviceBacklog
        expr: warren_device_backlog_messages > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Lines have waited at the device {{ $labels.device }} in {{ $labels.room }} for 30 minutes.
      - alert: WarrenLeafWaiting
        expr: warren_leaves_waiting > 0
        for: 5m
        labels:
          severity: info
        annotations:
          summary: A board waits for approval at {{ $labels.instance }}. 'warren devices' lists it.

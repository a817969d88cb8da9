# What an operator of warrens has to act on. `warren-check metrics` evaluates each rule against live nodes.
groups:
  - name: warren
    rules:
      - alert: WarrenDown
        expr: up{job="warren"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: WarrenFault
        expr: warren_faults > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has a fault of the kind {{ $labels.kind }}: 'warren status' there describes it"

      - alert: WarrenAlone
        expr: sum by (instance) (warren_peers) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is connected with nobody: is its bootstrap node there, and its network?"

      - alert: WarrenOutOfMesh
        expr: warren_room_members > 0 and warren_mesh_peers == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is in room {{ $labels.room }} with others and hears nobody at once"

      - alert: WarrenUnreachable
        expr: warren_reachability{verdict="unreachable"} == 1 and on (instance) warren_relay_reservations_held == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "nobody can dial {{ $labels.instance }}, and no relay leads there"

      - alert: WarrenBadMessages
        expr: sum by (instance, room) (rate(warren_gossip_messages_total{fate="invalid"}[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "somebody sends forged or malformed messages to room {{ $labels.room }} of {{ $labels.instance }}"

      - alert: WarrenDrops
        expr: rate(warren_dropped_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} loses from its queue of {{ $labels.queue }}: somebody there is too slow"

      - alert: WarrenDialsFail
        expr: >-
          sum by (instance) (rate(warren_dials_total{outcome!="connected"}[15m]))
          > 9 * sum by (instance) (rate(warren_dials_total{outcome="connected"}[15m])) + 0.05
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "nine of ten dials of {{ $labels.instance }} come to nothing"

      - alert: WarrenFewFiles
        expr: process_open_fds{job="warren"} > 0.8 * process_max_fds{job="warren"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is about to run out of file descriptors"

      - alert: WarrenLarge
        # The budget leaves out the program's code, which is resident, too.
        expr: process_resident_memory_bytes{job="warren"} > (warren_memory_budget_bytes > 0) + 16 * 1024 * 1024
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} holds {{ $value | humanize1024 }}B of memory, more than its budget"

      - alert: WarrenRestarts
        # A clock that is set moves the start as well, but nothing else gives CPU time back.
        expr: resets(process_cpu_seconds_total{job="warren"}[1h]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} was started {{ $value }} times within an hour"

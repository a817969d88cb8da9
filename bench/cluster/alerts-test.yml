# Unit tests of alerts.yml: promtool test rules bench/cluster/alerts-test.yml
rule_files: [alerts.yml]
tests:
  - name: WarrenLarge goes by the budget of each node
    interval: 1m
    input_series:
      # A relay with 110 of its 128 MiB.
      - {series: 'process_resident_memory_bytes{job="warren", instance="relay"}', values: 115343360x20}
      - {series: 'warren_memory_budget_bytes{job="warren", instance="relay"}', values: 134217728x20}
      # A router with its full budget of 12 MiB, and 5 MiB of code.
      - {series: 'process_resident_memory_bytes{job="warren", instance="router"}', values: 17825792x20}
      - {series: 'warren_memory_budget_bytes{job="warren", instance="router"}', values: 12582912x20}
      # A node without a budget.
      - {series: 'process_resident_memory_bytes{job="warren", instance="unbounded"}', values: 41943040x20}
      - {series: 'warren_memory_budget_bytes{job="warren", instance="unbounded"}', values: 0+0x20}
      # A router that has grown to 40 MiB.
      - {series: 'process_resident_memory_bytes{job="warren", instance="leaking"}', values: 41943040x20}
      - {series: 'warren_memory_budget_bytes{job="warren", instance="leaking"}', values: 12582912x20}
    alert_rule_test:
      - eval_time: 20m
        alertname: WarrenLarge
        exp_alerts:
          - exp_labels: {severity: warning, job: warren, instance: leaking}
            exp_annotations: {summary: "leaking holds 40MiB of memory, more than its budget"}

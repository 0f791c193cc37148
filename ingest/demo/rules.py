"""The demo's alerting rule. It fires while the slower checkout release runs, and for 30 minutes afterwards.

Its label keeps it from the server's receivers, which may page real people.
"""

from typing import Final

NAMESPACE: Final = "demo"
GROUP: Final = """name: checkout
rules:
  - alert: SlowTaxes
    expr: >
      max_over_time(profile_function_share{service_name="checkout", function="load_tax_rate",
      profile_type="process_cpu:cpu:nanoseconds:cpu:nanoseconds"}[30m]) > 0.2
    labels:
      phlare_notify: never
    annotations:
      summary: load_tax_rate takes {{ $value | humanizePercentage }} of the CPU time of {{ $labels.version }}
"""

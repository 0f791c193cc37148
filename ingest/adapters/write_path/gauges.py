"""Hides unset gauges from a process's metrics."""

from collections.abc import Iterator

from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

#: Gauges that are never 0 once they are set. A gauge without labels exists, with the value 0, in every process that
#: imports it. That 0 would be misleading: it would mean that retention last succeeded in 1970, or that Redis is empty.
NEVER_ZERO = frozenset(
    {"phlare_retention_last_success_timestamp_seconds", "phlare_rules_delay_seconds", "phlare_redis_memory_share"}
)


class SetGaugesCollector(Collector):
    """Wraps a Prometheus registry, and omits each gauge listed in NEVER_ZERO until this process has set it."""

    def __init__(self, registry: Collector) -> None:
        self._registry = registry

    def collect(self) -> Iterator[Metric]:
        for family in self._registry.collect():
            if family.name in NEVER_ZERO:
                family.samples = [sample for sample in family.samples if sample.value]
            yield family

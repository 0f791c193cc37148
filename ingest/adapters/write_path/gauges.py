"""The metrics of one process, without the zeros of gauges that only other processes set."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

#: Gauges without labels exist in every process that imports them. None of these is 0 once it was set, and a 0 would
#: mislead: retention that last succeeded in 1970, a Redis that is empty.
NEVER_ZERO = frozenset(
    {"phlare_retention_last_success_timestamp_seconds", "phlare_rules_delay_seconds", "phlare_redis_memory_share"}
)


class SetGaugesCollector(Collector):
    """A registry of one process as it is shown."""

    def __init__(self, registry: Collector) -> None:
        self._registry = registry

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics."""
        for family in self._registry.collect():
            if family.name in NEVER_ZERO:
                family.samples = [sample for sample in family.samples if sample.value]
            yield family

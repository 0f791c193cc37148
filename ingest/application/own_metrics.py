"""Collects the server's own metrics."""

import os

from prometheus_client import REGISTRY, CollectorRegistry
from prometheus_client.metrics_core import Metric
from prometheus_client.multiprocess import MultiProcessCollector

from ingest.adapters.write_path.gauges import SetGaugesCollector


def collect_metrics() -> list[Metric]:
    """Return the metrics of all processes that share the Prometheus multiprocess folder.

    If no such folder is configured, return only this process's metrics.
    """
    if not os.environ.get("PROMETHEUS_MULTIPROC_DIR"):
        return list(SetGaugesCollector(REGISTRY).collect())
    registry = CollectorRegistry()
    MultiProcessCollector(registry)  # type: ignore[no-untyped-call]
    return list(registry.collect())

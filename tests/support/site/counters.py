"""Reads the Prometheus metrics of this process."""

from __future__ import annotations

from prometheus_client import REGISTRY


def counted(name: str, **labels: str) -> float:
    """Return the value of one series, or 0 if it does not exist. Collecting all metrics, including those left by other
    tests, would take longer than most tests.
    """
    metrics = REGISTRY.restricted_registry([name]).collect()
    return sum(sample.value for metric in metrics for sample in metric.samples if sample.labels == labels)

"""Prometheus metrics of the Redis servers that have push queues."""

from collections.abc import Mapping

from prometheus_client import Gauge

_REDIS_SHARE = Gauge(
    "phlare_redis_memory_share", "Redis memory in use, as a fraction of its limit.", multiprocess_mode="mostrecent"
)
_QUEUED = Gauge(
    "phlare_ingester_queue_messages",
    "Push messages waiting in the queue.",
    ["ingester"],
    multiprocess_mode="mostrecent",
)


def show_redis(share: float, depths: Mapping[str, int]) -> None:
    """Set the gauges for Redis memory and queue lengths. ``depths`` maps each ingester to its push queue length."""
    _REDIS_SHARE.set(share)
    for ingester, depth in depths.items():
        _QUEUED.labels(ingester).set(depth)

"""Prometheus metrics that show which tenant's queries load the server."""

from enum import StrEnum
from functools import lru_cache
from typing import Final

from prometheus_client import Counter

#: A query may name any tenant, also one that does not exist. Further names share one label value, which bounds memory.
MAX_TENANTS: Final = 1_000
OTHER_TENANTS: Final = "[other]"  #: no tenant id has brackets

_QUERIES = Counter("phlare_queries", "Read requests, by how they ended.", ["tenant", "outcome"])
_QUEUE_SECONDS = Counter("phlare_query_queue_seconds", "Time that read requests waited for a thread.", ["tenant"])
_CPU_SECONDS = Counter(
    "phlare_query_cpu_seconds",
    "CPU time of queries, including that of the ingesters and workers that replied to them.",
    ["tenant", "origin"],
)

#: Cached, because ``labels()`` validates its arguments on every call.
_queries = lru_cache(1024)(_QUERIES.labels)
_queue_seconds = lru_cache(1024)(_QUEUE_SECONDS.labels)
_cpu_seconds = lru_cache(1024)(_CPU_SECONDS.labels)
_labelled_tenants: set[str] = set()


class WorkOrigin(StrEnum):
    """What has started a query."""

    REQUEST = "request"
    RULE = "rule"
    CHECK = "check"


def count_request(tenant: str, outcome: str, queue_seconds: float) -> None:
    label = _label_of(tenant)
    _queries(label, outcome).inc()
    _queue_seconds(label).inc(queue_seconds)


def count_cpu_time(tenant: str, origin: WorkOrigin, seconds: float) -> None:
    _cpu_seconds(_label_of(tenant), origin.value).inc(seconds)


def _label_of(tenant: str) -> str:
    if len(_labelled_tenants) < MAX_TENANTS:
        _labelled_tenants.add(tenant)
    return tenant if tenant in _labelled_tenants else OTHER_TENANTS

"""Prometheus metrics of the checks for findings."""

from collections.abc import Iterable
from typing import Any

from prometheus_client import Counter, Gauge, Summary

from ingest.insights.findings.state import CheckRow
from phlareweb.common.time_units import MS_PER_SECOND

_DURATION = Summary("phlare_check_duration_seconds", "Duration of a check's run for one tenant.", ["check"])
_FAILURES = Counter("phlare_check_failures", "Failures of a check, at most one per subject and minute.", ["check"])
_LAST_SUCCESS = Gauge(
    "phlare_check_last_success_timestamp_seconds",
    "Time of a check's last stored result, for any tenant.",
    ["check"],
    multiprocess_mode="mostrecent",
)


def observe_check(name: str, seconds: float, stored: Iterable[CheckRow[Any]]) -> None:
    """Record one run of a check, given the rows that it has stored."""
    _DURATION.labels(name).observe(seconds)
    for row in stored:
        if row.problem:
            _FAILURES.labels(name).inc()
        else:
            _LAST_SUCCESS.labels(name).set(row.succeeded_ms / MS_PER_SECOND)

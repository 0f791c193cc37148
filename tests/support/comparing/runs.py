"""Builds and compares the runs of a script."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ingest.insights.calls.reader import CallReader
from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.comparer import PerCallComparer
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.limits import Limits
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.support.findings.simulated_process import SimulatedProcess, tenant_of
from tests.support.querying.memory_sources import NOW_MS, TENANT


def release(version: str) -> SimulatedProcess:
    return SimulatedProcess((("process", "0"), ("service_name", "shop"), ("version", version)))


def compared(base: SimulatedProcess, head: SimulatedProcess) -> dict[str, Any]:
    querier = tenant_of(base, head).querier()
    left, right = (
        Selection((TENANT,), (Matcher("version", "=", version),), CPU_TIME, NOW_MS - 36_000_000, NOW_MS)
        for version in "12"
    )
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: None, lambda _: Limits()))
    return comparison_document(comparer.compare(left, right, 0.02).value, CPU_TIME, 0.02)


def runs(version: str, cpu_seconds: Sequence[float], wait_seconds: float = 0.5) -> SimulatedProcess:
    script = release(version)
    for number, seconds in enumerate(cpu_seconds):
        script.run(-30_000 + 10_000 * int(version) + 1000 * number, seconds + wait_seconds, seconds)
    return script

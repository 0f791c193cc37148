"""Runs the table of checks as a worker does, but in one thread and without a database."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import msgspec

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.checks import CHECKS, Check
from ingest.insights.findings.scope import CheckSources
from ingest.insights.findings.state import CheckRow, FindingsState
from ingest.insights.findings.watch import CheckRun
from ingest.insights.releases.detection import Releases
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.querier.service import Querier
from tests.support.querying.memory_sources import TENANT


def sources_of(querier: Querier, history: Any = None, comparer: Any = None, **more: Any) -> CheckSources:
    kinds, releases = CallKinds(DEFAULT_LIMITS.health_check_routes), Releases(querier, history)
    return CheckSources(TENANT, "version", querier, comparer or querier, history, releases, kinds, **more)


def analyse(
    sources: CheckSources,
    state: FindingsState,
    now_ms: int,
    checks: Iterable[Check] = CHECKS,
    monotonic: Callable[[], float] = lambda: 0.0,
) -> FindingsState:
    """Return the state after one tick. Each row passes through its stored form."""
    for check in checks:
        changes = CheckRun(check, state, 60_000, now_ms, now_ms).run(sources, monotonic)
        stored = {
            key: row and msgspec.msgpack.decode(msgspec.msgpack.encode(row), type=CheckRow[check.state_type])
            for key, row in changes.items()
        }
        state = FindingsState.of({**state.rows, **stored}.values())
    return state

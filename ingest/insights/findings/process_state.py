"""The check that runs at every tick: stuck calls and deaths of processes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from ingest.insights.findings.deaths import judge_deaths
from ingest.insights.findings.findings import Finding, FindingKind
from ingest.insights.findings.stuck_calls import judge_stuck_calls
from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.time_units import MS_PER_SECOND

#: The profiles of one upload go to different ingesters, so the newest upload may be incomplete.
SETTLED_MS: Final = 3 * MS_PER_SECOND


def judge_process_state(
    reader: ProcessStateReader, history: DurationHistory, tenant: str, known: Sequence[Finding], now_ms: int
) -> tuple[Finding, ...]:
    """Return the findings that replace ``known``. Raises QueryRejectedError and UnavailableError."""
    deaths = [finding for finding in known if finding.kind is FindingKind.DEATH]
    # Ages are rounded, so the start of a stuck call would move, and a dismissed finding would return.
    since_ms = {finding.id: finding.since_ms for finding in known}
    stuck = (
        msgspec.structs.replace(finding, since_ms=min(finding.since_ms, since_ms.get(finding.id, now_ms)))
        for finding in judge_stuck_calls(reader, history, tenant, now_ms - SETTLED_MS)
    )
    return (*stuck, *judge_deaths(reader, tenant, deaths, now_ms - SETTLED_MS))

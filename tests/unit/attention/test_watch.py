"""Profiles are analysed while new profiles arrive, and less often if the analysis is slow."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from ingest.attention.watch import AttentionState

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
#: The time of the last analysis: half past the hour, so the current hour ends 30 minutes later.
TRIED_MS = 1000 * HOUR_MS + 30 * MINUTE_MS


@dataclass
class Case:
    took_ms: int
    last_push_after: int  #: minutes from the last analysis to the last push
    minutes: int  #: minutes since the last analysis
    is_due: bool


@pytest.mark.parametrize(
    "case",
    [
        Case(100, 1, 1, is_due=True),
        Case(100, 0, 2, is_due=True),
        Case(6000, 1, 9, is_due=False),
        Case(6000, 1, 10, is_due=True),
        Case(100, -5, 20, is_due=False),
        Case(100, -5, 40, is_due=True),
    ],
    ids=["new profiles", "came during the look", "it takes long", "after a while", "nothing new", "an hour is over"],
)
def test_when_the_next_analysis_is_due(case: Case) -> None:
    state = AttentionState(judged_ms=TRIED_MS, tried_ms=TRIED_MS, took_ms=case.took_ms)
    last_push_ms, now_ms = (TRIED_MS + minutes * MINUTE_MS for minutes in (case.last_push_after, case.minutes))
    assert state.is_due(last_push_ms, now_ms, MINUTE_MS) == case.is_due
